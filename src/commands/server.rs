//! Commands on the node as a whole.
//!
//! - here: TIME, ROLE, WAIT, MONITOR, SHUTDOWN
//! - `wait_aof`: WAITAOF
//! - `failover`: READONLY, READWRITE, FAILOVER
//! - `art`: LOLWUT
//! - `unsupported`: MODULE

mod art;
mod failover;
mod unsupported;
mod wait_aof;

use std::time::Duration;

use holdfast_config::LastSnapshot;
use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Categories, Command, Databases, Flags, Group, Routing};
use holdfast_engine::{Args, Block, CommandError, OnTimeout, number};

use crate::client::session::{Closing, Session};
use crate::migration::state::primary_link::LinkState;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::node::handlers::ANYTIME;
use crate::node::handlers::ServerHandler;
use crate::node::tasks::snapshot;
use crate::platform::clock;
use crate::raft_group::clock::leader_wall_us;
use crate::raft_group::snapshots::AfterSave;
use crate::raft_group::sync_waits;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[
    TIME,
    ROLE,
    WAIT,
    wait_aof::WAITAOF,
    MONITOR,
    SHUTDOWN,
    failover::READONLY,
    failover::READWRITE,
    failover::FAILOVER,
    art::LOLWUT,
    unsupported::MODULE,
];

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
}

const STATUS_FLAGS: Flags = Flags::LOADING
    .with(Flags::STALE)
    .with(Flags::FAST)
    .with(Flags::LOCAL);
const ADMINISTRATIVE: Categories = Categories::ADMIN.with(Categories::DANGEROUS);

const TIME: Command<ServerHandler> = command("time", time)
    .tips(&["nondeterministic_output"])
    .arity(Exactly(1))
    .flags(STATUS_FLAGS)
    .flags(Flags::CHANGES_NOTHING)
    .doc(
        "2.6.0",
        "O(1)",
        "Returns the leader's time, in seconds and microseconds.",
        &[],
    );

const ROLE: Command<ServerHandler> = command("role", role)
    .arity(Exactly(1))
    .flags(STATUS_FLAGS.with(Flags::NO_SCRIPT))
    .categories(ADMINISTRATIVE)
    .doc(
        "2.8.12",
        "O(1)",
        "Returns this node's replication role and offset.",
        &[],
    );

const WAIT: Command<ServerHandler> = Command::<ServerHandler>::new("wait", Group::Generic, wait)
    .tips(&["request_policy:all_shards", "response_policy:agg_min"])
    .not_among(Categories::KEYSPACE)
    .arity(Exactly(3))
    .flags(Flags::NO_SCRIPT)
    .categories(Categories::CONNECTION)
    .flags(Flags::SAFE_TO_RETRY)
    .routing(Routing::Waits)
    .doc(
        "3.0.0",
        "O(1)",
        "Waits until enough other nodes have synced the last write, and returns their number.",
        &[
            Argument::integer("numreplicas"),
            Argument::integer("timeout"),
        ],
    );

const MONITOR: Command<ServerHandler> = command("monitor", monitor)
    .arity(Exactly(1))
    .flags(ANYTIME.with(Flags::ADMIN))
    .flags(Flags::PREFERS_LEADER)
    .routing(Routing::Monitors)
    .doc(
        "1.0.0",
        "O(1), and a line for each command of any client",
        "Streams every executed command to this connection.",
        &[],
    );

const SHUTDOWN: Command<ServerHandler> = command("shutdown", shutdown)
    .arity(AtLeast(1))
    .flags(
        ANYTIME
            .with(Flags::ADMIN)
            .with(Flags::NO_MULTI)
            .with(Flags::ALLOW_BUSY),
    )
    .databases(Databases::None)
    .doc(
        "1.0.0",
        "O(N) in the uncommitted writes",
        "Stops the server once all executed writes have committed.",
        &[
            Argument::one_of(
                "nosave_save",
                &[
                    Argument::word("nosave", "NOSAVE"),
                    Argument::word("save", "SAVE"),
                ],
            )
            .optional(),
            Argument::word("now", "NOW").optional(),
            Argument::word("force", "FORCE").optional(),
            Argument::word("abort", "ABORT").optional(),
        ],
    );

fn time(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let mut now_us = leader_wall_us(&core.group);
    if core.compatibility().is_eight() {
        now_us = core.execution.frozen_time(now_us);
    }
    let reply = &mut session.out.reply;
    reply.array(2);
    reply.bulk_display(now_us / 1_000_000);
    reply.bulk_display(now_us % 1_000_000);
    Ok(())
}

fn role(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let offset = i64::try_from(topology::replication_offset(core)).unwrap_or(i64::MAX);
    let port_kind = topology::port_kind(&core.config, session);
    let replicas = topology::shown_replicas(core, port_kind);
    let is_replica = topology::is_shown_as_replica(core, session);
    let reply = &mut session.out.reply;
    if is_replica {
        let (leader, link, _) = topology::shown_primary(core, port_kind);
        let state = match link {
            LinkState::Down => "connect",
            LinkState::Syncing => "sync",
            LinkState::Up => "connected",
        };
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(leader.host.as_bytes());
        reply.integer(i64::from(leader.port));
        reply.bulk(state.as_bytes());
        reply.integer(offset);
        return Ok(());
    }
    reply.array(3);
    reply.bulk(b"master");
    reply.integer(offset);
    reply.array(replicas.len());
    for replica in replicas {
        reply.array(3);
        reply.bulk(replica.address.host.as_bytes());
        reply.bulk_display(replica.address.port);
        reply.bulk_display(replica.offset);
    }
    Ok(())
}

/// Replies with the number of other nodes that have synced all earlier writes.
fn wait(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let nodes = args.next_i64()?;
    let timeout_ms = read_timeout_ms(core, args)?;
    let nodes = usize::try_from(nodes).unwrap_or(0);
    if nodes == 0 || !session.may_block {
        core.group.keyspace().observe_all();
        let count = sync_waits::synced_count(
            core.group.replication(),
            core.group.replication().applied_index(),
        );
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        session.out.reply.integer(count);
        return Ok(());
    }
    let deadline = clock::now().checked_add(Duration::from_millis(timeout_ms));
    let block = Block {
        command: None,
        keys: Vec::new(),
        timeout_ms: None,
        on_timeout: OnTimeout::Zero,
    };
    blocking::block(&mut core.group, session, block, args.all());
    sync_waits::add(
        &mut core.group,
        session.id,
        nodes,
        deadline.filter(|_| timeout_ms > 0),
    );
    Ok(())
}

/// Reads the timeout of WAIT or WAITAOF.
fn read_timeout_ms(core: &Core, args: &mut Args<'_>) -> Result<u64, CommandError> {
    let timeout_ms = number::parse_i64(args.next()?).ok_or(CommandError::TimeoutNotAnInteger)?;
    let timeout_ms = u64::try_from(timeout_ms).map_err(|_| CommandError::NegativeTimeout)?;
    let end_ms = core
        .group
        .keyspace()
        .now_ms()
        .checked_add_unsigned(timeout_ms);
    if end_ms.is_none() && core.compatibility().is_eight() {
        return Err(CommandError::TimeoutOutOfRange);
    }
    Ok(timeout_ms)
}

fn monitor(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    if !session.may_block {
        return Err(CommandError::MonitorInTransaction);
    }
    core.clients.add_monitor(session);
    session.out.reply.ok();
    Ok(())
}

/// Executed writes are always committed before the process exits. SAVE also takes a snapshot.
fn shutdown(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let (mut save, mut now, mut force, mut abort) = (None, false, false, false);
    while !args.is_done() {
        if args.accept("SAVE") && save.is_none_or(|save| save) {
            save = Some(true);
        } else if args.accept("NOSAVE") && save.is_none_or(|save| !save) {
            save = Some(false);
        } else if args.accept("NOW") {
            now = true;
        } else if args.accept("FORCE") {
            force = true;
        } else if args.accept("ABORT") {
            abort = true;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if abort && (now || force || save.is_some()) {
        return Err(CommandError::Syntax);
    }
    if abort {
        if !core.group.snapshots().delays_shutdown() {
            return Err(CommandError::NoShutdown);
        }
        snapshot::abort_shutdown(core);
        session.out.reply.ok();
        return Ok(());
    }
    if let Some(kind) = core.execution.scripts().busy_kind()
        && save != Some(false)
    {
        return Err(CommandError::Busy(kind.name()));
    }
    let snapshot = LastSnapshot::by_flags(save == Some(true), force);
    if snapshot::must_precede_shutdown(core, snapshot) {
        let after = AfterSave::Shutdown(Some(session.id));
        super::persistence::block_for_save(core, session, args, after);
        return Ok(());
    }
    if now {
        core.process.skip_grace();
    }
    // NOSAVE, or FORCE without SAVE.
    if !save.unwrap_or(!force) {
        core.process.skip_repair();
    }
    core.process.request_clean_shutdown(snapshot, "SHUTDOWN");
    session.closing = Closing::AfterReplies;
    Ok(())
}
