//! What becomes of this node's sessions when it stops leading. See "Unknown outcomes" in
//! `docs/internals/invariants.md`.

use bytes::BytesMut;
use holdfast_resp::encode_command;

use super::resume;
use super::send::take_silence;
use crate::client::Clients;
use crate::client::forwarding::frame::FrameKind;
use crate::client::forwarding::trunk::Message;
use crate::client::session::{Closing, Session, SessionId};
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::node::push::sentinel;

const UNBLOCKED: &str = "UNBLOCKED this node is no longer the leader; the command had no effect";

/// Sends the clients on trunks back to their followers. It must precede anything that answers or
/// fails a command, since the log, and not this node, has the last word on theirs.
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
        let Some(on_trunk) = session.on_trunk() else {
            continue;
        };
        if session.out.is_holding() || runs_script {
            on_trunk.journal.channel().reset();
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

/// Sends back the clients on trunks that were blocked when this node stepped down, and have been
/// answered since. Until then they get no messages.
pub(crate) fn return_unblocked(core: &mut Core) {
    let leading_term = core.group.leading_term();
    for session in core.clients.sessions_mut().iter_mut() {
        let is_idle = session.blocked.is_none() && !session.out.is_holding();
        if session.is_stale_forwarded(leading_term) && is_idle && session.closing == Closing::No {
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

/// Moves the commands that are blocked on data to the next leader, unless their clients are being
/// closed.
pub(crate) fn move_blocked(core: &mut Core) {
    for id in blocking::waiting_for_data(core) {
        match core.clients.sessions().get(id) {
            Some(session) if session.closing == Closing::No => move_blocked_command(core, id),
            Some(session) if !session.is_forwarded() => {
                blocking::unblock_with_error(core, id, UNBLOCKED);
            }
            _ => {}
        }
    }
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
            let is_silent = take_silence(&mut session);
            let upstream = session.upstream.get_or_insert_default();
            upstream.retry_blocked(command, is_silent);
        }
        None => {}
    }
    session.wake();
    core.clients.sessions_mut().put_back(session);
}

/// Closes every session that holds a reply whose outcome this node will never learn, every subscriber
/// that loses a held message, and every monitor.
pub(crate) fn release_sessions(clients: &mut Clients) {
    clients.forget_waiters();
    for id in clients.sessions().ids() {
        let Some(mut session) = clients.sessions_mut().take(id) else {
            continue;
        };
        // Held invalidations are dropped without harm, but a follower counts on every frame.
        let needs_all = session.is_forwarded() || sentinel::needs_leaders_messages(&session);
        if session.out.holds_replies() || session.out.is_holding() && needs_all {
            session.io.set_refuses_input(session.closing == Closing::No);
            session.close_after_replies();
        }
        session.out.fail_held();
        let listens = sentinel::is_subscribed_elsewhere(&session);
        let is_dedicated = session.is_forwarded() && session.on_trunk().is_none();
        if session.is_monitor || listens && is_dedicated {
            session.close_after_replies();
        }
        session.wake();
        clients.sessions_mut().put_back(session);
    }
}
