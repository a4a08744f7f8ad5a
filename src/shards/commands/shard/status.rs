//! SHARD STATUS: the slots, the shards and their plans, as each shard's leader reports them now.

use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::SlotMap;
use holdfast_engine::{Args, CommandError};

use super::warnings;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::shards;
use crate::shards::background;
use crate::shards::link::Answer;
use crate::shards::plans;
use crate::shards::plans::report;
use crate::shards::plans::report::{Report, Reports, Scope};
use crate::shards::plans::{fields, number, text};

pub(super) fn status(
    core: &mut Core,
    session: &mut Session,
    _: &mut Args<'_>,
) -> Result<(), CommandError> {
    reply_from_reports(core, session, describe)
}

/// Replies with what `render` makes of the reports of all shards. A transaction cannot wait for
/// them, and has only this node's.
pub(in crate::shards::commands) fn reply_from_reports(
    core: &mut Core,
    session: &mut Session,
    render: impl FnOnce(&SlotMap, &Reports) -> Answer + 'static,
) -> Result<(), CommandError> {
    if core.group.is_leading() {
        core.group.keyspace().observe_all();
    }
    let map = shards::slot_map(core).ok_or(ClusterError::NoShard)?;
    let shards = plans::all_shards(&map);
    if shards.len() > 1 && session.may_block {
        background::start(core, session, |shared| async move {
            let (map, reports) = report::gather(&shared, Scope::Brief).await?;
            Ok(render(&map, &reports))
        });
        return Ok(());
    }
    let unasked = |id| (id, Err(format!("shard {id} is not asked in a transaction")));
    let mut reports: Reports = shards.into_iter().map(unasked).collect();
    reports.insert(map.shard, Ok(Report::own(core, &map)));
    render(&map, &reports).write(&mut session.out.reply);
    Ok(())
}

fn describe(map: &SlotMap, reports: &Reports) -> Answer {
    let slots = map.ranges().iter().map(|range| {
        fields([
            ("first", number(range.first)),
            ("last", number(range.last)),
            ("shard", number(range.owner)),
            ("epoch", number(range.epoch)),
        ])
    });
    let shards = reports
        .iter()
        .map(|(id, it)| shard(map, *id, it.as_ref().ok()));
    let plans = reports
        .iter()
        .filter_map(|(id, it)| plan(*id, it.as_ref().ok()?));
    let warnings = warnings::all(reports).into_iter().map(text);
    fields([
        ("deployment", text(format!("{:032x}", map.deployment))),
        ("shard", number(map.shard)),
        ("mode", text(map.mode.name())),
        ("slots", Answer::Array(slots.collect())),
        ("state", text(state(map, reports))),
        ("shards", Answer::Array(shards.collect())),
        ("plans", Answer::Array(plans.collect())),
        ("warnings", Answer::Array(warnings.collect())),
    ])
}

fn state(map: &SlotMap, reports: &Reports) -> &'static str {
    let own = reports.get(&map.shard).and_then(|it| it.as_ref().ok());
    if own.is_some_and(|own| own.state == "retired" && !own.is_active()) {
        "retired"
    } else if reports.values().flatten().any(Report::is_active) {
        "moving"
    } else if reports.values().any(Result::is_err) {
        "unknown"
    } else if !warnings::unserved(reports).is_empty() || !warnings::left_out(reports).is_empty() {
        "degraded"
    } else {
        "stable"
    }
}

fn shard(map: &SlotMap, id: u32, report: Option<&Report>) -> Answer {
    let owned = map.ranges().iter().filter(|range| range.owner == id);
    let slots_count: u16 = owned.map(|range| range.last - range.first + 1).sum();
    let state = report.map_or("unreachable", |report| report.state.as_str());
    let keys_count = report.map_or(Answer::Null, |report| number(report.keys_count));
    fields([
        ("shard", number(id)),
        ("state", text(state)),
        ("slots", number(slots_count)),
        ("keys", keys_count),
    ])
}

fn plan(shard: u32, report: &Report) -> Option<Answer> {
    let plan = report.plan()?;
    let (moved_count, total_count) = plan.progress();
    let note = match plan.is_running() {
        true => &report.note,
        false => &plan.reason,
    };
    Some(fields([
        ("shard", number(shard)),
        ("id", text(format!("{:016x}", plan.id))),
        ("kind", text(plan.kind.name())),
        ("state", text(plan.state.name())),
        ("slots-total", number(total_count)),
        ("slots-moved", number(moved_count)),
        ("keys-moved", number(plan.keys_moved)),
        ("note", text(note)),
    ]))
}
