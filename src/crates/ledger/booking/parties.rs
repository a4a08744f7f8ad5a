//! `Parties`: working copies of the accounts of one fact.
//!
//! Invariant: they gain what they lose. Their balances add up to what they did, and each hold is in the
//! sums of both its accounts.

use holdfast_formats::rdb::StreamId;
use smallvec::SmallVec;

use crate::booking::update::Update;
use crate::books::{Books, EDITED, broken};
use crate::error::{LedgerError, Reason};
use crate::format::account::Account;
use crate::format::amount::Money;
use crate::format::journal::{Basis, Leg, Links, Payment, Reservation, Side};
use crate::format::notes::Notes;
use crate::format::order::Order;
use crate::format::part::Part;
use crate::format::record::OpenHold;

#[derive(Default)]
pub(crate) struct Parties<'a> {
    all: SmallVec<Party<'a>, 2>,
    /// What [`totals_of`] gives for them as they were read.
    totals: [i128; 2],
    legs: SmallVec<Leg<'a>, 1>,
}

struct Party<'a> {
    name: &'a [u8],
    account: Account<'a>,
    /// Its links in the fact's entry, once its balance has moved.
    links: Option<Links>,
    available_before: i128,
    /// The last leg that it pays.
    leg: u16,
}

/// The positions of a payer and a payee among the parties.
pub(crate) type Pair = [usize; 2];

/// Those of the first leg.
pub(crate) const FIRST_PAIR: Pair = [0, 1];

impl<'a> Parties<'a> {
    /// Takes a hold out of the sums of its accounts. Returns them, and its amount in their units.
    pub(crate) fn release(
        &mut self,
        books: &Books<'a>,
        hold: &OpenHold<'a>,
    ) -> Result<(Pair, i128), LedgerError> {
        let edited = || broken(Part::Holds, EDITED);
        let pair = self.load(books, [hold.from, hold.to])?.ok_or_else(edited)?;
        let units = hold.amount.in_units(self.payer(pair).decimals);
        let units = units.ok_or_else(edited)?;
        self.reserve(pair, -units);
        self.check_range(pair, 0).map_err(|_| edited())?;
        Ok((pair, units))
    }

    /// Checks that a leg may run, whatever the funds. Returns its accounts, and its amount in their units.
    pub(crate) fn admit(
        &mut self,
        books: &Books<'a>,
        order: &Order<'a>,
        leg: u16,
        passes_frozen: bool,
    ) -> Result<(Pair, i128), LedgerError> {
        let refused = |reason| Err(LedgerError::Refused(reason, leg));
        let Some(pair) = self.load(books, [order.from, order.to])? else {
            return refused(Reason::NoAccount);
        };
        self.all[pair[0]].leg = leg;
        let [payer, payee] = pair.map(|at| &self.all[at].account);
        let (one, other) = (payer.standing, payee.standing);
        match order.amount.in_units(payer.decimals) {
            _ if payer.asset != payee.asset => refused(Reason::Assets),
            Some(units) if books.now().is_replay => Ok((pair, units)),
            _ if one.is_closed || other.is_closed => refused(Reason::Closed),
            _ if (one.is_frozen || other.is_frozen) && !passes_frozen => refused(Reason::Frozen),
            None => refused(Reason::Decimals),
            Some(units) => Ok((pair, units)),
        }
    }

    /// Checks, after all legs, those accounts whose available money has fallen.
    pub(crate) fn check_funds(&self, books: &Books<'_>) -> Result<(), LedgerError> {
        let is_short = |it: &&Party<'_>| {
            it.account.available() < it.available_before && !it.account.is_within_overdraft()
        };
        match self.all.iter().find(is_short) {
            Some(party) if !books.now().is_replay => {
                Err(LedgerError::Refused(Reason::NoFunds, party.leg))
            }
            _ => Ok(()),
        }
    }

    /// `None` if one of the accounts is missing.
    fn load(
        &mut self,
        books: &Books<'a>,
        names: [&'a [u8]; 2],
    ) -> Result<Option<Pair>, LedgerError> {
        let mut pair = [0; 2];
        for (at, name) in pair.iter_mut().zip(names) {
            let known = self.all.iter().position(|it| it.name == name);
            *at = known.unwrap_or(self.all.len());
            if known.is_none() {
                let Some(account) = books.account(name)? else {
                    return Ok(None);
                };
                self.totals = totals_of(self.totals, &account);
                self.all.push(Party {
                    name,
                    available_before: account.available(),
                    account,
                    links: None,
                    leg: 0,
                });
            }
        }
        Ok(Some(pair))
    }

    pub(crate) fn check_range(&self, pair: Pair, leg: u16) -> Result<(), LedgerError> {
        pair.iter()
            .all(|&at| self.all[at].account.is_in_range())
            .ok_or(LedgerError::Refused(Reason::Overflow, leg))
    }

    pub(crate) fn payer(&self, pair: Pair) -> &Account<'a> {
        &self.all[pair[0]].account
    }

    pub(crate) fn reserve(&mut self, [payer, payee]: Pair, units: i128) {
        self.all[payer].account.held += units;
        self.all[payee].account.incoming += units;
    }

    /// Runs a leg.
    pub(crate) fn pay(&mut self, pair: Pair, units: i128, entry: StreamId) {
        assert!(units > 0, "a leg pays {units}");
        let (from, to) = (
            self.add(pair[0], -units, entry),
            self.add(pair[1], units, entry),
        );
        let payer = self.payer(pair);
        self.legs.push(Leg {
            asset: payer.asset,
            from,
            to,
            amount: payer.money(units),
        });
    }

    #[inline]
    fn add(&mut self, at: usize, units: i128, entry: StreamId) -> Side<'a> {
        let Party {
            name,
            account,
            links,
            ..
        } = &mut self.all[at];
        account.balance += units;
        Side {
            account: name,
            balance: account.money(account.balance),
            links: *links.get_or_insert_with(|| account.trail.push(entry)),
        }
    }

    /// Takes the legs that have run.
    pub(crate) fn payment(
        &mut self,
        id: &'a [u8],
        notes: Notes<'a>,
        basis: Basis<'a>,
    ) -> Payment<'a> {
        let legs = std::mem::take(&mut self.legs);
        Payment {
            id,
            notes,
            basis,
            legs,
        }
    }

    pub(crate) fn reservation(&self, id: &'a [u8], pair: Pair, units: i128) -> Reservation<'a> {
        let payer = self.payer(pair);
        Reservation {
            id,
            asset: payer.asset,
            from: self.all[pair[0]].name,
            to: self.all[pair[1]].name,
            amount: payer.money(units),
            held: self.held(pair),
        }
    }

    /// What the payer's open holds add up to.
    pub(crate) fn held(&self, pair: Pair) -> Money {
        self.payer(pair).money(self.payer(pair).held)
    }

    pub(crate) fn store(&self, update: &mut Update) {
        let accounts = self.all.iter().map(|it| &it.account);
        let totals = accounts.fold([0; 2], totals_of);
        assert_eq!(totals, self.totals, "money would be created or destroyed");
        for party in &self.all {
            update.put_account(party.name, &party.account);
        }
    }
}

/// Adds an account to the sum of the balances, and to that of the holds that lack a payee.
fn totals_of([balances, holds]: [i128; 2], account: &Account<'_>) -> [i128; 2] {
    let unmatched = account.held.wrapping_sub(account.incoming);
    [
        balances.wrapping_add(account.balance),
        holds.wrapping_add(unmatched),
    ]
}
