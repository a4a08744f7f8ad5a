//! Makes a command on a follower see every acknowledged write. The session asks the leader for its
//! read index (RAFT INDEX), and runs the command once this node has applied that far. This works
//! with a leader of any release, but does not tell its time.

use holdfast_engine::command::Routing;

use super::send::connect;
use crate::client::forwarding::upstream::Request;
use crate::client::refusal::Refusal;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::client::session::wait::Wait;
use crate::node::core::Core;
use crate::node::exec::dispatch::{self, Flow};
use crate::node::exec::hiding;
use crate::node::waiting;
use crate::raft_group::{purges, read_index};

/// Whether a local command must see every acknowledged write: an export, a node-local purge,
/// or a DEBUG subcommand that inspects a key.
pub(super) fn needs_read_index(core: &Core, command: &Registered, arguments: &[&[u8]]) -> bool {
    let inspects_key = |subcommand: &&[u8]| {
        [&b"digest-value"[..], b"object", b"listpack", b"htstats-key"]
            .iter()
            .any(|name| name.eq_ignore_ascii_case(subcommand))
    };
    match command.rules.routing {
        Routing::AtReadIndex => true,
        Routing::Purges => !purges::are_logged(&core.group),
        Routing::Debugs => arguments.get(1).is_some_and(inspects_key),
        _ => false,
    }
}

/// Whether the session has forwarded a write that this node may not have applied yet.
pub(super) fn has_written(session: &Session) -> bool {
    let upstream = session.upstream.as_ref();
    upstream.is_some_and(|upstream| upstream.has_written && upstream.is_connected())
}

/// Makes a local command wait for the session's own writes. If the read index is unavailable, the
/// command runs anyway.
pub(super) fn read_own_writes(
    core: &mut Core,
    session: &mut Session,
    has_pending: bool,
) -> Option<Flow> {
    fail_if_stalled(core, session);
    if let Some(upstream) = &mut session.upstream
        && matches!(upstream.read_index, Some(Err(_)))
    {
        upstream.read_index = None;
        upstream.has_written = false;
        return None;
    }
    let flow = read_at_index(core, session, has_pending);
    if flow.is_none()
        && let Some(upstream) = &mut session.upstream
    {
        upstream.has_written = false;
    }
    flow
}

/// Parks a read until this node has applied the leader's read index. Returns `None` once the read
/// can run.
pub(super) fn read_at_index(
    core: &mut Core,
    session: &mut Session,
    has_pending: bool,
) -> Option<Flow> {
    fail_if_stalled(core, session);
    let end = session.upstream.as_mut().and_then(|upstream| {
        upstream
            .read_index
            .take()
            .filter(|_| upstream.awaits_read_index)
    });
    match end {
        Some(Ok(end)) if core.group.replication().applied_end() >= end => {
            hiding::update(core);
            return None;
        }
        Some(Ok(end)) => {
            if let Some(upstream) = &mut session.upstream {
                upstream.read_index = Some(Ok(end));
            }
            return Some(waiting::park(core, session, Wait::Applied(end)));
        }
        Some(Err(error)) => {
            session.out.reply.raw(&error);
            return Some(dispatch::finish(
                core,
                session,
                session.out.len() - error.len(),
                0,
            ));
        }
        None => {}
    }
    if has_pending {
        return Some(waiting::for_replies(session));
    }
    if let Some(flow) = connect(core, session) {
        return Some(flow);
    }
    if let Some(mut upstream) = session.upstream.take() {
        upstream.push(
            session.settings(),
            Request::ReadIndex,
            &[&[b"RAFT", b"INDEX"]],
        );
        upstream.awaits_read_index = true;
        session.upstream = Some(upstream);
    }
    Some(waiting::for_replies(session))
}

/// Fails a read whose entries will not arrive: there is no leader, or this node has stopped
/// applying the log.
fn fail_if_stalled(core: &Core, session: &mut Session) {
    let group = &core.group;
    let Some(upstream) = &mut session.upstream else {
        return;
    };
    if !matches!(upstream.read_index, Some(Ok(end)) if group.replication().applied_end() < end) {
        return;
    }
    let refusal = if group.has_lacked_leader_for(core.config.forwarding.leader_wait) {
        Refusal::NoLeader
    } else if read_index::is_stalled(group) {
        Refusal::Loading
    } else {
        return;
    };
    upstream.read_index = Some(Err(format!("-{refusal}\r\n").into_bytes()));
}
