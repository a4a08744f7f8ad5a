//! The leader's task that carries out the logged plan.
//!
//! Each round reads the plan, does one thing and logs the result, so any leader can do the next
//! round. A move names the owner and the epoch that it expects, and its source decides. A stale or
//! rival plan can therefore fail, but cannot do harm.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::slots::members::ShardState;
use holdfast_engine::slots::plan::{Plan, PlanKind, PlanState, Step};
use holdfast_engine::slots::{SlotMap, SlotRange};
use tracing::{info, warn};

use super::aborts::{self, Failures};
use super::report::{self, Reports, Scope};
use super::{balance, describe, takers, without_code};
use crate::node::core::{Core, Shared};
use crate::platform::random::random_u64;
use crate::shards;
use crate::shards::link;
use crate::shards::link::{Answer, LinkError};
use crate::shards::peers;
use crate::shards::pinned;

/// How often the source of a move is asked whether it has ended, and this node whether it can log.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Why a round achieved nothing.
enum Obstacle {
    /// It may pass by itself.
    Transient(String),
    /// A move was refused or aborted. `error` is the text of the reply, with its code.
    Move { note: String, error: String },
    /// The slots or the shards are no longer as planned.
    Conflict(String),
    /// The goal cannot be reached.
    Fatal(String),
}

/// Drives plans until the process exits.
pub(crate) async fn run(shared: Shared) {
    let started = Rc::clone(&shared.borrow().features.shards.plans.started);
    let mut failures = Failures::default();
    loop {
        let mut period = peers::POLL_PERIOD;
        let Some((plan, map)) = due(&shared.borrow()) else {
            failures = Failures::default();
            drop(tokio::time::timeout(period, started.notified()).await);
            continue;
        };
        if failures.plan_id != plan.id {
            failures = Failures {
                plan_id: plan.id,
                ..Failures::default()
            };
        }
        let outcome = round(&shared, &plan, &map, &mut failures).await;
        shared.borrow_mut().features.shards.plans.is_moving = false;
        let note = match outcome {
            Ok(()) => {
                failures = Failures::default();
                shared.borrow_mut().features.shards.plans.note.clear();
                continue;
            }
            Err(Obstacle::Transient(note)) => note,
            Err(Obstacle::Move { note, error }) if error.contains(pinned::REASON) => {
                update(&shared, &plan, |_, _, plan| plan.is_draft = true).await;
                note
            }
            Err(Obstacle::Move { note, error }) => {
                if aborts::is_counted(&error) {
                    failures.aborts_count = failures.aborts_count.saturating_add(1);
                    period *= failures.backoff();
                }
                if error.starts_with("ERR") && plan.kind == PlanKind::Move {
                    failures.refusals_count += 1;
                }
                if let Some(why) = failures.reason_to_give_up(&note) {
                    end(&shared, &plan, PlanState::Failed, &why).await;
                    continue;
                }
                note
            }
            Err(Obstacle::Conflict(note)) if plan.kind == PlanKind::Remove => {
                update(&shared, &plan, |_, _, plan| plan.is_draft = true).await;
                note
            }
            Err(Obstacle::Conflict(why) | Obstacle::Fatal(why)) => {
                end(&shared, &plan, PlanState::Failed, &why).await;
                continue;
            }
        };
        set_note(&mut shared.borrow_mut(), note);
        // A random pause keeps two plans from refusing each other's moves forever.
        let share = (random_u64() % 16) as u32;
        tokio::time::sleep(period / 2 + period * share / 16).await;
    }
}

fn set_note(core: &mut Core, note: String) {
    if core.features.shards.plans.note != note {
        warn!(reason = note, "the plan has to wait");
        core.features.shards.plans.note = note;
    }
}

/// The running plan, if this node leads.
fn due(core: &Core) -> Option<(Plan, SlotMap)> {
    core.group.leading_term()?;
    let map = core.group.keyspace().slots.as_ref()?;
    let plan = map.plan.as_ref().filter(|plan| plan.is_running())?;
    Some((plan.clone(), map.clone()))
}

async fn round(
    shared: &Shared,
    plan: &Plan,
    map: &SlotMap,
    failures: &mut Failures,
) -> Result<(), Obstacle> {
    if shards::is_fenced(&shared.borrow()) {
        let note = "this shard has to hear from all others first";
        return Err(Obstacle::Transient(note.to_owned()));
    }
    if !link::committed(shared).await {
        return Err(Obstacle::Transient("the leader has changed".to_owned()));
    }
    let mut steps = plan.steps.iter();
    let next = steps.find_map(|step| Some((step, step.rest()?)));
    match next {
        _ if plan.is_draft && !shards::is_retired(map) => compute_steps(shared, plan).await,
        Some((step, rest)) => move_some(shared, plan, map, step, rest, failures).await,
        None if plan.kind == PlanKind::Remove => retire(shared, plan, map).await,
        None => {
            // Polls would spread the new owners too, but only after the plan is shown as done.
            let is_up = |id: &u32| peers::view(&shared.borrow(), *id).is_none_or(|it| !it.is_down);
            let reachable: Vec<_> = shards::other_shards(map).filter(is_up).collect();
            drop(exchange_with(shared, &reachable).await);
            end(shared, plan, PlanState::Done, "").await;
            Ok(())
        }
    }
}

/// Replaces the steps that have not run with steps computed from the current owners.
async fn compute_steps(shared: &Shared, plan: &Plan) -> Result<(), Obstacle> {
    let gathered = report::gather(shared, Scope::Sizes).await;
    let (map, reports) = gathered.map_err(Obstacle::Transient)?;
    let steps = match plan.kind {
        PlanKind::Move => Some(plan.steps.iter().flat_map(|it| refresh(&map, it)).collect()),
        PlanKind::Rebalance => {
            let weight = |shard| (shard, plan.weights.get(&shard).copied().unwrap_or(1));
            let weights = settled_takers(&reports)?.into_iter().map(weight).collect();
            balance::rebalance(&map, &weights, &staying_slots(plan, &reports))
        }
        PlanKind::Remove => balance::drain(&map, map.shard, &settled_takers(&reports)?),
    };
    let no_taker = || Obstacle::Fatal("no shard can take the slots".to_owned());
    let steps: Vec<Step> = steps.ok_or_else(no_taker)?;
    let stream_slots = reports.values().flatten().flat_map(|it| &it.stream_slots);
    let steps = pinned::move_last(&map, &stream_slots.copied().collect(), &steps);
    let steps = steps.map_err(Obstacle::Fatal)?;
    info!(kind = plan.kind.name(), steps = steps.len(), "planned");
    update(shared, plan, |_, current, plan| {
        // A shard that was added meanwhile is in no report.
        if super::all_shards(current).iter().eq(reports.keys()) {
            plan.steps.retain_mut(keep_moved_part);
            plan.steps.extend(steps);
            plan.is_draft = false;
        }
    })
    .await;
    Ok(())
}

/// The slots that a rebalance leaves in place.
fn staying_slots(plan: &Plan, reports: &Reports) -> BTreeSet<u16> {
    let mut slots = BTreeSet::new();
    for (shard, report) in reports {
        let Ok(report) = report else { continue };
        slots.extend(&report.huge_slots);
        if plan.weights.get(shard) != Some(&0) || !report.huge_slots.is_empty() {
            slots.extend(&report.stream_slots);
        }
    }
    slots
}

/// The steps that bring the slots of `step` to its target from where they are now.
fn refresh<'a>(map: &'a SlotMap, step: &Step) -> impl Iterator<Item = Step> + use<'a> {
    let target = step.target;
    let ranges = map.ranges_in(step.range.first, step.range.last);
    let elsewhere = ranges.filter(move |range| range.owner != target);
    elsewhere.map(move |range| Step::new(range, target))
}

/// Cuts a step down to the slots that have moved. Returns whether there are any.
fn keep_moved_part(step: &mut Step) -> bool {
    step.range.last = step.range.first + step.moved_count.saturating_sub(1);
    step.moved_count > 0
}

/// The shards that take slots, provided that all have answered and none is moving slots.
fn settled_takers(reports: &Reports) -> Result<Vec<u32>, Obstacle> {
    let mut takers = Vec::new();
    for (shard, report) in reports {
        match report {
            Err(error) => return Err(Obstacle::Transient(error.clone())),
            Ok(report) if report.is_moving || report.state == ShardState::Joining.name() => {
                return Err(Obstacle::Transient(format!("shard {shard} is busy")));
            }
            Ok(report) if report.state == ShardState::Active.name() => takers.push(*shard),
            Ok(_) => {}
        }
    }
    Ok(takers)
}

/// What the source of a move knows about a slot, once it is not busy.
struct Progress {
    /// The range from that slot on.
    range: SlotRange,
    keys_count: u64,
    error: String,
}

/// Moves the first slots of `rest`, or notes that they have moved.
async fn move_some(
    shared: &Shared,
    plan: &Plan,
    map: &SlotMap,
    step: &Step,
    rest: SlotRange,
    failures: &mut Failures,
) -> Result<(), Obstacle> {
    let (source, target, first) = (rest.owner, step.target, rest.first);
    if !super::all_shards(map).contains(&source) {
        return Err(Obstacle::Conflict(format!("shard {source} was removed")));
    }
    let is_as_planned = |now: &SlotRange| (now.owner, now.epoch) == (source, rest.epoch);
    let mut now = await_source(shared, plan, rest).await?;
    now.keys_count = 0;
    // A source that was too busy to answer has kept the previous round from seeing its abort.
    let was_aborted =
        std::mem::take(&mut failures.is_outcome_due) && aborts::is_counted(&now.error);
    if is_as_planned(&now.range) && !was_aborted {
        if !takers(map).contains(&target) {
            let why = format!("shard {target} no longer takes slots");
            return Err(Obstacle::Conflict(why));
        }
        if due(&shared.borrow()).is_none_or(|(current, _)| current.id != plan.id) {
            return Ok(());
        }
        shared.borrow_mut().features.shards.plans.is_moving = true;
        let words = [first.into(), rest.last.into(), target.into(), rest.epoch];
        let [first, last, to, epoch] = words.map(|word: u64| word.to_string().into_bytes());
        let started = link::call(shared, source, &[b"MOVE", &first, &last, &to, &epoch]).await;
        failures.is_outcome_due = matches!(started, Ok(_) | Err(LinkError::Unknown(_)));
        started.map_err(|error| obstacle(source, &error))?;
        now = await_source(shared, plan, rest).await?;
        failures.is_outcome_due = false;
    }
    if is_as_planned(&now.range) {
        let why = match without_code(&now.error) {
            "" => "the leader has changed",
            why => why,
        };
        let note = format!("cannot move slot {first} from shard {source} to {target}: {why}");
        let error = now.error;
        return Err(Obstacle::Move { note, error });
    }
    if now.range.owner != target {
        let why = format!("another plan has moved slot {first}");
        return Err(Obstacle::Conflict(why));
    }
    update(shared, plan, |_, map, plan| {
        map.learn(&[now.range]);
        if let Some(step) = plan.steps.iter_mut().find(|it| *it == step) {
            step.moved_count = now.range.last.min(rest.last) - step.range.first + 1;
            plan.keys_moved += now.keys_count;
        }
    })
    .await;
    Ok(())
}

/// Waits until the owner of `rest` takes part in no move. That may take as long as another shard is
/// down, so it gives up once a later plan has replaced `plan`.
async fn await_source(shared: &Shared, plan: &Plan, rest: SlotRange) -> Result<Progress, Obstacle> {
    let (source, slot) = (rest.owner, rest.first.to_string());
    let done = Rc::clone(&shared.borrow().features.shards.moves.done);
    loop {
        let answer = link::call(shared, source, &[b"PROGRESS", slot.as_bytes()]).await;
        let answer = answer.map_err(|error| Obstacle::Transient(describe(source, &error)))?;
        match answer.items() {
            Some([Answer::Integer(1), ..]) if is_latest(&shared.borrow(), plan) => {
                let note = &mut shared.borrow_mut().features.shards.plans.note;
                if note.is_empty() {
                    *note = format!("shard {source} is moving slots");
                }
            }
            fields => {
                let progress = fields.and_then(|fields| Progress::parse(rest.first, fields));
                let unknown = || Obstacle::Transient(format!("shard {source} is busy"));
                return progress.ok_or_else(unknown);
            }
        }
        drop(tokio::time::timeout(POLL_INTERVAL, done.notified()).await);
    }
}

/// Whether this node leads, and has logged no plan after this one.
fn is_latest(core: &Core, plan: &Plan) -> bool {
    let map = core.group.keyspace().slots.as_ref();
    let latest = map.and_then(|map| map.plan.as_ref());
    core.group.is_leading() && latest.is_some_and(|latest| latest.id == plan.id)
}

impl Progress {
    fn parse(first: u16, fields: &[Answer]) -> Option<Self> {
        let [Answer::Integer(0), owner, epoch, last, _, keys, error] = fields else {
            return None;
        };
        let (last, owner, epoch) = (last.integer()?, owner.integer()?, epoch.integer()?);
        Some(Self {
            range: SlotRange::parse(&format!("{first}-{last}:{owner}:{epoch}"))?,
            keys_count: keys.integer()?.try_into().ok()?,
            error: error.text()?.to_owned(),
        })
    }
}

fn obstacle(shard: u32, error: &LinkError) -> Obstacle {
    match error {
        LinkError::Refused(text) => Obstacle::Move {
            note: describe(shard, error),
            error: text.clone(),
        },
        _ => Obstacle::Transient(describe(shard, error)),
    }
}

/// The last stages of a removal. The shard retires once no other sends clients to it, and the plan
/// is done once all know that.
async fn retire(shared: &Shared, plan: &Plan, map: &SlotMap) -> Result<(), Obstacle> {
    let own = map.shard;
    let is_empty = |core: &Core, map: &SlotMap| {
        map.own_ranges().next().is_none() && !shards::moves::is_busy(core)
    };
    if !is_empty(&shared.borrow(), map) {
        return Err(Obstacle::Conflict("this shard still has slots".to_owned()));
    }
    let others: Vec<_> = shards::other_shards(map).collect();
    for theirs in exchange_with(shared, &others).await? {
        let state = theirs.shards.get(own).map(|record| record.state);
        if theirs.ranges().iter().any(|range| range.owner == own)
            || shards::is_retired(map) && state != Some(ShardState::Retired)
        {
            let note = format!("shard {} has not logged the change yet", theirs.shard);
            return Err(Obstacle::Transient(note));
        }
    }
    if shards::is_retired(map) {
        end(shared, plan, PlanState::Done, "").await;
        return Ok(());
    }
    update(shared, plan, |core, map, plan| {
        if plan.is_running() && is_empty(core, map) {
            map.shards.set_state(own, ShardState::Retired);
        }
    })
    .await;
    Ok(())
}

/// Exchanges maps with several shards at once, and returns theirs.
async fn exchange_with(shared: &Shared, shards: &[u32]) -> Result<Vec<SlotMap>, Obstacle> {
    let outcomes = super::for_each(shards, |shard| {
        let shared = Rc::clone(shared);
        async move {
            let theirs = peers::maps::exchange(&shared, shard).await;
            theirs.map_err(|error| Obstacle::Transient(describe(shard, &error)))
        }
    });
    outcomes.await.into_values().collect()
}

/// Ends a plan, unless it has changed since the round began.
async fn end(shared: &Shared, plan: &Plan, state: PlanState, reason: &str) {
    change_map(shared, |core, map| {
        if map.plan.as_ref() == Some(plan) {
            super::end(core, map, state, reason);
        }
    })
    .await;
}

/// Changes a plan, unless another one has replaced it.
async fn update(shared: &Shared, plan: &Plan, change: impl FnOnce(&Core, &mut SlotMap, &mut Plan)) {
    change_map(shared, |core, map| {
        if let Some(mut current) = map.plan.take_if(|current| current.id == plan.id) {
            change(core, map, &mut current);
            map.plan = Some(current);
        }
    })
    .await;
}

/// Changes the current map and logs it as soon as this node may. Does nothing once it does not lead.
async fn change_map(shared: &Shared, change: impl FnOnce(&Core, &mut SlotMap)) {
    while !shards::may_log(&shared.borrow()) {
        if !shared.borrow().group.is_leading() {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let core = &mut *shared.borrow_mut();
    if let Some(mut map) = core.group.keyspace().slots.clone() {
        change(core, &mut map);
        shards::log_and_propagate(core, map);
    }
}
