//! No server writes an entry that breaks a rule, so these tests make their own.

use holdfast_ledger::Notes;
use holdfast_ledger::journal::Links;

use super::*;

/// A payer, a payee and an amount.
type Order = (&'static str, &'static str, i128);

const FROZEN: Standing = Standing {
    is_frozen: true,
    is_closed: false,
};
const CLOSED: Standing = Standing {
    is_frozen: false,
    is_closed: true,
};

/// Books, and the payments that they have taken. Each entry states the right balances.
#[derive(Default)]
struct Journal {
    books: Books,
    payments: Vec<(StreamId, Payment<'static>)>,
}

const fn money(units: i128) -> Money {
    Money { units, decimals: 0 }
}

fn terms(account: &str) -> Terms<'_> {
    Terms {
        account: account.as_bytes(),
        asset: b"JPY",
        overdraft: (account != "bank").then_some(money(0)),
    }
}

impl Journal {
    /// `ann` has 100, and `shop` nothing.
    fn new() -> Self {
        let mut journal = Self::default();
        for account in ["bank", "ann", "shop"] {
            journal.add(&Change::Open(terms(account), 0));
        }
        journal.pay("in", &[("bank", "ann", 100)])
    }

    fn add(&mut self, change: &Change<'static>) {
        let entry = self.books.entry.next().expect("few entries");
        self.payments
            .extend(change.payment().map(|it| (entry, it.clone())));
        self.books.add(entry, Some(change), None);
    }

    fn with(mut self, change: &Change<'static>) -> Self {
        self.add(change);
        self
    }

    fn payment(
        &self,
        id: &'static str,
        orders: &[Order],
        basis: Basis<'static>,
    ) -> Payment<'static> {
        let mut balances = BTreeMap::new();
        let mut side = |name: &'static str, units| {
            let balance = balances
                .entry(name)
                .or_insert(self.books.accounts[name.as_bytes()].balance);
            *balance += units;
            Side {
                account: name.as_bytes(),
                balance: money(*balance),
                links: Links::default(),
            }
        };
        let leg = |&(from, to, units): &Order| Leg {
            asset: b"JPY",
            from: side(from, -units),
            to: side(to, units),
            amount: money(units),
        };
        Payment {
            id: id.as_bytes(),
            notes: Notes::default(),
            basis,
            legs: orders.iter().map(leg).collect(),
        }
    }

    fn transfer(self, id: &'static str, orders: &[Order], basis: Basis<'static>) -> Self {
        let payment = self.payment(id, orders, basis);
        self.with(&Change::Transfer(payment))
    }

    fn pay(self, id: &'static str, orders: &[Order]) -> Self {
        self.transfer(id, orders, Basis::None)
    }

    fn force(self, order: Order) -> Self {
        let mut payment = self.payment("forced", &[order], Basis::None);
        payment.notes.is_forced = true;
        self.with(&Change::Transfer(payment))
    }

    fn set(self, account: &'static str, standing: Standing) -> Self {
        self.with(&Change::Set(terms(account), standing))
    }

    fn hold(self, units: i128) -> Self {
        self.with(&Change::Hold(
            reservation(units, units),
            Notes::default(),
            None,
        ))
    }

    fn against(self, orders: &[Order], left: i128) -> Self {
        let (left, held) = (money(left), money(left));
        self.transfer(
            "parcel",
            orders,
            Basis::Hold {
                id: b"h",
                left,
                held,
            },
        )
    }

    fn reverse(self, original: &'static str, orders: &[Order], sums: &[i128]) -> Self {
        let (id, reversed) = (
            original.as_bytes(),
            sums.iter().copied().map(money).collect(),
        );
        self.transfer(
            "back",
            orders,
            Basis::Original {
                id,
                amounts: Vec::new(),
                reversed,
            },
        )
    }

    /// Checks that the findings are these, without their entries.
    #[track_caller]
    fn finds(mut self, wanted: &[&str]) {
        let Books {
            reversals,
            findings,
            ..
        } = &mut self.books;
        let checked = self
            .payments
            .iter()
            .filter_map(|(entry, it)| reversals.check(*entry, it));
        checked.for_each(|it| findings.add(it));
        reversals.unchecked().for_each(|it| findings.add(it));
        let text = findings.to_text();
        assert_eq!(
            Vec::from_iter(text.lines().filter_map(|it| Some(it.split_once(": ")?.1))),
            wanted
        );
    }
}

const fn reservation(units: i128, held: i128) -> Reservation<'static> {
    Reservation {
        id: b"h",
        asset: b"JPY",
        from: b"ann",
        to: b"shop",
        amount: money(units),
        held: money(held),
    }
}

#[test]
fn funds_are_judged_after_all_legs_and_only_where_they_have_fallen() {
    let short = |name| format!("it takes {name} beyond its overdraft");
    let in_debt = || Journal::new().force(("shop", "bank", 50));
    Journal::new()
        .pay("a", &[("shop", "bank", 1), ("ann", "shop", 1)])
        .finds(&[]);
    Journal::new()
        .pay("a", &[("ann", "shop", 101)])
        .finds(&[&short("ann")]);
    Journal::new().hold(101).finds(&[&short("ann")]);
    Journal::new()
        .hold(60)
        .pay("a", &[("ann", "shop", 41)])
        .finds(&[&short("ann")]);
    in_debt()
        .pay("a", &[("ann", "shop", 10), ("shop", "bank", 10)])
        .finds(&[]);
    in_debt()
        .pay("a", &[("ann", "shop", 10), ("shop", "bank", 11)])
        .finds(&[&short("shop")]);
}

#[test]
fn only_force_and_holds_pass_a_frozen_account_and_nothing_a_closed_one() {
    let frozen = || Journal::new().hold(10).set("shop", FROZEN);
    frozen()
        .force(("ann", "shop", 1))
        .against(&[("ann", "shop", 1)], 9)
        .finds(&[]);
    frozen()
        .pay("a", &[("ann", "shop", 1)])
        .finds(&["shop is frozen"]);
    frozen()
        .against(&[("ann", "shop", 2), ("shop", "bank", 1)], 8)
        .finds(&["shop is frozen"]);
    let closed = || Journal::new().set("shop", CLOSED);
    closed()
        .force(("ann", "shop", 1))
        .finds(&["shop is closed"]);
    closed().hold(1).finds(&["shop is closed"]);
}

#[test]
fn an_account_closes_only_without_money_and_holds() {
    let fault = |name| format!("it closes {name}, which has a balance or an open hold");
    let held = || Journal::new().hold(10);
    Journal::new().set("ann", CLOSED).finds(&[&fault("ann")]);
    held().set("shop", CLOSED).finds(&[&fault("shop")]);
    held()
        .with(&Change::Release(reservation(10, 0)))
        .set("shop", CLOSED)
        .finds(&[]);
}

#[test]
fn a_hold_pays_no_more_than_it_has() {
    let held = || Journal::new().hold(10).against(&[("ann", "shop", 4)], 6);
    let other = "the hold h has other accounts, or less than that";
    held()
        .force(("ann", "bank", 200))
        .against(&[("ann", "shop", 6)], 0)
        .finds(&[]);
    held()
        .against(&[("ann", "shop", 1)], 6)
        .finds(&["the hold h does not have 6 left"]);
    held().against(&[("ann", "bank", 1)], 5).finds(&[other]);
    let spent = held().against(&[("ann", "shop", 6)], 0);
    spent
        .against(&[("ann", "shop", 1)], 0)
        .finds(&["the hold h is not open"]);
    let capture = held().payment("h", &[("ann", "shop", 7)], Basis::None);
    held()
        .with(&Change::Capture(capture, money(0)))
        .finds(&[other]);
}

#[test]
fn reversals_never_exceed_their_original() {
    let sold = || {
        Journal::new()
            .pay("more", &[("bank", "shop", 99)])
            .pay("sale", &[("ann", "shop", 20), ("shop", "bank", 2)])
    };
    let refunded = || sold().reverse("sale", &[("shop", "ann", 15)], &[15, 0]);
    let unfit = "its legs do not fit what it states of the reversals of sale";
    refunded()
        .reverse("sale", &[("bank", "shop", 2), ("shop", "ann", 5)], &[20, 2])
        .finds(&[]);
    refunded()
        .reverse("sale", &[("shop", "ann", 6)], &[21, 0])
        .finds(&["its reversals exceed it"]);
    refunded()
        .reverse("sale", &[("shop", "ann", 15)], &[15, 0])
        .finds(&[unfit]);
    refunded()
        .reverse("sale", &[("shop", "bank", 1)], &[16, 0])
        .finds(&[unfit]);
    sold()
        .reverse("sale", &[("shop", "bank", 1)], &[1, 0])
        .finds(&["its reversals have other legs"]);
    sold()
        .reverse("none", &[("shop", "ann", 1)], &[1])
        .finds(&["it reverses none, which has paid nothing"]);
    let twice = refunded().reverse("back", &[("ann", "shop", 1)], &[1]);
    twice.finds(&["it is reversed, but is a reversal itself, or comes later"]);
}

#[test]
fn no_seal_or_payment_goes_back_to_a_sealed_day() {
    let day = |text: &str| Date::parse(text.as_bytes()).expect("a day");
    let sealed = || Journal::new().with(&Change::Seal(day("2026-11-30")));
    let dated = |date| {
        let mut payment = sealed().payment("a", &[("ann", "shop", 1)], Basis::None);
        payment.notes.date = Some(day(date));
        [Change::Transfer(payment), Change::Seal(day(date))]
    };
    for change in dated("2026-12-01") {
        sealed().with(&change).finds(&[]);
    }
    for date in ["2026-11-30", "2025-12-31"] {
        let finding = format!("its date is {date}, but the days through 2026-11-30 are sealed");
        for change in dated(date) {
            sealed().with(&change).finds(&[&finding]);
        }
    }
}
