//! The SHARD subcommands that rearrange slots, back up all shards, or import into them.

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags};
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::plan::{Plan, PlanKind, Step};
use holdfast_engine::slots::{LAST_SLOT, SlotMap};
use holdfast_engine::{Args, CommandError};

use super::{ASKS_OTHERS, CHANGE, check_may_log, command};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::files::import_options::{Present, accept_loss};
use crate::node::files::paths::resolve_path;
use crate::node::handlers::ServerHandler;
use crate::shards;
use crate::shards::background;
use crate::shards::link::{Answer, LinkError};
use crate::shards::plans;
use crate::shards::plans::{backup, import, refusal};

pub(super) const MOVE: Command<ServerHandler> = command("move", move_slots)
    .arity(Exactly(5))
    .flags(CHANGE)
    .doc(
        "0.2.0",
        "O(1); the background move is O(N) in the keys of the slots",
        "Starts to move a range of slots to a shard.",
        &[
            Argument::integer("first"),
            Argument::integer("last"),
            Argument::integer("shard"),
        ],
    );

const WEIGHT: &[Argument] = &[Argument::integer("shard"), Argument::integer("weight")];

pub(super) const REBALANCE: Command<ServerHandler> = command("rebalance", rebalance)
    .arity(AtLeast(2))
    .flags(CHANGE)
    .doc(
        "0.2.0",
        "O(1); the background moves are O(N) in the keys that move",
        "Starts to give each shard its share of the slots.",
        &[Argument::block("weights", WEIGHT)
            .token("WEIGHT")
            .optional()
            .multiple()],
    );

pub(super) const REMOVE: Command<ServerHandler> = command("remove", remove)
    .arity(Exactly(3))
    .flags(ASKS_OTHERS)
    .doc(
        "0.2.0",
        "O(1); the background moves are O(N) in the shard's keys",
        "Makes a shard give away its slots and leave the deployment.",
        &[Argument::integer("shard")],
    );

pub(super) const CANCEL: Command<ServerHandler> = command("cancel", cancel)
    .arity(Exactly(2))
    .flags(ASKS_OTHERS)
    .databases(Databases::None)
    .doc(
        "0.2.0",
        "O(N) in the shards",
        "Stops the plans of all shards after their current moves.",
        &[],
    );

pub(super) const BACKUP: Command<ServerHandler> = command("backup", back_up)
    .arity(Exactly(3))
    .flags(ASKS_OTHERS)
    .doc(
        "0.2.0",
        "O(N) in the keys",
        "Saves a snapshot of every shard, all of the same moment.",
        &[Argument::string("path")],
    );

const PRESENT: &[Argument] = &[
    Argument::word("flush", "FLUSH"),
    Argument::word("replace", "REPLACE"),
];

pub(super) const IMPORT: Command<ServerHandler> = command("import", import_all)
    .arity(AtLeast(3))
    .flags(ASKS_OTHERS.with(Flags::ALLOW_INTERRUPTED_IMPORT))
    .doc(
        "0.2.0",
        "O(N) in the imported data",
        "Imports a backup of shards, or the dumps of a Redis Cluster, into all shards.",
        &[
            Argument::string("path"),
            Argument::one_of("present", PRESENT).optional(),
            Argument::word("allowloss", "ALLOWLOSS").optional(),
        ],
    );

/// The map, for a reply that depends on it.
fn observed_map(core: &Core) -> Result<SlotMap, ClusterError> {
    core.group.keyspace().observe_all();
    let map = shards::slot_map(core).ok_or(ClusterError::NoShard)?;
    Ok(map.into_owned())
}

/// The next argument, which must be one of `shards`.
fn next_shard(args: &mut Args<'_>, shards: &[u32]) -> Result<u32, CommandError> {
    let id = args.next_i64()?;
    let known = u32::try_from(id).ok().filter(|id| shards.contains(id));
    let unknown = || refusal(format!("there is no active shard {id}; see SHARD STATUS"));
    Ok(known.ok_or_else(unknown)?)
}

/// Logs a plan for a client.
pub(in crate::shards::commands) fn start(core: &mut Core, plan: Plan) -> Result<(), ClusterError> {
    check_may_log(core)?;
    let started = plans::start(core, plan);
    core.group.keyspace().observe_all();
    started
}

fn move_slots(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let map = observed_map(core)?;
    let (first, last) = (next_slot(args)?, next_slot(args)?);
    if first > last {
        return Err(ClusterError::SlotOrder(first, last).into());
    }
    let target = next_shard(args, &plans::takers(&map))?;
    let mut plan = plans::draft(core, PlanKind::Move);
    let ranges = map.ranges_in(first, last);
    plan.steps = ranges.map(|range| Step::new(range, target)).collect();
    start(core, plan)?;
    session.out.reply.ok();
    Ok(())
}

fn rebalance(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let takers = plans::takers(&observed_map(core)?);
    let mut plan = plans::draft(core, PlanKind::Rebalance);
    while !args.is_done() {
        let is_pair = (args.accept("WEIGHT") || !plan.weights.is_empty()) && args.remaining() > 1;
        if !is_pair {
            return Err(CommandError::Syntax);
        }
        let shard = next_shard(args, &takers)?;
        let weight = u32::try_from(args.next_i64()?);
        let weight = weight.map_err(|_| refusal("a weight must be between 0 and 4294967295"))?;
        if plan.weights.insert(shard, weight).is_some() {
            return Err(refusal(format!("shard {shard} has two weights")).into());
        }
    }
    if takers.iter().all(|id| plan.weights.get(id) == Some(&0)) {
        return Err(refusal("at least one shard needs a weight above 0").into());
    }
    start(core, plan)?;
    session.out.reply.ok();
    Ok(())
}

fn remove(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let shard = next_shard(args, &plans::all_shards(&observed_map(core)?))?;
    background::start(core, session, move |shared| async move {
        let asked = plans::ask(&shared, shard, &[b"REMOVE"]).await;
        asked.map_err(|error| match error {
            LinkError::Refused(text) => text,
            error => format!(
                "ERR shard {shard} does not answer: {error}; if it is gone for good, see SHARD FORGET"
            ),
        })
    });
    Ok(())
}

fn cancel(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let shards = plans::all_shards(&observed_map(core)?);
    background::start(core, session, move |shared| async move {
        let answers = plans::all_ok(plans::ask_each(&shared, &shards, &[b"CANCEL"]).await)
            .map_err(|error| format!("{error}; the shards that answered have cancelled"))?;
        let counts = answers.values().filter_map(Answer::integer);
        Ok(Answer::Integer(counts.sum()))
    });
    Ok(())
}

fn back_up(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let name = next_name(core, session, args)?;
    background::start(core, session, |shared| backup::run(shared, name));
    Ok(())
}

fn import_all(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let name = next_name(core, session, args)?;
    let (present, on_loss) = (Present::accept(args), accept_loss(args));
    args.finish()?;
    background::start(core, session, |shared| {
        import::run(shared, name, present, on_loss)
    });
    Ok(())
}

/// The next argument, which must be a path in `holdfast-files-dir`.
fn next_name(core: &Core, session: &Session, args: &mut Args<'_>) -> Result<Vec<u8>, CommandError> {
    if shards::is_retired(&observed_map(core)?) {
        return Err(refusal("this shard has been removed; use another one").into());
    }
    let name = args.next()?;
    resolve_path(core, session, name)?;
    Ok(name.to_vec())
}

/// `SHARD PEER PLAN request ...`.
pub(super) fn serve(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let request = args.take_rest();
    let file = plans::file_name(request).map(|name| resolve_path(core, session, name));
    let answer = plans::serve(core, request, file).unwrap_or_else(Answer::Error);
    answer.write(&mut session.out.reply);
    Ok(())
}

/// The next argument, as a slot.
pub(in crate::shards::commands) fn next_slot(args: &mut Args<'_>) -> Result<u16, ClusterError> {
    let slot = args.next_i64().ok().and_then(|it| u16::try_from(it).ok());
    slot.filter(|slot| *slot <= LAST_SLOT)
        .ok_or(ClusterError::SlotOutOfRange)
}
