//! Dispatches the commands again that no leader has executed, once `resume` has moved their session.

use super::resume;
use crate::client::blocked_timeout;
use crate::client::requests::{Retry, Returned};
use crate::client::session::{Closing, ReplyMode, Session};
use crate::node::core::Core;
use crate::node::exec::flow::Flow;
use crate::node::routing::dispatch;
use crate::platform::clock;

/// Brings the session up to date at the leader. Returns whether its next command may run.
pub(crate) fn run_pending(core: &mut Core, session: &mut Session) -> bool {
    resume::move_to_leader(core, session);
    // A client that has gone while it was blocked must not take an element.
    if session.has_hung_up && session.waits_for_keys() {
        return false;
    }
    while session.blocked.is_none() && session.closing == Closing::No {
        match session.requests.returned.pop_front() {
            None => return true,
            Some(Returned::Answered(reply)) => send_local(session, &reply),
            Some(Returned::Command(mut command)) => {
                if retry(core, session, &mut command) == Flow::Park {
                    let parked = Returned::Command(command);
                    session.requests.returned.push_front(parked);
                    break;
                }
            }
        }
    }
    false
}

pub(super) fn send_local(session: &mut Session, reply: &[u8]) {
    let before = session.out.reply.len();
    session.out.reply.raw(reply);
    session.keep_in_order(before);
    session.out.finish(0, 0);
}

fn retry(core: &mut Core, session: &mut Session, retried: &mut Retry) -> Flow {
    session.requests.current_mut().is_retry = true;
    let open = std::mem::replace(&mut session.transaction, retried.transaction.take());
    let mode = session.reply_mode;
    session.reply_mode = if retried.is_silent {
        ReplyMode::Off
    } else {
        ReplyMode::On
    };
    let reduced = retried.blocked_since.map(|since| {
        let mut command = retried.command.clone();
        blocked_timeout::reduce(&mut command, clock::elapsed(since));
        command
    });
    let command = reduced.as_ref().unwrap_or(&retried.command);
    let arguments: Vec<&[u8]> = command.iter().map(AsRef::as_ref).collect();
    let flow = dispatch::dispatch(core, session, &arguments);
    assert!(
        flow != Flow::Park || session.requests.wait().is_some(),
        "a retry is parked without a reason"
    );
    session.reply_mode = match mode {
        // The command now blocks on this node, and its reply must still be suppressed.
        ReplyMode::On if retried.is_silent && session.blocked.is_some() => ReplyMode::Skip,
        mode => mode,
    };
    retried.transaction = std::mem::replace(&mut session.transaction, open);
    flow
}

/// Wakes the sessions that wait for a leader, so that they can check their timeouts. Cron calls
/// this several times a second.
pub(crate) fn wake_waiting(core: &mut Core) {
    core.clients.wake_parked_later();
    for id in core.group.read_index_waits_mut().take_all() {
        core.clients.wake_later(id);
    }
    core.clients.wake_pending();
}
