//! Decides whether a command runs on this node, goes to the leader, or waits. Dispatch asks for
//! every command on a node that does not lead, and for every command of a session that is forwarded
//! or has had a link to a leader.

use holdfast_engine::command::{Channels, Flags, Routing};
use holdfast_engine::error::ClusterError;

use super::send::forward;
use super::{barrier, follower_reads, leased_reads, local, resume, settings, step_down};
use crate::client::calls::{Call, Queued};
use crate::client::forwarding::upstream::{Upstream, disconnect};
use crate::client::refusal::Refusal;
use crate::client::registry::{Found, Registered};
use crate::client::requests::Wait;
use crate::client::session::{Reads, Session};
use crate::node::admission::waiting;
use crate::node::core::Core;
use crate::node::effects::hiding;
use crate::node::exec::flow;
use crate::node::exec::flow::Flow;
use crate::node::features;
use crate::node::settings::change;
use crate::raft_group::watch;

/// Whether a command must wait for the leader's replies to earlier ones: too many are pending, or
/// one may change the session. Only subscription commands mean the same either way.
pub(crate) fn awaits_replies(core: &Core, session: &Session, arguments: &[&[u8]]) -> bool {
    let is_subscription = || {
        let found = core.execution.registry().find(arguments);
        matches!(found, Found::Command(command) if command.has(Flags::CHANGES_SUBSCRIPTIONS))
    };
    !session.has_room_on_link() || session.requests.sent.has_session_change() && !is_subscription()
}

/// Handles a command that cannot run locally now. Returns `None` if dispatch should run it.
pub(crate) fn route(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Option<Flow> {
    let (command, arguments) = (call.command, call.arguments);
    if session.is_stale_forwarded(core.group.leading_term()) {
        step_down::decline(session);
        return Some(Flow::Stop);
    }
    owe_tracking_options(session, command);
    if core.group.is_leading() {
        return route_on_leader(core, session);
    }
    if session.origin.is_shard() {
        // Another shard looks for the leader itself.
        let refusal = Refusal::Cluster(ClusterError::NotLeader.into());
        return Some(flow::refuse(core, session, &refusal));
    }
    let is_queueing = session.transaction.is_some();
    let is_queued = is_queueing && !command.has(Flags::NEVER_QUEUED);
    let is_local = command.has(Flags::LOCAL) && !overrides_local(core, session, command, arguments);
    let ends_queue =
        command.has(Flags::RUNS_TRANSACTION) || command.rules.routing == Routing::DropsQueue;
    // A transaction is queued on this node until EXEC.
    match command.rules.routing {
        // The leader may still refuse a queued command.
        _ if ends_queue && is_queueing && session.requests.awaits_replies() => {
            return waiting::for_replies(session);
        }
        Routing::OpensQueue | Routing::DropsQueue => return None,
        _ if is_queued => return local::queue(core, session, call),
        _ => {}
    }
    if needs_read_index(command, arguments) && session.reads != Reads::Stale {
        return barrier::require(core, session);
    }
    if let Some(flow) = local::consult_leader(core, session, command, arguments) {
        return Some(flow);
    }
    if let Some(flow) = settings::route(core, session, call) {
        return Some(flow);
    }
    if is_local {
        return waiting::for_replies(session);
    }
    route_own_client(core, session, call)
}

/// Routes a command of this node's own client that the leader may have to run.
fn route_own_client(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Option<Flow> {
    let (command, arguments) = (call.command, call.arguments);
    let is_exec = command.has(Flags::RUNS_TRANSACTION);
    let changes_channels =
        command.has(Flags::CHANGES_SUBSCRIPTIONS) && command.rules.has_channels(Channels::Plain);
    match command.rules.routing {
        _ if is_exec && !must_forward_exec(core, session, arguments) => return None,
        _ if is_exec && let Some(name) = unforwardable_in_transaction(session) => {
            session.transaction = None;
            watch::clear(&mut core.group, session);
            return Some(flow::refuse(core, session, &Refusal::Divided(name)));
        }
        // The handler names the leader, which would reject the subcommand or stop at its own level.
        Routing::Upgrades if crate::raft_group::format_level::is_leader_older(&core.group) => {
            return waiting::for_replies(session);
        }
        Routing::Watches if session.transaction.is_some() => return None, // WATCH inside MULTI is an error.
        Routing::FeedsReplicaOrFunctions if session.syncs_functions_only => {
            return barrier::require(core, session);
        }
        // If this WATCH were lost, it would fail an EXEC that precedes it.
        Routing::Watches if session.requests.awaits_replies() => {
            return waiting::for_replies(session);
        }
        // UNWATCH runs locally, and tells the leader if keys are watched there.
        Routing::Unwatches => return waiting::for_replies(session),
        _ if changes_channels && features::is_for_sentinel(session, arguments) => {
            return waiting::for_replies(session);
        }
        _ => {}
    }
    route_data_command(core, session, call)
}

/// Routes a data command. Returns `None` for a read that this node can answer now.
fn route_data_command(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Option<Flow> {
    let upstream = session.upstream.as_ref();
    let is_observed = upstream.is_some_and(|it| it.watches() || it.is_tracking());
    match session.reads {
        // WATCH does not notice writes that the leader executed before it, committed or not, so
        // reads must see those writes. And the leader sends invalidations only for keys that were
        // read there.
        _ if is_observed || !call.command.only_reads() => {}
        _ if features::is_ahead_of_log(core, call.command, call.arguments) => {}
        // The keyspace may hold writes that will be rolled back, or is empty during a reload.
        _ if core.group.is_stepping_down() || core.group.is_reloading() => {}
        Reads::Stale if !core.group.replication().has_regained_data() => {
            let refusal = match core.group.live_leader() {
                Some(_) => Refusal::Loading,
                None => Refusal::NoLeader,
            };
            return waiting::for_replies(session)
                .or_else(|| Some(flow::refuse(core, session, &refusal)));
        }
        Reads::Stale => {
            hiding::update(core);
            return waiting::for_replies(session);
        }
        _ if core.config.uses_read_leases && session.login.is_confirmed() => {
            return leased_reads::route(core, session, call);
        }
        Reads::Linearizable if session.login.is_confirmed() => {
            return follower_reads::route(core, session, call);
        }
        Reads::Linearizable | Reads::Leader => {}
    }
    Some(forward(core, session, call))
}

/// Whether a local command must see every acknowledged write: an export, or a DEBUG subcommand
/// that inspects a key.
fn needs_read_index(command: &Registered, arguments: &[&[u8]]) -> bool {
    const INSPECTING: [&str; 4] = ["digest-value", "object", "listpack", "htstats-key"];
    match command.rules.routing {
        Routing::AtReadIndex => true,
        Routing::Debugs => has_subcommand(arguments, &INSPECTING),
        _ => false,
    }
}

fn has_subcommand(arguments: &[&[u8]], names: &[&str]) -> bool {
    let given = arguments.get(1).copied().unwrap_or_default();
    let mut names = names.iter();
    names.any(|name| name.as_bytes().eq_ignore_ascii_case(given))
}

/// Lets the options follow the reply to a forwarded CLIENT TRACKING, whether it runs or not. Until the follower
/// has them, it cannot tell that a refusal has changed nothing.
pub(super) fn owe_tracking_options(session: &Session, command: &Registered) {
    if let (Routing::Tracks, Some(forwarded)) = (command.rules.routing, session.forwarded()) {
        forwarded.awaits_tracking.set(true);
    }
}

/// Routes a command on the leader: it runs locally, after the replies that a previous leader still
/// has to send.
fn route_on_leader(core: &mut Core, session: &mut Session) -> Option<Flow> {
    session.requests.note_leader();
    let upstream = session.upstream.as_mut()?;
    upstream.round = None;
    if upstream.link.is_some() {
        // The previous leader ends the link, after its last message.
        if upstream.gets_messages() || session.requests.awaits_replies() {
            return Some(waiting::park(core, session, Wait::Replies));
        }
        disconnect::leave(core, session);
    }
    resume::move_to_leader(core, session);
    None
}

/// Whether a command must be forwarded although it has the `LOCAL` flag.
fn overrides_local(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    if command.has(Flags::PREFERS_LEADER) {
        // MONITOR and CLIENT PAUSE apply to the data, so they go to the leader. Without one, they
        // still apply to what runs on this node.
        return core.group.hears_leader();
    }
    match command.rules.routing {
        // The leader feeds a Redis replica, so it needs its acknowledgements. The options go with PSYNC.
        Routing::ConfiguresReplica => session.is_replica(),
        Routing::SetsOptions | Routing::UnsetsOptions => {
            change::needs_leader(core, session, command, arguments)
        }
        Routing::Leader => true,
        Routing::LeaderInClusterMode => features::is_sharded(core),
        // Until the state is logged, the leader may not be in cluster mode.
        Routing::LeaderWithSlots => core.group.keyspace().slots.is_some(),
        // These subcommands change the data, which only the leader may do.
        Routing::Debugs => has_subcommand(arguments, &["populate", "reload", "loadaof"]),
        _ => command.has(Flags::USES_LEADER_SESSION),
    }
}

/// Whether EXEC must be forwarded. If not, the transaction runs locally.
pub(super) fn must_forward_exec(core: &Core, session: &Session, exec: &[&[u8]]) -> bool {
    let Some(transaction) = &session.transaction else {
        return false;
    };
    let is_local = |it: &Queued| {
        it.command().has(Flags::LOCAL)
            && !overrides_local(core, session, it.command(), &it.arguments())
    };
    let reads_keys = exec.len() > 1 || session.upstream.as_deref().is_some_and(Upstream::watches);
    let runs_locally = !transaction.commands.is_empty()
        && !reads_keys
        && transaction.commands.iter().all(is_local)
        || transaction.is_broken && !core.group.hears_leader();
    !runs_locally && !core.group.watches().has_failed(session.id)
}

/// The first queued command that changes the client's connection or only this node. The leader
/// cannot run such a command.
fn unforwardable_in_transaction(session: &Session) -> Option<&'static str> {
    let queued = session.transaction.as_ref()?.commands.iter();
    queued
        .map(Queued::command)
        .find(|command| {
            command.has(Flags::CHANGES_CONNECTION)
                || command.rules.routing == Routing::SetsLocalOptions
        })
        .map(|command| command.full_name)
}
