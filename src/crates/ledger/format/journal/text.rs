//! An entry as the names and values that XRANGE shows. A field that release 0.7.0 does not know
//! is there only if it has something to say.

use std::borrow::Cow;

use holdfast_formats::rdb::StreamId;
use smallvec::SmallVec;
use twox_hash::XxHash3_64;

use super::{
    Basis, Change, Leg, Lifetime, Links, Payment, Reservation, Side, Standing, Terms, UNLIMITED,
};
use crate::format::amount::Money;
use crate::format::date::Date;
use crate::format::notes::Notes;
use crate::format::route::Route;
use holdfast_formats::{DecimalBuffer, parse_i64};

/// The fields of a leg. From the second leg on, `.2` and so on follows each name.
const LEG_FIELDS: [&str; 8] = [
    "asset",
    "from",
    "to",
    "amount",
    "from-balance",
    "to-balance",
    "from-links",
    "to-links",
];

impl<'a> Change<'a> {
    /// Parses an entry's names and values, which alternate. `None` if no ledger has written them.
    #[must_use]
    pub fn parse(entry: StreamId, words: &'a [impl AsRef<[u8]>]) -> Option<Self> {
        let source = &mut Source {
            entry,
            words: words.iter().map(AsRef::as_ref).collect(),
            at: 0,
        };
        let change = match source.take("kind")? {
            b"open" => Self::Open(
                source.terms()?,
                parse_i64(source.take("decimals")?)?.try_into().ok()?,
            ),
            b"set" => Self::Set(source.terms()?, source.standing()?),
            b"transfer" => Self::Transfer(source.payment()?),
            b"capture" => Self::Capture(source.payment()?, source.money("held")?),
            b"hold" => Self::Hold(source.reservation()?, source.notes()?, source.lifetime()?),
            b"void" => Self::Void(source.reservation()?),
            b"expire" => Self::Expire(source.reservation()?),
            b"release" => Self::Release(source.reservation()?),
            b"allow" => Self::Allow(source.route()?),
            b"revoke" => Self::Revoke(source.route()?),
            b"seal" => Self::Seal(Date::parse(source.take("date")?)?),
            _ => return None,
        };
        source.take("user");
        source.take("check").map(|_| change)
    }
}

impl Links {
    /// Each link is an id whose time counts backwards from `entry`.
    fn text(self, entry: StreamId) -> SmallVec<u8, 40> {
        let mut text = SmallVec::new();
        for link in [self.previous, self.skip].into_iter().flatten() {
            if !text.is_empty() {
                text.push(b' ');
            }
            let ms = entry.ms.wrapping_sub(link.ms);
            text.extend_from_slice_copy(&StreamId { ms, ..link }.text());
        }
        text
    }

    fn parse(text: &[u8], entry: StreamId) -> Option<Self> {
        let mut links = [None; 2];
        let words = text.split(|&byte| byte == b' ').filter(|it| !it.is_empty());
        for (link, word) in links.iter_mut().zip(words) {
            let relative = StreamId::parse(word)?;
            let ms = entry.ms.checked_sub(relative.ms)?;
            *link = Some(Some(StreamId { ms, ..relative }).filter(|&it| it < entry)?);
        }
        let [previous, skip] = links;
        Some(Self { previous, skip })
    }
}

/// An entry's id, names and values. Each follows its length.
#[derive(Debug)]
pub struct Words(Vec<u8>);

impl Words {
    fn new(entry: StreamId) -> Self {
        let mut words = Self(Vec::with_capacity(512));
        words.push(&entry.text());
        words
    }

    pub(super) fn from_fields(entry: StreamId, fields: &[impl AsRef<[u8]>]) -> Self {
        let mut words = Self::new(entry);
        fields.iter().for_each(|word| words.push(word.as_ref()));
        words
    }

    /// All fields but those of [`Self::end`].
    pub(super) fn of(entry: StreamId, change: &Change<'_>) -> Self {
        let mut words = Self::new(entry);
        match change {
            Change::Open(terms, decimals) => {
                words.terms("open", terms);
                words.field("decimals", DecimalBuffer::new().format((*decimals).into()));
            }
            Change::Set(terms, standing) => {
                words.terms("set", terms);
                words.field("frozen", if standing.is_frozen { b"yes" } else { b"no" });
                words.optional("closed", standing.is_closed.then_some("yes"));
            }
            Change::Transfer(payment) => words.payment("transfer", payment, entry),
            Change::Capture(payment, held) => {
                words.payment("capture", payment, entry);
                words.field("held", &held.text());
            }
            Change::Hold(reservation, notes, lifetime) => {
                words.reservation("hold", reservation);
                words.notes(notes);
                let deadline = lifetime.map(|it| it.deadline_ms.to_string());
                words.field("deadline", deadline.unwrap_or_default().as_bytes());
                words.optional("lifetime", lifetime.and_then(|it| it.lifetime_ms));
            }
            Change::Void(reservation) => words.reservation("void", reservation),
            Change::Expire(reservation) => words.reservation("expire", reservation),
            Change::Release(reservation) => words.reservation("release", reservation),
            Change::Allow(route) => words.route("allow", route),
            Change::Revoke(route) => words.route("revoke", route),
            Change::Seal(day) => {
                words.field("kind", b"seal");
                words.optional("date", Some(day));
            }
        }
        words
    }

    pub(super) fn end(&mut self, user: Option<&[u8]>, check: u64) {
        if let Some(user) = user {
            self.field("user", user);
        }
        self.field("check", DecimalBuffer::new().format(check.cast_signed()));
    }

    /// The id, and then the names and values.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let len = u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?);
            rest.split_off(..len as usize)
        })
    }

    /// The checksum of release 0.7.0. It has 63 bits, so that a stream stores it as an integer.
    pub(super) fn check(&self, previous_check: u64) -> u64 {
        XxHash3_64::oneshot_with_seed(previous_check, &self.0) >> 1
    }

    fn push(&mut self, word: &[u8]) {
        self.0.extend_from_slice(&(word.len() as u32).to_le_bytes());
        self.0.extend_from_slice(word);
    }

    fn field(&mut self, name: &str, value: &[u8]) {
        self.push(name.as_bytes());
        self.push(value);
    }

    fn optional(&mut self, name: &str, value: Option<impl ToString>) {
        if let Some(value) = value {
            self.field(name, value.to_string().as_bytes());
        }
    }

    fn notes(&mut self, notes: &Notes<'_>) {
        self.field("memo", notes.memo);
        if !notes.reference.is_empty() {
            self.field("ref", notes.reference);
        }
        self.optional("date", notes.date);
        self.optional("forced", notes.is_forced.then_some("yes"));
    }

    fn basis(&mut self, basis: &Basis<'_>) {
        let list = |all: &[Money]| {
            all.iter()
                .map(|it| it.text())
                .collect::<Vec<_>>()
                .join(&b' ')
        };
        match basis {
            Basis::None => {}
            Basis::Hold { id, left, held } => {
                self.field("against", id);
                self.field("left", &left.text());
                self.field("held", &held.text());
            }
            Basis::Original {
                id,
                amounts,
                reversed,
            } => {
                self.field("original", id);
                self.field("amounts", &list(amounts));
                self.field("reversed", &list(reversed));
            }
        }
    }

    fn terms(&mut self, kind: &str, terms: &Terms<'_>) {
        self.field("kind", kind.as_bytes());
        self.field("account", terms.account);
        self.field("asset", terms.asset);
        let overdraft = terms.overdraft.map(Money::text);
        self.field("overdraft", overdraft.as_deref().unwrap_or(UNLIMITED));
    }

    fn route(&mut self, kind: &str, route: &Route<'_>) {
        self.field("kind", kind.as_bytes());
        self.field("grantee", route.user);
        self.field("from", route.from);
        self.field("to", route.to);
        self.field("force", if route.is_forcing { b"yes" } else { b"no" });
    }

    fn payment(&mut self, kind: &str, payment: &Payment<'_>, entry: StreamId) {
        self.field("kind", kind.as_bytes());
        self.field("id", payment.id);
        self.notes(&payment.notes);
        self.basis(&payment.basis);
        for (
            index,
            Leg {
                asset,
                from,
                to,
                amount,
            },
        ) in payment.legs.iter().enumerate()
        {
            let values: [&[u8]; 8] = [
                asset,
                from.account,
                to.account,
                &amount.text(),
                &from.balance.text(),
                &to.balance.text(),
                &from.links.text(entry),
                &to.links.text(entry),
            ];
            for (name, value) in LEG_FIELDS.into_iter().zip(values) {
                self.field(&leg_field(name, index), value);
            }
        }
    }

    fn reservation(&mut self, kind: &str, reservation: &Reservation<'_>) {
        self.field("kind", kind.as_bytes());
        self.field("id", reservation.id);
        self.field("asset", reservation.asset);
        self.field("from", reservation.from);
        self.field("to", reservation.to);
        self.field("amount", &reservation.amount.text());
        self.field("held", &reservation.held.text());
    }
}

fn leg_field(name: &str, index: usize) -> Cow<'_, str> {
    match index {
        0 => name.into(),
        _ => format!("{name}.{}", index + 1).into(),
    }
}

/// An entry that is being parsed.
struct Source<'a> {
    entry: StreamId,
    words: SmallVec<&'a [u8], 32>,
    at: usize,
}

impl<'a> Source<'a> {
    /// Takes the next field, if it has this name.
    fn take(&mut self, name: &str) -> Option<&'a [u8]> {
        let &[found, value] = self.words.get(self.at..)?.first_chunk()?;
        (found == name.as_bytes()).then(|| self.at += 2)?;
        Some(value)
    }

    fn money(&mut self, name: &str) -> Option<Money> {
        Money::parse(self.take(name)?)
    }

    fn terms(&mut self) -> Option<Terms<'a>> {
        Some(Terms {
            account: self.take("account")?,
            asset: self.take("asset")?,
            overdraft: match self.take("overdraft")? {
                UNLIMITED => None,
                amount => Some(Money::parse(amount)?),
            },
        })
    }

    fn standing(&mut self) -> Option<Standing> {
        Some(Standing {
            is_frozen: self.take("frozen")? == b"yes",
            is_closed: self.take("closed").is_some(),
        })
    }

    fn route(&mut self) -> Option<Route<'a>> {
        Some(Route {
            user: self.take("grantee")?,
            from: self.take("from")?,
            to: self.take("to")?,
            is_forcing: self.take("force")? == b"yes",
        })
    }

    fn notes(&mut self) -> Option<Notes<'a>> {
        Some(Notes {
            memo: self.take("memo")?,
            reference: self.take("ref").unwrap_or_default(),
            date: self.take("date").and_then(Date::parse),
            is_forced: self.take("forced").is_some(),
        })
    }

    fn lifetime(&mut self) -> Option<Option<Lifetime>> {
        Some(
            parse_i64(self.take("deadline")?).map(|deadline_ms| Lifetime {
                deadline_ms,
                lifetime_ms: self.take("lifetime").and_then(parse_i64),
            }),
        )
    }

    fn basis(&mut self) -> Option<Basis<'a>> {
        if let Some(id) = self.take("against") {
            let (left, held) = (self.money("left")?, self.money("held")?);
            return Some(Basis::Hold { id, left, held });
        }
        let Some(id) = self.take("original") else {
            return Some(Basis::None);
        };
        let mut list = |name| {
            let texts = self.take(name)?.split(|&byte| byte == b' ');
            texts
                .filter(|it| !it.is_empty())
                .map(Money::parse)
                .collect::<Option<_>>()
        };
        let (amounts, reversed) = (list("amounts")?, list("reversed")?);
        Some(Basis::Original {
            id,
            amounts,
            reversed,
        })
    }

    fn payment(&mut self) -> Option<Payment<'a>> {
        let (id, notes, basis) = (self.take("id")?, self.notes()?, self.basis()?);
        let mut legs = SmallVec::from([self.leg(0)?]);
        while self.words.get(self.at)?.starts_with(b"asset.") {
            legs.push(self.leg(legs.len())?);
        }
        Some(Payment {
            id,
            notes,
            basis,
            legs,
        })
    }

    fn leg(&mut self, index: usize) -> Option<Leg<'a>> {
        let values = LEG_FIELDS.map(|name| self.take(&leg_field(name, index)));
        let [
            asset,
            from,
            to,
            amount,
            from_balance,
            to_balance,
            from_links,
            to_links,
        ] = values;
        let side = |account: Option<&'a [u8]>, balance: Option<&[u8]>, links: Option<&[u8]>| {
            Some(Side {
                account: account?,
                balance: Money::parse(balance?)?,
                links: Links::parse(links?, self.entry)?,
            })
        };
        Some(Leg {
            asset: asset?,
            from: side(from, from_balance, from_links)?,
            to: side(to, to_balance, to_links)?,
            amount: Money::parse(amount?)?,
        })
    }

    fn reservation(&mut self) -> Option<Reservation<'a>> {
        Some(Reservation {
            id: self.take("id")?,
            asset: self.take("asset")?,
            from: self.take("from")?,
            to: self.take("to")?,
            amount: self.money("amount")?,
            held: self.money("held")?,
        })
    }
}
