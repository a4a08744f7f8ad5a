//! The RAFT command: cluster status, membership changes and leadership transfer. A change blocks
//! only its own client, until it has completed.

use std::rc::Rc;

use holdfast_config::nodes::parse_listed;
use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group, Routing};
use holdfast_engine::level::FormatLevel;
use holdfast_engine::{Args, CommandError};
use holdfast_raft::Change;
use sha2::{Digest as _, Sha256};

use super::info::leader_counts::LeaderCounts;
use super::info::replication::phase_name;
use crate::client::refusal::NO_LEADER;
use crate::client::registry::Found;
use crate::client::session::Session;
use crate::migration::state::source::restore;
use crate::node::admission::checks;
use crate::node::cluster::{probes, topology};
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::node::exec::scripts::kept;
use crate::node::files;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{ANYTIME, no_subcommand, write_help};
use crate::node::routing::resume;
use crate::raft_group::leadership::{self, TransferRequest};
use crate::raft_group::{format_level, peer_options};
use crate::repair;
use crate::shards;
use crate::shards::{background, link};

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[RAFT];

const RAFT: Command<ServerHandler> =
    Command::<ServerHandler>::new("raft", Group::Cluster, no_subcommand)
        .arity(AtLeast(2))
        .subcommands(&[
            STATUS, INIT, ADD, PROMOTE, REMOVE, REPLACE, TRANSFER, UPGRADE, INDEX, ADMITS, COUNTS,
            SCRIPT, SESSION, LEADER, HELP,
        ])
        .databases(Databases::None)
        .doc(
            "0.1.0",
            "Depends on the subcommand",
            "Inspects and changes the Raft cluster.",
            &[],
        );

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Cluster, run)
        .flags(Flags::OUTLASTS_LEADERSHIP.with(Flags::ACTS_OUTSIDE_LOG))
}

const fn change(
    name: &'static str,
    run: ServerHandler,
    summary: &'static str,
    arguments: &'static [Argument],
) -> Command<ServerHandler> {
    change_since("0.1.0", name, run, summary, arguments)
}

const fn change_since(
    since: &'static str,
    name: &'static str,
    run: ServerHandler,
    summary: &'static str,
    arguments: &'static [Argument],
) -> Command<ServerHandler> {
    command(name, run)
        .flags(Flags::NO_SCRIPT.with(Flags::ADMIN).with(Flags::NO_MULTI))
        .flags(Flags::ALLOW_INTERRUPTED_IMPORT)
        .doc(
            since,
            "O(1), plus the time that the cluster takes to apply the change",
            summary,
            arguments,
        )
}

const ID: &[Argument] = &[Argument::integer("id")];
const ID_AND_ADDRESS: &[Argument] = &[
    Argument::integer("id"),
    Argument::string("host:port[:peer-port]"),
];

const STATUS: Command<ServerHandler> = command("status", status)
    .arity(Exactly(2))
    .flags(ANYTIME.with(Flags::ADMIN))
    .flags(Flags::UNAUDITED)
    .doc(
        "0.1.0",
        "O(N) in the nodes",
        "Returns this node's view of the cluster.",
        &[],
    );

const INIT: Command<ServerHandler> = change(
    "init",
    init,
    "Creates a new cluster of the listed nodes, which must all be empty.",
    &[],
)
.arity(Exactly(2))
.flags(ANYTIME);

const ADD: Command<ServerHandler> = change(
    "add",
    add,
    "Adds an empty node as a learner, which has no vote.",
    ID_AND_ADDRESS,
)
.arity(Exactly(4));

const PROMOTE: Command<ServerHandler> = change(
    "promote",
    promote,
    "Promotes a learner to a voter, once it has caught up.",
    ID,
)
.arity(Exactly(3));

const REMOVE: Command<ServerHandler> =
    change("remove", remove, "Removes a node from the cluster.", ID).arity(Exactly(3));

const REPLACE: Command<ServerHandler> = change(
    "replace",
    replace,
    "Replaces a member that has lost its data directory with an empty node.",
    ID_AND_ADDRESS,
)
.arity(Exactly(4));

const TRANSFER: Command<ServerHandler> = change(
    "transfer",
    transfer,
    "Transfers leadership to another voter without failing any client's command.",
    ID,
)
.arity(Exactly(3));

const UPGRADE: Command<ServerHandler> = change_since(
    "0.2.0",
    "upgrade",
    upgrade,
    "Raises the format level once all nodes support it. Older versions cannot be used afterwards.",
    &[],
)
.arity(Exactly(2))
.routing(Routing::Upgrades);

/// The flags of subcommands that followers send on behalf of their clients. MONITOR and SLOWLOG
/// skip them, because no client sent them.
const INTERNAL: Flags = Flags::NO_SCRIPT
    .with(Flags::UNAUDITED)
    .with(Flags::FAST)
    .with(Flags::SKIP_MONITOR)
    .with(Flags::SKIP_SLOWLOG)
    .with(Flags::SENT_BY_FOLLOWER);

const INDEX: Command<ServerHandler> = command("index", index)
    .arity(Exactly(2))
    .flags(INTERNAL)
    .flags(Flags::REPEATABLE)
    .flags(Flags::SAFE_TO_RETRY)
    .doc(
        "0.1.0",
        "O(1)",
        "Returns the read index: the number of log entries that cover all acknowledged writes.",
        &[],
    );

const ADMITS: Command<ServerHandler> = command("admits", admits)
    .arity(Exactly(3))
    .flags(INTERNAL.with(Flags::ALLOW_BUSY))
    .flags(Flags::KEEPS_CACHING_CHOICE)
    .doc(
        "0.1.0",
        "O(1)",
        "Checks whether MULTI would queue a command on this node. Used by followers.",
        &[Argument::string("command")],
    );

const COUNTS: Command<ServerHandler> = command("counts", counts)
    .arity(Exactly(2))
    .flags(INTERNAL.with(Flags::ALLOW_BUSY).with(Flags::ADMIN))
    .flags(Flags::SAFE_TO_RETRY)
    .doc(
        "0.1.0",
        "O(1)",
        "Returns the INFO counters that only the leader has. Used by followers.",
        &[],
    );

/// It is local and cannot be queued, so a follower never forwards it for a client.
const SCRIPT: Command<ServerHandler> = command("script", script)
    .arity(AtLeast(2))
    .flags(INTERNAL.with(Flags::ALLOW_BUSY).with(Flags::ADMIN))
    .flags(ANYTIME.with(Flags::NO_MULTI))
    .flags(Flags::KEEPS_CACHING_CHOICE.with(Flags::REPORTS_STATUS))
    .doc(
        "0.4.0",
        "O(N) in the length of the script",
        "Keeps a script for a forwarded client, and returns the count of SCRIPT FLUSH. Used by followers.",
        &[Argument::string("script").optional(), Argument::integer("flushes").optional()],
    );

/// Like `SCRIPT`, it is never forwarded for a client.
const SESSION: Command<ServerHandler> = command("session", update_session)
    .arity(Exactly(3))
    .flags(INTERNAL.with(Flags::ALLOW_BUSY).with(Flags::ADMIN))
    .flags(ANYTIME.with(Flags::NO_MULTI))
    .flags(Flags::KEEPS_CACHING_CHOICE.with(Flags::REPORTS_STATUS))
    .doc(
        "0.5.0",
        "O(N) in the watched keys, the subscriptions and the missed messages",
        "Continues a forwarded client's session, or changes its user. Used by followers.",
        &[Argument::string("state")],
    );

/// It needs no login, because its caller may not know who listens at this address. So it shows only digests.
const LEADER: Command<ServerHandler> = command("leader", leader)
    .arity(Exactly(2))
    .flags(ANYTIME.with(Flags::NO_AUTH).with(Flags::FAST))
    .flags(Flags::ALLOW_BUSY)
    .doc(
        "0.7.0",
        "O(1)",
        "Returns the SHA-256 digests of the group's id and of its leader's run id. Used by holdfast-doctor.",
        &[],
    );

const HELP: Command<ServerHandler> = command("help", help)
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .doc("0.1.0", "O(1)", "Lists the subcommands.", &[]);

fn id(args: &mut Args<'_>) -> Result<u64, CommandError> {
    let id = u64::try_from(args.next_i64()?).ok().filter(|id| *id > 0);
    id.ok_or(CommandError::NodeId)
}

fn id_and_address(core: &Core, args: &mut Args<'_>) -> Result<(u64, String), CommandError> {
    let id = id(args)?;
    let word = format!("{id}={}", String::from_utf8_lossy(args.next()?));
    let offset = peer_options::peer_port_offset(&core.config, core.group.raft().id());
    let listed = parse_listed(&word, offset).map_err(|error| CommandError::Raft(error.into()))?;
    Ok((id, listed.peer_address))
}

fn init(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let cluster_id = core.group.replication().owner().cluster_id;
    if let Some(id) = cluster_id
        .filter(|_| restore::is_awaited(core))
        .map(hex::encode)
    {
        // Scripts recognize a cluster that exists by the first words.
        let text = format!(
            "this node is in cluster {id}, which waits for a restore; send HOLDFAST RESTORE"
        );
        return Err(CommandError::Raft(text.into()));
    }
    begin(core, session, args, Change::Init);
    Ok(())
}

fn add(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let (id, peer_address) = id_and_address(core, args)?;
    begin(core, session, args, Change::Add { id, peer_address });
    Ok(())
}

fn replace(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let (id, peer_address) = id_and_address(core, args)?;
    begin_removal(
        core,
        session,
        args,
        id,
        Change::Replace { id, peer_address },
    );
    Ok(())
}

fn promote(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let id = id(args)?;
    begin(core, session, args, Change::Promote { id });
    Ok(())
}

fn remove(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let id = id(args)?;
    if id != core.group.raft().id() && repair::is_open(core, id) {
        wait(core, session, args);
        repair::request_removal(core, id, session.id);
    } else {
        begin_removal(core, session, args, id, Change::Remove { id });
    }
    Ok(())
}

/// Starts a change that removes node `id`. If that is this node, it transfers leadership first and
/// the new leader makes the change, so that no client's command is interrupted.
fn begin_removal(core: &mut Core, session: &mut Session, args: &Args<'_>, id: u64, change: Change) {
    if id != core.group.raft().id() || core.group.replication().successors().is_empty() {
        return begin(core, session, args, change);
    }
    wait(core, session, args);
    leadership::request_transfer(
        &mut core.group,
        TransferRequest {
            requester: Some(session.id),
            moves_requester: true,
            ..TransferRequest::default()
        },
    );
}

fn transfer(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let to = id(args)?;
    wait(core, session, args);
    leadership::request_transfer(
        &mut core.group,
        TransferRequest {
            to: Some(to),
            requester: Some(session.id),
            ..TransferRequest::default()
        },
    );
    Ok(())
}

/// Marks the directories of all members. The task that answers the session then logs the level.
fn upgrade(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let failed = |text: String| CommandError::Raft(text.into());
    if !core.group.is_leading() {
        return Err(failed(older_nodes(core)));
    }
    if core.config.cluster.is_empty() {
        wait(core, session, args);
        let levels = core.group.format_levels().clone();
        let report = core.group.leadership().reporter(session.id);
        let refused = |error| {
            holdfast_raft::ChangeError::Refused(format!("cannot store the format level: {error}"))
        };
        files::thread(core).spawn(move || report(levels.upgrade_alone().map_err(refused)));
        return Ok(());
    } else if core.group.keyspace().format_level() < FormatLevel::NEWEST {
        begin(core, session, args, Change::Upgrade);
        return Ok(());
    }
    wait(core, session, args);
    core.group.leadership().report(Some(session.id), Ok(()));
    Ok(())
}

/// A follower's refusal of RAFT UPGRADE, from what the members announced to it.
fn older_nodes(core: &Core) -> String {
    let newest = FormatLevel::NEWEST;
    let members = core.group.raft().membership().nodes.into_keys();
    let older = members.filter_map(|id| {
        let level = format_level::supported_by(&core.group, id).filter(|level| *level < newest)?;
        Some(format!("node {id} supports only level {level}"))
    });
    let older = older.collect::<Vec<_>>().join(", ");
    format!("format level {newest} needs every member: {older}; upgrade these nodes first")
}

/// Blocks the session until the change has completed.
fn wait(core: &mut Core, session: &mut Session, args: &Args<'_>) {
    blocking::block_for_work(core, session, args.all());
}

fn begin(core: &mut Core, session: &mut Session, args: &Args<'_>, change: Change) {
    wait(core, session, args);
    let report = core.group.leadership().reporter(session.id);
    let shared = background::shared(core);
    let was_leading = core.group.is_leading();
    tokio::task::spawn_local(async move {
        // A membership entry has no room for the command's audit record, so that commits first.
        link::committed(&shared).await;
        let group = &shared.borrow().group;
        if was_leading && !group.is_leading() {
            // The reply to a lost quorum is the same before and after the record has committed.
            return report(Err(holdfast_raft::ChangeError::Unknown));
        }
        group.raft().change(change, report);
    });
}

fn status(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let raft = core.group.raft();
    let (status, membership) = (raft.status(), raft.membership());
    let index =
        |index: Option<u64>| index.map_or(-1, |index| i64::try_from(index).unwrap_or(i64::MAX));
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let phase = phase_name(core.group.phase());
    let reply = &mut session.out.reply;
    let leader = probes::shown_leader(core, &status);
    let members = probes::members(core, &status);
    reply.map(10);
    let fields = [
        ("node", number(status.id)),
        ("term", number(status.term)),
        ("leader", index(leader)),
        ("committed", index(status.committed_index)),
        ("applied", index(status.applied_index)),
        ("last", index(status.last_log_index)),
        ("snapshot", index(status.snapshot_index)),
    ];
    reply.bulk(b"phase");
    reply.bulk(phase.as_bytes());
    for (name, value) in fields {
        reply.bulk(name.as_bytes());
        reply.integer(value);
    }
    reply.bulk(b"nodes");
    reply.array(membership.nodes.len());
    for (id, node) in &membership.nodes {
        let health = members.iter().find(|member| member.id == *id);
        let role = match (leader == Some(*id), status.voters.contains(id)) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        };
        reply.map(8);
        reply.bulk(b"id");
        reply.integer(number(*id));
        reply.bulk(b"role");
        reply.bulk(role.as_bytes());
        reply.bulk(b"address");
        reply.bulk(node.client_address.as_bytes());
        reply.bulk(b"peer-address");
        reply.bulk(node.address.as_bytes());
        reply.bulk(b"lag");
        reply.integer(health.and_then(|it| it.lag_entries).map_or(-1, number));
        let down_for = health.and_then(|it| it.down_for);
        reply.bulk(b"state");
        reply.bulk(down_for.map_or("up", |_| "down").as_bytes());
        reply.bulk(b"down-seconds");
        reply.integer(down_for.map_or(0, |time| number(time.as_secs())));
        let supported = format_level::supported_by(&core.group, *id);
        reply.bulk(b"level");
        reply.integer(supported.map_or(-1, |level| level.0.into()));
    }
    reply.bulk(b"level");
    reply.integer(core.group.keyspace().format_level().0.into());
    Ok(())
}

/// RAFT INDEX, which a follower sends before a linearizable read. Dispatch checks the leader lease
/// after this handler has run.
fn index(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let end = core.group.replication().acknowledged_end();
    session
        .out
        .reply
        .integer(i64::try_from(end).unwrap_or(i64::MAX));
    Ok(())
}

fn admits(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let registry = Rc::clone(core.execution.registry());
    let names: Vec<&[u8]> = args.next()?.splitn(2, |&byte| byte == b'|').collect();
    let refusal = match registry.find(&names) {
        Found::Command(command) => checks::check_node_state(core, session, command).err(),
        Found::UnknownCommand | Found::UnknownSubcommand(_) => return Err(CommandError::Syntax),
    };
    match refusal {
        None => session.out.reply.simple("QUEUED"),
        Some(refusal) => session.out.reply.error(refusal.to_string()),
    }
    Ok(())
}

fn counts(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    session.out.reply.simple(LeaderCounts::of(core).line());
    Ok(())
}

fn script(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    // The follower has checked that its client may run EVAL.
    if !session.is_forwarded() {
        return Err(CommandError::Raft("only followers send RAFT SCRIPT".into()));
    }
    if !args.is_done() {
        let body = args.next()?;
        if !kept::is_flushed(core, args.next_i64()?.unsigned_abs()) {
            kept::keep(core, session, body);
        }
    }
    let keyspace = core.group.keyspace();
    let count = i64::try_from(keyspace.scripts.flushes_count()).unwrap_or(i64::MAX);
    session.need = keyspace.dirty.need_of_scripts();
    session.out.reply.integer(count);
    Ok(())
}

fn update_session(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    resume::update(core, session, args.next()?)?;
    session.out.reply.ok();
    Ok(())
}

fn leader(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let run_id = match core.group.may_serve() {
        true => Some(core.process.run_id()),
        false => topology::leader_id(core)
            .and_then(|id| core.cluster.probes.description(id))
            .map(|it| it.run_id.as_str()),
    };
    let reply = &mut session.out.reply;
    let Some(run_id) = run_id.filter(|it| !it.is_empty()) else {
        reply.error(NO_LEADER);
        return Ok(());
    };
    let group_id = shards::group_id(&core.group);
    reply.array(2);
    for id in [&format!("{group_id:032x}"), run_id] {
        reply.bulk(hex::encode(Sha256::digest(id)).as_bytes());
    }
    Ok(())
}

fn help(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let lines = [
        "STATUS",
        "    Returns this node's view of the cluster.",
        "INIT",
        "    Creates a new cluster of the listed nodes, which must all be empty.",
        "ADD <id> <host>:<port>[:<peer-port>]",
        "    Adds an empty node as a learner, which has no vote.",
        "PROMOTE <id>",
        "    Promotes a learner to a voter, once it has caught up.",
        "REMOVE <id>",
        "    Removes a node from the cluster.",
        "REPLACE <id> <host>:<port>[:<peer-port>]",
        "    Replaces a member that has lost its data directory with an empty node.",
        "TRANSFER <id>",
        "    Transfers leadership to another voter without failing any client's command.",
        "UPGRADE",
        "    Raises the format level once all nodes support it. Older versions cannot be used afterwards.",
        "ADMITS <command>",
        "    Checks whether MULTI would queue a command on this node. Used by followers.",
        "COUNTS",
        "    Returns the INFO counters that only the leader has. Used by followers.",
        "SCRIPT [<script> <flushes>]",
        "    Keeps a script for a forwarded client, and returns the count of SCRIPT FLUSH. Used by followers.",
        "SESSION <state>",
        "    Continues a forwarded client's session, or changes its user. Used by followers.",
        "LEADER",
        "    Returns the SHA-256 digests of the group's id and of its leader's run id. Used by holdfast-doctor.",
        "INDEX",
        "    Returns the read index: the number of log entries that cover all acknowledged writes.",
    ];
    write_help(session, "RAFT", &lines);
    Ok(())
}
