//! An entry as the names and values that XRANGE shows.

use std::borrow::Cow;

use holdfast_formats::rdb::StreamId;
use smallvec::SmallVec;
use twox_hash::XxHash3_64;

use super::{Change, Leg, Links, Payment, Reservation, Side, Terms, UNLIMITED};
use crate::commands::stream::ids;
use crate::ledger::amount::Money;
use crate::number::{DecimalBuffer, parse_i64};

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
            b"set" => Self::Set(source.terms()?, source.take("frozen")? == b"yes"),
            b"transfer" => Self::Transfer(source.payment()?),
            b"capture" => Self::Capture(source.payment()?, source.money("held")?),
            b"hold" => Self::Hold(
                source.reservation()?,
                source.take("memo")?,
                parse_i64(source.take("deadline")?),
            ),
            b"void" => Self::Void(source.reservation()?),
            b"expire" => Self::Expire(source.reservation()?),
            _ => return None,
        };
        source.take("user");
        source.take("check").map(|_| change)
    }
}

impl Links {
    /// Each link is an id whose time counts backwards from `entry`.
    fn text(self, entry: StreamId) -> SmallVec<[u8; 40]> {
        let mut text = SmallVec::new();
        for link in [self.previous, self.skip].into_iter().flatten() {
            if !text.is_empty() {
                text.push(b' ');
            }
            let ms = entry.ms.wrapping_sub(link.ms);
            text.extend_from_slice(&ids::text(StreamId { ms, ..link }));
        }
        text
    }

    fn parse(text: &[u8], entry: StreamId) -> Option<Self> {
        let mut links = [None; 2];
        let words = text.split(|&byte| byte == b' ').filter(|it| !it.is_empty());
        for (link, word) in links.iter_mut().zip(words) {
            let relative = ids::parse(word, 0).ok()?;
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
        words.push(&ids::text(entry));
        words
    }

    pub(super) fn from_fields(entry: StreamId, fields: &[impl AsRef<[u8]>]) -> Self {
        let mut words = Self::new(entry);
        fields.iter().for_each(|word| words.push(word.as_ref()));
        words
    }

    /// All fields but those of [`Self::end`].
    pub(in crate::ledger) fn of(entry: StreamId, change: &Change<'_>) -> Self {
        let mut words = Self::new(entry);
        match change {
            Change::Open(terms, decimals) => {
                words.terms("open", terms);
                words.field("decimals", DecimalBuffer::new().format((*decimals).into()));
            }
            Change::Set(terms, is_frozen) => {
                words.terms("set", terms);
                words.field("frozen", if *is_frozen { b"yes" } else { b"no" });
            }
            Change::Transfer(payment) => words.payment("transfer", payment, entry),
            Change::Capture(payment, held) => {
                words.payment("capture", payment, entry);
                words.field("held", &held.text());
            }
            Change::Hold(reservation, memo, deadline_ms) => {
                words.reservation("hold", reservation);
                words.field("memo", memo);
                let deadline = deadline_ms.map(|ms| ms.to_string()).unwrap_or_default();
                words.field("deadline", deadline.as_bytes());
            }
            Change::Void(reservation) => words.reservation("void", reservation),
            Change::Expire(reservation) => words.reservation("expire", reservation),
        }
        words
    }

    pub(in crate::ledger) fn end(&mut self, user: Option<&[u8]>, check: u64) {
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
    pub(in crate::ledger) fn check(&self, previous_check: u64) -> u64 {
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

    fn terms(&mut self, kind: &str, terms: &Terms<'_>) {
        self.field("kind", kind.as_bytes());
        self.field("account", terms.account);
        self.field("asset", terms.asset);
        let overdraft = terms.overdraft.map(Money::text);
        self.field("overdraft", overdraft.as_deref().unwrap_or(UNLIMITED));
    }

    fn payment(&mut self, kind: &str, payment: &Payment<'_>, entry: StreamId) {
        self.field("kind", kind.as_bytes());
        self.field("id", payment.id);
        self.field("memo", payment.memo);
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
    words: SmallVec<[&'a [u8]; 32]>,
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

    fn payment(&mut self) -> Option<Payment<'a>> {
        let (id, memo) = (self.take("id")?, self.take("memo")?);
        let mut legs = SmallVec::from_buf([self.leg(0)?]);
        while self.words.get(self.at)?.starts_with(b"asset.") {
            legs.push(self.leg(legs.len())?);
        }
        Some(Payment { id, memo, legs })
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
