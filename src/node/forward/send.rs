//! Sends commands to the leader, and keeps local replies in order with the leader's.

use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_engine::command::Flags;
use tokio::sync::oneshot;

use super::accept::Introduction;
use super::redirect;
use super::route::queued_in;
use crate::client::forwarding::LEADER_WAIT_MAX;
use crate::client::forwarding::mirror::{self, SessionChanges};
use crate::client::forwarding::upstream::{Effect, Upstream, What};
use crate::client::refusal::Refusal;
use crate::client::registry::Registered;
use crate::client::session::{ReplyMode, Session};
use crate::node::core::Core;
use crate::node::exec::dispatch::{self, Flow};

fn refuse(core: &mut Core, session: &mut Session) -> Flow {
    if let Some(upstream) = &mut session.upstream {
        upstream.waits_since = None;
    }
    dispatch::refuse(core, session, &Refusal::NoLeader)
}

/// Finds the leader for a session, and begins to connect. `None` once commands may be pushed.
pub(crate) fn reach(core: &mut Core, session: &mut Session) -> Option<Flow> {
    let mut upstream = session.upstream.take().unwrap_or_default();
    let flow = reach_with(core, session, &mut upstream);
    session.upstream = Some(upstream);
    match flow {
        Reached::Yes => None,
        Reached::Wait(pause) => {
            core.clients.park(session.id);
            if let Some(pause) = pause {
                session.wake_in(pause);
            }
            Some(Flow::Park)
        }
        Reached::No => Some(refuse(core, session)),
    }
}

pub(crate) enum Reached {
    Yes,
    /// Until another leader is known, or this time is over.
    Wait(Option<Duration>),
    No,
}

pub(crate) fn reach_with(core: &mut Core, session: &Session, upstream: &mut Upstream) -> Reached {
    if upstream.is_linked() {
        return Reached::Yes;
    }
    let leader = core.shard.replication().live_leader().map(|(id, _)| *id);
    let pause = leader.and_then(|leader| upstream.pause_before(leader));
    if let Some(leader) = leader
        && pause.is_none()
    {
        let (done, connecting) = oneshot::channel();
        core.shard
            .raft()
            .connect_client(leader, Introduction::of(session), |connected| {
                // The session may have gone meanwhile.
                drop(done.send(connected));
            });
        upstream.open(leader, connecting);
        return Reached::Yes;
    }
    let waited = upstream.waits_since.get_or_insert_with(Instant::now);
    if waited.elapsed() >= LEADER_WAIT_MAX
        || core.shard.replication().leaderless_for() >= LEADER_WAIT_MAX
    {
        return Reached::No;
    }
    Reached::Wait(pause)
}

/// Gives a command to the leader.
pub(super) fn pass(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Flow {
    if let Some(flow) = reach(core, session) {
        if flow != Flow::Park {
            session.transaction = None; // its EXEC was refused
        }
        return flow;
    }
    if let Some(flow) = redirect::introduce_named(core, session, command, arguments) {
        return flow;
    }
    let Some(mut upstream) = session.upstream.take() else {
        return Flow::Park;
    };
    upstream.end_command();
    if !upstream.has_room() || !upstream.retries.is_empty() && !session.is_retrying {
        session.upstream = Some(upstream);
        return Flow::Park; // its own replies wake it
    }
    let announces = command.has(Flags::CHANGES_SUBSCRIPTIONS);
    let what = What::Command {
        effect: effect_of(command),
        may_wait: command.has(Flags::BLOCKING) || command.full_name == "wait",
        is_silent: take_silence(session) && !announces,
    };
    match command.full_name {
        "exec" => {
            let transaction = session.transaction.take().unwrap_or_default();
            let aftermath = SessionChanges::of(
                core.execution.registry(),
                core.shard.keyspace().databases_count(),
                session,
                &transaction,
            );
            // Whether it runs is not known yet: so it may begin to track, and does not end that.
            upstream.tracks |=
                queued_in(core, &transaction).any(|queued| queued.full_name == "client|tracking");
            let mut queued: Vec<Vec<&[u8]>> = transaction
                .commands
                .iter()
                .map(|words| words.iter().map(AsRef::as_ref).collect())
                .collect();
            if transaction.is_broken {
                queued = vec![vec![b"GET"]]; // lacks its key, and so breaks the transaction there as well
            }
            let mut commands: Vec<&[&[u8]]> = vec![&[b"MULTI"]];
            commands.extend(queued.iter().map(Vec::as_slice));
            commands.push(arguments);
            upstream.push(session, what, &commands);
            upstream.ends_watch();
            upstream.executes(aftermath, transaction.is_broken);
        }
        _ => upstream.push(session, what, &[arguments]),
    }
    note_passed(core, session, &mut upstream, command, arguments);
    session.upstream = Some(upstream);
    Flow::Go
}

/// Remembers what a command leaves behind at the leader.
fn note_passed(
    core: &mut Core,
    session: &mut Session,
    upstream: &mut Upstream,
    command: &Registered,
    arguments: &[&[u8]],
) {
    upstream.has_written |= effect_of(command) != Effect::Reads;
    upstream.has_chosen &= command.has(Flags::KEEPS_CACHING_CHOICE);
    match command.full_name {
        "watch" => upstream.watch(),
        // Also for OFF, which may be refused.
        "client|tracking" => upstream.tracks = true,
        "client|caching" => upstream.has_chosen = true,
        "monitor" => {
            upstream.is_fed = true;
            core.clients.add_monitor(session); // which shows what is executed here
        }
        "sync" | "psync" => {
            upstream.is_fed = true;
            upstream.replica = Some("wait_bgsave");
        }
        _ if command.has(Flags::CHANGES_SUBSCRIPTIONS) => {
            upstream.is_subscribed = true;
            mirror::subscriptions(session, command.full_name, arguments);
        }
        _ => {}
    }
}

/// Whether the client wants no reply to the command that is being passed on.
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

/// What a command may have done when no reply to it came.
fn effect_of(command: &Registered) -> Effect {
    let only_looks = command.has(Flags::READONLY)
        || command.has(Flags::CHANGES_SUBSCRIPTIONS)
        || command.has(Flags::SAFE_TO_RETRY);
    match command.full_name {
        "exec" => Effect::Executes,
        _ if only_looks => Effect::Reads,
        _ => Effect::Writes,
    }
}

/// Keeps what was written from `reply_start` on until the replies before it have come from the leader.
pub(crate) fn keep_in_order(session: &mut Session, reply_start: usize) {
    let Some(upstream) = &mut session.upstream else {
        return;
    };
    upstream.end_command();
    if !upstream.has_pending() {
        upstream.waits_since = None;
    }
    if !upstream.has_pending() || session.is_retrying && upstream.has_nothing_owed() {
        return;
    }
    let reply = Bytes::from(session.out.reply.bytes_from(reply_start).into_owned());
    session.out.reply.truncate(reply_start);
    if !reply.is_empty() {
        upstream.push_local(reply);
    }
}
