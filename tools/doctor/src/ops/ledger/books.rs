//! `Books`: the accounts and open holds that a journal's entries add up to.
//!
//! Where an entry states another sum, the books note that and go on with the stated one, so that one
//! lost entry does not make all later ones wrong.

use std::collections::{BTreeMap, HashMap};

use holdfast_engine::ledger::Money;
use holdfast_engine::ledger::journal::{Change, Leg, Reservation, Side, Terms};
use holdfast_formats::rdb::StreamId;

use super::checksums::Checksums;
use super::findings::Findings;
use crate::base::report::Printable;

pub(super) struct Books {
    pub(super) accounts: HashMap<Box<[u8]>, Account>,
    pub(super) holds: HashMap<Box<[u8]>, Hold>,
    pub(super) entries_count: u64,
    pub(super) findings: Findings,
    checksums: Checksums,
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
    pub(super) is_frozen: bool,
    pub(super) is_compared: bool,
}

pub(super) struct Hold {
    pub(super) entry: StreamId,
    pub(super) from: Box<[u8]>,
    pub(super) to: Box<[u8]>,
    pub(super) amount: Money,
    pub(super) has_deadline: bool,
    pub(super) is_compared: bool,
}

impl Books {
    pub(super) fn new() -> Self {
        Self {
            accounts: HashMap::new(),
            holds: HashMap::new(),
            entries_count: 0,
            findings: Findings::default(),
            checksums: Checksums::START,
            entry: StreamId::MIN,
        }
    }

    /// Takes the next entry.
    pub(super) fn add(&mut self, entry: StreamId, words: &[&[u8]]) {
        (self.entry, self.entries_count) = (entry, self.entries_count + 1);
        let (change, fault) = self.checksums.take(entry, words);
        if let Some(fault) = fault {
            self.findings.add(fault);
        }
        let Some(change) = change else { return };
        for leg in change.payment().iter().flat_map(|it| &it.legs) {
            self.book(leg, &leg.from, -leg.amount.units);
            self.book(leg, &leg.to, leg.amount.units);
        }
        match &change {
            Change::Open(terms, decimals) => self.open(terms, *decimals),
            Change::Set(terms, is_frozen) => {
                if let Some(account) = self.account(terms.account, terms.asset) {
                    account.overdraft = terms.overdraft.map(|it| it.units);
                    account.is_frozen = *is_frozen;
                }
            }
            Change::Transfer(_) => {}
            Change::Capture(payment, held) => {
                let leg = payment.legs[0];
                self.release(payment.id, leg.from.account, leg.asset, *held);
            }
            Change::Hold(hold, _, deadline_ms) => self.hold(hold, *deadline_ms),
            Change::Void(hold) | Change::Expire(hold) => {
                self.release(hold.id, hold.from, hold.asset, hold.held);
            }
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
        let account = Account {
            asset: terms.asset.into(),
            decimals,
            balance: 0,
            held: 0,
            overdraft: terms.overdraft.map(|it| it.units),
            is_frozen: false,
            is_compared: false,
        };
        self.accounts.insert(terms.account.into(), account);
    }

    fn book(&mut self, leg: &Leg<'_>, side: &Side<'_>, units: i128) {
        if let Some(account) = self.account(side.account, leg.asset) {
            let sum = account.money(account.balance.saturating_add(units));
            account.balance = side.balance.units;
            self.compare("balance", side.account, side.balance, sum);
        }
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
        self.reserve(new.from, new.asset, new.amount.units, new.held);
    }

    fn release(&mut self, id: &[u8], payer: &[u8], asset: &[u8], held: Money) {
        let hold = self.holds.remove(id);
        if hold.is_none() {
            self.note(&format!("the hold {} is not open", Printable(id)));
        }
        self.reserve(payer, asset, -hold.map_or(0, |it| it.amount.units), held);
    }

    fn reserve(&mut self, payer: &[u8], asset: &[u8], units: i128, stated: Money) {
        if let Some(account) = self.account(payer, asset) {
            let sum = account.money(account.held.saturating_add(units));
            account.held = stated.units;
            self.compare("held sum", payer, stated, sum);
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
    pub(super) const fn money(&self, units: i128) -> Money {
        let decimals = self.decimals;
        Money { units, decimals }
    }
}
