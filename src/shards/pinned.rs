//! The slot of a change stream is *pinned*: it leaves its shard only among the last slots, so that the
//! stream keeps its key for as long as the shard has anything to report.

use std::collections::BTreeSet;

use holdfast_engine::error::MoveError;
use holdfast_engine::slots::plan::Step;
use holdfast_engine::slots::{SlotMap, SlotRange};

/// Part of every refusal. A plan that meets it predates the stream, and is computed again.
pub(super) const REASON: &str =
    "holds a change stream, and moves only with the last slots of its shard";

/// On the source, checks that a move of `first..=last` takes no pinned slot too early.
///
/// # Errors
/// The range has a pinned slot, and the shard still owns one that is not pinned.
pub(crate) fn check_move(
    map: &SlotMap,
    pinned: &BTreeSet<u16>,
    (first, last): (u16, u16),
) -> Result<(), MoveError> {
    let mut owned = map.own_ranges().flat_map(|range| range.first..=range.last);
    match pinned.range(first..=last).next() {
        Some(slot) if owned.any(|slot| !pinned.contains(&slot)) => {
            Err(MoveError::Refused(format!("ERR slot {slot} {REASON}")))
        }
        _ => Ok(()),
    }
}

/// Gives each pinned slot a step of its own, after all other steps.
///
/// # Errors
/// A shard would give a pinned slot away and keep others.
pub(super) fn move_last(
    map: &SlotMap,
    pinned: &BTreeSet<u16>,
    steps: &[Step],
) -> Result<Vec<Step>, String> {
    let (mut early, mut late) = (Vec::new(), Vec::new());
    for step in steps {
        let part = |first, last| {
            Step::new(
                SlotRange {
                    first,
                    last,
                    ..step.range
                },
                step.target,
            )
        };
        let SlotRange {
            mut first,
            last,
            owner,
            ..
        } = step.range;
        for &slot in pinned.range(first..=last) {
            if !is_emptied(map, steps, owner) {
                return Err(format!("slot {slot} {REASON}"));
            }
            early.extend((first < slot).then(|| part(first, slot - 1)));
            late.push(part(slot, slot));
            first = slot + 1;
        }
        early.extend((first <= last).then(|| part(first, last)));
    }
    early.append(&mut late);
    Ok(early)
}

fn is_emptied(map: &SlotMap, steps: &[Step], shard: u32) -> bool {
    let count = |range: &SlotRange| (range.owner == shard).then_some(range.last - range.first + 1);
    let given: u16 = steps.iter().filter_map(|step| count(&step.range)).sum();
    given == map.ranges().iter().filter_map(count).sum::<u16>()
}
