//! Slots without an owner: a shard was given them, and has since been recovered from older data.
//!
//! Only that shard can tell this from a move. Its EXPECT commits before any map names it as the
//! owner, so a newer hint for slots that it neither owns nor expects proves the loss. Polls carry
//! its finding to the other shards, and from there to its own followers.

use holdfast_engine::slots::{SlotMap, SlotRange};
use tracing::error;

use super::{claims, peers};
use crate::node::core::Core;

/// On the leader, notes the losses that another shard's committed map proves.
pub(super) fn note(core: &mut Core, theirs: &SlotMap) {
    let Some(map) = &core.group.keyspace().slots else {
        return;
    };
    let hints = theirs.ranges().iter().filter(|it| it.owner == map.shard);
    let lost = unresolved(map, hints.chain(&core.features.shards.lost_ranges));
    if lost != core.features.shards.lost_ranges {
        for run in runs(&lost) {
            error!("ALARM: {}", describe(run));
        }
        core.features.shards.lost_ranges = lost;
    }
}

/// The ranges without an owner, each with the shard that has lost it. They may overlap.
pub(crate) fn known(core: &Core) -> Vec<SlotRange> {
    let Some(map) = &core.group.keyspace().slots else {
        return Vec::new();
    };
    let reported = peers::views(core).flat_map(|(shard, view)| {
        let ranges = view.ownerless.iter();
        ranges.filter(move |it| it.owner == shard || it.owner == map.shard)
    });
    let mut ranges = unresolved(map, reported.chain(&core.features.shards.lost_ranges));
    // A shard that has yet to answer may have got them since.
    ranges.retain(|it| it.owner != map.shard || !claims::are_unverified(core));
    ranges
}

/// The parts of `hints` that `map` does not account for.
fn unresolved<'a>(map: &SlotMap, hints: impl Iterator<Item = &'a SlotRange>) -> Vec<SlotRange> {
    let expected = map.open_move().filter(|_| map.is_staging());
    let mut parts = Vec::new();
    for hint in hints {
        let is_lost = |known: &SlotRange| {
            let is_coming = expected.is_some_and(|it| it.slots().contains(&known.first));
            let is_current = (known.owner, known.epoch) == (hint.owner, hint.epoch);
            known.owner != map.shard && !is_coming && (known.epoch < hint.epoch || is_current)
        };
        let lost = map.ranges_in(hint.first, hint.last).filter(is_lost);
        parts.extend(lost.map(|SlotRange { first, last, .. }| SlotRange {
            first,
            last,
            ..*hint
        }));
    }
    parts.sort_by_key(|it| (it.first, it.last, it.owner, it.epoch));
    parts.dedup();
    parts
}

/// The first and the last slot of each run that the ranges cover, in ascending order.
pub(crate) fn runs(ranges: &[SlotRange]) -> Vec<(u16, u16)> {
    let mut runs: Vec<_> = ranges.iter().map(|it| (it.first, it.last)).collect();
    runs.sort_unstable();
    runs.dedup_by(|next, kept| {
        let touches = next.0 <= kept.1 + 1;
        if touches {
            kept.1 = kept.1.max(next.1);
        }
        touches
    });
    runs
}

/// How many slots have no owner.
pub(crate) fn count(core: &Core) -> usize {
    let runs = runs(&known(core)).into_iter();
    runs.map(|(first, last)| usize::from(last - first) + 1)
        .sum()
}

/// The ranges of `map` without the slots that have no owner.
pub(crate) fn owned_ranges(core: &Core, map: &SlotMap) -> Vec<SlotRange> {
    /// Shards are numbered from 1.
    const NOBODY: u32 = 0;
    let mut map = map.clone();
    for range in known(core) {
        map.assign(SlotRange {
            owner: NOBODY,
            ..range
        });
    }
    let owned = map.ranges().iter().filter(|it| it.owner != NOBODY);
    owned.copied().collect()
}

/// Names a run, and the command that repairs it.
pub(crate) fn describe((first, last): (u16, u16)) -> String {
    format!(
        "slots {first}-{last} have no owner, because their shard was recovered from older data; SHARD CLAIM {first} {last} DATALOSS serves them again, without their keys"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slots_that_are_neither_owned_nor_coming_nor_passed_on_are_lost() {
        let hint = SlotRange::parse("0-9:2:2").expect("a range");
        for (map, want) in [
            ("0-16383:1:1", &[(0, 9)][..]),
            ("0-9:2:2 10-16383:1:1", &[]),
            ("0-9:3:3 10-16383:1:1", &[]),
            ("0-4:2:2 5-16383:1:1\nmove expecting 7 5-9 1 2 0", &[]),
            ("0-3:1:1 4-5:3:4 6-16383:1:1", &[(0, 3), (6, 9)]),
        ] {
            let parsed = SlotMap::parse(format!("ab 2 strict {map}").as_bytes()).expect(map);
            assert_eq!(
                runs(&unresolved(&parsed, [&hint].into_iter())),
                want,
                "{map}"
            );
        }
    }
}
