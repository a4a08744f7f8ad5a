//! The HOTKEYS command. It goes to the leader, where the commands of all nodes' clients run.
//!
//! - here: the subcommands, and the reply of GET
//! - `plan`: the arguments of START

mod plan;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Command, Databases, Flags, Group, Needs};
use holdfast_engine::error::AdminError;
use holdfast_engine::slots::LAST_SLOT;
use holdfast_engine::{Args, CommandError};
use holdfast_resp::Reply;

use crate::client::session::Session;
use crate::client::stats::hot_keys::HotKeys;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};
use crate::shards;

pub(super) const COMMANDS: &[Command<ServerHandler>] = &[HOTKEYS];

const FLAGS: Flags = Flags::ADMIN
    .with(Flags::NO_SCRIPT)
    .with(Flags::LOCAL)
    .with(Flags::PREFERS_LEADER)
    .with(Flags::UNAUDITED);

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
}

const HOTKEYS: Command<ServerHandler> = command("hotkeys", no_subcommand)
    .arity(AtLeast(2))
    .databases(Databases::None)
    .needs(Needs::Nothing)
    .doc(
        "8.6.0",
        "Depends on the subcommand",
        "Finds the keys that cost the most CPU time or network traffic.",
        &[],
    )
    .subcommands(&[START, STOP, GET, RESET, HELP]);

const START: Command<ServerHandler> = command("start", start)
    .tips(&["request_policy:special"])
    .arity(AtLeast(2))
    .flags(FLAGS)
    .doc("8.6.0", "O(1)", "Starts to track keys.", plan::ARGUMENTS);

const STOP: Command<ServerHandler> = command("stop", stop)
    .tips(&["request_policy:special"])
    .arity(Exactly(2))
    .flags(FLAGS)
    .doc(
        "8.6.0",
        "O(1)",
        "Stops tracking, and keeps the results.",
        &[],
    );

const GET: Command<ServerHandler> = command("get", get)
    .tips(&[
        "nondeterministic_output",
        "request_policy:special",
        "response_policy:special",
    ])
    .arity(Exactly(2))
    .flags(FLAGS.with(Flags::SAFE_TO_RETRY))
    .doc(
        "8.6.0",
        "O(K) in the keys returned",
        "Returns the hottest keys for each metric.",
        &[],
    );

const RESET: Command<ServerHandler> = command("reset", reset)
    .tips(&["request_policy:special"])
    .arity(Exactly(2))
    .flags(FLAGS)
    .doc("8.6.0", "O(1)", "Discards the results.", &[]);

const HELP: Command<ServerHandler> = command("help", help)
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .doc("8.6.1", "O(1)", "Lists the subcommands.", &[]);

fn is_active(core: &Core) -> bool {
    let hot_keys = core.stats.hot_keys.as_deref();
    hot_keys.is_some_and(HotKeys::is_active)
}

fn start(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if is_active(core) {
        return Err(AdminError::AlreadyTracking.into());
    }
    let plan = plan::read(core, args)?;
    core.stats.hot_keys = Some(Box::new(HotKeys::start(plan)));
    session.out.reply.ok();
    Ok(())
}

fn stop(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    match &mut core.stats.hot_keys {
        Some(hot_keys) if hot_keys.is_active() => {
            hot_keys.stop();
            session.out.reply.ok();
        }
        _ => session.out.reply.null(),
    }
    Ok(())
}

fn reset(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    if is_active(core) {
        return Err(AdminError::StillTracking.into());
    }
    core.stats.hot_keys = None;
    session.out.reply.ok();
    Ok(())
}

fn get(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let reply = &mut session.out.reply;
    let Some(hot_keys) = &core.stats.hot_keys else {
        reply.null();
        return Ok(());
    };
    core.group.keyspace().observe_all(); // The names reveal writes.
    let (plan, totals) = (&hot_keys.plan, totals(hot_keys));
    let by_cpu = plan
        .metrics
        .cpu
        .then(|| ("by-cpu-time-us", hot_keys.by_micros()));
    let by_network = plan
        .metrics
        .network
        .then(|| ("by-net-bytes", hot_keys.by_bytes()));
    let lists: Vec<_> = by_cpu.into_iter().chain(by_network).collect();
    // An array, so that a cluster client can join the replies of several shards.
    reply.array(1);
    reply.map(3 + totals.len() + lists.len());
    write_number(reply, b"tracking-active", hot_keys.is_active().into());
    write_number(reply, b"sample-ratio", plan.sample_ratio.into());
    reply.bulk(b"selected-slots");
    match (&plan.slots, shards::slot_map(core)) {
        (Some(slots), _) => write_ranges(reply, slots.iter().copied()),
        (None, Some(map)) => write_ranges(reply, (0..=LAST_SLOT).filter(|slot| map.owns(*slot))),
        (None, None) => write_ranges(reply, 0..=LAST_SLOT),
    }
    for (name, value) in totals {
        write_number(reply, name.as_bytes(), value);
    }
    for (name, keys) in lists {
        reply.bulk(name.as_bytes());
        reply.array(2 * keys.len());
        for (key, value) in keys {
            write_number(reply, key, value);
        }
    }
    Ok(())
}

/// The totals that apply to the collection's options, in Redis's order.
fn totals(hot_keys: &HotKeys) -> Vec<(&'static str, u64)> {
    let (all, selected, sampled) = (hot_keys.all, hot_keys.selected, hot_keys.sampled);
    let (metrics, has_slots) = (hot_keys.plan.metrics, hot_keys.plan.slots.is_some());
    let is_sampled = has_slots && hot_keys.plan.sample_ratio > 1;
    let [elapsed_ms, user_ms, system_ms] = hot_keys
        .times()
        .map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    let started_ms = hot_keys.started_unix_ms.unsigned_abs();
    let fields = [
        (
            is_sampled,
            "sampled-commands-selected-slots-us",
            sampled.micros(),
        ),
        (
            has_slots,
            "all-commands-selected-slots-us",
            selected.micros(),
        ),
        (true, "all-commands-all-slots-us", all.micros()),
        (
            is_sampled,
            "net-bytes-sampled-commands-selected-slots",
            sampled.network_bytes(),
        ),
        (
            has_slots,
            "net-bytes-all-commands-selected-slots",
            selected.network_bytes(),
        ),
        (
            true,
            "net-bytes-all-commands-all-slots",
            all.network_bytes(),
        ),
        (true, "collection-start-time-unix-ms", started_ms),
        (true, "collection-duration-ms", elapsed_ms),
        (metrics.cpu, "total-cpu-time-user-ms", user_ms),
        (metrics.cpu, "total-cpu-time-sys-ms", system_ms),
        (metrics.network, "total-net-bytes", hot_keys.charged_bytes),
    ];
    let shown = fields.into_iter().filter(|(is_shown, ..)| *is_shown);
    shown.map(|(_, name, value)| (name, value)).collect()
}

fn write_number(reply: &mut Reply, name: &[u8], value: u64) {
    reply.bulk(name);
    reply.integer(i64::try_from(value).unwrap_or(i64::MAX));
}

/// Writes ascending slots as ranges: the first and the last slot, or a single one.
fn write_ranges(reply: &mut Reply, slots: impl Iterator<Item = u16>) {
    let slots: Vec<u16> = slots.collect();
    let ranges = || slots.chunk_by(|one, next| one + 1 == *next);
    reply.array(ranges().count());
    for range in ranges() {
        reply.array(range.len().min(2));
        for &slot in range.first().into_iter().chain(range[1..].last()) {
            reply.integer(slot.into());
        }
    }
}

fn help(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    write_help(
        session,
        "HOTKEYS",
        &[
            "START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>] [SLOTS <count> <slot> ...]",
            "    Starts to look for the <k> keys (default: 10) with the most CPU time or traffic. SAMPLE tracks one",
            "    command in <ratio>. SLOTS needs cluster mode.",
            "STOP",
            "    Stops tracking, and keeps the results.",
            "GET",
            "    Returns the results so far.",
            "RESET",
            "    Discards the results. Tracking must have stopped.",
        ],
    );
    Ok(())
}
