//! The leader's side of forwarding: accepts the connections of followers, and makes a session for
//! each client that they introduce.

use std::io;
use std::rc::Rc;

use holdfast_net::Stream;
use holdfast_net::mux::Driver;
use holdfast_raft::ClientLink;
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::warn;

use crate::client::forwarding::forwarded::ForwardedClient;
use crate::client::forwarding::frame::{FrameKind, head};
use crate::client::forwarding::receipt::Journal;
use crate::client::session::{Session, SessionId};
use crate::client::sessions::TOO_MANY_CLIENTS;
use crate::node::cluster::introduction::{ClientIdentity, Introduction, passwords_digest};
use crate::node::connection::Connection;
use crate::node::core::{Core, Shared};
use crate::node::features;
use crate::node::routing::briefing;
use crate::node::trunks::{leader, silence};

/// Accepts the forwarding connections of other nodes.
pub(crate) async fn run(shared: Shared, mut links: UnboundedReceiver<ClientLink>) {
    while let Some(link) = links.recv().await {
        let from = link.from;
        if let Err(error) = accept(&shared, link) {
            warn!(node = from, %error, "cannot accept a forwarding connection");
        }
    }
}

fn accept(shared: &Shared, link: ClientLink) -> io::Result<()> {
    if link.from == ClientLink::OTHER_SHARD {
        return features::accept_shard(shared, link);
    }
    let stream = Stream::of_peer(link.stream)?;
    match serde_json::from_slice(&link.introduction)? {
        Introduction::Trunk { trunk } => {
            let driver = Driver::new(stream, link.early);
            tokio::task::spawn_local(leader::serve(Rc::clone(shared), link.from, trunk, driver));
        }
        Introduction::Probe { .. } => drop(tokio::task::spawn_local(silence::answer_probe(stream))),
        Introduction::Briefing { briefing: term } => {
            briefing::accept(shared, (link.from, term), stream, link.early);
        }
    }
    Ok(())
}

/// Closes the client's earlier session, which the follower has given up. Returns whether there was
/// one.
pub(super) fn close_earlier_session(core: &mut Core, identity: &ClientIdentity) -> bool {
    let earlier = core.clients.sessions_mut().get_mut(SessionId(identity.id));
    earlier.map(Session::close_now).is_some()
}

/// Counts a new client. Returns the frame that refuses it, if it exceeds `maxclients`, or if its user
/// may have been deleted. The follower retries, and knows whether the user exists once it has caught
/// up.
pub(super) fn refusal(core: &mut Core, identity: &ClientIdentity) -> Option<Vec<u8>> {
    let users = core.clients.users();
    let would_run_as_default =
        users.named(&identity.user).is_none() && users.default_user().is_passwordless();
    let is_another_user = identity.passwords.as_ref().is_some_and(|theirs| {
        passwords_digest(core, &identity.user).is_some_and(|own| own != *theirs)
    });
    if would_run_as_default || is_another_user {
        return Some(head(FrameKind::Moved, 0).to_vec());
    }
    core.stats.connections += 1;
    // Only the leader enforces `maxclients`: any other node answers `Moved`. A client that
    // reconnects replaces its earlier session.
    let sessions = core.clients.sessions();
    if sessions.len() < core.config.clients_max
        || !core.group.is_leading()
        || sessions.contains(SessionId(identity.id))
    {
        return None;
    }
    core.stats.connections_rejected += 1;
    let head = head(FrameKind::Killed, TOO_MANY_CLIENTS.len());
    Some([&head, TOO_MANY_CLIENTS].concat())
}

/// Starts the session of a forwarded client. Its commands execute only in `term`.
pub(super) fn start_session(
    shared: &Shared,
    identity: ClientIdentity,
    term: u64,
    journal: Rc<Journal>,
) {
    let core = &mut *shared.borrow_mut();
    let id = match SessionId(identity.id) {
        id if core.clients.sessions().contains(id) => core.clients.sessions_mut().next_id(),
        id => id,
    };
    let users = core.clients.users();
    let found = users.named(&identity.user);
    let user = Rc::clone(found.unwrap_or(users.default_user()));
    let stream = Rc::new(journal.channel().stream());
    let mut session = Session::new(id, Rc::clone(&stream), user);
    // The follower has checked the password. A user that was deleted since then may do nothing.
    session.is_authenticated = found.is_some();
    session.name = identity.name.into();
    session.library = (identity.library.0.into(), identity.library.1.into());
    session.no_evict = identity.no_evict;
    session.mark_forwarded(ForwardedClient::new(identity.address, term, journal));
    if !session.is_stale_forwarded(core.group.leading_term()) {
        let committed = core.group.committed();
        session.out.finish_as(FrameKind::Served, 0, committed);
        session.wake();
    }
    core.clients.sessions_mut().add(session);
    tokio::task::spawn_local(Connection::new(Rc::clone(shared), id, stream));
}
