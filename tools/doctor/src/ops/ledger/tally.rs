//! `Tally`: what some of a ledger's entries add up to, as a trial balance.
//!
//! Entries that are chosen by their value dates may lack the one that opens an account, or that begins a hold.

use std::collections::BTreeMap;

use foldhash::HashMap;
use holdfast_ledger::Money;
use holdfast_ledger::journal::{Basis, Change};

use super::rows::postings_of;
use super::table::{Cell, Column, Kind, Output, Table};
use crate::base::report::Printable;
use crate::ops::journal::error::JournalError;

const COLUMNS: &[Column] = &[
    ("kind", Kind::Text),
    ("name", Kind::Text),
    ("asset", Kind::Text),
    ("balance", Kind::Money),
    ("held", Kind::Money),
];
/// The kinds of rows, which sort in this order.
pub(super) const ACCOUNT: &str = "account";
const GROUP: &str = "group";
pub(super) const SUM: &str = "sum";

/// The payer of an open hold, and what is left of it.
type Held = (Box<[u8]>, i128);

#[derive(Default)]
pub(super) struct Tally {
    pub(super) accounts: HashMap<Box<[u8]>, Account>,
    holds: HashMap<Box<[u8]>, Held>,
}

pub(super) struct Account {
    pub(super) asset: Box<[u8]>,
    pub(super) decimals: u8,
    pub(super) balance: Sum,
    pub(super) held: Sum,
}

/// In the smallest unit of an asset. A partial sum may overflow although the whole does not.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Sum {
    units: i128,
    carry: i64,
}

impl Tally {
    pub(super) fn add(&mut self, change: &Change<'_>) {
        for leg in change.payment().iter().flat_map(|it| &it.legs) {
            for (own, _, amount) in postings_of(leg) {
                self.account(own.account, leg.asset, amount.decimals)
                    .balance
                    .add(amount.units);
            }
        }
        match change {
            Change::Open(terms, decimals) => {
                _ = self.account(terms.account, terms.asset, *decimals);
            }
            Change::Hold(hold, ..) => {
                self.account(hold.from, hold.asset, hold.amount.decimals)
                    .held
                    .add(hold.amount.units);
                self.holds
                    .insert(hold.id.into(), (hold.from.into(), hold.amount.units));
            }
            Change::Transfer(payment) if let Basis::Hold { id, .. } = payment.basis => {
                self.draw(id, payment.legs[0].amount.units);
            }
            Change::Capture(payment, _) => self.draw(payment.id, i128::MAX),
            Change::Void(hold) | Change::Expire(hold) | Change::Release(hold) => {
                self.draw(hold.id, i128::MAX);
            }
            _ => {}
        }
    }

    /// An account that is new to it gets this asset.
    pub(super) fn account(&mut self, name: &[u8], asset: &[u8], decimals: u8) -> &mut Account {
        if !self.accounts.contains_key(name) {
            let (asset, [balance, held]) = (asset.into(), Default::default());
            self.accounts.insert(
                name.into(),
                Account {
                    asset,
                    decimals,
                    balance,
                    held,
                },
            );
        }
        self.accounts
            .get_mut(name)
            .expect("it was there or has been added")
    }

    fn draw(&mut self, id: &[u8], units_max: i128) {
        let Some((payer, left)) = self.holds.get_mut(id) else {
            return;
        };
        let units = units_max.min(*left);
        *left -= units;
        self.accounts
            .get_mut(payer)
            .expect("the hold has added it")
            .held
            .add(-units);
        if *left == 0 {
            self.holds.remove(id);
        }
    }

    /// The accounts that begin with one of `groups` are added up under the longest.
    pub(super) fn write(&self, groups: &[&[u8]], output: Output<'_>) -> Result<(), JournalError> {
        let mut rows = BTreeMap::<_, [Sum; 2]>::new();
        for (name, account) in &self.accounts {
            let group = groups
                .iter()
                .filter(|it| name.starts_with(it))
                .max_by_key(|it| it.len());
            for (kind, name) in [
                group.map_or((ACCOUNT, &**name), |it| (GROUP, *it)),
                (SUM, b""),
            ] {
                let [balance, held] = rows
                    .entry((kind, name, &*account.asset, account.decimals))
                    .or_default();
                balance.merge(account.balance);
                held.merge(account.held);
            }
        }
        if let Some(((kind, name, asset, _), _)) =
            rows.iter().find(|it| it.1.iter().any(|sum| sum.carry != 0))
        {
            let (name, asset) = (Printable(name), Printable(asset));
            return Err(JournalError::Refused(format!(
                "the {kind} {name} has more than 38 digits of {asset}"
            )));
        }
        let mut table = Table::new(COLUMNS, output)?;
        for ((kind, name, asset, decimals), sums) in rows {
            let [kind, name, asset] = [kind.as_bytes(), name, asset].map(Cell::Text);
            let [balance, held] =
                sums.map(|Sum { units, .. }| Cell::Money(Money { units, decimals }));
            table.write(&[kind, name, asset, balance, held])?;
        }
        Ok(table.finish()?)
    }
}

impl Sum {
    pub(super) fn add(&mut self, units: i128) {
        let has_wrapped;
        (self.units, has_wrapped) = self.units.overflowing_add(units);
        self.carry += i64::from(has_wrapped) * if units < 0 { -1 } else { 1 };
    }

    fn merge(&mut self, other: Self) {
        self.add(other.units);
        self.carry += other.carry;
    }
}
