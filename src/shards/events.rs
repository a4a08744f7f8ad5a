//! Writes to the journal when shards join or leave, slots move, or a plan fails. It compares slot
//! maps, so every node reports these events, whichever node caused them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use holdfast_engine::slots::SlotMap;
use holdfast_engine::slots::members::ShardState;
use holdfast_engine::slots::plan::PlanState;

use crate::node::cluster::journal::Journal;

/// A rebalance makes thousands of moves. They are summed up once the map has been unchanged for
/// this long, and at the latest after [`SUMMARY_DELAY_MAX`].
const SUMMARY_DELAY: Duration = Duration::from_secs(2);
const SUMMARY_DELAY_MAX: Duration = Duration::from_mins(1);

/// What has been reported.
#[derive(Debug, Default)]
pub(crate) struct ShardEvents {
    /// The last map, and when it came.
    seen: Option<(SlotMap, Instant)>,
    /// The number of moved slots that are not reported yet, by source and target.
    moved: BTreeMap<(u32, u32), u32>,
    moved_since: Option<Instant>,
}

impl ShardEvents {
    /// `map` is `None` until cluster mode is logged.
    pub(crate) fn update(&mut self, map: Option<&SlotMap>, now: Instant, journal: &mut Journal) {
        let alone = SlotMap::first(0);
        let map = map.unwrap_or(&alone);
        if self.seen.as_ref().is_none_or(|(seen, _)| seen != map) {
            match self.seen.replace((map.clone(), now)) {
                None => {}
                Some((before, _)) if before.shard != map.shard => {
                    journal.keep(format!("shard {} has joined", map.shard));
                }
                // Cluster mode was turned on, or the shard was restored.
                Some((before, _)) if before.deployment != map.deployment => {
                    self.report_shards(&before, map, journal);
                }
                Some((before, _)) => {
                    self.count_moves(&before, map, now);
                    self.report_shards(&before, map, journal);
                    report_plan(&before, map, journal);
                }
            }
        }
        let is_quiet = self
            .seen
            .as_ref()
            .is_some_and(|(_, at)| now - *at >= SUMMARY_DELAY);
        if is_quiet
            || self
                .moved_since
                .is_some_and(|at| now - at >= SUMMARY_DELAY_MAX)
        {
            self.report_moves(journal);
        }
    }

    fn count_moves(&mut self, before: &SlotMap, map: &SlotMap, now: Instant) {
        for new in map.ranges() {
            let overlapping = before.ranges_in(new.first, new.last);
            for old in overlapping.filter(|old| old.owner != new.owner) {
                let count = old.last.min(new.last) - old.first.max(new.first) + 1;
                *self.moved.entry((old.owner, new.owner)).or_default() += u32::from(count);
                self.moved_since.get_or_insert(now);
            }
        }
    }

    fn report_moves(&mut self, journal: &mut Journal) {
        self.moved_since = None;
        for ((from, to), count) in std::mem::take(&mut self.moved) {
            let slots = if count == 1 { "slot" } else { "slots" };
            journal.info(format!(
                "{count} {slots} moved from shard {from} to shard {to}"
            ));
        }
    }

    fn report_shards(&mut self, before: &SlotMap, map: &SlotMap, journal: &mut Journal) {
        for (id, record) in map.shards.iter() {
            // The first shard has no record while it is alone.
            let unrecorded = (id == before.shard).then_some(ShardState::Active);
            let was = before.shards.get(id).map(|it| it.state).or(unrecorded);
            let change = match record.state {
                state if was == Some(state) => continue,
                ShardState::Joining => continue,
                ShardState::Active if was == Some(ShardState::Leaving) => "is no longer leaving",
                ShardState::Active => "has joined",
                ShardState::Leaving => "is leaving",
                ShardState::Retired => {
                    self.report_moves(journal);
                    "has left"
                }
            };
            journal.info(format!("shard {id} {change}"));
        }
    }
}

/// The reason is left out, because it may quote a key.
fn report_plan(before: &SlotMap, map: &SlotMap, journal: &mut Journal) {
    if let Some(plan) = &map.plan
        && plan.state == PlanState::Failed
        && before.plan != map.plan
    {
        let (kind, shard) = (plan.kind.name(), map.shard);
        journal.keep_warning(&format!(
            "the {kind} plan of shard {shard} has failed; SHARD STATUS gives the reason"
        ));
    }
}
