//! Redis replication. SYNC, PSYNC and REPLCONF serve Redis replicas and tools. REPLICAOF makes this
//! node or cluster replicate from another server.

use holdfast_config::ReplicaFormat;
use holdfast_config::nodes::parse_primary;
use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group, Routing};
use holdfast_engine::error::ClusterError;
use holdfast_engine::{Args, CommandError, Keyspace, number};
use holdfast_formats::rdb::{Compression, RdbWriter};

use crate::client::replicas::options::StreamFormat;
use crate::client::replicas::position::{self, Reader};
use crate::client::replicas::replconf;
use crate::client::replicas::replica::SyncCommand;
use crate::client::session::{Closing, Session};
use crate::migration::import::primary::{self, promotion, replica_data};
use crate::migration::state::primary_link::LinkState;
use crate::migration::state::source;
use crate::node::core::Core;
use crate::node::exec::file_writes;
use crate::node::handlers::ServerHandler;
use crate::node::push::replicas;
use crate::node::push::replicas::{LOSES_VOLUMES, LOSSY_FORMAT};
use crate::platform::random;
use crate::raft_group::snapshots::{self, Purpose};
use crate::shards;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[SYNC, PSYNC, REPLCONF, REPLICAOF, SLAVEOF];

const SYNC_FLAGS: Flags = Flags::ADMIN
    .with(Flags::NO_SCRIPT)
    .with(Flags::NO_ASYNC_LOADING)
    .with(Flags::NO_MULTI);

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
}

const SYNC: Command<ServerHandler> = command("sync", sync)
    .arity(Exactly(1))
    .flags(SYNC_FLAGS)
    .flags(Flags::ALLOW_REPLICA)
    .flags(Flags::SAFE_TO_RETRY)
    .routing(Routing::FeedsReplicaOrFunctions)
    .doc(
        "1.0.0",
        "O(N) where N is the number of keys",
        "Sends a snapshot of all data, and then every change.",
        &[],
    );

const PSYNC: Command<ServerHandler> = command("psync", psync)
    .arity(AtLeast(3))
    .flags(SYNC_FLAGS)
    .flags(Flags::ALLOW_REPLICA)
    .flags(Flags::SAFE_TO_RETRY)
    .routing(Routing::FeedsReplica)
    .doc(
        "2.8.0",
        "O(N) where N is the number of keys",
        "Like SYNC, but first sends the replication id and offset. Always a full sync.",
        &[
            Argument::string("replicationid"),
            Argument::integer("offset"),
        ],
    );

const REPLCONF: Command<ServerHandler> = command("replconf", replconf)
    .arity(AtLeast(1))
    .flags(
        Flags::ADMIN
            .with(Flags::NO_SCRIPT)
            .with(Flags::LOADING)
            .with(Flags::STALE)
            .with(Flags::ALLOW_BUSY)
            .with(Flags::LOCAL),
    )
    .flags(Flags::ALLOW_REPLICA)
    .flags(Flags::SAFE_TO_RETRY)
    .databases(Databases::None)
    .routing(Routing::ConfiguresReplica)
    .flags(Flags::UNAUDITED)
    .doc(
        "3.0.0",
        "O(1)",
        "Receives a replica's options and acknowledged offset.",
        &[],
    )
    .of_the_system();

const REPLICAOF_FLAGS: Flags = Flags::ADMIN
    .with(Flags::NO_SCRIPT)
    .with(Flags::STALE)
    .with(Flags::NO_ASYNC_LOADING);

const HOST_AND_PORT: Argument = Argument::one_of(
    "args",
    &[
        Argument::block(
            "host-port",
            &[Argument::string("host"), Argument::integer("port")],
        ),
        Argument::block(
            "no-one",
            &[Argument::word("no", "NO"), Argument::word("one", "ONE")],
        ),
    ],
);

const REPLICAOF: Command<ServerHandler> = command("replicaof", replicaof)
    .arity(AtLeast(3))
    .flags(REPLICAOF_FLAGS)
    .flags(Flags::ALLOW_FULL_SYNC)
    .routing(Routing::SetsPrimary)
    .doc(
        "5.0.0",
        "O(1)",
        "Makes this node or cluster a read-only replica of another server, or stops replicating.",
        &[
            HOST_AND_PORT,
            Argument::word("cluster", "CLUSTER").optional(),
            Argument::word("abort", "ABORT").optional(),
        ],
    );

const SLAVEOF: Command<ServerHandler> = command("slaveof", replicaof)
    .arity(Exactly(3))
    .flags(REPLICAOF_FLAGS)
    .flags(Flags::ALLOW_FULL_SYNC)
    .routing(Routing::SetsPrimary)
    .doc(
        "1.0.0",
        "O(1)",
        "Makes this node or cluster a read-only replica of another server, or stops replicating.",
        &[HOST_AND_PORT],
    )
    .deprecated("5.0.0", "`REPLICAOF`");

/// Makes the session a replica, which receives the next snapshot and then the replication stream.
fn start_full_sync(
    core: &mut Core,
    session: &mut Session,
    handshake: SyncCommand,
    known: Option<Reader>,
) -> Result<(), CommandError> {
    // A replica cannot follow keys that leave or arrive with their slots.
    if shards::moves::is_busy(core) {
        return Err(ClusterError::SyncDuringMove.into());
    }
    if may_overwrite_primary(core, session) {
        let reason = "NOMASTERLINK Can't SYNC while not connected with my master";
        return Err(ClusterError::Refused(reason.into()).into());
    }
    // Before Redis 7.0, `redis-cli --rdb` only differs from a replica by its SYNC.
    let needs_volumes = handshake == SyncCommand::Sync
        || session
            .capabilities
            .replica_options_mut()
            .needs_everything();
    if needs_volumes && !core.config.replica_allows_loss && replicas::has_volumes(core) {
        return Err(ClusterError::Refused(format!("ERR {LOSES_VOLUMES}").into()).into());
    }
    let format = format_for(core, session, known);
    if !core.config.replica_allows_loss && core.clients.replicas().has_refused(format) {
        return Err(ClusterError::Refused(format!("ERR {LOSSY_FORMAT}").into()).into());
    }
    attach(core, session, handshake, known);
    snapshots::request(&mut core.group, Purpose::Save);
    Ok(())
}

/// Whether this node has lost its primary, and the replica may be that very server with newer data.
/// Hosts cannot be compared, because one has many names.
fn may_overwrite_primary(core: &Core, session: &Session) -> bool {
    let Some(primary) = &core.config.redis_replication.primary else {
        return false;
    };
    let has_its_port =
        replconf::listening_address(session).is_some_and(|it| it.port == primary.port);
    core.features.migration.primary().link != LinkState::Up
        && (has_its_port || !source::holds_data(core.group.keyspace()))
}

/// The replication id of the replicas that were not this group's primary.
pub(crate) fn replication_id(core: &Core) -> String {
    position::id_for(None, shards::group_id(&core.group), core.process.run_id())
}

/// `known` is the format of a server that was this group's primary.
fn format_for(core: &Core, session: &mut Session, known: Option<Reader>) -> StreamFormat {
    let format = match (
        known,
        core.config.settings.given_text("holdfast-replica-format"),
    ) {
        (Some(reader), None) => ReplicaFormat::For(reader.target),
        _ => core.config.replica_format,
    };
    let options = session.capabilities.replica_options_mut();
    options.format(format, known.unwrap_or_default().missing)
}

fn attach(core: &mut Core, session: &mut Session, handshake: SyncCommand, known: Option<Reader>) {
    let format = format_for(core, session, known);
    let group = shards::group_id(&core.group);
    let id = match known {
        Some(_) => position::id_for(known, group, &random::random_hex()),
        None => replication_id(core),
    };
    core.clients
        .replicas_mut()
        .attach(session, handshake, format, id);
    core.group.replication_mut().effects.set_has_replicas(true);
}

fn sync(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    match session.replica {
        Some(_) => {}
        None if session.syncs_functions_only => send_functions(core.group.keyspace(), session),
        None => {
            // Redis falls back to SYNC after most errors of PSYNC.
            replica_data::check(core, session, b"?")?;
            start_full_sync(core, session, SyncCommand::Sync, None)?;
        }
    }
    Ok(())
}

/// Sends an RDB file without keys (`redis-cli --functions-rdb`). No replication stream can follow
/// such a file, so the connection is closed.
fn send_functions(keyspace: &Keyspace, session: &mut Session) {
    let file = functions_file(keyspace).expect("writing to memory cannot fail");
    session
        .out
        .reply
        .raw(format!("${}\r\n", file.len()).as_bytes());
    session.out.reply.raw(&file);
    session.need = keyspace.dirty.need_of_libraries();
    session.closing = Closing::AfterReplies;
}

fn functions_file(keyspace: &Keyspace) -> std::io::Result<Vec<u8>> {
    let mut writer = RdbWriter::new(Vec::new(), Compression::Lzf)?;
    for library in keyspace.scripts.libraries() {
        writer.function(&library.code)?;
    }
    writer.finish()
}

fn psync(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let (id, next_offset) = (args.next()?, args.next_i64()?);
    if session.replica.is_some() {
        return Ok(());
    }
    if !args.accept("FAILOVER") {
        replica_data::check(core, session, id)?;
        // There is no replication backlog.
        return start_full_sync(core, session, SyncCommand::Psync, position::reader_in(id));
    }
    let (offset, reader) = promotion::take_over(core, session, id, next_offset)?;
    // The former primary has the same data, so its stream starts behind the promotion's effects.
    replicas::feed(core);
    attach(core, session, SyncCommand::Psync, Some(reader));
    core.clients.replicas_mut().continue_at(session, offset);
    session.need = core.group.keyspace().dirty.need_of_all();
    if !core.group.keyspace().change_rules.is_empty() {
        // Only a full sync brings it the change streams.
        session.close_after_replies();
    }
    Ok(())
}

fn replconf(
    _core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    while !args.is_done() {
        let (name, value) = (args.next()?, args.next()?);
        if name.eq_ignore_ascii_case(b"ack") {
            // An acknowledgement gets no reply: the connection carries only the replication stream.
            let offset = number::parse_i64(value).and_then(|offset| u64::try_from(offset).ok());
            if let (Some(replica), Some(offset)) = (&mut session.replica, offset) {
                replica.acknowledge(offset);
            }
            return Ok(());
        }
        if name.eq_ignore_ascii_case(b"getack") {
            return Ok(());
        }
        replconf::set(session, name, value)?;
    }
    session.out.reply.ok();
    Ok(())
}

fn replicaof(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let address = parse_primary(args.next()?, args.next()?)?;
    let is_of_cluster = address.is_some() && args.accept("CLUSTER");
    let aborts = address.is_none() && args.accept("ABORT");
    if !args.is_done() {
        return Err(CommandError::WrongArity("replicaof".into()));
    }
    if core.features.migration.failover().running_state().is_some() {
        return Err(CommandError::Raft(
            "REPLICAOF not allowed while failing over.".into(),
        ));
    }
    let is_same = address == core.config.redis_replication.primary
        && is_of_cluster == source::cluster_nodes(&core.group).is_some();
    if aborts || !is_same || core.features.migration.primary().error.is_some() {
        match address {
            Some(address) if is_of_cluster => primary::follow_cluster(core, &address)?,
            Some(address) => primary::follow(core, session, address)?,
            None if aborts => promotion::abort(core, session)?,
            None => promotion::promote(core, session)?,
        }
        // After OK the operator may shut the primary down, so everything received from it must be
        // durable first.
        session.need = core.group.keyspace().dirty.need_of_all();
    } else if address.is_some() {
        session
            .out
            .reply
            .simple("OK Already connected to specified master");
        return Ok(());
    }
    confirm_role(core, session)
}

/// Replies OK once a restart would keep the role. The command's inputs have recorded it already, but
/// the link's task may have recorded the former role again before the command ran.
fn confirm_role(core: &mut Core, session: &mut Session) -> Result<(), CommandError> {
    let Some(job) = source::role::recording(core) else {
        session.out.reply.ok();
        return Ok(());
    };
    file_writes::write(core, session, "replicaof", job, |_, written| {
        written.map_err(|error| {
            let reason = format!("the role is set, but a restart may change it: {error}");
            CommandError::Raft(reason.into())
        })
    })
}
