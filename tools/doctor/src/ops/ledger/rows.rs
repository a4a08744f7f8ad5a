//! The rows of an export and of a close: one for each posting, or one for each entry.
//!
//! `entry_ms`, `entry_sequence` and `line` order the rows of a ledger, and identify them.

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::journal::{
    Basis, Change, Leg, Reservation, Route, Side, Terms, UNLIMITED, Unpacked,
};
use holdfast_ledger::{Money, Notes, time_of};
use jiff::civil::Date;

use super::days::civil;
use super::table::Kind::{Date as Day, Flag, Money as Amount, Number, Text, Time};
use super::table::{Cell, Column, Output, Table};
use crate::base::error::DoctorError;

/// All rows begin with the first of these, and end with the second.
#[rustfmt::skip]
const COMMON: [&[Column]; 2] = [
    &[("entry", Text), ("id", Text), ("time", Time), ("date", Day), ("ref", Text), ("user", Text)],
    &[
        ("memo", Text), ("kind", Text), ("original", Text), ("against", Text), ("forced", Flag),
        ("entry_ms", Number), ("entry_sequence", Number), ("line", Number),
    ],
];
#[rustfmt::skip]
const POSTING: &[Column] = &[("account", Text), ("other", Text), ("asset", Text), ("amount", Amount), ("balance", Amount)];
#[rustfmt::skip]
const ENTRY: &[Column] = &[
    ("asset", Text), ("from", Text), ("to", Text), ("amount", Amount), ("from_balance", Amount), ("to_balance", Amount),
    ("held", Amount), ("deadline", Time), ("account", Text), ("decimals", Number), ("overdraft", Text), ("frozen", Flag),
    ("closed", Flag), ("grantee", Text), ("through", Day), ("check", Text),
];

/// What a row stands for.
#[derive(Clone, Copy)]
pub(crate) enum Subject {
    /// One side of a leg.
    Postings,
    /// An entry of any kind. A transfer has a row for each leg.
    Entries,
}

pub(super) struct Rows<'r> {
    subject: Subject,
    table: Table<'r>,
    count: u64,
}

/// The cells of [`ENTRY`] that only some kinds of entries have.
#[derive(Clone, Copy, Default)]
struct Details<'d> {
    /// The asset, the payer, the payee and the amount.
    leg: [Cell<'d>; 4],
    balances: [Cell<'d>; 2],
    held: Cell<'d>,
    deadline: Cell<'d>,
    account: Cell<'d>,
    decimals: Cell<'d>,
    overdraft: Cell<'d>,
    /// Whether it is frozen, and closed.
    standing: [Cell<'d>; 2],
    grantee: Cell<'d>,
    through: Cell<'d>,
}

impl<'r> Rows<'r> {
    pub(super) fn new(subject: Subject, output: Output<'r>) -> Result<Self, DoctorError> {
        let own = match subject {
            Subject::Postings => POSTING,
            Subject::Entries => ENTRY,
        };
        let table = Table::new(&[COMMON[0], own, COMMON[1]].concat(), output)?;
        Ok(Self {
            subject,
            table,
            count: 0,
        })
    }

    /// Writes the rows of an entry. A value date takes the place of its DATE.
    pub(super) fn write(
        &mut self,
        entry: StreamId,
        unpacked: &Unpacked<'_>,
        value_date: Option<Date>,
    ) -> Result<(), DoctorError> {
        let (change, mut line) = (&unpacked.change, 0);
        let (payment, (kind, notes)) = (change.payment(), kind_and_notes(change));
        let [original, against] = match payment.map(|it| &it.basis) {
            Some(Basis::Original { id, .. }) => [Cell::Id(id), Cell::Null],
            Some(Basis::Hold { id, .. }) => [Cell::Null, Cell::Id(id)],
            _ => Default::default(),
        };
        let first = [
            Cell::Entry(entry),
            change.id().map_or_default(Cell::Id),
            Cell::Time(time_of(entry)),
            value_date
                .or(notes.date.map(civil))
                .map_or_default(Cell::Date),
            Cell::Id(notes.reference),
            Cell::Text(unpacked.user.unwrap_or_default()),
        ];
        let call = [
            Cell::Text(notes.memo),
            Cell::Text(kind.as_bytes()),
            original,
            against,
            Cell::Flag(notes.is_forced),
        ];
        let mut write = |own: &[Cell<'_>]| {
            (line, self.count) = (line + 1, self.count + 1);
            let place = [entry.ms, entry.sequence, line].map(Cell::Number);
            self.table.write(&[&first[..], own, &call, &place].concat())
        };
        let mut legs = payment.iter().flat_map(|it| &it.legs);
        match self.subject {
            Subject::Postings => legs.try_for_each(|leg| {
                postings_of(leg)
                    .into_iter()
                    .try_for_each(|(own, other, amount)| {
                        let [account, other, asset] =
                            [own.account, other.account, leg.asset].map(Cell::Text);
                        write(&[
                            account,
                            other,
                            asset,
                            Cell::Money(amount),
                            Cell::Money(own.balance),
                        ])
                    })
            }),
            Subject::Entries => {
                let (mut overdraft, check) = (Vec::new(), unpacked.check.cast_signed().to_string());
                let details = Details::of(change, &mut overdraft);
                match payment {
                    Some(_) => legs.try_for_each(|leg| write(&details.with(leg).cells(&check))),
                    None => write(&details.cells(&check)),
                }
            }
        }
    }

    /// Returns the number of rows.
    pub(super) fn finish(self) -> Result<u64, DoctorError> {
        self.table.finish().map(|()| self.count)
    }
}

impl<'d> Details<'d> {
    /// All but a payment's legs. An overdraft may be unlimited, so it is a text, which needs `room`.
    fn of(change: &Change<'d>, room: &'d mut Vec<u8>) -> Self {
        let mut details = Self::default();
        match change {
            Change::Open(terms, decimals) => {
                details.add_terms(terms, room);
                details.decimals = Cell::Number((*decimals).into());
            }
            Change::Set(terms, standing) => {
                details.add_terms(terms, room);
                details.standing = [standing.is_frozen, standing.is_closed].map(Cell::Flag);
            }
            Change::Transfer(payment) => {
                if let Basis::Hold { held, .. } = payment.basis {
                    details.held = Cell::Money(held);
                }
            }
            Change::Capture(_, held) => details.held = Cell::Money(*held),
            Change::Hold(hold, _, lifetime) => {
                details.add_hold(hold);
                details.deadline =
                    lifetime.map_or_default(|it| Cell::Time(it.deadline_ms.unsigned_abs()));
            }
            Change::Void(hold) | Change::Expire(hold) | Change::Release(hold) => {
                details.add_hold(hold);
            }
            Change::Allow(route) | Change::Revoke(route) => {
                [details.grantee, details.leg[1], details.leg[2]] =
                    [route.user, route.from, route.to].map(Cell::Text);
            }
            Change::Seal(day) => details.through = Cell::Date(civil(*day)),
        }
        details
    }

    fn add_terms(&mut self, terms: &Terms<'d>, room: &'d mut Vec<u8>) {
        room.extend(
            terms
                .overdraft
                .map(Money::text)
                .as_deref()
                .unwrap_or(UNLIMITED),
        );
        [self.account, self.leg[0], self.overdraft] =
            [terms.account, terms.asset, room].map(Cell::Text);
    }

    fn add_hold(&mut self, hold: &Reservation<'d>) {
        let [asset, from, to] = [hold.asset, hold.from, hold.to].map(Cell::Text);
        (self.leg, self.held) = (
            [asset, from, to, Cell::Money(hold.amount)],
            Cell::Money(hold.held),
        );
    }

    fn with(mut self, leg: &Leg<'d>) -> Self {
        let [asset, from, to] = [leg.asset, leg.from.account, leg.to.account].map(Cell::Text);
        self.leg = [asset, from, to, Cell::Money(leg.amount)];
        self.balances = [leg.from.balance, leg.to.balance].map(Cell::Money);
        self
    }

    fn cells(self, check: &'d str) -> Vec<Cell<'d>> {
        let middle = [
            self.held,
            self.deadline,
            self.account,
            self.decimals,
            self.overdraft,
        ];
        let last = [self.grantee, self.through, Cell::Text(check.as_bytes())];
        [
            &self.leg[..],
            &self.balances,
            &middle,
            &self.standing,
            &last,
        ]
        .concat()
    }
}

/// The kinds are those of the journal, where a reversal is a `transfer` too.
fn kind_and_notes<'a>(change: &Change<'a>) -> (&'static str, Notes<'a>) {
    let none = Notes::default();
    let of_route = |route: &Route<'_>| Notes {
        is_forced: route.is_forcing,
        ..none
    };
    match change {
        Change::Open(..) => ("open", none),
        Change::Set(..) => ("set", none),
        Change::Transfer(it) if matches!(it.basis, Basis::Original { .. }) => {
            ("reversal", it.notes)
        }
        Change::Transfer(it) => ("transfer", it.notes),
        Change::Capture(it, _) => ("capture", it.notes),
        Change::Hold(_, notes, _) => ("hold", *notes),
        Change::Void(_) => ("void", none),
        Change::Expire(_) => ("expire", none),
        Change::Release(_) => ("release", none),
        Change::Allow(route) => ("allow", of_route(route)),
        Change::Revoke(route) => ("revoke", of_route(route)),
        Change::Seal(_) => ("seal", none),
    }
}

/// Each account of a leg, with the other one and what it has gained.
pub(super) fn postings_of<'l, 'a>(leg: &'l Leg<'a>) -> [(&'l Side<'a>, &'l Side<'a>, Money); 2] {
    let units = -leg.amount.units;
    let paid = Money {
        units,
        ..leg.amount
    };
    [(&leg.from, &leg.to, paid), (&leg.to, &leg.from, leg.amount)]
}
