//! Moves a session's watches, subscriptions and tracking from one leader to the next. See "Moving a
//! session" in `docs/internals/invariants.md`.
//!
//! A node that steps down hands this state back to the client's node, which may be itself. That node
//! gives it to the next leader, which may be itself too, before any further command.

use std::collections::HashSet;
use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::CommandError;
use holdfast_engine::keyspace::DatabaseIndex;

use super::send::{self, Connectivity};
use super::step_down;
use crate::client::acl::users::must_close;
use crate::client::forwarding::frame::FrameKind;
use crate::client::forwarding::handback::{Handback, Position, Resumption, SessionUpdate};
use crate::client::requests::Wait;
use crate::client::session::{Session, SessionId, Subscriptions};
use crate::node::admission::waiting;
use crate::node::cluster::introduction::passwords_digest;
use crate::node::core::Core;
use crate::node::features::{end_foreign_subscriptions, foreign_slot};
use crate::node::push::tracking;
use crate::node::routing::briefing;
use crate::node::{features, push};
use crate::platform::rare::Rare;
use crate::raft_group::watch;

// ---- the former leader -------------------------------------------------------------------------

/// Notes where the messages of the forwarded clients end. Called as this node steps down.
pub(super) fn note_end_of_forwarded(core: &Core) {
    let (end, targets) = (end_of_messages(core), redirect_targets(core));
    for session in core.clients.sessions().iter() {
        if let Some(forwarded) = session.forwarded()
            && forwarded.term == core.group.replication().term()
        {
            forwarded.end.set(end);
            let is_target = targets.contains(&session.id);
            forwarded.is_redirect_target.set(is_target);
        }
    }
}

/// Sends a forwarded session's state to its follower.
pub(super) fn send_handback(session: &mut Session) {
    let Some(forwarded) = session.forwarded() else {
        return;
    };
    let handback = Handback {
        position: forwarded.end.get(),
        tracking: session.tracking.as_deref().cloned(),
        is_redirect_target: forwarded.is_redirect_target.get(),
    };
    let json = serde_json::to_vec(&handback).expect("numbers and strings always serialize");
    session.out.reply.raw(&json);
    session.out.finish_as(FrameKind::Handback, 0, 0);
}

/// Makes this node's own clients ready for the next leader. They move there once they hold no output.
pub(crate) fn detach_own(core: &mut Core) {
    // The script could publish after the position that is handed back.
    assert!(
        !core.execution.scripts().is_busy(),
        "sessions are handed back while a script runs"
    );
    let (position, targets) = (end_of_messages(core), redirect_targets(core));
    briefing::expire(core, Duration::ZERO);
    for id in core.clients.sessions().ids() {
        let Some(mut session) = core.clients.sessions_mut().take(id) else {
            continue;
        };
        // Some have not arrived from the previous leader yet.
        let upstream = session.upstream.as_ref();
        let is_elsewhere = upstream
            .is_some_and(|it| it.link.is_some() || it.detached_since.is_some() || it.watches());
        if !is_elsewhere && !session.is_forwarded() {
            let handback = Handback {
                position,
                tracking: session.tracking.as_deref().cloned(),
                is_redirect_target: targets.contains(&id),
            };
            detach(core, &mut session, handback);
        }
        core.clients.sessions_mut().put_back(session);
    }
    // What is left belongs to this term. EXEC must fail even if this node leads again by then.
    core.group.watches_mut().fail_all();
}

fn detach(core: &mut Core, session: &mut Session, handback: Handback) {
    let watched = watch::take(&mut core.group, session);
    let listens = features::is_subscribed_elsewhere(session);
    let caches = handback.tracking.is_some() || handback.is_redirect_target;
    if watched.is_empty() && !listens && !caches {
        return;
    }
    tracking::end_tracking(core, session);
    let mut upstream = session.upstream.take().unwrap_or_default();
    upstream.watched = watched;
    if listens {
        let pubsub = core.clients.pubsub_mut();
        pubsub.forget(session.id, &session.subscriptions);
        upstream.is_subscribed = true;
    }
    upstream.on_handback(handback);
    upstream.prepare_resumption(core, session);
    session.upstream = Some(upstream);
    session.wake();
}

fn end_of_messages(core: &Core) -> Position {
    let mut position = core.clients.backlog().end();
    position.is_final = !core.group.raft().leads_in(core.group.replication().term());
    position
}

fn redirect_targets(core: &Core) -> HashSet<SessionId> {
    let sessions = core.clients.sessions().iter();
    sessions
        .filter_map(|session| session.tracking.as_ref()?.redirect)
        .collect()
}

// ---- the client's node -------------------------------------------------------------------------

/// Gives the leader the session's state, if no leader has it. A client that expects messages is
/// closed if its node finds no leader in time, so that it can try another node.
pub(super) fn move_to_leader(core: &mut Core, session: &mut Session) {
    // What the next leader sends would be lost with the held output.
    if step_down::awaits_outcome(core, session) {
        return;
    }
    let Some(upstream) = session.upstream.as_mut().filter(|it| it.link.is_none()) else {
        return;
    };
    let mut since = upstream.detached_since;
    if core.group.is_leading() && (since.is_some() || upstream.watches()) {
        let resumption = upstream.take_resumption(&session.subscriptions);
        if resume(core, session, resumption).is_err() {
            session.close_after_replies();
        }
        push::deliver_pending(core, session);
        end_foreign_subscriptions(core, session);
        core.clients.wake_pending();
    } else if since.is_some() {
        let gets_messages = upstream.gets_messages();
        if upstream.is_subscribed {
            // Sentinel's channels may have been served here, and now move with the others.
            let pubsub = core.clients.pubsub_mut();
            pubsub.forget(session.id, &session.subscriptions);
        }
        match send::try_connect(core, session, &mut since) {
            Connectivity::Ready => {}
            Connectivity::Wait(backoff) => {
                waiting::wake_after(core, session, Wait::Leader(backoff));
            }
            Connectivity::NoLeader if gets_messages => session.close_after_replies(),
            // The watch moves with the next command, which gets a wait of its own.
            Connectivity::NoLeader => {
                session.upstream.get_or_insert_default().detached_since = None;
            }
        }
    }
}

// ---- the next leader ---------------------------------------------------------------------------

/// Runs RAFT SESSION.
///
/// # Errors
/// The sender is not a follower, or the session cannot continue as it asks.
pub(crate) fn update(
    core: &mut Core,
    session: &mut Session,
    json: &[u8],
) -> Result<(), CommandError> {
    if !session.is_forwarded() {
        return Err(refused("only followers send RAFT SESSION"));
    }
    match serde_json::from_slice(json).map_err(|_| CommandError::Syntax)? {
        SessionUpdate::Resume(resumption) => {
            // Their end would have to be announced before this command's reply.
            let mut channels = resumption.shard_channels.iter();
            if channels.any(|it| foreign_slot(core, it).is_some()) {
                return Err(refused("a shard channel of the session has moved"));
            }
            resume(core, session, *resumption)
        }
        SessionUpdate::Login(name, passwords) => {
            let user = core.clients.users().named(&name);
            let user = user.filter(|_| passwords == passwords_digest(core, &name));
            session.user = Rc::clone(user.ok_or_else(|| refused("the user has changed"))?);
            Ok(())
        }
    }
}

/// Continues a running session on this leader. Its missed messages follow the current reply.
fn resume(core: &mut Core, session: &mut Session, state: Resumption) -> Result<(), CommandError> {
    core.clients.pubsub_mut().forget_expected(session.id);
    for (database, key, since) in state.watched {
        if foreign_slot(core, &key).is_some() {
            core.group.watches_mut().fail(session.id);
        }
        watch::resume(
            &mut core.group,
            session,
            (DatabaseIndex(database), key),
            since,
        );
    }
    let wanted = Subscriptions::from([state.channels, state.patterns, state.shard_channels]);
    if !wanted.is_empty() {
        if must_close(&session.user, &wanted, std::slice::from_ref(&session.user)) {
            return Err(refused(
                "the user may no longer use a channel of the session",
            ));
        }
        let missed = match &state.handback {
            Some(handback) => core.clients.backlog().since(handback.position, &wanted),
            None => Some(Vec::new()),
        };
        let Some(missed) = missed else {
            Rare::SubscriberRefused.note();
            return Err(refused("the session may have missed a message"));
        };
        core.clients.pubsub_mut().register(session.id, &wanted);
        session.subscriptions = wanted;
        for message in missed {
            Rare::MessageFromBacklog.note();
            push::deliver(core, session.id, message);
        }
    }
    if let Some(handback) = state.handback {
        tracking::resume(core, session, handback);
    }
    Ok(())
}

fn refused(reason: &str) -> CommandError {
    CommandError::Raft(reason.into())
}
