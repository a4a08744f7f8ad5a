//! Work that one shard coordinates for the whole deployment.
//!
//! - here: starting and cancelling the logged [`Plan`], and the requests behind `SHARD PEER PLAN`
//! - `driver`: the leader's task that carries a plan out, one slot move at a time
//! - `aborts`: when it gives a move up
//! - `balance`: which slots a rebalance or a removal moves
//! - `report`: what each shard says about itself
//! - `backup`: a consistent snapshot of all shards
//! - `import`: one import on all shards

mod aborts;
pub(crate) mod backup;
mod balance;
pub(super) mod driver;
pub(crate) mod import;
pub(crate) mod report;

use std::collections::BTreeMap;
use std::rc::Rc;

use holdfast_engine::CommandError;
use holdfast_engine::changes::Rules;
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::SlotMap;
use holdfast_engine::slots::members::ShardState;
use holdfast_engine::slots::plan::{Plan, PlanKind, PlanState};
use tokio::sync::Notify;
use tracing::{info, warn};

use super::link::{self, Answer, LinkError};
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::files;
use crate::node::files::inputs::Input as _;
use crate::node::files::paths::{Location, Resolved};
use crate::platform::random::random_u64;
use crate::raft_group::role::Space;
use crate::shards;

/// What the leader keeps in memory.
#[derive(Debug, Default)]
pub(crate) struct Plans {
    /// Why the running plan waits.
    note: String,
    /// A move has been requested and has not been seen to end.
    is_moving: bool,
    started: Rc<Notify>,
    backup: Option<backup::Part>,
    /// The id of the last SHARD IMPORT that started an import here.
    import: Vec<u8>,
    /// The change rules that it has added.
    imported_rules: Rules,
}

/// The error of a command about plans.
pub(crate) fn refusal(text: impl Into<Box<str>>) -> ClusterError {
    ClusterError::Plan(text.into())
}

/// A new plan.
pub(crate) fn draft(core: &Core, kind: PlanKind) -> Plan {
    Plan::draft(random_u64(), kind, core.group.keyspace().now_ms())
}

/// On the leader, logs a plan.
pub(crate) fn start(core: &mut Core, plan: Plan) -> Result<(), ClusterError> {
    let map = shards::slot_map(core).ok_or(ClusterError::NoShard)?;
    let mut map = map.into_owned();
    if shards::is_retired(&map) {
        return Err(refusal("this shard has been removed; use another one"));
    }
    if map.plan.as_ref().is_some_and(Plan::is_running) {
        return Err(refusal(
            "a plan is running; see SHARD STATUS, or stop it with SHARD CANCEL",
        ));
    }
    if plan.kind == PlanKind::Remove {
        if takers(&map).iter().all(|shard| *shard == map.shard) {
            return Err(refusal("no other shard could take the slots"));
        }
        map.shards.set_state(map.shard, ShardState::Leaving);
    }
    map.plan = Some(plan);
    log_started(core, map);
    Ok(())
}

fn log_started(core: &mut Core, map: SlotMap) {
    shards::log(&mut core.group, map);
    core.features.shards.plans.note.clear();
    core.features.shards.plans.started.notify_one();
}

/// Gives new shards their share, now or after the running plan.
pub(crate) fn rebalance_after_add(core: &mut Core) {
    let map = core.group.keyspace().slots.clone();
    let Some(mut map) = map.filter(|_| can_log(core)) else {
        warn!("cannot start the rebalance now; run SHARD REBALANCE");
        return;
    };
    match map.plan.as_mut().filter(|plan| plan.is_running()) {
        Some(plan) if plan.kind == PlanKind::Move => plan.is_followed_by_rebalance = true,
        Some(plan) => plan.is_draft = true,
        None => map.plan = Some(draft(core, PlanKind::Rebalance)),
    }
    log_started(core, map);
    completion::propagate(core);
}

/// Whether a request that has already been admitted may log. Unlike a background task, it does not
/// yield to backpressure.
fn can_log(core: &Core) -> bool {
    core.group.may_log_control() && core.group.has_space(Space::Ordinary)
}

/// On the leader, cancels the running plan if it is `wanted`. The current move finishes.
pub(crate) fn cancel(core: &mut Core, wanted: impl Fn(&Plan) -> bool) -> bool {
    let Some(mut map) = core.group.keyspace().slots.clone() else {
        return false;
    };
    let is_wanted = |plan: &Plan| plan.is_running() && wanted(plan);
    if shards::is_retired(&map) || !map.plan.as_ref().is_some_and(is_wanted) {
        return false;
    }
    end(core, &mut map, PlanState::Cancelled, "");
    shards::log(&mut core.group, map);
    true
}

/// Ends the plan in `map`. A shard that has not retired by then takes slots again.
fn end(core: &Core, map: &mut SlotMap, state: PlanState, reason: &str) {
    let Some(plan) = &mut map.plan else {
        return;
    };
    let kind = plan.kind.name();
    if state == PlanState::Failed {
        warn!(kind, state = state.name(), reason, "the plan has ended");
    } else {
        info!(kind, state = state.name(), reason, "the plan has ended");
    }
    plan.end(state, reason, core.group.keyspace().now_ms());
    if plan.is_followed_by_rebalance && state != PlanState::Cancelled {
        *plan = draft(core, PlanKind::Rebalance);
    }
    map.shards.set_state(map.shard, ShardState::Active);
}

/// This shard and the other live ones, in ascending order.
pub(crate) fn all_shards(map: &SlotMap) -> Vec<u32> {
    let mut shards: Vec<_> = shards::other_shards(map).chain([map.shard]).collect();
    shards.sort_unstable();
    shards
}

/// The shards that take slots, in ascending order.
pub(crate) fn takers(map: &SlotMap) -> Vec<u32> {
    let mut shards = all_shards(map);
    shards.retain(|id| {
        let record = map.shards.get(*id);
        record.is_none_or(|record| record.state == ShardState::Active)
    });
    shards
}

/// This node's map, for a task.
fn current_map(shared: &Shared) -> Result<SlotMap, String> {
    let core = shared.borrow();
    let map = shards::slot_map(&core).map(std::borrow::Cow::into_owned);
    map.ok_or_else(|| ClusterError::NoShard.to_string())
}

/// Answers a request of the coordinating shard, on the leader. An error is the text of its reply.
/// `file` is what its [`file_name`] resolves to.
pub(crate) fn serve(
    core: &mut Core,
    request: &[&[u8]],
    file: Option<Result<Resolved, CommandError>>,
) -> Result<Answer, String> {
    let file = file.unwrap_or(Err(CommandError::PathOutside));
    match request {
        [b"REPORT", scope] => report::encode(core, scope),
        [b"BACKUP", step, cut, ..] => backup::serve(core, step, cut, file),
        [b"IMPORT", id, _, mode @ ..] => import::begin(core, id, file, mode),
        [b"IMPORTED", id] => import::outcome(core, id),
        _ if !can_log(core) => Err("TRYAGAIN this shard cannot write now".to_owned()),
        [b"IMPORTFAILED", id] => Ok(import::remove_added_rules(core, id)),
        [b"CANCEL"] => Ok(Answer::Integer(cancel(core, |_| true).into())),
        [b"REMOVE"] => {
            let map = core.group.keyspace().slots.as_ref();
            let plan = map.and_then(|map| map.plan.as_ref());
            if !plan.is_some_and(|plan| plan.is_running() && plan.kind == PlanKind::Remove) {
                let plan = draft(core, PlanKind::Remove);
                start(core, plan).map_err(|error| error.to_string())?;
            }
            Ok(Answer::ok())
        }
        _ => Err("ERR syntax error".to_owned()),
    }
}

/// The path in `holdfast-files-dir` that a request uses.
pub(crate) fn file_name<'a>(request: &[&'a [u8]]) -> Option<&'a [u8]> {
    match request {
        [b"BACKUP", b"PREPARE", _, name, ..] | [b"IMPORT", _, name, ..] => Some(name),
        _ => None,
    }
}

async fn resolve(shared: &Shared, name: &[u8]) -> Result<Resolved, CommandError> {
    let location = Location::new(&shared.borrow().config, name)?;
    let resolved = files::run(shared, move || location.fetch()).await;
    resolved.ok_or(CommandError::PathOutside)
}

/// Has a shard's leader [`serve`] a request. That may be this node, which needs no peer port then.
pub(crate) async fn ask(
    shared: &Shared,
    shard: u32,
    request: &[&[u8]],
) -> Result<Answer, LinkError> {
    let file = match file_name(request) {
        Some(name) => Some(resolve(shared, name).await),
        None => None,
    };
    let served = {
        let core = &mut *shared.borrow_mut();
        let is_here = shards::slot_map(core).is_some_and(|map| map.shard == shard)
            && core.group.may_serve()
            && !core.execution.scripts().is_busy();
        is_here.then(|| {
            let answer = serve(core, request, file);
            completion::propagate(core);
            answer
        })
    };
    let Some(answer) = served else {
        let arguments = [&[&b"PLAN"[..]], request].concat();
        return link::call(shared, shard, &arguments).await;
    };
    if !link::committed(shared).await {
        return Err(LinkError::Unknown("this node no longer leads".to_owned()));
    }
    answer.map_err(LinkError::Refused)
}

/// Like [`ask`], for several shards at once.
pub(crate) async fn ask_each(
    shared: &Shared,
    shards: &[u32],
    request: &[&[u8]],
) -> BTreeMap<u32, Result<Answer, LinkError>> {
    let request: Rc<[Vec<u8>]> = request.iter().map(|word| word.to_vec()).collect();
    for_each(shards, |shard| {
        let (shared, request) = (Rc::clone(shared), Rc::clone(&request));
        async move {
            let words: Vec<_> = request.iter().map(Vec::as_slice).collect();
            ask(&shared, shard, &words).await
        }
    })
    .await
}

/// Runs a task for each shard, and waits for all.
async fn for_each<Work: Future<Output: 'static> + 'static>(
    shards: &[u32],
    work: impl Fn(u32) -> Work,
) -> BTreeMap<u32, Work::Output> {
    let spawn = |shard: &u32| (*shard, tokio::task::spawn_local(work(*shard)));
    let tasks: Vec<_> = shards.iter().map(spawn).collect();
    let mut outcomes = BTreeMap::new();
    for (shard, task) in tasks {
        // A task is cancelled only when the process exits.
        outcomes.extend(task.await.ok().map(|outcome| (shard, outcome)));
    }
    outcomes
}

/// All answers, or the first error as the text of a reply.
pub(crate) fn all_ok(
    outcomes: BTreeMap<u32, Result<Answer, LinkError>>,
) -> Result<BTreeMap<u32, Answer>, String> {
    let checked = outcomes.into_iter().map(|(shard, outcome)| {
        let answer = outcome.map_err(|error| format!("ERR {}", describe(shard, &error)))?;
        Ok((shard, answer))
    });
    checked.collect()
}

/// Says what went wrong at a shard.
fn describe(shard: u32, error: &LinkError) -> String {
    match error {
        LinkError::Refused(text) => format!("shard {shard}: {}", without_code(text)),
        other => format!("shard {shard} does not answer: {other}"),
    }
}

fn without_code(text: &str) -> &str {
    let rest = text.strip_prefix("ERR ");
    rest.or_else(|| text.strip_prefix("TRYAGAIN "))
        .unwrap_or(text)
}

/// A map with named fields, for a reply.
pub(crate) fn fields<const N: usize>(pairs: [(&str, Answer); N]) -> Answer {
    Answer::Map(pairs.map(|(name, value)| (text(name), value)).into())
}

/// A bulk string.
pub(crate) fn text(value: impl Into<String>) -> Answer {
    Answer::Bulk(value.into().into_bytes())
}

/// An integer.
pub(crate) fn number(value: impl TryInto<i64>) -> Answer {
    Answer::Integer(value.try_into().unwrap_or(i64::MAX))
}
