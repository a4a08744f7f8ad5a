//! `Books`: the accounts and open holds that a journal's entries add up to, and the rules that each entry obeys.
//!
//! Where an entry states another sum, the books note that and go on with the stated one, so that one
//! lost entry does not make all later ones wrong. After a gap they know nothing, and take each first statement as given.

use std::collections::BTreeMap;

use foldhash::HashMap;
use holdfast_formats::rdb::StreamId;
use holdfast_ledger::journal::{Basis, Change, Leg, Payment, Reservation, Side, Standing, Terms};
use holdfast_ledger::{Date, Money};

use super::findings::Findings;
use super::reversals::Reversals;
use crate::base::report::Printable;

#[derive(Default)]
pub(super) struct Books {
    pub(super) accounts: HashMap<Box<[u8]>, Account>,
    pub(super) holds: HashMap<Box<[u8]>, Hold>,
    pub(super) reversals: Reversals,
    pub(super) entries_count: u64,
    pub(super) findings: Findings,
    /// The last day that is sealed.
    sealed: Option<Date>,
    pub(super) has_gap: bool,
    /// The entry that is being added.
    entry: StreamId,
}

/// Its amounts are in the smallest unit of its asset.
pub(super) struct Account {
    pub(super) asset: Box<[u8]>,
    decimals: u8,
    pub(super) balance: i128,
    pub(super) held: i128,
    /// `None` is unlimited.
    pub(super) overdraft: Option<i128>,
    pub(super) standing: Standing,
    /// The open holds that name it.
    holds_count: u64,
    pub(super) is_compared: bool,
    pub(super) unknown: Unknown,
}

/// What no entry since a gap has stated of an account.
#[derive(Clone, Copy, Default)]
pub(super) struct Unknown {
    pub(super) balance: bool,
    pub(super) held: bool,
    /// Its overdraft and its standing.
    pub(super) terms: bool,
}

pub(super) struct Hold {
    /// That of its latest change.
    pub(super) entry: StreamId,
    pub(super) from: Box<[u8]>,
    pub(super) to: Box<[u8]>,
    /// What is left.
    pub(super) amount: Money,
    pub(super) has_deadline: bool,
    pub(super) is_compared: bool,
}

/// What lets a leg pass a frozen account.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Privilege {
    None,
    /// It is paid out of a hold.
    Held,
    Forced,
}

impl Books {
    /// Takes the next entry, and what is wrong with its place or its form.
    pub(super) fn add(
        &mut self,
        entry: StreamId,
        change: Option<&Change<'_>>,
        fault: Option<&str>,
    ) {
        (self.entry, self.entries_count) = (entry, self.entries_count + 1);
        fault.inspect(|it| self.note(it));
        match change {
            // Who may do without a route depends on the ACL of its time, which no entry has.
            None | Some(Change::Allow(_) | Change::Revoke(_)) => {}
            Some(Change::Seal(day)) => self.seal(*day),
            Some(Change::Open(terms, decimals)) => self.open(terms, *decimals),
            Some(Change::Set(terms, standing)) => self.set(terms, *standing),
            Some(Change::Transfer(payment)) => self.transfer(payment),
            Some(Change::Capture(payment, held)) => {
                self.draw(&taken_by(&payment.legs[0], payment.id, *held), 0);
                self.pay(payment, Privilege::Held);
            }
            Some(Change::Hold(hold, _, lifetime)) => {
                self.hold(hold, lifetime.map(|it| it.deadline_ms));
            }
            Some(Change::Void(hold) | Change::Expire(hold) | Change::Release(hold)) => {
                self.draw(hold, 0);
            }
        }
    }

    /// Forgets all that the entries of a gap may have changed.
    pub(super) fn forget(&mut self) {
        self.has_gap = true;
        self.holds.clear();
        self.accounts.values_mut().for_each(Account::forget);
    }

    /// After a gap, an account without an OPEN has had it there.
    pub(super) fn assume(&mut self, name: &[u8], asset: &[u8], decimals: u8) {
        if self.has_gap && !self.accounts.contains_key(name) {
            let mut account = Account::new(asset, decimals, None);
            account.forget();
            self.accounts.insert(name.into(), account);
        }
    }

    /// What the balances of each asset add up to.
    pub(super) fn sums(&self) -> BTreeMap<&[u8], Money> {
        let mut sums = BTreeMap::new();
        for account in self.accounts.values() {
            let sum = sums.entry(&*account.asset).or_insert(account.money(0));
            // Only a partial sum of right balances can overflow.
            sum.units = sum.units.wrapping_add(account.balance);
        }
        sums
    }

    fn open(&mut self, terms: &Terms<'_>, decimals: u8) {
        if self.accounts.contains_key(terms.account) {
            return self.note(&format!("it opens {} again", Printable(terms.account)));
        }
        let account = Account::new(terms.asset, decimals, terms.overdraft.map(|it| it.units));
        self.accounts.insert(terms.account.into(), account);
    }

    fn set(&mut self, terms: &Terms<'_>, standing: Standing) {
        // Without a limit, the entry does not show the asset's decimals.
        match terms.overdraft {
            Some(limit) => self.assume(terms.account, terms.asset, limit.decimals),
            None if self.has_gap && !self.accounts.contains_key(terms.account) => return,
            None => {}
        }
        let Some(account) = self.account(terms.account, terms.asset) else {
            return;
        };
        account.unknown.terms = false;
        (account.overdraft, account.standing) = (terms.overdraft.map(|it| it.units), standing);
        if standing.is_closed && (account.balance != 0 || account.holds_count > 0) {
            let name = Printable(terms.account);
            self.note(&format!(
                "it closes {name}, which has a balance or an open hold"
            ));
        }
    }

    fn seal(&mut self, day: Date) {
        self.check_is_open(day);
        self.sealed = self.sealed.max(Some(day));
    }

    fn check_is_open(&mut self, day: Date) {
        if let Some(sealed) = self.sealed.filter(|it| day <= *it) {
            self.note(&format!(
                "its date is {day}, but the days through {sealed} are sealed"
            ));
        }
    }

    fn transfer(&mut self, payment: &Payment<'_>) {
        let (leg, mut first) = (&payment.legs[0], Privilege::None);
        match &payment.basis {
            Basis::None => {}
            Basis::Hold { id, left, held } => {
                let before = self.draw(&taken_by(leg, id, *held), left.units);
                if before.is_some_and(|it| it.saturating_sub(leg.amount.units) != left.units) {
                    self.note(&format!(
                        "the hold {} does not have {left} left",
                        Printable(id)
                    ));
                }
                first = Privilege::Held;
            }
            Basis::Original { id, reversed, .. } => {
                if !self.has_gap && !self.reversals.add(self.entry, id, reversed, &payment.legs) {
                    let id = Printable(id);
                    self.note(&format!(
                        "its legs do not fit what it states of the reversals of {id}"
                    ));
                }
            }
        }
        self.pay(payment, first);
    }

    /// Funds are judged after all legs, and only where the available money has fallen.
    fn pay(&mut self, payment: &Payment<'_>, first: Privilege) {
        payment.notes.date.inspect(|it| self.check_is_open(*it));
        let privilege_of = |at| match at {
            _ if payment.notes.is_forced => Privilege::Forced,
            0 => first,
            _ => Privilege::None,
        };
        let mut short = Vec::new();
        for (at, leg) in payment.legs.iter().enumerate() {
            let (units, privilege) = (leg.amount.units, privilege_of(at));
            let is_short = self.book(leg, &leg.from, -units, privilege);
            self.book(leg, &leg.to, units, privilege);
            if is_short && privilege == Privilege::None && !short.contains(&leg.from.account) {
                short.push(leg.from.account);
            }
        }
        for name in short {
            let gains = payment.legs.iter().enumerate().map(|(at, leg)| match name {
                _ if name == leg.to.account => leg.amount.units,
                _ if name == leg.from.account && privilege_of(at) == Privilege::None => {
                    -leg.amount.units
                }
                _ => 0,
            });
            if gains.fold(0, i128::saturating_add) < 0 {
                self.check_funds(name);
            }
        }
    }

    /// Returns whether the account is beyond its overdraft then.
    fn book(&mut self, leg: &Leg<'_>, side: &Side<'_>, units: i128, privilege: Privilege) -> bool {
        self.assume(side.account, leg.asset, side.balance.decimals);
        let Some(account) = self.account(side.account, leg.asset) else {
            return false;
        };
        if std::mem::take(&mut account.unknown.balance) {
            account.balance = side.balance.units.saturating_sub(units);
        }
        let sum = account.money(account.balance.saturating_add(units));
        account.balance = side.balance.units;
        let (standing, is_short) = (account.standing, account.is_short());
        self.compare("balance", side.account, side.balance, sum);
        self.check_standing(side.account, standing, privilege);
        is_short
    }

    fn hold(&mut self, new: &Reservation<'_>, deadline_ms: Option<i64>) {
        let hold = Hold {
            entry: self.entry,
            from: new.from.into(),
            to: new.to.into(),
            amount: new.amount,
            has_deadline: deadline_ms.is_some(),
            is_compared: false,
        };
        if self.holds.insert(new.id.into(), hold).is_some() {
            self.note(&format!("the hold {} is open already", Printable(new.id)));
        }
        for name in [new.from, new.to] {
            self.assume(name, new.asset, new.amount.decimals);
            if let Some(account) = self.account(name, new.asset) {
                account.holds_count += 1;
                let standing = account.standing;
                self.check_standing(name, standing, Privilege::None);
            }
        }
        self.reserve(new, new.amount.units);
        self.check_funds(new.from);
    }

    /// Takes an amount out of a hold, which keeps `left`, and ends if that is 0. Returns what it had.
    fn draw(&mut self, taken: &Reservation<'_>, left: i128) -> Option<i128> {
        let id = taken.id;
        let Some(hold) = self.holds.get_mut(id) else {
            self.assume(taken.from, taken.asset, taken.held.decimals);
            match self.accounts.get_mut(taken.from).filter(|_| self.has_gap) {
                Some(account) => account.unknown.held = true,
                None => self.note(&format!("the hold {} is not open", Printable(id))),
            }
            self.reserve(taken, 0);
            return None;
        };
        let before = hold.amount.units;
        (hold.amount.units, hold.entry) = (left, self.entry);
        if (&*hold.from, &*hold.to) != (taken.from, taken.to) || taken.amount.units > before {
            self.note(&format!(
                "the hold {} has other accounts, or less than that",
                Printable(id)
            ));
        }
        if left == 0
            && let Some(hold) = self.holds.remove(id)
        {
            for name in [hold.from, hold.to] {
                let account = self.accounts.entry(name);
                account.and_modify(|it| it.holds_count = it.holds_count.saturating_sub(1));
            }
        }
        self.reserve(taken, left.saturating_sub(before));
        Some(before)
    }

    fn reserve(&mut self, stated: &Reservation<'_>, units: i128) {
        if let Some(account) = self.account(stated.from, stated.asset) {
            if std::mem::take(&mut account.unknown.held) {
                account.held = stated.held.units.saturating_sub(units);
            }
            let sum = account.money(account.held.saturating_add(units));
            account.held = stated.held.units;
            self.compare("held sum", stated.from, stated.held, sum);
        }
    }

    fn check_funds(&mut self, name: &[u8]) {
        if self.accounts.get(name).is_some_and(Account::is_short) {
            self.note(&format!(
                "it takes {} beyond its overdraft",
                Printable(name)
            ));
        }
    }

    fn check_standing(&mut self, name: &[u8], standing: Standing, privilege: Privilege) {
        if standing.is_closed {
            self.note(&format!("{} is closed", Printable(name)));
        } else if standing.is_frozen && privilege == Privilege::None {
            self.note(&format!("{} is frozen", Printable(name)));
        }
    }

    fn compare(&mut self, what: &str, account: &[u8], stated: Money, sum: Money) {
        if stated != sum {
            let account = Printable(account);
            self.note(&format!(
                "the {what} of {account} is {stated}, but the entries add up to {sum}"
            ));
        }
    }

    fn account(&mut self, name: &[u8], asset: &[u8]) -> Option<&mut Account> {
        let account = self.accounts.get_mut(name);
        let account = account.filter(|it| *it.asset == *asset);
        if account.is_none() {
            let (entry, name, asset) = (self.entry, Printable(name), Printable(asset));
            self.findings.add(format!(
                "entry {entry}: no earlier entry opens {name} with the asset {asset}"
            ));
        }
        account
    }

    fn note(&mut self, fault: &str) {
        self.findings.add(format!("entry {}: {fault}", self.entry));
    }
}

impl Account {
    fn new(asset: &[u8], decimals: u8, overdraft: Option<i128>) -> Self {
        Self {
            asset: asset.into(),
            decimals,
            balance: 0,
            held: 0,
            overdraft,
            standing: Standing::default(),
            holds_count: 0,
            is_compared: false,
            unknown: Unknown::default(),
        }
    }

    /// Leaves the values that break no rule.
    fn forget(&mut self) {
        (self.balance, self.held, self.holds_count) = (0, 0, 0);
        (self.overdraft, self.standing) = (None, Standing::default());
        self.unknown = Unknown {
            balance: true,
            held: true,
            terms: true,
        };
    }

    pub(super) const fn money(&self, units: i128) -> Money {
        let decimals = self.decimals;
        Money { units, decimals }
    }

    fn is_short(&self) -> bool {
        let available = self.balance.saturating_sub(self.held);
        self.overdraft
            .is_some_and(|it| !self.unknown.balance && available.saturating_add(it) < 0)
    }
}

/// What a leg takes out of a hold, after which its payer's holds add up to `held`.
const fn taken_by<'a>(leg: &Leg<'a>, id: &'a [u8], held: Money) -> Reservation<'a> {
    Reservation {
        id,
        asset: leg.asset,
        from: leg.from.account,
        to: leg.to.account,
        amount: leg.amount,
        held,
    }
}

#[cfg(test)]
mod tests;
