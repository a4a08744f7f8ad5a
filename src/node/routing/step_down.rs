//! What becomes of this node's sessions when it stops leading. See "Unknown outcomes" in
//! `docs/internals/invariants.md`.

use bytes::BytesMut;
use holdfast_resp::encode_command;

use super::send::take_silence;
use super::{resume, retry};
use crate::client::forwarding::frame::FrameKind;
use crate::client::forwarding::trunk::Message;
use crate::client::requests::outcome::{self, Effect, Event, Outcome, State};
use crate::client::requests::{Retry, Returned};
use crate::client::session::{Closing, Session, SessionId};
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::node::features;
use crate::platform::clock;

/// Hands the clients that followers have forwarded back to those followers.
///
/// Call this before anything answers or fails a command. A forwarded write may still commit under the
/// next leader, so its follower must read the outcome from the Raft log, not get it from this node.
pub(crate) fn return_forwarded(core: &mut Core) {
    assert_eq!(
        core.group.leading_term(),
        None,
        "a serving leader retires its trunks"
    );
    resume::note_end_of_forwarded(core);
    for trunk in core.clients.trunks().accepted() {
        Message::Retired.send(&trunk.multiplexer);
    }
    for id in core.clients.sessions().ids() {
        let runs_script = core.execution.scripts().runs_for(id);
        let Some(session) = core.clients.sessions_mut().get_mut(id) else {
            continue;
        };
        let Some(forwarded) = session.forwarded() else {
            continue;
        };
        if session.out.is_holding() || runs_script {
            forwarded.journal.channel().reset();
            session.close_now();
        } else if session.blocked.is_none() && session.closing == Closing::No {
            decline(session);
            session.wake();
        } else {
            let subscriptions = std::mem::take(&mut session.subscriptions);
            core.clients.pubsub_mut().forget(id, &subscriptions);
        }
    }
}

/// Sends back the forwarded clients that were blocked when this node stepped down, and have been
/// answered since. Until then they get no messages.
pub(crate) fn return_unblocked(core: &mut Core) {
    let leading_term = core.group.leading_term();
    let is_due = |session: &&Session| {
        let is_idle = || session.blocked.is_none() && !session.out.is_holding();
        session.is_stale_forwarded(leading_term) && is_idle() && session.closing == Closing::No
    };
    let sessions = core.clients.sessions_mut();
    for id in Vec::from_iter(sessions.iter().filter(is_due).map(|it| it.id)) {
        if let Some(session) = sessions.get_mut(id) {
            decline(session);
            session.wake();
        }
    }
}

/// Tells a follower that this node executes nothing more for a client, and closes the link.
pub(super) fn decline(session: &mut Session) {
    resume::send_handback(session);
    session.out.finish_as(FrameKind::Moved, 0, 0);
    session.closing = Closing::AfterReplies;
}

/// Moves or fails the unfinished requests of all sessions, as `outcome` decides. The held output of
/// this node's own clients waits, until [`end_wait_if_due`] or a new lease.
pub(crate) fn interrupt_sessions(core: &mut Core) {
    core.clients.release_writes(core.group.committed());
    for id in core.clients.sessions().ids() {
        settle(core, id);
    }
}

/// Like [`interrupt_sessions`], but ends the wait of held output at once.
pub(crate) fn settle_sessions(core: &mut Core) {
    end_wait(core);
    for id in core.clients.sessions().ids() {
        settle(core, id);
    }
}

/// Whether the session's output waits for batches of a leadership that has ended. Its further commands
/// wait too, since they must not run if an earlier one fails.
#[inline]
pub(crate) fn awaits_outcome(core: &Core, session: &Session) -> bool {
    may_wait(core, session) && session.out.is_holding()
}

/// Only this node's own clients wait for the outcome. A follower resolves the commands that it has
/// forwarded, and an internal session handles the leader change itself.
#[inline]
fn may_wait(core: &Core, session: &Session) -> bool {
    core.group.replication().undecided_for().is_some()
        && !session.is_forwarded()
        && !session.origin.is_internal()
}

/// Ends that wait once this node knows the outcome of all its batches, or has waited long enough.
pub(crate) fn end_wait_if_due(core: &mut Core) {
    if let Some(waited) = core.group.replication().undecided_for()
        && (!core.group.is_stepping_down() || waited >= core.config.forwarding.leader_wait)
    {
        end_wait(core);
    }
}

/// Answers the writes that have committed, and fails all other held output. It must precede anything
/// that raises the commit sequence past a batch which has not committed.
pub(crate) fn end_wait(core: &mut Core) {
    core.group.replication_mut().end_wait_for_outcome();
    core.clients.release_writes(core.group.committed());
    let sessions = core.clients.sessions().iter();
    let holding = sessions.filter(|it| it.out.is_holding()).map(|it| it.id);
    for id in Vec::from_iter(holding) {
        settle(core, id);
    }
    core.clients.forget_waiters();
}

fn settle(core: &mut Core, id: SessionId) -> Option<()> {
    let session = core.clients.sessions().get(id)?;
    // The next leader cannot continue a MONITOR.
    let is_closing = session.closing != Closing::No || session.is_monitor;
    let queue = queue_of(core, session);
    let event = match may_wait(core, session) {
        true => Event::Interrupted { is_closing },
        false => Event::SteppedDown { is_closing },
    };
    let verdict = outcome::decide(&queue, event);

    let session = core.clients.sessions_mut().get_mut(id)?;
    if verdict.outcomes.first() != Some(&Outcome::Stays) {
        session.out.settle_held(&verdict.outcomes);
    }
    if verdict.closes {
        session.close_after_replies();
    }
    session.wake();
    let is_forwarded = session.is_forwarded();
    for (state, outcome) in queue.into_iter().zip(verdict.outcomes) {
        match (state, outcome.error()) {
            _ if outcome == Outcome::Retried => move_blocked_command(core, id),
            // Its follower sees the link end, and answers the client.
            _ if is_forwarded => {}
            (State::Blocked, Some(error)) => blocking::unblock_with_error(core, id, error),
            (State::Unstarted, Some(error)) => {
                refuse_unstarted(core.clients.sessions_mut().get_mut(id)?, error);
            }
            _ => {}
        }
    }
    Some(())
}

/// Where a session's requests stand. One entry stands for all that have not started.
fn queue_of(core: &Core, session: &Session) -> Vec<State> {
    // Held invalidations are dropped without harm, but a follower counts on every frame.
    let needs_all = session.is_forwarded() || features::needs_leaders_messages(session);
    let held = session.out.held_states().map(|state| match state {
        State::Dispensable if needs_all => State::Held(Effect::None),
        state => state,
    });
    let sent = session.requests.sent.commands();
    let mut queue = Vec::from_iter(held.chain(sent.map(|it| State::Sent(it.effect))));
    if blocking::waits_for_data(core, session) {
        queue.push(State::Blocked);
    } else if session.blocked.is_some() {
        queue.push(State::Working);
    }
    if session.closing == Closing::No {
        queue.push(State::Unstarted);
    }
    queue
}

fn refuse_unstarted(session: &mut Session, error: &str) {
    while let Some(request) = session.requests.returned.pop_front() {
        match request {
            Returned::Command(retry) if retry.is_silent => {}
            Returned::Command(retry) => {
                let unblocked = retry.blocked_since.and(Outcome::Unblocked.error());
                let error = unblocked.unwrap_or(error);
                retry::send_local(session, format!("-{error}\r\n").as_bytes());
            }
            Returned::Answered(reply) => retry::send_local(session, &reply),
        }
    }
    session.io.refuse_input();
}

/// Moves a session's blocked command to the next leader. A forwarded command goes back to its
/// follower.
pub(crate) fn move_blocked_command(core: &mut Core, id: SessionId) {
    let Some(mut session) = core.clients.sessions_mut().take(id) else {
        return;
    };
    match blocking::take_for_retry(core, &mut session) {
        Some(command) if session.is_forwarded() => {
            let mut encoded = BytesMut::new();
            encode_command(&command, &mut encoded);
            session.out.reply.raw(&encoded);
            session.out.finish_as(FrameKind::Changed, 0, 0);
            decline(&mut session);
        }
        Some(command) => {
            let retry = Returned::Command(Retry {
                command,
                transaction: None,
                is_silent: take_silence(&mut session),
                blocked_since: Some(clock::now()),
            });
            session.requests.take_back(std::iter::once(retry));
            // Only a session that has an upstream runs its retries.
            session.upstream.get_or_insert_default();
        }
        None => {}
    }
    session.wake();
    core.clients.sessions_mut().put_back(session);
}
