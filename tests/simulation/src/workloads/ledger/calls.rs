//! The accounts and payments of the ledger workload, and the commands that stand for them.

use std::fmt;

use super::controls::{Control, Day};
use crate::chance::Chance;
use crate::machine::EPOCH_MS;
use crate::oracle::{JOURNAL, LEDGER};

/// The name, the asset and the overdraft in cents of each account. `None` is an unlimited one.
pub(super) const ACCOUNTS: [(&str, &str, Option<i64>); 7] = [
    ("bank", "EUR", None),
    ("ann", "EUR", Some(0)),
    ("bob", "EUR", Some(0)),
    ("eve", "EUR", Some(2500)),
    ("mint", "USD", None),
    ("joe", "USD", Some(0)),
    ("tom", "EUR", Some(0)),
];
/// This one is closed most of the time, and so seldom has the money that would prevent that.
const DORMANT: usize = 6;
/// Plain commands that would damage the ledger. `@` is its name, and `#` begins its other keys.
pub(super) const MISUSES: [&str; 8] = [
    "DEL @",
    "PEXPIRE @ 1",
    "RENAME #accounts {c}stolen",
    "HSET #accounts ann 1",
    "UNLINK #ids #holds",
    "ZREMRANGEBYRANK #deadlines 0 -1",
    "XTRIM #journal MAXLEN 0",
    "XADD #journal * kind transfer",
];
const CENTS_MAX: u64 = 3000;
/// How many references the payments share.
pub(super) const REFERENCES_COUNT: u64 = 8;
/// Most parcels and reversals refer to one of so many latest payments.
const RECENT_COUNT: usize = 12;
/// A hold with this lifetime gives it in seconds.
const LIFETIME_MS_MAX: u64 = 1000;

/// A command, by the number of its account or payment. Each repeat has the same terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Call {
    Open(usize),
    Set(usize, Setting),
    Control(Control),
    /// TRANSFER, HOLD or REVERSE.
    Pay(usize),
    Capture(usize),
    Void(usize),
    Balance(usize),
    /// With a moment in Unix milliseconds.
    BalanceAt(usize, i64),
    Account(usize),
    Statement(usize),
    /// A statement from one moment to another.
    Period(usize, i64, i64),
    /// A short page, with the number of its cursor unless it is the first.
    Page(List, Option<usize>),
    ScanAccounts,
    ScanHolds,
    ScanVolumes,
    Holds(usize),
    Routes,
    Get(usize),
    /// With the number of a reference.
    Find(u64),
    Journal,
    /// One of [`MISUSES`].
    Misuse(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Setting {
    Overdraft(Option<i64>),
    Frozen(bool),
    Closed(bool),
}

/// What is read in pages, by its account or its reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum List {
    Statement(usize),
    Find(u64),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Leg {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) cents: i64,
}

/// The terms of one id.
#[derive(Debug, Default)]
pub(super) struct Payment {
    /// All spellings of the id. Only the first is used below format level 10.
    pub(super) spellings: Vec<String>,
    /// The world's time that a UUIDv7 holds.
    pub(super) made_ms: Option<u64>,
    /// A reversal has those of its original.
    pub(super) legs: Vec<Leg>,
    pub(super) hold: Option<Hold>,
    pub(super) basis: Option<Basis>,
    pub(super) reference: Option<u64>,
    pub(super) memo: Option<String>,
    /// That of a hold is given by its capture.
    pub(super) date: Option<Day>,
    pub(super) is_forced: bool,
    /// Whether its id looks like a UUIDv7 of the far future, which needs format level 10.
    pub(super) is_hashed: bool,
}

/// The earlier payment that one refers to, by its number.
#[derive(Clone, Copy, Debug)]
pub(super) enum Basis {
    Against(usize),
    /// With the cents that go back of the first leg. Without them, all that is left goes back.
    Reverse(usize, Option<i64>),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    pub(super) lifetime_ms: Option<u64>,
    /// The amount that its CAPTURE names.
    pub(super) part: Option<i64>,
}

impl Call {
    pub(super) const fn only_reads(self) -> bool {
        matches!(
            self,
            Self::Balance(_)
                | Self::BalanceAt(..)
                | Self::Account(_)
                | Self::Statement(_)
                | Self::Period(..)
                | Self::Page(..)
                | Self::ScanAccounts
                | Self::ScanHolds
                | Self::ScanVolumes
                | Self::Holds(_)
                | Self::Routes
                | Self::Get(_)
                | Self::Find(_)
                | Self::Journal
        )
    }

    pub(super) const fn next_page(self, cursor: usize) -> Option<Self> {
        match self {
            Self::Page(list, _) => Some(Self::Page(list, Some(cursor))),
            _ => None,
        }
    }

    /// The number of the payment that it may change.
    pub(super) const fn payment(self) -> Option<usize> {
        match self {
            Self::Pay(number) | Self::Capture(number) | Self::Void(number) => Some(number),
            _ => None,
        }
    }

    /// Any number chooses a spelling of its ids and its reference, and 0 the first.
    pub(super) fn command(
        self,
        payments: &[Payment],
        cursors: &[(String, usize)],
        spelling: usize,
    ) -> String {
        let id_of = |number: usize| {
            let all = &payments[number].spellings;
            all[spelling % all.len()].clone()
        };
        let reference_of = |number| {
            let all = spellings_of_reference(number);
            all[spelling % all.len()].clone()
        };
        let (name, arguments) = match self {
            Self::Open(account) => {
                let (name, asset, overdraft) = ACCOUNTS[account];
                (
                    "OPEN",
                    format!(
                        "{name} {asset} DECIMALS 2 {}",
                        Setting::Overdraft(overdraft)
                    ),
                )
            }
            Self::Set(account, setting) => ("SET", format!("{} {setting}", ACCOUNTS[account].0)),
            Self::Pay(number) => payments[number].command(&id_of(number), id_of, reference_of),
            Self::Control(control) => control.command(),
            Self::Capture(it) => ("CAPTURE", id_of(it) + &payments[it].capture_terms()),
            Self::Void(number) => ("VOID", id_of(number)),
            Self::Balance(account) => ("BALANCE", ACCOUNTS[account].0.to_owned()),
            Self::BalanceAt(account, ms) => ("BALANCE", format!("{} AT {ms}", ACCOUNTS[account].0)),
            Self::Account(account) => ("ACCOUNT", ACCOUNTS[account].0.to_owned()),
            Self::Statement(account) => {
                ("STATEMENT", format!("{} COUNT 9999", ACCOUNTS[account].0))
            }
            Self::Period(account, from_ms, to_ms) => (
                "STATEMENT",
                format!(
                    "{} FROM {from_ms} TO {to_ms} COUNT 9999",
                    ACCOUNTS[account].0
                ),
            ),
            Self::Page(list, cursor) => {
                let cursor =
                    cursor.map_or(String::new(), |it| format!(" CURSOR {}", cursors[it].0));
                match list {
                    List::Statement(it) => {
                        ("STATEMENT", format!("{} COUNT 3{cursor}", ACCOUNTS[it].0))
                    }
                    List::Find(it) => ("FIND", format!("{} COUNT 2{cursor}", reference_of(it))),
                }
            }
            Self::ScanAccounts => ("SCAN", "0 ACCOUNTS COUNT 9999".to_owned()),
            Self::ScanHolds => ("SCAN", "0 HOLDS COUNT 9999".to_owned()),
            Self::ScanVolumes => ("SCAN", "0 VOLUMES".to_owned()),
            Self::Holds(account) => (
                "HOLDS",
                format!("{} COUNT 9999 CURSOR 0", ACCOUNTS[account].0),
            ),
            Self::Routes => return format!("LEDGER.ROUTES {LEDGER}"),
            Self::Get(number) => ("GET", id_of(number)),
            Self::Find(it) => ("FIND", format!("{} COUNT 1000", reference_of(it))),
            Self::Journal => return format!("XRANGE {JOURNAL} - +"),
            Self::Misuse(number) => {
                let start = JOURNAL.trim_end_matches("journal");
                return MISUSES[number].replace('@', LEDGER).replace('#', start);
            }
        };
        format!("LEDGER.{name} {LEDGER} {arguments}")
    }
}

impl Setting {
    /// With its account.
    pub(super) fn draw(chance: &mut Chance) -> (usize, Self) {
        let account = any_account(chance);
        let overdrafts = [
            ACCOUNTS[account].2,
            ACCOUNTS[account].2,
            Some(0),
            Some(1000),
            None,
        ];
        match chance.below(10) {
            0..3 => (DORMANT, Self::Closed(chance.percent(75))),
            3 => (account, Self::Closed(chance.percent(50))),
            4..8 => (account, Self::Frozen(chance.percent(25))),
            _ => (account, Self::Overdraft(chance.any(&overdrafts))),
        }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |is_on| if is_on { "YES" } else { "NO" };
        match *self {
            Self::Overdraft(None) => write!(formatter, "OVERDRAFT UNLIMITED"),
            Self::Overdraft(Some(cents)) => write!(formatter, "OVERDRAFT {}", amount(cents)),
            Self::Frozen(is_frozen) => write!(formatter, "FROZEN {}", word(is_frozen)),
            Self::Closed(is_closed) => write!(formatter, "CLOSED {}", word(is_closed)),
        }
    }
}

impl Payment {
    pub(super) fn draw(number: usize, now_ms: u64, chance: &mut Chance) -> Self {
        let mut payment = Self::draw_transfer(number, now_ms, chance);
        payment.hold = chance
            .percent(45)
            .then(|| Hold::draw(payment.legs[0], chance));
        while payment.hold.is_none() && payment.legs.len() < 4 && chance.percent(30) {
            payment.legs.push(Leg::draw(chance));
        }
        payment
    }

    pub(super) fn draw_hold(number: usize, now_ms: u64, chance: &mut Chance) -> Self {
        let mut payment = Self::draw_transfer(number, now_ms, chance);
        payment.hold = Some(Hold::draw(payment.legs[0], chance));
        payment
    }

    /// It has one leg.
    pub(super) fn draw_transfer(number: usize, now_ms: u64, chance: &mut Chance) -> Self {
        let (made_ms, kind) = (chance.percent(60).then_some(now_ms), chance.below(4));
        let mut spellings = match (made_ms, kind) {
            (Some(ms), _) => {
                let ms = EPOCH_MS + ms.cast_signed();
                let (high, low) = (ms >> 16, ms & 0xffff);
                with_hyphens(&format!("{high:08x}-{low:04x}-7abc-8def-{number:012x}"))
            }
            (None, 0) => vec![format!("order:{number}")],
            (None, 1) => all_spellings(&format!("c0ffee00-0000-7abc-8def-{number:012x}")),
            (None, _) => all_spellings(&format!("c0ffee00-0000-4abc-8def-{number:012x}")),
        };
        let first = chance.below(spellings.len() as u64) as usize;
        spellings.swap(0, first);
        Self {
            spellings,
            made_ms,
            legs: vec![Leg::draw(chance)],
            memo: chance.percent(40).then(|| format!("memo{number}")),
            is_hashed: made_ms.is_none() && kind == 1,
            ..Self::default()
        }
    }

    /// Gives it more options, and may let it refer to an earlier one.
    pub(super) fn extend(&mut self, earlier: &[Self], chance: &mut Chance) {
        self.reference = Some(chance.below(REFERENCES_COUNT));
        if self.hold.is_some() {
            self.date = chance.percent(30).then(|| Day::draw(chance));
            return;
        }
        self.is_forced = chance.percent(15);
        self.date = chance.percent(40).then(|| Day::draw(chance));
        let span = if chance.percent(70) {
            RECENT_COUNT
        } else {
            usize::MAX
        };
        let numbers = Vec::from_iter((0..earlier.len()).rev().take(span));
        let Some(number) = chance.one_of(&numbers) else {
            return;
        };
        let other = &earlier[number];
        match other.hold.is_some() && chance.percent(70) {
            true => self.pay_against((number, other), other.legs[0].cents, chance),
            false => self.reverse((number, other), chance),
        }
    }

    /// Makes it a parcel of a hold, which it often uses up if that has `rest` cents left.
    pub(super) fn pay_against(
        &mut self,
        (number, hold): (usize, &Self),
        rest: i64,
        chance: &mut Chance,
    ) {
        let part = chance.between(1, rest.unsigned_abs()).cast_signed();
        self.basis = Some(Basis::Against(number));
        self.legs[0] = Leg {
            cents: chance.any(&[part, rest]),
            ..hold.legs[0]
        };
    }

    /// Makes it the reversal of another, unless that is one itself.
    pub(super) fn reverse(&mut self, (number, other): (usize, &Self), chance: &mut Chance) {
        if !matches!(other.basis, Some(Basis::Reverse(..))) {
            let cents = chance.between(1, other.legs[0].cents.unsigned_abs());
            let cents = chance.percent(60).then_some(cents.cast_signed());
            self.basis = Some(Basis::Reverse(number, cents));
            (self.legs, self.reference) = (other.legs.clone(), other.reference);
        }
    }

    pub(super) fn lifetime_ms(&self) -> Option<u64> {
        self.hold?.lifetime_ms
    }

    /// What follows the id in its CAPTURE.
    fn capture_terms(&self) -> String {
        let part = self.hold.and_then(|it| it.part);
        let part = part.map_or_default(|it| format!(" {}", amount(it)));
        let date = self.date.filter(|_| self.hold.is_some());
        part + &date.map_or_default(|it| format!(" DATE {it}"))
    }

    /// The DATE of one of its calls.
    pub(super) fn date_of(&self, call: Call) -> Option<Day> {
        let is_dated = match call {
            Call::Pay(_) => self.hold.is_none(),
            Call::Capture(_) => self.hold.is_some(),
            _ => false,
        };
        self.date.filter(|_| is_dated)
    }

    /// The fields of a call's entry that only record what was said.
    pub(super) fn notes(&self, call: Call) -> [(&'static str, String); 2] {
        let date = self.date_of(call).map_or_default(|it| it.to_string());
        [
            ("memo", self.memo.clone().unwrap_or_default()),
            ("date", date),
        ]
    }

    fn command(
        &self,
        id: &str,
        id_of: impl Fn(usize) -> String,
        reference_of: impl Fn(u64) -> String,
    ) -> (&'static str, String) {
        let memo = self.memo.as_ref().map(|it| format!(" MEMO {it}"));
        let date = self
            .date
            .filter(|_| self.hold.is_none())
            .map(|it| format!(" DATE {it}"));
        let force = self.is_forced.then(|| " FORCE".to_owned());
        let end = String::from_iter([memo, date, force].into_iter().flatten());
        let against = match self.basis {
            Some(Basis::Reverse(original, cents)) => {
                let (count, others) = (self.legs.len(), " 0".repeat(self.legs.len() - 1));
                let amounts = cents.map(|it| format!(" AMOUNTS {count} {}{others}", amount(it)));
                let amounts = amounts.unwrap_or_default();
                return ("REVERSE", format!("{id} {}{amounts}{end}", id_of(original)));
            }
            Some(Basis::Against(hold)) => Some(format!(" AGAINST {}", id_of(hold))),
            None => None,
        };
        let legs = self.legs.iter().map(|it| {
            let (from, to) = (ACCOUNTS[it.from].0, ACCOUNTS[it.to].0);
            format!("{from} {to} {}", amount(it.cents))
        });
        let legs = Vec::from_iter(legs).join(" AND ");
        let expiry = self.lifetime_ms().map(|ms| match ms {
            LIFETIME_MS_MAX => format!(" EX {}", ms / 1000),
            _ => format!(" PX {ms}"),
        });
        let reference = self
            .reference
            .map(|it| format!(" REF {}", reference_of(it)));
        let options = String::from_iter([expiry, reference, against].into_iter().flatten());
        let arguments = format!("{id} {legs}{options}{end}");
        (self.hold.map_or("TRANSFER", |_| "HOLD"), arguments)
    }
}

impl Hold {
    fn draw(leg: Leg, chance: &mut Chance) -> Self {
        let lifetime_ms = chance
            .between(1, LIFETIME_MS_MAX + 100)
            .min(LIFETIME_MS_MAX);
        let part = chance.between(1, leg.cents.unsigned_abs()).cast_signed();
        Self {
            lifetime_ms: chance.percent(65).then_some(lifetime_ms),
            part: chance.any(&[None, None, Some(part), Some(part), Some(0)]),
        }
    }
}

impl Leg {
    /// The bank pays most often, so that the others soon have money. A few legs join two assets.
    fn draw(chance: &mut Chance) -> Self {
        let from = match chance.percent(25) {
            true => 0,
            false => any_account(chance),
        };
        let may_mix = chance.percent(5);
        let fits = |to: &usize| *to != from && (may_mix || ACCOUNTS[*to].1 == ACCOUNTS[from].1);
        Self {
            from,
            to: chance.any(&Vec::from_iter((0..ACCOUNTS.len()).filter(fits))),
            cents: chance.between(1, CENTS_MAX).cast_signed(),
        }
    }
}

/// A UUIDv7 has only these spellings here. Without hyphens, the ledger cannot tell that it has forgotten it.
fn with_hyphens(uuid: &str) -> Vec<String> {
    let (braced, urn) = (format!("{{{uuid}}}"), format!("urn:uuid:{uuid}"));
    vec![uuid.to_owned(), uuid.to_uppercase(), braced, urn]
}

/// Those of a UUID that is never forgotten, and of its ULID.
fn all_spellings(uuid: &str) -> Vec<String> {
    let digits = uuid.replace('-', "");
    let bits = u128::from_str_radix(&digits, 16).expect("a UUID has 32 digits");
    let letter = |at: u32| b"0123456789ABCDEFGHJKMNPQRSTVWXYZ"[((bits >> (5 * at)) & 31) as usize];
    let ulid = String::from_iter((0..26).rev().map(letter).map(char::from));
    let others = vec![digits, ulid.to_lowercase(), uuid.replace("ff", "FF"), ulid];
    [with_hyphens(uuid), others].concat()
}

/// Every other reference is a UUID.
pub(super) fn spellings_of_reference(number: u64) -> Vec<String> {
    match number % 2 {
        0 => all_spellings(&format!("decaff00-0000-4abc-8def-{number:012x}")),
        _ => vec![format!("r{number}")],
    }
}

pub(super) fn any_account(chance: &mut Chance) -> usize {
    chance.below(ACCOUNTS.len() as u64) as usize
}

/// An amount as the ledger shows it.
pub(super) fn amount(cents: i64) -> String {
    let sign = if cents < 0 { "-" } else { "" };
    format!("{sign}{}.{:02}", cents.abs() / 100, cents.abs() % 100)
}

/// The inverse of [`amount`]. `None` for `unlimited`.
pub(super) fn cents_of(amount: &str) -> Option<i64> {
    amount.replace('.', "").parse().ok()
}
