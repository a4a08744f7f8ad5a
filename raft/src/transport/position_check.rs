//! Checks that the log positions that a leader sends are consistent with each other.
//!
//! openraft trusts every request. It stops if told to commit an entry that it does not have, or to
//! truncate one that it has applied. All positions from one leader must lie in one log, together
//! with what this node has committed. Positions that cannot are refused here.
//!
//! Invariant: a leader that follows Raft is never refused, and recorded positions are discarded at
//! the next election.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeInclusive;

use crate::transport::frame::malformed;
use crate::types::{LeaderId, LogId};

/// What is known about the current leader's log.
#[derive(Debug, Default)]
pub(super) struct PositionCheck {
    leader: Option<LeaderId>,
    /// For each term, an index range in which the leader's log has that term. The ranges ascend
    /// with the terms.
    outline: BTreeMap<u64, RangeInclusive<u64>>,
}

impl PositionCheck {
    /// The term of the latest accepted leader.
    pub(super) fn term(&self) -> u64 {
        self.leader.map_or(0, |leader| leader.term)
    }

    /// Checks and records positions from a leader of [`PositionCheck::term`] or later. `logged`
    /// returns the local log's term at an index.
    ///
    /// # Errors
    /// The positions cannot all be in one log, or the term has another leader.
    pub(super) fn check(
        &mut self,
        leader: LeaderId,
        positions: impl Iterator<Item = LogId>,
        logged: impl Fn(u64) -> Option<u64>,
    ) -> io::Result<()> {
        if leader.term > self.term() {
            // Keep the old state until the new leader passes: openraft never sees a refused leader.
            let mut of_new = Self {
                leader: Some(leader),
                outline: BTreeMap::new(),
            };
            of_new.add(positions, logged)?;
            *self = of_new;
            return Ok(());
        }
        if self.leader != Some(leader) {
            return Err(malformed(format!(
                "it is not the leader of term {}",
                leader.term
            )));
        }
        self.add(positions, logged)
    }

    fn add(
        &mut self,
        positions: impl Iterator<Item = LogId>,
        logged: impl Fn(u64) -> Option<u64>,
    ) -> io::Result<()> {
        for position in positions {
            let (term, index) = (position.leader_id.term, position.index);
            let known = self.outline.get(&term);
            if known.is_some_and(|known| known.contains(&index)) {
                continue;
            }
            if !self.keeps_terms_sorted(term, index) || self.contradicts_log(term, index, &logged) {
                return Err(malformed(format!(
                    "entry {index} of term {term} cannot be in the log of this leader"
                )));
            }
            let known = self.outline.entry(term).or_insert(index..=index);
            *known = index.min(*known.start())..=index.max(*known.end());
        }
        Ok(())
    }

    /// Terms never decrease along a log.
    fn keeps_terms_sorted(&self, term: u64, index: u64) -> bool {
        let before = self.outline.range(..term).next_back();
        let after = self.outline.range((Excluded(term), Unbounded)).next();
        before.is_none_or(|(_, before)| *before.end() < index)
            && after.is_none_or(|(_, after)| index < *after.start())
    }

    /// Two logs that share an entry are the same up to it (Raft's log matching).
    fn contradicts_log(&self, term: u64, index: u64, logged: impl Fn(u64) -> Option<u64>) -> bool {
        let Some(local) = logged(index) else {
            return false;
        };
        let mut claimed = (self.outline.iter())
            .flat_map(|(term, range)| [(*term, *range.start()), (*term, *range.end())]);
        if local == term {
            claimed.any(|(term, at)| at < index && logged(at).is_some_and(|local| local != term))
        } else {
            claimed.any(|(term, at)| at > index && logged(at) == Some(term))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the positions are accepted by a node whose entries 0 to 9 have term 2 and 10 to 19
    /// have term 4.
    fn accepts(
        position_check: &mut PositionCheck,
        leader: (u64, u64),
        positions: &[(u64, u64)],
    ) -> bool {
        let (term, voted_for) = leader;
        let positions = positions.iter().map(|at| LogId::new(at.0.into(), at.1));
        let logged = |index| (index < 20).then_some(2 + index / 10 * 2);
        let leader = LeaderId { term, voted_for };
        position_check.check(leader, positions, logged).is_ok()
    }

    #[test]
    fn a_leaders_positions_must_fit_one_log() {
        let position_check = &mut PositionCheck::default();
        assert!(accepts(
            position_check,
            (6, 1),
            &[(6, 30), (6, 40), (5, 25)]
        ));
        for impossible in [(5, 30), (5, 500), (6, 25), (6, 3)] {
            assert!(
                !accepts(position_check, (6, 1), &[impossible]),
                "{impossible:?}"
            );
        }
        assert!(accepts(
            position_check,
            (6, 1),
            &[(5, 29), (6, 35), (6, 41)]
        ));
        assert!(!accepts(position_check, (6, 2), &[]), "a second leader");
        assert!(!accepts(position_check, (8, 2), &[(5, 9), (6, 9)]));
        assert_eq!(position_check.term(), 6, "who is refused does not count");
        assert!(accepts(position_check, (7, 2), &[(5, 500)]), "the next one");
    }

    #[test]
    fn positions_before_a_shared_entry_must_match_the_local_log() {
        let position_check = &mut PositionCheck::default();
        assert!(accepts(position_check, (6, 1), &[(4, 15)]));
        assert!(!accepts(position_check, (6, 1), &[(3, 12)]));
        assert!(!accepts(position_check, (6, 1), &[(4, 9)]));
        assert!(!accepts(position_check, (7, 1), &[(3, 12), (4, 15)]));
        assert!(accepts(position_check, (6, 1), &[(2, 9), (4, 10), (5, 16)]));
        assert!(
            accepts(position_check, (7, 1), &[(5, 15), (3, 12)]),
            "they differ"
        );
    }
}
