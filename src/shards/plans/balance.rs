//! Computes the steps of a rebalance or a removal. It does no I/O.
//!
//! First each shard gets a quota. Only shards above theirs give and only those below take, so no
//! plan that reaches the quotas moves fewer slots. Among those plans, it prefers one that extends
//! the ranges that a shard has and removes small ranges whole.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::slots::plan::Step;
use holdfast_engine::slots::{LAST_SLOT, SlotMap};

/// The steps after which the shards own slots in proportion to their weights. `pinned` slots stay,
/// and so do those of a shard that is not in `weights`. `None` if no shard has a positive weight.
pub(super) fn rebalance(
    map: &SlotMap,
    weights: &BTreeMap<u32, u32>,
    pinned: &BTreeSet<u16>,
) -> Option<Vec<Step>> {
    let may_move = |slot, owner| weights.contains_key(&owner) && !pinned.contains(&slot);
    Board::new(map, weights, may_move).map(|board| board.play(map))
}

/// The steps that give all slots of shard `leaving` to those of `targets` that have the fewest.
/// `None` if there is no target.
pub(super) fn drain(map: &SlotMap, leaving: u32, targets: &[u32]) -> Option<Vec<Step>> {
    let weights = targets.iter().map(|shard| (*shard, 1));
    let weights = weights.chain([(leaving, 0)]).collect();
    Board::new(map, &weights, |_, owner| owner == leaving).map(|board| board.play(map))
}

/// The slots while they are reassigned.
struct Board {
    owners: Vec<u32>,
    may_move: Vec<bool>,
    /// For each shard, how many slots it has above its quota.
    surplus: BTreeMap<u32, i32>,
}

/// One shard while the quotas are computed.
struct Share {
    shard: u32,
    weight: u64,
    owned: i32,
    quota: i32,
}

impl Board {
    fn new(
        map: &SlotMap,
        weights: &BTreeMap<u32, u32>,
        may_move: impl Fn(u16, u32) -> bool,
    ) -> Option<Self> {
        let owners: Vec<_> = (0..=LAST_SLOT).map(|slot| map.owner_of(slot)).collect();
        let slots = (0..=LAST_SLOT).zip(&owners);
        let may_move: Vec<_> = slots.map(|(slot, owner)| may_move(slot, *owner)).collect();
        let share = |(&shard, &weight): (&u32, &u32)| Share {
            shard,
            weight: weight.into(),
            owned: 0,
            quota: 0,
        };
        let mut shares: Vec<_> = weights.iter().map(share).collect();
        for (owner, may_move) in owners.iter().zip(&may_move) {
            if let Ok(at) = shares.binary_search_by_key(owner, |share| share.shard) {
                shares[at].owned += 1;
                shares[at].quota += i32::from(!may_move);
            }
        }
        // The Sainte-Laguë method. A tie goes to a shard that has the slot already.
        for _ in may_move.iter().filter(|may_move| **may_move) {
            let takers = shares.iter_mut().filter(|share| share.weight > 0);
            let next = takers.min_by(|one, other| one.rank(other).cmp(&other.rank(one)))?;
            next.quota += 1;
        }
        let surplus = shares.iter().map(|it| (it.shard, it.owned - it.quota));
        Some(Self {
            owners,
            may_move,
            surplus: surplus.collect(),
        })
    }

    fn play(mut self, map: &SlotMap) -> Vec<Step> {
        let end = self.owners.len();
        for slot in 1..end {
            self.try_give(slot, self.owners[slot - 1]);
        }
        for slot in (1..end).rev() {
            self.try_give(slot - 1, self.owners[slot]);
        }
        for run in self.runs_by_length() {
            for slot in run.rev() {
                // From the top, so that new shards get ranges in the order of their ids.
                let Some(taker) = self.last_taker() else {
                    return self.steps(map);
                };
                if self.try_give(slot, taker) {
                    self.extend(slot, taker);
                }
            }
        }
        self.steps(map)
    }

    /// Gives a slot away if its owner has too many and `taker` too few.
    fn try_give(&mut self, slot: usize, taker: u32) -> bool {
        let owner = self.owners[slot];
        let surplus = |shard| self.surplus.get(&shard).copied().unwrap_or(0);
        let is_given = self.may_move[slot] && surplus(owner) > 0 && surplus(taker) < 0;
        if is_given {
            self.owners[slot] = taker;
            self.surplus.entry(owner).and_modify(|it| *it -= 1);
            self.surplus.entry(taker).and_modify(|it| *it += 1);
        }
        is_given
    }

    /// Gives `taker` as many of the slots below and above `slot` as it can get without a gap.
    fn extend(&mut self, slot: usize, taker: u32) {
        let mut below = slot;
        while below > 0 && self.try_give(below - 1, taker) {
            below -= 1;
        }
        let mut above = slot + 1;
        while above < self.owners.len() && self.try_give(above, taker) {
            above += 1;
        }
    }

    fn last_taker(&self) -> Option<u32> {
        let mut shards = self.surplus.iter().rev();
        shards.find_map(|(shard, surplus)| (*surplus < 0).then_some(*shard))
    }

    /// The runs of slots with one owner, shortest first.
    fn runs_by_length(&self) -> Vec<std::ops::Range<usize>> {
        let mut runs = Vec::new();
        let mut start = 0;
        for run in self.owners.chunk_by(|one, next| one == next) {
            runs.push(start..start + run.len());
            start += run.len();
        }
        runs.sort_by_key(ExactSizeIterator::len);
        runs
    }

    /// A step for each run of changed slots within one range of the map.
    fn steps(&self, map: &SlotMap) -> Vec<Step> {
        let mut steps: Vec<Step> = Vec::new();
        for range in map.ranges() {
            let mut previous = range.owner;
            for slot in range.first..=range.last {
                let target = self.owners[usize::from(slot)];
                match steps.last_mut() {
                    _ if target == range.owner => {}
                    Some(step) if target == previous => step.range.last = slot,
                    _ => {
                        let mut step = Step::new(*range, target);
                        (step.range.first, step.range.last) = (slot, slot);
                        steps.push(step);
                    }
                }
                previous = target;
            }
        }
        steps
    }
}

impl Share {
    /// Of two shards, the one with the lower rank against the other gets the next slot.
    fn rank(&self, other: &Self) -> (u64, Reverse<bool>) {
        let divisor = 2 * u64::from(self.quota.unsigned_abs()) + 1;
        (divisor * other.weight, Reverse(self.owned > self.quota))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(ranges: &str) -> SlotMap {
        SlotMap::parse(format!("ab 1 strict {ranges}").as_bytes()).expect(ranges)
    }

    fn text(steps: Option<Vec<Step>>) -> String {
        let steps: Vec<_> = steps.expect("a plan").iter().map(Step::to_string).collect();
        steps.join(" ").replace("+0", "")
    }

    fn weighted(weights: &[u32]) -> BTreeMap<u32, u32> {
        (1..).zip(weights.iter().copied()).collect()
    }

    #[test]
    fn a_rebalance_moves_few_slots_and_keeps_ranges_whole() {
        let (all, halves) = ("0-16383:1:1", "0-8191:1:1 8192-16383:2:2");
        let thirds = "0-5460:1:1 5461-10921:2:2 10922-16383:3:2";
        for (ranges, weights, want) in [
            (all, &[1][..], ""),
            (all, &[1, 1], "8192-16383:1:1>2"),
            (all, &[1, 1, 1], "5462-10922:1:1>2 10923-16383:1:1>3"),
            (all, &[3, 1], "12288-16383:1:1>2"),
            (halves, &[1, 1, 1], "5462-8191:1:1>3 8192-10922:2:2>3"),
            (halves, &[3, 1], "8192-12287:2:2>1"),
            (halves, &[0, u32::MAX], "0-8191:1:1>2"),
            (thirds, &[1, 1, 1], ""),
            // Shard 3 takes no part.
            (thirds, &[1, 0], "5461-10921:2:2>1"),
            // A step has one epoch.
            (
                "0-9999:1:1 10000-16383:1:3",
                &[1, 1],
                "8192-9999:1:1>2 10000-16383:1:3>2",
            ),
        ] {
            let steps = rebalance(&map(ranges), &weighted(weights), &BTreeSet::new());
            assert_eq!(text(steps), want, "{ranges} {weights:?}");
        }
    }

    #[test]
    fn pinned_slots_stay() {
        let (all, pinned) = (map("0-16383:1:1"), BTreeSet::from([9000]));
        let steps = |weights| text(rebalance(&all, &weighted(weights), &pinned));
        assert_eq!(steps(&[1, 1]), "8191-8999:1:1>2 9001-16383:1:1>2");
        assert_eq!(steps(&[0, 1]), "0-8999:1:1>2 9001-16383:1:1>2");
    }

    #[test]
    fn a_removal_moves_only_the_slots_of_the_leaving_shard() {
        let thirds = map("0-5461:1:1 5462-10922:2:2 10923-16383:3:2");
        let want = "5462-8191:2:2>1 8192-10922:2:2>3";
        assert_eq!(text(drain(&thirds, 2, &[1, 3])), want);
        let uneven = map("0-15999:1:1 16000-16099:2:2 16100-16383:3:2");
        assert_eq!(text(drain(&uneven, 2, &[1, 3])), "16000-16099:2:2>3");
    }

    #[test]
    fn slots_cannot_move_without_a_receiving_shard() {
        let all = map("0-16383:1:1");
        assert_eq!(drain(&all, 1, &[]), None);
        assert_eq!(rebalance(&all, &weighted(&[0, 0]), &BTreeSet::new()), None);
    }

    #[test]
    fn each_added_shard_gets_its_share_and_nothing_else_moves() {
        let mut map = map("0-16383:1:1");
        for count in 2..=12 {
            let weights = weighted(&vec![1; count]);
            let steps = rebalance(&map, &weights, &BTreeSet::new()).expect("a plan");
            let moved: usize = steps.iter().map(|it| usize::from(it.slots_count())).sum();
            assert_eq!(moved, 16_384 / count);
            for Step {
                mut range, target, ..
            } in steps
            {
                assert_eq!(target as usize, count);
                (range.owner, range.epoch) = (target, range.epoch + 1);
                map.assign(range);
            }
            assert_eq!(text(rebalance(&map, &weights, &BTreeSet::new())), "");
        }
    }
}
