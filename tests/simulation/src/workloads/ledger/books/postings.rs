//! What a call does to the accounts, to its hold and to its original.

use super::super::calls::{ACCOUNTS, Basis, Call, Leg, amount};
use super::Books;

/// Each account that is open.
pub(super) type Sums = [Option<Account>; ACCOUNTS.len()];

/// Its amounts are in cents.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Account {
    pub(super) balance: i64,
    /// The open holds in which it pays, and those in which it is paid.
    pub(super) held: i64,
    pub(super) incoming: i64,
    /// `None` is an unlimited one.
    pub(super) overdraft: Option<i64>,
    pub(super) is_frozen: bool,
    pub(super) is_closed: bool,
}

/// What a leg does: the cents that it moves, and those that it adds to its payer's holds.
#[derive(Clone, Copy)]
pub(super) struct Posting(pub(super) Leg, pub(super) i64, pub(super) i64);

/// Whether overdrafts and frozen accounts stand in the way.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Funds {
    Checked,
    Unchecked,
}

impl Books {
    /// What a call would do now. `None` if it asks for more than is left.
    pub(super) fn postings(&self, call: Call) -> Option<Vec<Posting>> {
        let (Call::Pay(number) | Call::Capture(number) | Call::Void(number)) = call else {
            return Some(Vec::new());
        };
        let payment = &self.payments[number];
        let (first, pay) = (payment.legs[0], |&leg: &Leg| Posting(leg, leg.cents, 0));
        let mut postings = Vec::from_iter(payment.legs.iter().map(pay));
        match (call, payment.hold, payment.basis) {
            (Call::Pay(_), Some(_), _) => postings[0] = Posting(first, 0, first.cents),
            (_, Some(hold), _) => {
                let rest = *self.rests.get(&number)?;
                let cents = if call == Call::Void(number) {
                    0
                } else {
                    hold.part.unwrap_or(rest)
                };
                postings[0] = (cents <= rest).then_some(Posting(first, cents, -rest))?;
            }
            (_, _, Some(Basis::Against(hold))) => {
                postings[0].2 = (first.cents <= *self.rests.get(&hold)?).then_some(-first.cents)?;
            }
            (_, _, Some(Basis::Reverse(original, cents))) => {
                let legs = legs_back(self.reversible.get(&original)?, cents)?;
                postings = Vec::from_iter(legs.iter().rev().filter(|it| it.cents > 0).map(pay));
            }
            (_, None, None) => {}
        }
        Some(postings).filter(|it| !it.is_empty())
    }

    /// Notes what is left of the holds and payments after a call.
    pub(super) fn note_rests(&mut self, call: Call, postings: &[Posting]) {
        let (Call::Pay(number) | Call::Capture(number)) = call else {
            return;
        };
        match (postings[0], self.payments[number].basis) {
            (Posting(_, 0, cents @ 1..), _) => drop(self.rests.insert(number, cents)),
            (Posting(_, cents, _), Some(Basis::Against(hold))) => {
                *self.rests.entry(hold).or_default() -= cents;
            }
            (_, Some(Basis::Reverse(original, cents))) => {
                let left = self.reversible.entry(original).or_default();
                let back = legs_back(left, cents).into_iter().flatten();
                left.iter_mut()
                    .zip(back)
                    .for_each(|(leg, back)| leg.cents -= back.cents);
            }
            _ => {}
        }
        let paid = postings.iter().filter(|it| it.1 > 0);
        let paid = Vec::from_iter(paid.map(|&Posting(leg, cents, _)| Leg { cents, ..leg }));
        if !paid.is_empty() {
            self.reversible.insert(number, paid.clone());
            self.paid.insert(number, paid);
        }
    }
}

/// What a reversal takes back of each leg, the other way round. `None` if that is more than is left.
fn legs_back(left: &[Leg], first_cents: Option<i64>) -> Option<Vec<Leg>> {
    let back = |(at, leg): (usize, &Leg)| {
        let cents = first_cents.map_or(leg.cents, |it| if at == 0 { it } else { 0 });
        (cents <= leg.cents).then_some(Leg {
            from: leg.to,
            to: leg.from,
            cents,
        })
    };
    left.iter().enumerate().map(back).collect()
}

/// The sums after each leg. `None` if an account is missing, frozen or closed, the assets differ, or an overdraft is exceeded.
pub(super) fn run(postings: &[Posting], before: Sums, funds: Funds) -> Option<Vec<Sums>> {
    let (mut sums, mut all) = (before, Vec::new());
    for &Posting(Leg { from, to, .. }, moved, held) in postings {
        let [Some(payer), Some(payee)] = sums.get_disjoint_mut([from, to]).ok()? else {
            return None;
        };
        (payer.balance, payer.held) = (payer.balance - moved, payer.held + held);
        (payee.balance, payee.incoming) = (payee.balance + moved, payee.incoming + held);
        // An open hold pays whether its accounts are frozen or not.
        let passes_frozen = funds == Funds::Unchecked || held < 0;
        let stands_in_way = |it: &Account| it.is_closed || it.is_frozen && !passes_frozen;
        if stands_in_way(payer) || stands_in_way(payee) || ACCOUNTS[from].1 != ACCOUNTS[to].1 {
            return None;
        }
        all.push(sums);
    }
    (funds == Funds::Unchecked || !is_overdrawn(&before, &sums)).then_some(all)
}

/// Whether an account's available money has fallen, and is below its overdraft.
fn is_overdrawn(before: &Sums, after: &Sums) -> bool {
    (0..ACCOUNTS.len()).any(|at| {
        let overdraft = after[at].and_then(|it| it.overdraft);
        let [before, after] =
            [before, after].map(|sums| sums[at].map_or(0, |it| it.balance - it.held));
        after < before && overdraft.is_some_and(|overdraft| after < -overdraft)
    })
}

impl Posting {
    /// What its entry must say, given the sums after it.
    pub(super) fn fields(&self, sums: &Sums) -> Vec<(&'static str, String)> {
        let Self(Leg { from, to, .. }, moved, held) = *self;
        let [payer, payee] = [from, to].map(|it| sums[it].unwrap_or_default());
        let cents = if moved == 0 { held.abs() } else { moved };
        let mut fields = vec![
            ("from", ACCOUNTS[from].0.to_owned()),
            ("to", ACCOUNTS[to].0.to_owned()),
            ("amount", amount(cents)),
        ];
        if moved != 0 {
            fields.push(("from-balance", amount(payer.balance)));
            fields.push(("to-balance", amount(payee.balance)));
        }
        fields.extend((held != 0).then(|| ("held", amount(payer.held))));
        fields
    }
}
