//! Dispatches commands again that no leader has executed.

use super::send::keep_in_order;
use crate::client::forwarding::LEADER_WAIT_MAX;
use crate::client::forwarding::upstream::{Retry, Upstream};
use crate::client::session::{Closing, ReplyMode, Session};
use crate::node::core::Core;
use crate::node::exec::dispatch::{self, Flow};

/// Dispatches the session's pending retries in order. Returns whether all have been dispatched.
pub(crate) fn run_pending(core: &mut Core, session: &mut Session) -> bool {
    while let Some(next) = session
        .upstream
        .as_mut()
        .and_then(|upstream| upstream.retries.pop_front())
    {
        session.is_retrying = true;
        let rest = retry_one(core, session, next);
        session.is_retrying = false;
        if let Some(rest) = rest {
            if let Some(upstream) = &mut session.upstream {
                upstream.retries.push_front(rest);
            }
            return false;
        }
        if session.blocked.is_some() || session.closing != Closing::No {
            return false;
        }
    }
    true
}

/// Returns the retry if it has to wait.
fn retry_one(core: &mut Core, session: &mut Session, next: Retry) -> Option<Retry> {
    let (command, transaction, is_silent, is_watched) = match next {
        Retry::Local(reply) => {
            let before = session.out.reply.len();
            session.out.reply.raw(&reply);
            keep_in_order(session, before);
            session.out.finish(0, 0);
            return None;
        }
        Retry::Command {
            command,
            transaction,
            is_silent,
            is_watched,
        } => (command, transaction, is_silent, is_watched),
    };
    let open = session.transaction.take();
    session.transaction = transaction;
    if is_watched {
        core.shard.watches_mut().fail(session.id);
    }
    let mode = session.reply_mode;
    session.reply_mode = if is_silent {
        ReplyMode::Off
    } else {
        ReplyMode::On
    };
    let arguments: Vec<&[u8]> = command.iter().map(AsRef::as_ref).collect();
    let flow = dispatch::dispatch(core, session, &arguments);
    session.reply_mode = match mode {
        // The command now blocks on this node, and its reply must still be suppressed.
        ReplyMode::On if is_silent && session.blocked.is_some() => ReplyMode::Skip,
        mode => mode,
    };
    let transaction = std::mem::replace(&mut session.transaction, open);
    (flow == Flow::Park).then_some(Retry::Command {
        command,
        transaction,
        is_silent,
        is_watched,
    })
}

/// Wakes the sessions that wait for a leader, so that they can check their timeouts. Cron calls
/// this several times a second.
pub(crate) fn wake_waiting(core: &mut Core) {
    core.clients.wake_parked_later();
    for id in core.shard.read_index_waits_mut().take_all() {
        core.clients.wake_later(id);
    }
    // A session that only receives push messages must also notice that the leader is gone.
    let is_silent = core.shard.replication().leaderless_for() >= LEADER_WAIT_MAX;
    let is_due = |one: &Upstream| one.has_pending() || is_silent && one.is_connected();
    for session in core.clients.sessions().iter() {
        if session.upstream.as_deref().is_some_and(is_due) {
            session.wake();
        }
    }
    core.clients.wake_pending();
}
