//! Makes StackExchange.Redis notice that this node is no longer a replica.
//!
//! Version 2 ignores `+switch-master` for a node that it knows, and counts on Redis Sentinel to
//! close that node's connections. A message on the library's own channel is gentler, but is ignored
//! while it waits for a dead node, or with `channelPrefix`. So the message comes first, and a
//! connection that then does not ask for the role again is closed.

use bytes::Bytes;

use super::events::{own_subscribers, push};
use super::handover;
use crate::client::pubsub::Message;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::platform::clock;
use crate::raft_group::replication::Phase;

const CHANNEL: &[u8] = b"__Booksleeve_MasterChanged";
/// Part of its library name, and of its default client name.
const LIBRARY: &[u8] = b"SE.Redis";

/// Sends the message. Called when this node starts to lead.
pub(crate) fn announce(core: &mut Core) {
    let message = Message::Channel {
        channel: Bytes::from_static(CHANNEL),
        payload: Bytes::from_static(b"*"),
    };
    for session in own_subscribers(&mut core.clients) {
        if session.subscriptions.channels.contains(CHANNEL) {
            push(session, &message, core.group.committed());
        }
    }
    core.process.topology_mut().promoted_at = Some(clock::now());
}

/// Closes the connections that have not acted on the message in time.
pub(crate) fn close_misinformed(core: &mut Core) {
    let wait = handover::short_hold(&core.config);
    let promoted_at = &mut core.process.topology_mut().promoted_at;
    let is_due = promoted_at
        .take_if(|at| clock::elapsed(*at) >= wait)
        .is_some();
    if !is_due || core.group.phase() != Phase::Leading || core.has_primary() {
        return;
    }
    for session in core.clients.sessions_mut().iter_mut() {
        if session.capabilities.was_shown_replica.get() && caches_roles(session) {
            // As if the client had half-closed: what has been read is still answered.
            session.has_hung_up = true;
            session.wake();
        }
    }
}

fn caches_roles(session: &Session) -> bool {
    let names = [&session.library.0, &session.name];
    names
        .iter()
        .any(|name| name.windows(LIBRARY.len()).any(|part| part == LIBRARY))
}
