//! The leader admission check: a follower computes a reply itself, but holds it until the leader
//! confirms (RAFT ADMITS) that it would accept the command. The leader may be busy with a script or
//! out of memory. If the leader never answers, the local reply stands.

use bytes::Bytes;
use holdfast_engine::Caller;
use holdfast_engine::command::Flags;

use super::scripts::{self, Stage};
use super::send::{connect, open_link, take_silence};
use crate::client::forwarding::upstream::Request;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::dispatch::Flow;
use crate::node::exec::{call, transaction};

/// A PING with a longer message is answered locally: thousands of replies may wait for the leader.
const PING_BYTES_MAX: usize = 1024;

/// Queues a command of a transaction, subject to the leader's admission check.
pub(super) fn queue(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<Flow> {
    if command.has(Flags::LOCAL) || core.group.replication().live_leader().is_none() {
        return None;
    }
    if let Some(flow) = connect(core, session) {
        return Some(flow);
    }
    if let Some(mut upstream) = session.upstream.take() {
        scripts::send_ahead(core, session, &mut upstream, arguments, Stage::Queued);
        session.upstream = Some(upstream);
    }
    let reply_start = session.out.reply.len();
    transaction::queue(core, session, command, arguments);
    Some(request_admission(session, command, reply_start))
}

/// PING shows whether commands are being served, so a session that is connected to the leader asks
/// there.
pub(super) fn ping(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<Flow> {
    let upstream = session.upstream.as_ref()?;
    let is_short = arguments.iter().all(|word| word.len() <= PING_BYTES_MAX);
    let may_ask = upstream.is_connected() && is_short && session.subscriptions.is_empty();
    may_ask.then(|| run_and_check(core, session, command, arguments))
}

/// A client that selects a database is about to use it. Connecting before the reply keeps its first
/// command from being overtaken by later commands of other clients.
pub(super) fn select(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<Flow> {
    let mut upstream = session.upstream.take().unwrap_or_default();
    let has_connected = !upstream.is_connected() && open_link(core, session, &mut upstream).is_ok();
    session.upstream = Some(upstream);
    has_connected.then(|| run_and_check(core, session, command, arguments))
}

/// Runs a command locally, and holds its reply for the admission check.
fn run_and_check(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Flow {
    let reply_start = session.out.reply.len();
    call::call(core, session, command, arguments, Caller::default());
    session.end_caching_choice(command);
    request_admission(session, command, reply_start)
}

/// Holds the reply that starts at `reply_start` until the leader has answered. An error from the
/// leader replaces it.
fn request_admission(session: &mut Session, command: &Registered, reply_start: usize) -> Flow {
    let reply = Bytes::from(session.out.reply.bytes_from(reply_start).into_owned());
    session.out.reply.truncate(reply_start);
    let is_silent = take_silence(session);
    let request = Request::Admission { reply, is_silent };
    let name = command.full_name.as_bytes();
    if let Some(mut upstream) = session.upstream.take() {
        upstream.push(session.settings(), request, &[&[b"RAFT", b"ADMITS", name]]);
        session.upstream = Some(upstream);
    }
    Flow::Go
}
