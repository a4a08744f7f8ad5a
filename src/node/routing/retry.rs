//! Dispatches the commands again that no leader has executed, once `resume` has moved their session.

use super::resume;
use super::send::keep_in_order;
use crate::client::blocked_timeout;
use crate::client::forwarding::upstream::{RetriedCommand, Retry, Upstream};
use crate::client::session::{Closing, ReplyMode, Session};
use crate::node::core::Core;
use crate::node::exec::dispatch::{self, Flow};

/// Brings the session up to date at the leader. Returns whether its next command may run.
pub(crate) fn run_pending(core: &mut Core, session: &mut Session) -> bool {
    resume::move_to_leader(core, session);
    if session.closing != Closing::No {
        return false;
    }
    // A client that has gone while it was blocked must not take an element.
    if session.has_hung_up && session.waits_for_keys() {
        return false;
    }
    if let Some(upstream) = &mut session.upstream {
        upstream.has_left_while_waiting |= session.has_hung_up && upstream.waiting_since.is_some();
    }
    while let Some(next) = session
        .upstream
        .as_mut()
        .and_then(|upstream| upstream.retries.pop_front())
    {
        session.progress.begin_retry();
        let rest = match next {
            Retry::Local(reply) => {
                send_local(session, &reply);
                None
            }
            Retry::Command(retried) => retry(core, session, retried),
        };
        session.progress.end_retry();
        if let Some(rest) = rest {
            if let Some(upstream) = &mut session.upstream {
                upstream.retries.push_front(Retry::Command(rest));
            }
            return false;
        }
        if session.blocked.is_some() || session.closing != Closing::No {
            return false;
        }
    }
    session.closing == Closing::No
}

fn send_local(session: &mut Session, reply: &[u8]) {
    let before = session.out.reply.len();
    session.out.reply.raw(reply);
    keep_in_order(session, before);
    session.out.finish(0, 0);
}

/// Returns the command if it has to wait.
fn retry(
    core: &mut Core,
    session: &mut Session,
    mut retried: RetriedCommand,
) -> Option<RetriedCommand> {
    assert!(
        session.blocked.is_none(),
        "a retry overtakes a blocked command"
    );
    let open = std::mem::replace(&mut session.transaction, retried.transaction.take());
    let mode = session.reply_mode;
    session.reply_mode = if retried.is_silent {
        ReplyMode::Off
    } else {
        ReplyMode::On
    };
    let reduced = retried.blocked_since.map(|since| {
        let mut command = retried.command.clone();
        blocked_timeout::reduce(&mut command, since.elapsed());
        command
    });
    let command = reduced.as_ref().unwrap_or(&retried.command);
    let arguments: Vec<&[u8]> = command.iter().map(AsRef::as_ref).collect();
    let flow = dispatch::dispatch(core, session, &arguments);
    assert!(
        flow != Flow::Park || session.waiting.reason.is_some(),
        "a retry is parked without a reason"
    );
    session.reply_mode = match mode {
        // The command now blocks on this node, and its reply must still be suppressed.
        ReplyMode::On if retried.is_silent && session.blocked.is_some() => ReplyMode::Skip,
        mode => mode,
    };
    retried.transaction = std::mem::replace(&mut session.transaction, open);
    (flow == Flow::Park).then_some(retried)
}

/// Wakes the sessions that wait for a leader, so that they can check their timeouts. Cron calls
/// this several times a second.
pub(crate) fn wake_waiting(core: &mut Core) {
    core.clients.wake_parked_later();
    for id in core.group.read_index_waits_mut().take_all() {
        core.clients.wake_later(id);
    }
    // Only its own task supervises a dedicated connection, even one that just receives messages.
    let is_silent = core.group.replication().live_leader().is_none();
    let is_due = |one: &Upstream| one.is_dedicated() && (one.has_pending() || is_silent);
    for session in core.clients.sessions().iter() {
        if session.upstream.as_deref().is_some_and(is_due) {
            session.wake();
        }
    }
    core.clients.wake_pending();
}
