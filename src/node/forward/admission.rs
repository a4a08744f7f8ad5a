//! Commands that are answered on a node that follows, unless the leader objects: `route` asks here. If no leader has a word on
//! it, the answer stands.

use bytes::Bytes;
use holdfast_engine::Caller;
use holdfast_engine::command::Flags;

use super::send::{reach, take_silence};
use crate::client::forwarding::upstream::What;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::dispatch::Flow;
use crate::node::exec::{call, transaction};

/// Queues a command here. The leader may object: it may be busy, or out of memory.
pub(crate) fn queue(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<Flow> {
    if command.has(Flags::LOCAL) || core.shard.replication().live_leader().is_none() {
        return None;
    }
    if let Some(flow) = reach(core, session) {
        return Some(flow);
    }
    let reply_start = session.out.reply.len();
    if session.upstream.as_ref().is_some_and(|one| one.has_room()) {
        transaction::queue(core, session, command, arguments);
        Some(ask_consent(session, command, reply_start))
    } else {
        Some(Flow::Park)
    }
}

/// PING answers whether commands are served: to whoever uses data through this node, by the leader, if it has a word on that.
pub(crate) fn ping(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<Flow> {
    let upstream = session.upstream.as_ref()?;
    let may_ask = upstream.is_linked() && upstream.has_room() && session.subscriptions.is_empty();
    may_ask.then(|| answer(core, session, command, arguments))
}

/// Whoever selects a database is about to use it. The way to the leader is made before the answer, so that the first command is
/// not overtaken by what others say later.
pub(crate) fn select(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<Flow> {
    let (leader, _) = core.shard.replication().live_leader()?;
    let upstream = session.upstream.get_or_insert_default();
    if upstream.is_linked()
        || upstream.pause_before(*leader).is_some()
        || reach(core, session).is_some()
    {
        return None;
    }
    Some(answer(core, session, command, arguments))
}

/// Runs a command here, and asks the leader before the client hears of it.
fn answer(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Flow {
    let reply_start = session.out.reply.len();
    call::call(core, session, command, arguments, Caller::default());
    session.end_caching_choice(command);
    ask_consent(session, command, reply_start)
}

/// Has what was replied from `reply_start` on wait for the leader, which may put an error in its place.
fn ask_consent(session: &mut Session, command: &Registered, reply_start: usize) -> Flow {
    let reply = Bytes::from(session.out.reply.bytes_from(reply_start).into_owned());
    session.out.reply.truncate(reply_start);
    let is_silent = take_silence(session);
    let what = What::Consent { reply, is_silent };
    let name = command.full_name.as_bytes();
    if let Some(mut upstream) = session.upstream.take() {
        upstream.push(session, what, &[&[b"RAFT", b"ADMITS", name]]);
        session.upstream = Some(upstream);
    }
    Flow::Go
}
