//! [`SlotStats`]: the execution time and the traffic of each slot, for CLUSTER SLOT-STATS.

use std::ops::RangeInclusive;

use holdfast_config::Metrics;
use holdfast_engine::slots::LAST_SLOT;

use super::Cost;

/// What the commands that ran on this node have cost, by slot.
#[derive(Debug)]
pub(crate) struct SlotStats {
    metrics: Metrics,
    by_slot: Vec<Cost>,
}

impl SlotStats {
    pub(super) fn new(metrics: Metrics) -> Self {
        Self {
            metrics,
            by_slot: vec![Cost::default(); usize::from(LAST_SLOT) + 1],
        }
    }

    /// The metrics that are reported.
    pub(crate) const fn metrics(&self) -> Metrics {
        self.metrics
    }

    pub(crate) fn of(&self, slot: u16) -> Cost {
        self.by_slot[usize::from(slot)]
    }

    pub(crate) fn add(&mut self, slot: u16, cost: Cost) {
        self.by_slot[usize::from(slot)].add(cost);
    }

    pub(crate) fn reset(&mut self, slots: RangeInclusive<u16>) {
        for slot in slots {
            self.by_slot[usize::from(slot)] = Cost::default();
        }
    }
}
