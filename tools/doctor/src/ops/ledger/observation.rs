//! `Observation`: the source's reply about an account or a hold, and its comparison with the books.

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::Money;

use super::books::Books;
use super::source::failure;
use crate::base::report::Printable;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::reply::Nested;
use crate::ops::live::nodes::code_of;
use crate::ops::live::server::Reply;

/// The server shows a deadline by its present clock, which may have been corrected since the entry
/// was written. So only its presence is compared.
const SET: &str = "set";
const UNSET: &str = "unset";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Account,
    Hold,
}

/// The texts of the fields that `Kind::fields` names.
type Values = Vec<Vec<u8>>;

/// What the server has said about an account or a hold.
pub(super) struct Observation<'o> {
    pub(super) kind: Kind,
    name: &'o [u8],
    /// `None` if there is no such account, or no such open hold.
    values: Option<Values>,
    /// The entry after which the books must agree.
    pub(super) at: StreamId,
}

impl<'o> Observation<'o> {
    /// The books were at `position` before the request.
    pub(super) fn of(
        kind: Kind,
        name: &'o [u8],
        reply: Reply,
        position: StreamId,
    ) -> Result<Self, JournalError> {
        let reply = match reply {
            Err(error) if matches!(code_of(&error), "NOACCOUNT" | "TOOOLD") => Vec::new(),
            reply => reply.map_err(failure)?,
        };
        let map = Nested(&reply);
        let state = map.field("state").and_then(Nested::bytes);
        let entry = map.field("entry").and_then(Nested::id);
        let entry = entry.ok_or_else(JournalError::malformed);
        let values = Some(Vec::from_iter(
            kind.fields().iter().map(|it| text_of(map, it.0)),
        ));
        let (values, at) = match kind {
            Kind::Account if reply.is_empty() => (None, position),
            Kind::Account => (values, entry?),
            // A hold has been as it is ever since its latest entry.
            Kind::Hold if state == Some(b"held") => (values, entry?.max(position)),
            // It may have closed meanwhile, which the books show once they are current.
            Kind::Hold => (None, StreamId::MAX),
        };
        if at < position {
            return Err(JournalError::Changed);
        }
        Ok(Self {
            kind,
            name,
            values,
            at,
        })
    }

    pub(super) fn compare(self, books: &mut Books) {
        let Self { kind, name, .. } = self;
        if let (Kind::Account, Some(values), true) = (kind, &self.values, books.has_gap) {
            learn(books, name, values);
        }
        kind.mark_compared(books, name);
        let expected = kind.values_in(books, name);
        // It may have been opened in the gap.
        if kind == Kind::Hold && books.has_gap && expected.is_none() {
            return;
        }
        let mut add = |fault: &str| books.findings.add(kind.finding(name, fault));
        match (self.values, expected) {
            (None, None) => {}
            (Some(_), None) => add("only the server has it"),
            (None, Some(_)) => add("only the journal has it"),
            (Some(found), Some(expected)) => {
                let pairs = found.iter().zip(&expected).zip(kind.fields());
                for ((found, expected), (_, what)) in pairs.filter(|((one, other), _)| one != other)
                {
                    let (found, expected) = (Printable(found), Printable(expected));
                    add(&format!(
                        "its {what} is {found}, but the journal gives {expected}"
                    ));
                }
            }
        }
    }
}

impl Kind {
    /// The compared fields of a reply, and what a finding calls them.
    const fn fields(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Account => &[
                ("asset", "asset"),
                ("balance", "balance"),
                ("held", "held sum"),
                ("overdraft", "overdraft"),
                ("frozen", "frozen flag"),
                ("closed", "closed flag"),
            ],
            Self::Hold => &[
                ("entry", "entry"),
                ("from", "payer"),
                ("to", "payee"),
                ("amount", "amount"),
                ("deadline", "deadline"),
            ],
        }
    }

    fn values_in(self, books: &Books, name: &[u8]) -> Option<Values> {
        match self {
            Self::Account => books.accounts.get(name).map(|it| {
                let text = |units| it.money(units).to_string().into_bytes();
                vec![
                    it.asset.to_vec(),
                    text(it.balance),
                    text(it.held),
                    it.overdraft.map_or_else(|| "unlimited".into(), text),
                    u8::from(it.standing.is_frozen).to_string().into(),
                    u8::from(it.standing.is_closed).to_string().into(),
                ]
            }),
            Self::Hold => books.holds.get(name).map(|it| {
                vec![
                    it.entry.to_string().into(),
                    it.from.to_vec(),
                    it.to.to_vec(),
                    it.amount.to_string().into(),
                    if it.has_deadline { SET } else { UNSET }.into(),
                ]
            }),
        }
    }

    pub(super) fn mark_compared(self, books: &mut Books, name: &[u8]) {
        let flag = match self {
            Self::Account => books.accounts.get_mut(name).map(|it| &mut it.is_compared),
            Self::Hold => books.holds.get_mut(name).map(|it| &mut it.is_compared),
        };
        if let Some(is_compared) = flag {
            *is_compared = true;
        }
    }

    /// Those that no observation has covered yet. Holds are in the order of their entries.
    pub(super) fn uncompared(self, books: &Books) -> Vec<Box<[u8]>> {
        let accounts = books.accounts.iter().filter(|it| !it.1.is_compared);
        let mut holds = Vec::from_iter(books.holds.iter().filter(|it| !it.1.is_compared));
        holds.sort_unstable_by_key(|it| it.1.entry);
        match self {
            Self::Account => accounts.map(|it| it.0.clone()).collect(),
            Self::Hold => holds.iter().map(|it| it.0.clone()).collect(),
        }
    }

    pub(super) fn finding(self, name: &[u8], fault: &str) -> String {
        match self {
            Self::Account => format!("account {}: {fault}", Printable(name)),
            Self::Hold => format!("hold {}: {fault}", Printable(name)),
        }
    }
}

/// Gives an account the stored values that no entry since a gap has stated.
fn learn(books: &mut Books, name: &[u8], values: &Values) {
    let [asset, balance, held, overdraft, frozen, closed] = &values[..] else {
        return;
    };
    let (Some(balance), Some(held)) = (Money::parse(balance), Money::parse(held)) else {
        return;
    };
    books.assume(name, asset, balance.decimals);
    let Some(account) = books.accounts.get_mut(name) else {
        return;
    };
    let unknown = std::mem::take(&mut account.unknown);
    if unknown.balance {
        account.balance = balance.units;
    }
    if unknown.held {
        account.held = held.units;
    }
    if unknown.terms {
        account.overdraft = Money::parse(overdraft).map(|it| it.units);
        (account.standing.is_frozen, account.standing.is_closed) = (frozen == b"1", closed == b"1");
    }
}

fn text_of(map: Nested<'_>, field: &str) -> Vec<u8> {
    let value = map.field(field);
    match (field, value.and_then(Nested::count)) {
        ("deadline", Some(_)) => SET.into(),
        ("deadline", None) => UNSET.into(),
        (_, Some(number)) => number.to_string().into(),
        (_, None) => value.and_then(Nested::bytes).unwrap_or_default().into(),
    }
}
