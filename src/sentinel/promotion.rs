//! Makes StackExchange.Redis notice that this node is no longer a replica.
//!
//! Version 2 ignores `+switch-master` for a node that it knows, and counts on Redis Sentinel to
//! close that node's connections. So does this node, but only those of that library. Later, a message
//! on the library's own channel makes it check all roles, and so stop writing at the old leader.
//! The message alone would not do: it is ignored while the library waits for a dead node, and writes
//! fail if the old leader answers the check before the new one.

use bytes::Bytes;

use super::events::{own_subscribers, push};
use crate::client::pubsub::Message;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::platform::clock;

/// The library puts its `ChannelPrefix` before this.
const CHANNEL: &[u8] = b"__Booksleeve_MasterChanged";
/// Part of its library name, and of its default client name.
const LIBRARY: &[u8] = b"SE.Redis";

/// Closes the connections that take this node for a replica. Called when it starts to lead.
pub(crate) fn begin(core: &mut Core) {
    if core.has_primary() || !core.group.has_other_members() {
        return;
    }
    for session in core.clients.sessions_mut().iter_mut() {
        if session.capabilities.was_shown_replica.get() && caches_roles(session) {
            // As if the client had half-closed: what has been read is still answered.
            session.has_hung_up = true;
            session.wake();
        }
    }
    core.features.sentinel.promoted_at = Some(clock::now());
}

/// Sends the message once those clients have had time to reconnect.
pub(crate) fn finish_if_due(core: &mut Core) {
    let promoted_at = &mut core.features.sentinel.promoted_at;
    let due = promoted_at.take_if(|at| clock::elapsed(*at) >= core.config.sentinel.switch_hold);
    if due.is_none() || !core.group.is_leading() {
        return;
    }
    for session in own_subscribers(&mut core.clients) {
        let channels = session.subscriptions.channels.iter();
        let own = channels.filter(|name| name.ends_with(CHANNEL));
        for channel in Vec::from_iter(own.map(|name| Bytes::copy_from_slice(name))) {
            let payload = Bytes::from_static(b"*");
            let message = Message::Channel { channel, payload };
            push(session, &message, core.group.committed());
        }
    }
}

fn caches_roles(session: &Session) -> bool {
    let names = [&session.library.0, &session.name];
    names
        .iter()
        .any(|name| name.windows(LIBRARY.len()).any(|part| part == LIBRARY))
}
