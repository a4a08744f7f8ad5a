//! The atomic slot migration commands of Redis 8.4 and Valkey 9, with their replies and errors.
//!
//! Each starts a plan, as SHARD MOVE does. A job or task is the part of a shard's latest plan that
//! goes from one shard to another.

use std::collections::BTreeMap;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group};
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::SlotMap;
use holdfast_engine::slots::plan::{Plan, PlanKind, PlanState, Step};
use holdfast_engine::{Args, CommandError};
use holdfast_resp::parse_i64;

use super::{CHANGE, slot_map};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::shards::commands::shard::plans::{next_slot, start};
use crate::shards::commands::shard::status::reply_from_reports;
use crate::shards::link::Answer;
use crate::shards::members::Members;
use crate::shards::plans;
use crate::shards::plans::report::Reports;
use crate::shards::plans::{fields, number, refusal, text};

/// The length of a node id.
const NODE_ID_BYTES: usize = 40;

const RANGE: &[Argument] = &[
    Argument::integer("start-slot"),
    Argument::integer("end-slot"),
];
const TASKS: &[Argument] = &[
    Argument::string("task-id").token("ID"),
    Argument::word("all", "ALL"),
];
const ACTIONS: &[Argument] = &[
    Argument::block("import", RANGE).token("IMPORT").multiple(),
    Argument::one_of("cancel", TASKS).token("CANCEL"),
    Argument::one_of("status", TASKS).token("STATUS"),
];
const GROUP: &[Argument] = &[
    Argument::block("range", RANGE)
        .token("SLOTSRANGE")
        .multiple(),
    Argument::string("node-id").token("NODE"),
];

pub(super) const MIGRATION: Command<ServerHandler> = command("migration", migration)
    .arity(AtLeast(4))
    .databases(Databases::All)
    .doc(
        "8.4.0",
        "O(N) in the slots",
        "Starts, lists or cancels moves of slots to this shard.",
        &[Argument::one_of("subcommand", ACTIONS)],
    );

pub(super) const MIGRATESLOTS: Command<ServerHandler> = command("migrateslots", migrate)
    .arity(AtLeast(4))
    .databases(Databases::All)
    .doc(
        "9.0.0",
        "O(N) in the slots",
        "Starts to move slots from this shard to others.",
        &[Argument::block("migration", GROUP).multiple()],
    );

pub(super) const GETSLOTMIGRATIONS: Command<ServerHandler> = command("getslotmigrations", list)
    .arity(Exactly(2))
    .flags(Flags::UNAUDITED)
    .doc(
        "9.0.0",
        "O(N) in the shards",
        "Lists the latest moves of slots to and from this shard.",
        &[],
    );

pub(super) const CANCELSLOTMIGRATIONS: Command<ServerHandler> =
    command("cancelslotmigrations", cancel)
        .arity(Exactly(2))
        .databases(Databases::All)
        .doc(
            "9.0.0",
            "O(1)",
            "Stops this shard's plan after the current move.",
            &[],
        );

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Cluster, run).flags(CHANGE.with(Flags::OUTLASTS_LEADERSHIP))
}

/// The map, for a reply that depends on it.
fn observed_map(core: &Core) -> Result<SlotMap, CommandError> {
    core.group.keyspace().observe_all();
    Ok(slot_map(core)?.into_owned())
}

fn migration(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let map = observed_map(core)?;
    let wrong_arity = || CommandError::WrongArity("cluster|migration".into());
    if args.accept("IMPORT") {
        if !args.remaining().is_multiple_of(2) {
            return Err(wrong_arity());
        }
        let id = import(core, &map, args)?;
        session.out.reply.bulk(task_id(id).as_bytes());
        return Ok(());
    }
    let cancels = args.accept("CANCEL");
    if !(cancels || args.accept("STATUS")) || !(args.next_is("ID") || args.next_is("ALL")) {
        return Err(refusal("unknown argument").into());
    }
    let wanted = match (args.accept("ID"), args.rest()) {
        (true, [id]) => Some(id.to_vec()),
        (false, [_]) => None,
        _ => return Err(wrong_arity()),
    };
    let is_wanted = move |plan: &Plan| {
        let id = task_id(plan.id);
        wanted.as_ref().is_none_or(|wanted| wanted == id.as_bytes())
    };
    if cancels {
        let count = cancel_here(core, is_wanted)?;
        session.out.reply.integer(count.into());
        return Ok(());
    }
    let names = leader_names(core, session, &map);
    reply_from_reports(core, session, move |map, reports| {
        let jobs = jobs(map, reports)
            .into_iter()
            .filter(|it| is_wanted(&it.plan));
        Answer::Array(jobs.map(|job| job.as_redis(map.shard, &names)).collect())
    })
}

/// Starts CLUSTER MIGRATION IMPORT, and returns the plan's id.
fn import(core: &mut Core, map: &SlotMap, args: &mut Args<'_>) -> Result<u64, ClusterError> {
    let mut plan = plans::draft(core, PlanKind::Move);
    while !args.is_done() {
        let (first, last) = (next_slot(args)?, next_slot(args)?);
        if first > last {
            let text = format!("start slot number {first} is greater than end slot number {last}");
            return Err(refusal(text));
        }
        if let Some(other) = overlap(&plan.steps, first, last) {
            let slot = first.max(other.0);
            return Err(refusal(format!("Slot {slot} specified multiple times")));
        }
        let ranges = map.ranges_in(first, last);
        plan.steps.extend(ranges.map(|it| Step::new(it, map.shard)));
    }
    plan.steps.sort_by_key(|step| step.range.first);
    if only_owner(&plan.steps, "slots belong to different source nodes")? == map.shard {
        return Err(refusal("this node is already the owner of the slot range"));
    }
    let id = plan.id;
    start(core, plan).map(|()| id)
}

fn migrate(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let map = observed_map(core)?;
    let shards = Members::of_all(core, &session.stream, &map);
    let mut plan = plans::draft(core, PlanKind::Move);
    while !args.is_done() {
        // valkey-cli 9.1 sends the word with the NUL that ends it in C.
        if !args.accept("SLOTSRANGE") && !args.accept("SLOTSRANGE\0") {
            return Err(CommandError::Syntax);
        }
        let mut steps = next_ranges(&map, args)?;
        if only_owner(&steps, "Requested slots span multiple shards")? != map.shard {
            return Err(refusal("Slots are not served by this node.").into());
        }
        let mut ranges = steps.iter().map(|step| step.range);
        if ranges.any(|it| overlap(&plan.steps, it.first, it.last).is_some()) {
            return Err(refusal("Slot ranges in migrations overlap").into());
        }
        if !args.accept("NODE") || args.is_done() {
            return Err(CommandError::Syntax);
        }
        let target = shard_of_node(&shards, args.next()?)?;
        if target == map.shard {
            return Err(refusal("Target node can not be this node.").into());
        }
        steps.iter_mut().for_each(|step| step.target = target);
        plan.steps.extend(steps);
    }
    start(core, plan)?;
    session.out.reply.ok();
    Ok(())
}

/// The ranges behind SLOTSRANGE, as steps that have no target yet.
fn next_ranges(map: &SlotMap, args: &mut Args<'_>) -> Result<Vec<Step>, ClusterError> {
    let mut steps = Vec::new();
    while args.peek().and_then(parse_i64).is_some() {
        let (first, last) = (next_slot(args)?, next_slot(args)?);
        if first > last {
            let text = format!("Start slot number {first} is greater than end slot number {last}.");
            return Err(refusal(text));
        }
        if let Some((from, to)) = overlap(&steps, first, last) {
            let text =
                format!("Slot range {first}-{last} overlaps with previous range {from}-{to}.");
            return Err(refusal(text));
        }
        steps.extend(map.ranges_in(first, last).map(|it| Step::new(it, 0)));
    }
    Ok(steps)
}

/// The slots of the first step that has some of `first..=last`.
fn overlap(steps: &[Step], first: u16, last: u16) -> Option<(u16, u16)> {
    let mut ranges = steps.iter().map(|it| (it.range.first, it.range.last));
    ranges.find(|(from, to)| *from <= last && first <= *to)
}

fn only_owner(steps: &[Step], if_several: &str) -> Result<u32, ClusterError> {
    let mut owners = steps.iter().map(|step| step.range.owner);
    let owner = owners
        .next()
        .ok_or_else(|| refusal("No slot ranges specified"))?;
    match owners.all(|other| other == owner) {
        true => Ok(owner),
        false => Err(refusal(if_several)),
    }
}

fn shard_of_node(shards: &BTreeMap<u32, Members>, name: &[u8]) -> Result<u32, ClusterError> {
    let has_node = |members: &Members| members.iter().any(|it| it.name.as_bytes() == name);
    let found = shards.iter().find(|(_, members)| has_node(members));
    found.map(|(shard, _)| *shard).ok_or_else(|| {
        let kind = match name.len() {
            NODE_ID_BYTES => "Unknown",
            _ => "Invalid",
        };
        refusal(format!(
            "{kind} node name: {}",
            String::from_utf8_lossy(name)
        ))
    })
}

fn list(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let names = leader_names(core, session, &observed_map(core)?);
    let now_ms = core.group.keyspace().now_ms();
    reply_from_reports(core, session, move |map, reports| {
        let jobs = jobs(map, reports).into_iter();
        Answer::Array(
            jobs.map(|it| it.as_valkey(map.shard, &names, now_ms))
                .collect(),
        )
    })
}

fn cancel(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    observed_map(core)?;
    if !cancel_here(core, |_| true)? {
        return Err(refusal("No migrations ongoing").into());
    }
    session.out.reply.ok();
    Ok(())
}

fn cancel_here(core: &mut Core, wanted: impl Fn(&Plan) -> bool) -> Result<bool, ClusterError> {
    crate::node::cluster::topology::check_writable(core).map_err(ClusterError::NotWritable)?;
    let is_cancelled = plans::cancel(core, wanted);
    core.group.keyspace().observe_all();
    Ok(is_cancelled)
}

/// The node id of each shard's leader.
type Names = BTreeMap<u32, String>;

fn leader_names(core: &Core, session: &Session, map: &SlotMap) -> Names {
    let shards = Members::of_all(core, &session.stream, map).into_iter();
    shards.map(|(id, it)| (id, it.master.name)).collect()
}

fn task_id(plan_id: u64) -> String {
    format!("{plan_id:040x}")
}

/// The steps of one plan from one shard to another.
struct Job {
    /// With those steps only.
    plan: Plan,
    source: u32,
    target: u32,
    note: String,
}

/// The jobs that involve this shard, the newest first.
fn jobs(map: &SlotMap, reports: &Reports) -> Vec<Job> {
    let mut jobs = Vec::new();
    for report in reports.values().flatten() {
        let Some(mut plan) = report.plan() else {
            continue;
        };
        let mut groups: BTreeMap<_, Vec<Step>> = BTreeMap::new();
        for step in std::mem::take(&mut plan.steps) {
            let pair = (step.range.owner, step.target);
            groups.entry(pair).or_default().push(step);
        }
        groups.retain(|(source, target), _| (*source == map.shard) != (*target == map.shard));
        jobs.extend(groups.into_iter().map(|((source, target), steps)| Job {
            plan: Plan {
                steps,
                ..plan.clone()
            },
            source,
            target,
            note: match plan.is_running() {
                true => report.note.clone(),
                false => plan.reason.clone(),
            },
        }));
    }
    jobs.sort_by_key(|job| std::cmp::Reverse(job.plan.created_ms));
    jobs
}

impl Job {
    fn as_redis(&self, own: u32, names: &Names) -> Answer {
        let (plan, is_source) = (&self.plan, self.source == own);
        let state = match plan.state {
            PlanState::Running if is_source => "send-stream",
            PlanState::Running => "accumulate-buffer",
            PlanState::Done => "completed",
            PlanState::Cancelled => "canceled",
            PlanState::Failed => "failed",
        };
        let ended_ms = if plan.is_running() { -1 } else { plan.ended_ms };
        let operation = if is_source { "migrate" } else { "import" };
        fields([
            ("id", text(task_id(plan.id))),
            ("slots", text(self.ranges())),
            ("source", name(names, self.source)),
            ("dest", name(names, self.target)),
            ("operation", text(operation)),
            ("state", text(state)),
            ("last_error", text(&self.note)),
            ("retries", number(0)),
            ("create_time", number(plan.created_ms)),
            ("start_time", number(plan.created_ms)),
            ("end_time", number(ended_ms)),
            ("write_pause_ms", number(0)),
        ])
    }

    fn as_valkey(&self, own: u32, names: &Names, now_ms: i64) -> Answer {
        let (plan, is_source) = (&self.plan, self.source == own);
        let state = match plan.state {
            PlanState::Running if is_source => "replicating",
            PlanState::Running => "receiving-snapshot",
            PlanState::Done => "success",
            PlanState::Cancelled => "cancelled",
            PlanState::Failed => "failed",
        };
        let updated_ms = if plan.is_running() {
            now_ms
        } else {
            plan.ended_ms
        };
        let job_name = format!("{:012x}{:012x}{:016x}", self.source, self.target, plan.id);
        let operation = if is_source { "EXPORT" } else { "IMPORT" };
        fields([
            ("name", text(job_name)),
            ("operation", text(operation)),
            ("slot_ranges", text(self.ranges())),
            ("target_node", name(names, self.target)),
            ("source_node", name(names, self.source)),
            ("create_time", number(plan.created_ms / 1000)),
            ("last_update_time", number(updated_ms / 1000)),
            ("last_ack_time", number(updated_ms / 1000)),
            ("state", text(state)),
            ("message", text(&self.note)),
            ("cow_size", number(0)),
            ("remaining_repl_size", number(0)),
        ])
    }

    /// The slots as they were asked for: steps that differ only in their epochs are joined.
    fn ranges(&self) -> String {
        let steps = &self.plan.steps;
        let runs = steps.chunk_by(|one, next| one.range.last + 1 == next.range.first);
        let text =
            |run: &[Step]| format!("{}-{}", run[0].range.first, run[run.len() - 1].range.last);
        runs.map(text).collect::<Vec<_>>().join(" ")
    }
}

fn name(names: &Names, shard: u32) -> Answer {
    text(names.get(&shard).cloned().unwrap_or_default())
}
