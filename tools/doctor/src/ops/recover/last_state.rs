//! Plans the recovery of one shard while the others live on.
//!
//! Each of its slots comes from the history that has owned it at the highest epoch, as it was at the
//! end of that ownership. For a slot that arrived after the shard's own backup, that is the giver's
//! state just before the move. Epochs decide, so no clock matters.

use std::collections::BTreeMap;

use holdfast_engine::slots::moves::{Side, Step};
use holdfast_engine::slots::{LAST_SLOT, SlotMap, SlotRange};

use super::ownership::{Ownership, Span};
use super::report::RecoveryReport;
use super::{ShardPlan, Source, disown, merged, own_slots};
use crate::base::error::DoctorError;
use crate::ops::selection::slots_text;

/// The end of a slot's newest ownership in any history.
#[derive(Clone, Copy)]
struct LastState<'o> {
    /// The position of that history among the inputs.
    input: usize,
    span: &'o Span,
    epoch: u64,
    /// The epoch with which the slot was passed on, or else `epoch`.
    next_epoch: u64,
}

pub(super) fn plan<'t>(
    shards: &mut [Ownership<'t>],
    lost: u32,
    report: &mut RecoveryReport,
) -> Result<ShardPlan<'t>, DoctorError> {
    let own = shards.iter().position(|it| it.shard() == lost);
    let mut map = newest_map(shards, lost)?;
    // Older log is read only if a slot needs it.
    for since_ms in [
        own.map_or(i64::MIN, |own| shards[own].last().until_ms),
        i64::MIN,
    ] {
        let states = last_states(shards);
        if !own_slots(&map)
            .all(|slot| states[usize::from(slot)].is_some_and(|it| it.is_newest(&map, slot)))
        {
            shards
                .iter_mut()
                .try_for_each(|it| it.reach_back(since_ms))?;
        }
    }
    let first = own.unwrap_or(0);
    let source_at = |input: usize, span: &Span| Source {
        timeline: shards[input].timeline,
        indexes: span.last_index..=span.last_index,
        until_ms: span.until_ms + 1,
        slots: [].into(),
    };
    let mut main = source_at(first, shards[first].last());
    let (mut others, mut stale, mut absent) = (BTreeMap::new(), Vec::new(), Vec::new());
    let states = last_states(shards);
    for slot in own_slots(&map) {
        let Some(state @ LastState { input, span, .. }) = states[usize::from(slot)] else {
            absent.push(slot);
            continue;
        };
        stale.extend((!state.is_newest(&map, slot)).then_some(slot));
        let source = match (input, span.last_index) == (first, *main.indexes.end()) {
            true => &mut main,
            false => others
                .entry((input, span.barrier))
                .or_insert_with(|| source_at(input, span)),
        };
        source.add(slot, span);
    }
    disown(&mut map, &absent, report);
    warn(shards, &map, stale, report);
    let moment_ms = main.until_ms;
    let sources = [main].into_iter().chain(others.into_values()).collect();
    Ok(ShardPlan {
        map,
        moment_ms,
        sources,
    })
}

/// The map that the shard had when it was lost, as far as the histories know.
fn newest_map(shards: &[Ownership<'_>], lost: u32) -> Result<SlotMap, DoctorError> {
    let maps = || shards.iter().map(|it| &it.last().map);
    let mut map = merged(&shards[0].last().map.common_part(lost), maps());
    if !map.shards.live().any(|(id, _)| id == lost) {
        return Err(shards[0].failed(format!(
            "this deployment has no shard {lost}, or has retired it"
        )));
    }
    let Some(own) = maps().find(|it| it.shard == lost) else {
        return Ok(map);
    };
    // A hint does not prove that the target of a move has the keys. The server asks it.
    for range in own.own_ranges() {
        let is_taken = |hint: &SlotRange| {
            maps().any(|it| it.shard == hint.owner && it.owns(hint.first) && it.owns(hint.last))
        };
        let hints = map.ranges_in(range.first, range.last);
        for hint in hints
            .filter(|it| it.owner != lost && !is_taken(it))
            .collect::<Vec<_>>()
        {
            map.assign(SlotRange {
                owner: lost,
                epoch: range.epoch,
                ..hint
            });
        }
    }
    // The target may still wait for this decision.
    if let Some(open) = own.open_move().filter(|it| it.side == Side::Giving)
        && map
            .ranges_in(open.first, open.last)
            .all(|it| it.epoch == open.epoch)
    {
        map.apply_step(Step::Give, *open);
    }
    Ok(map)
}

/// The last state of every slot.
fn last_states<'o>(shards: &'o [Ownership<'_>]) -> Vec<Option<LastState<'o>>> {
    let mut states: Vec<Option<LastState<'_>>> = vec![None; usize::from(LAST_SLOT) + 1];
    for (input, shard) in shards.iter().enumerate() {
        for (position, span) in shard.spans.iter().enumerate() {
            // Within a gap, the slot may have had writes before it left.
            let next = shard
                .spans
                .get(position + 1)
                .filter(|it| !it.begins_at_base);
            let give = next
                .and_then(|it| it.map.open_move())
                .filter(|it| it.side == Side::Giving);
            for &SlotRange {
                first, last, epoch, ..
            } in span.map.own_ranges()
            {
                for slot in first..=last {
                    let known = &mut states[usize::from(slot)];
                    if known.is_none_or(|it| it.epoch <= epoch) {
                        let next_epoch = give
                            .filter(|it| it.slots().contains(&slot))
                            .map_or(epoch, |it| it.epoch);
                        *known = Some(LastState {
                            input,
                            span,
                            epoch,
                            next_epoch,
                        });
                    }
                }
            }
        }
    }
    states
}

impl LastState<'_> {
    /// Whether only the lost shard has written to the slot since.
    fn is_newest(self, map: &SlotMap, slot: u16) -> bool {
        self.next_epoch >= map.range_of(slot).epoch
    }
}

impl Source<'_> {
    /// Adds a slot as it was at the end of `span`.
    fn add(&mut self, slot: u16, span: &Span) {
        let index = span.last_index;
        self.indexes = index.min(*self.indexes.start())..=index.max(*self.indexes.end());
        self.until_ms = self.until_ms.max(span.until_ms + 1);
        self.slots.insert(slot);
    }
}

fn warn(shards: &[Ownership<'_>], map: &SlotMap, stale: Vec<u16>, report: &mut RecoveryReport) {
    for (id, _) in map.shards.live() {
        if shards.iter().all(|it| it.shard() != id) {
            report.warnings.push(format!(
                "shard {id} is not among the inputs, and may have had a newer state of some slots"
            ));
        }
    }
    if !stale.is_empty() {
        report.warnings.push(format!(
            "slots {} lack writes from before their move to this shard, because no input has that move",
            slots_text(stale)
        ));
    }
    report.notes.push(format!(
        "the later writes of shard {} are lost while the other shards keep theirs, so operations that span \
         shards may be partly applied",
        map.shard
    ));
}
