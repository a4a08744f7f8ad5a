//! Commands that cannot start yet. See "Waiting commands" in `docs/internals/invariants.md`.
//!
//! [`park`] records why a command waits, and arranges that its session is woken. The command stays
//! in its connection's input or among its retries, and is dispatched again from the first step.
//! That step is [`stop_if_abandoned`], the only place that decides whether it may still start.

use holdfast_engine::command::Flags;
use holdfast_wal::mutants::{Mutant, has};
use tracing::info;

use crate::client::blocked_timeout;
use crate::client::registry::Found;
use crate::client::requests::Wait;
use crate::client::session::{ReplyMode, Session};
use crate::node::core::Core;
use crate::node::exec::flow::Flow;
use crate::node::features;
use crate::node::listeners::Listening;
use crate::platform::rare::Rare;
use crate::raft_group::read_index;

/// Makes the session's current command wait.
#[cold]
pub(crate) fn park(core: &mut Core, session: &mut Session, wait: Wait) -> Flow {
    session.requests.current_mut().park(wait);
    // For a Sentinel client, the leader changes only when it hears of that.
    if matches!(wait, Wait::SentinelHold(_)) {
        assert!(
            !session.is_forwarded(),
            "only a client's own node holds it for Sentinel"
        );
        Rare::SentinelHold.note();
        overtake(session);
    }
    wake_after(core, session, wait);
    Flow::Park
}

/// Parks the command if the leader has yet to answer earlier requests of its session.
pub(crate) fn for_replies(session: &mut Session) -> Option<Flow> {
    session.requests.awaits_replies().then(|| {
        session.requests.current_mut().park(Wait::Replies);
        Flow::Park
    })
}

/// Arranges that the session is woken when the wait may be over.
pub(crate) fn wake_after(core: &mut Core, session: &Session, wait: Wait) {
    match wait {
        // Its link wakes it, the pause that has counted it, or its read.
        Wait::Replies | Wait::Pause | Wait::Volumes => {}
        Wait::SentinelHold(remaining) | Wait::Moment(remaining) => session.wake_in(remaining),
        Wait::Migration => features::migrating_keys_mut(core).add_waiting(session.id),
        Wait::Applied(end) => read_index::wait_for(&mut core.group, end, session.id),
        Wait::Leader(Some(backoff)) => {
            core.clients.park(session.id);
            session.wake_in(backoff);
        }
        // Each commit, leader change and cron tick wakes it, as does the end of its wait.
        Wait::Reload
        | Wait::Login
        | Wait::Slots
        | Wait::Transfer
        | Wait::Capacity
        | Wait::File
        | Wait::Lease
        | Wait::Outcome
        | Wait::Expiry
        | Wait::Index
        | Wait::Leader(None) => core.clients.park(session.id),
    }
}

/// Notes that a term has a leader. If it is a new one, every command that has reached this host and
/// has not started has now waited across a leader change. That includes the first leader after a start,
/// to which clients may have gone while this node knew none.
pub(crate) fn on_leader(core: &mut Core, term: u64) {
    if core.clients.note_led_term(term) && !core.config.cluster.is_empty() {
        core.clients.sessions_mut().iter_mut().for_each(overtake);
        if let Some(listening) = &mut core.listening {
            listening.note_backlog();
        }
    }
}

/// Whether the connection that was just accepted has been in a listen queue since a leader change.
pub(crate) fn take_from_backlog(core: &mut Core) -> bool {
    let listening = core.listening.as_mut();
    listening.is_some_and(Listening::take_from_backlog)
}

/// Marks the session's commands that have arrived as having waited across a leader change.
pub(crate) fn overtake(session: &mut Session) {
    // Only a client's own node sees it go.
    if session.is_forwarded() || session.origin.is_internal() {
        return;
    }
    let bytes = session.unexecuted_bytes();
    if bytes > 0 || may_retry(session) {
        session.requests.overtaken_end = Some(session.usage.consumed_bytes() + bytes);
    }
}

/// Forgets a leader change once all commands that waited across it have been answered.
#[inline]
pub(crate) fn forget_past_change(session: &mut Session) {
    if session.requests.overtaken_end.is_none() {
        return;
    }
    // With TLS, less input arrives than the socket had counted.
    if !has_overtaken_input(session) || session.unexecuted_bytes() == 0 {
        session.requests.overtaken_end = may_retry(session).then_some(0);
    }
}

fn has_overtaken_input(session: &Session) -> bool {
    let end = session.requests.overtaken_end;
    end.is_some_and(|end| session.usage.consumed_bytes() < end)
}

/// Whether a command that has left the input may be dispatched again.
fn may_retry(session: &Session) -> bool {
    session.blocked.is_some() || session.requests.has_forwarded()
}

/// Whether the connection is read further ahead than usual. A close shows only once all input
/// before it has left the client's host.
pub(crate) fn reads_ahead(session: &Session) -> bool {
    matches!(
        session.requests.wait(),
        Some(Wait::Transfer | Wait::Lease | Wait::Outcome)
    ) || has_overtaken_input(session)
}

/// Whether the parked command may wait forever, and therefore ends with its client.
pub(crate) fn ends_with_client(session: &Session) -> bool {
    session.requests.wait() == Some(Wait::Pause)
}

/// Ends the session if this command must not start because its client has gone. Nothing behind the
/// command runs either.
#[inline]
pub(crate) fn stop_if_abandoned(
    core: &Core,
    session: &mut Session,
    line: &[&[u8]],
) -> Option<Flow> {
    let requests = &session.requests;
    let has_waited = requests.current().is_some()
        || requests.overtaken_end.is_some()
        || requests.has_left_without_leader;
    (has_waited && is_abandoned(core, session, line)).then(|| abandon(session))
}

#[cold]
fn is_abandoned(core: &Core, session: &mut Session, line: &[&[u8]]) -> bool {
    let leaderless_since = session
        .requests
        .current()
        .and_then(|it| it.leaderless_since);
    session.requests.has_left_without_leader |= session.has_hung_up && leaderless_since.is_some();
    // With a leader, this command would have blocked, and ended with its client.
    let would_have_blocked = session.requests.has_left_without_leader
        && session.transaction.is_none()
        && blocked_timeout::is_present(line);
    would_have_blocked
        || ends_with_client(session) && session.has_left()
        || may_be_resent(core, session, line) && session.has_gone()
}

/// Whether a client that has gone may have sent this command to the new leader.
fn may_be_resent(core: &Core, session: &Session, line: &[&[u8]]) -> bool {
    if has(Mutant::AbandonedCommandRuns) {
        return false;
    }
    let is_overtaken = match session.requests.is_retrying() {
        true => session.requests.overtaken_end.is_some(),
        false => has_overtaken_input(session),
    };
    // These do no harm, and may lead up to CLIENT REPLY OFF.
    let only_sets_up = || match core.execution.registry().find(line) {
        Found::Command(command) => {
            command.has(Flags::CHANGES_CONNECTION) || command.has(Flags::SETS_UP_SESSION)
        }
        Found::UnknownCommand | Found::UnknownSubcommand(_) => false,
    };
    is_overtaken && session.reply_mode == ReplyMode::On && !only_sets_up()
}

#[cold]
fn abandon(session: &mut Session) -> Flow {
    // A client that has only half-closed gets the replies to its earlier commands.
    if let Some(flow) = for_replies(session) {
        return flow;
    }
    session.requests.discard_forwarded();
    if session.requests.overtaken_end.is_some() {
        Rare::AbandonedCommandDropped.note();
        info!(
            id = session.id.0,
            waited_for = ?session.requests.wait(),
            "dropped the waiting commands of a client that left during a leader change"
        );
    }
    session.close_after_replies();
    Flow::Stop
}
