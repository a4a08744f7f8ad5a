//! Sends commands to the leader, and keeps local replies in order with the leader's.

use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_engine::command::Flags;
use tokio::sync::oneshot;

use super::accept::Introduction;
use super::redirect;
use super::route::queued_in;
use crate::client::Clients;
use crate::client::forwarding::LEADER_WAIT_MAX;
use crate::client::forwarding::mirror::{self, SessionChanges};
use crate::client::forwarding::upstream::{Effect, Request, Upstream};
use crate::client::refusal::Refusal;
use crate::client::registry::Registered;
use crate::client::session::{ReplyMode, Session};
use crate::node::core::Core;
use crate::node::exec::dispatch::{self, Flow};
use crate::shard::Shard;

/// Forwards a command to the leader. EXEC is sent together with its transaction.
pub(super) fn forward(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Flow {
    if let Some(flow) = connect(core, session) {
        if flow != Flow::Park {
            session.transaction = None; // A refused EXEC ends the transaction.
        }
        return flow;
    }
    if let Some(flow) = redirect::register_targets(core, session, command, arguments) {
        return flow;
    }
    let Some(mut upstream) = session.upstream.take() else {
        return Flow::Park;
    };
    upstream.end_command();
    if !upstream.has_room() || !upstream.retries.is_empty() && !session.is_retrying {
        session.upstream = Some(upstream);
        return Flow::Park; // The leader's replies wake the session.
    }
    let is_confirmed_by_push = command.has(Flags::CHANGES_SUBSCRIPTIONS);
    let request = Request::Command {
        effect: effect_of(command),
        may_block: command.has(Flags::BLOCKING) || command.full_name == "wait",
        is_silent: take_silence(session) && !is_confirmed_by_push,
    };
    if command.has(Flags::RUNS_TRANSACTION) {
        push_transaction(core, session, &mut upstream, request, arguments);
    } else {
        upstream.push(session, request, &[arguments]);
    }
    record_leader_state(
        &mut core.clients,
        session,
        &mut upstream,
        command,
        arguments,
    );
    session.upstream = Some(upstream);
    Flow::Go
}

/// Queues MULTI, the session's queued commands and `exec` as one request.
fn push_transaction(
    core: &Core,
    session: &mut Session,
    upstream: &mut Upstream,
    request: Request,
    exec: &[&[u8]],
) {
    let transaction = session.transaction.take().unwrap_or_default();
    let session_changes = SessionChanges::of(
        core.execution.registry(),
        core.shard.keyspace().databases_count(),
        session,
        &transaction,
    );
    // The transaction may or may not run, so assume that it can enable tracking but not
    // disable it.
    upstream.is_tracking |= queued_in(core.execution.registry(), &transaction)
        .any(|queued| queued.full_name == "client|tracking");
    let mut queued: Vec<Vec<&[u8]>> = transaction
        .commands
        .iter()
        .map(|arguments| arguments.iter().map(AsRef::as_ref).collect())
        .collect();
    if transaction.is_broken {
        // An arity error aborts the transaction at the leader as well.
        queued = vec![vec![b"GET"]];
    }
    let mut commands: Vec<&[&[u8]]> = vec![&[b"MULTI"]];
    commands.extend(queued.iter().map(Vec::as_slice));
    commands.push(exec);
    upstream.push(session, request, &commands);
    upstream.mark_exec_watched();
    upstream.describe_exec(session_changes, transaction.is_broken);
}

/// Starts to connect a session to the leader. Returns `None` once commands can be queued on the
/// connection. Otherwise the current command has been parked or refused.
pub(super) fn connect(core: &mut Core, session: &mut Session) -> Option<Flow> {
    let mut upstream = session.upstream.take().unwrap_or_default();
    let connectivity = try_connect(&core.shard, session, &mut upstream);
    session.upstream = Some(upstream);
    match connectivity {
        Connectivity::Ready => None,
        Connectivity::Wait(backoff) => {
            core.clients.park(session.id);
            if let Some(backoff) = backoff {
                session.wake_in(backoff);
            }
            Some(Flow::Park)
        }
        Connectivity::NoLeader => Some(refuse_without_leader(core, session)),
    }
}

/// Whether commands can be queued for the leader.
pub(super) enum Connectivity {
    Ready,
    /// Wait until another leader is known, or for at most this long.
    Wait(Option<Duration>),
    /// No leader was found in time.
    NoLeader,
}

/// Like [`connect`], but leaves it to the caller to park or refuse the command.
pub(super) fn try_connect(
    shard: &Shard,
    session: &Session,
    upstream: &mut Upstream,
) -> Connectivity {
    if upstream.is_connected() {
        return Connectivity::Ready;
    }
    let leader = shard.replication().live_leader().map(|(id, _)| *id);
    let backoff = leader.and_then(|leader| upstream.backoff_for(leader));
    if let Some(leader) = leader
        && backoff.is_none()
    {
        let (done, connecting) = oneshot::channel();
        shard
            .raft()
            .connect_client(leader, Introduction::of(session), |connected| {
                // The session may have closed meanwhile.
                drop(done.send(connected));
            });
        upstream.open(leader, connecting);
        return Connectivity::Ready;
    }
    let waited = upstream.waiting_since.get_or_insert_with(Instant::now);
    if waited.elapsed() >= LEADER_WAIT_MAX
        || shard.replication().leaderless_for() >= LEADER_WAIT_MAX
    {
        return Connectivity::NoLeader;
    }
    Connectivity::Wait(backoff)
}

fn refuse_without_leader(core: &mut Core, session: &mut Session) -> Flow {
    if let Some(upstream) = &mut session.upstream {
        upstream.waiting_since = None;
    }
    dispatch::refuse(core, session, &Refusal::NoLeader)
}

/// Records the session state that a forwarded command creates at the leader.
fn record_leader_state(
    clients: &mut Clients,
    session: &mut Session,
    upstream: &mut Upstream,
    command: &Registered,
    arguments: &[&[u8]],
) {
    upstream.has_written |= effect_of(command) != Effect::Reads;
    upstream.has_caching_choice &= command.has(Flags::KEEPS_CACHING_CHOICE);
    match command.full_name {
        "watch" => upstream.watch(),
        // Also for OFF, because the leader may refuse it.
        "client|tracking" => upstream.is_tracking = true,
        "client|caching" => upstream.has_caching_choice = true,
        "monitor" => {
            upstream.has_feed = true;
            clients.add_monitor(session); // For the commands that run on this node.
        }
        "sync" | "psync" => {
            upstream.has_feed = true;
            upstream.replica = Some("wait_bgsave");
        }
        _ if command.has(Flags::CHANGES_SUBSCRIPTIONS) => {
            upstream.is_subscribed = true;
            mirror::subscriptions(session, command.full_name, arguments);
        }
        _ => {}
    }
}

/// Whether CLIENT REPLY suppresses the reply to the current command. Consumes a pending SKIP.
pub(crate) const fn take_silence(session: &mut Session) -> bool {
    match session.reply_mode {
        ReplyMode::On | ReplyMode::SkipNext => false,
        ReplyMode::Off => true,
        ReplyMode::Skip => {
            session.reply_mode = ReplyMode::On;
            true
        }
    }
}

/// What a command may have done if its reply is lost.
fn effect_of(command: &Registered) -> Effect {
    if command.has(Flags::RUNS_TRANSACTION) {
        Effect::Transaction
    } else if command.has(Flags::READONLY)
        || command.has(Flags::CHANGES_SUBSCRIPTIONS)
        || command.has(Flags::SAFE_TO_RETRY)
    {
        Effect::Reads
    } else {
        Effect::Writes
    }
}

/// Holds back the local reply that starts at `reply_start` until the leader's earlier replies have
/// arrived.
pub(crate) fn keep_in_order(session: &mut Session, reply_start: usize) {
    let Some(upstream) = &mut session.upstream else {
        return;
    };
    upstream.end_command();
    if !upstream.has_pending() {
        upstream.waiting_since = None;
    }
    if !upstream.has_pending() || session.is_retrying && upstream.has_no_pending_replies() {
        return;
    }
    let reply = Bytes::from(session.out.reply.bytes_from(reply_start).into_owned());
    session.out.reply.truncate(reply_start);
    if !reply.is_empty() {
        upstream.push_local(reply);
    }
}
