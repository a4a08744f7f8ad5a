//! Parses the arguments of HOTKEYS START, with the limits and errors of Redis 8.8.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_config::Metrics;
use holdfast_engine::command::Argument;
use holdfast_engine::error::{AdminError, ClusterError};
use holdfast_engine::slots::LAST_SLOT;
use holdfast_engine::{Args, CommandError};

use crate::client::stats::hot_keys::Plan;
use crate::node::core::Core;
use crate::shards;

const COUNT_DEFAULT: usize = 10;
const COUNT_MAX: u32 = 64;
const DURATION_SECONDS_MAX: u32 = 1_000_000;

const METRICS: &[Argument] = &[
    Argument::integer("count"),
    Argument::word("cpu", "CPU").optional(),
    Argument::word("net", "NET").optional(),
];

const SLOTS: &[Argument] = &[
    Argument::integer("count"),
    Argument::integer("slot").multiple(),
];

pub(super) const ARGUMENTS: &[Argument] = &[
    Argument::block("metrics", METRICS).token("METRICS"),
    Argument::integer("k").token("COUNT").optional(),
    Argument::integer("seconds").token("DURATION").optional(),
    Argument::integer("ratio").token("SAMPLE").optional(),
    Argument::block("slots", SLOTS).token("SLOTS").optional(),
];

pub(super) fn read(core: &Core, args: &mut Args<'_>) -> Result<Plan, CommandError> {
    let mut plan = Plan {
        metrics: read_metrics(args)?,
        count: COUNT_DEFAULT,
        duration: None,
        sample_ratio: 1,
        slots: None,
    };
    while !args.is_done() {
        if args.remaining() < 2 {
            return Err(CommandError::Syntax);
        } else if args.accept("COUNT") {
            plan.count = read_option(args, "COUNT", COUNT_MAX)? as usize;
        } else if args.accept("DURATION") {
            let seconds = read_option(args, "DURATION", DURATION_SECONDS_MAX)?;
            plan.duration = Some(Duration::from_secs(seconds.into()));
        } else if args.accept("SAMPLE") {
            let ratio = read_positive(args, i32::MAX.unsigned_abs());
            plan.sample_ratio = ratio.ok_or(AdminError::SampleRatio)?;
        } else if !args.accept("SLOTS") {
            return Err(CommandError::Syntax);
        } else if plan.slots.is_some() {
            return Err(AdminError::SlotsRepeated.into());
        } else {
            plan.slots = Some(read_slots(core, args)?);
        }
    }
    Ok(plan)
}

/// As in Redis, an unknown metric is ignored if there is a known one.
fn read_metrics(args: &mut Args<'_>) -> Result<Metrics, AdminError> {
    if args.remaining() < 2 || !args.accept("METRICS") {
        return Err(AdminError::MetricsRequired);
    }
    let count = read_positive(args, 2).ok_or(AdminError::MetricsCount)?;
    let names = args.take(count as usize).ok();
    let mut metrics = Metrics::default();
    for name in names.ok_or(AdminError::MetricsMissing)? {
        for (known, is_set) in [("CPU", &mut metrics.cpu), ("NET", &mut metrics.network)] {
            if name.eq_ignore_ascii_case(known.as_bytes()) && std::mem::replace(is_set, true) {
                return Err(AdminError::MetricRepeated(known));
            }
        }
    }
    if metrics == Metrics::default() {
        return Err(AdminError::NoValidMetric);
    }
    Ok(metrics)
}

fn read_slots(core: &Core, args: &mut Args<'_>) -> Result<BTreeSet<u16>, CommandError> {
    let map = shards::slot_map(core).ok_or(AdminError::SlotsWithoutCluster)?;
    let count = read_option(args, "SLOTS count", u32::from(LAST_SLOT) + 1)?;
    if args.remaining() < count as usize {
        return Err(AdminError::SlotsMissing.into());
    }
    let mut slots = BTreeSet::new();
    for _ in 0..count {
        let slot = args
            .next_i64()
            .ok()
            .and_then(|slot| u16::try_from(slot).ok());
        let slot = slot.filter(|slot| *slot <= LAST_SLOT);
        let slot = slot.ok_or(ClusterError::SlotOutOfRange)?;
        if !map.owns(slot) {
            return Err(AdminError::SlotNotOwned(slot).into());
        }
        if !slots.insert(slot) {
            return Err(AdminError::SlotRepeated.into());
        }
    }
    Ok(slots)
}

fn read_option(args: &mut Args<'_>, option: &'static str, max: u32) -> Result<u32, AdminError> {
    read_positive(args, max).ok_or(AdminError::NotBetween { option, max })
}

fn read_positive(args: &mut Args<'_>, max: u32) -> Option<u32> {
    let number = u32::try_from(args.next_i64().ok()?).ok()?;
    (1..=max).contains(&number).then_some(number)
}
