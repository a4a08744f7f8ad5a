//! `Reversals`: what has gone back of each payment that was reversed.
//!
//! To remember every payment would take memory for each entry. So the reversals are added up first, and a
//! second pass over the entries compares the sums with their originals.

use foldhash::HashMap;
use holdfast_formats::rdb::StreamId;
use holdfast_ledger::Money;
use holdfast_ledger::journal::{Basis, Leg, Payment};

use crate::base::report::Printable;

/// By the id of the original.
#[derive(Default)]
pub(super) struct Reversals(HashMap<Box<[u8]>, Reversed>);

struct Reversed {
    /// The entry of its first reversal.
    first: StreamId,
    /// For each leg of the original.
    legs: Vec<Returned>,
}

#[derive(Clone, Default)]
struct Returned {
    units: i128,
    /// The original's payer and payee, as the reversals have them.
    parties: Option<[Box<[u8]>; 2]>,
}

impl Reversals {
    /// Takes a reversal, and the sums that it states. Returns whether its legs are what those have grown by.
    pub(super) fn add(
        &mut self,
        entry: StreamId,
        original: &[u8],
        sums: &[Money],
        legs: &[Leg<'_>],
    ) -> bool {
        let reversed = self.0.entry(original.into()).or_insert_with(|| Reversed {
            first: entry,
            legs: vec![Returned::default(); sums.len()],
        });
        let (mut legs, mut is_right) = (legs.iter().rev(), reversed.legs.len() == sums.len());
        for (returned, sum) in reversed
            .legs
            .iter_mut()
            .zip(sums)
            .filter(|(it, sum)| it.units != sum.units)
        {
            let units = sum
                .units
                .saturating_sub(std::mem::replace(&mut returned.units, sum.units));
            is_right &= legs.next().is_some_and(|leg| {
                let parties = [leg.to.account, leg.from.account];
                returned
                    .parties
                    .get_or_insert_with(|| parties.map(Into::into));
                leg.amount.units == units && returned.is_between(parties)
            });
        }
        is_right && legs.next().is_none()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Compares a payment with its reversals, forgets them, and returns what is wrong.
    pub(super) fn check(&mut self, entry: StreamId, payment: &Payment<'_>) -> Option<String> {
        let Reversed { first, legs } = self.0.remove(payment.id)?;
        let mut pairs = legs.iter().zip(&payment.legs);
        let fault = if matches!(payment.basis, Basis::Original { .. }) || first <= entry {
            "it is reversed, but is a reversal itself, or comes later"
        } else if legs.len() != payment.legs.len()
            || !pairs
                .clone()
                .all(|(it, leg)| it.is_between([leg.from.account, leg.to.account]))
        {
            "its reversals have other legs"
        } else if pairs.any(|(it, leg)| it.units > leg.amount.units) {
            "its reversals exceed it"
        } else {
            return None;
        };
        Some(format!("entry {entry}: {fault}"))
    }

    /// A finding for each original that [`Self::check`] has not seen.
    pub(super) fn unchecked(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(id, reversed)| {
            format!(
                "entry {}: it reverses {}, which has paid nothing",
                reversed.first,
                Printable(id)
            )
        })
    }
}

impl Returned {
    fn is_between(&self, parties: [&[u8]; 2]) -> bool {
        self.parties
            .as_ref()
            .is_none_or(|[from, to]| [&**from, &**to] == parties)
    }
}
