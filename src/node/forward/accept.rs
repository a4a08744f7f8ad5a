//! The leader's side of forwarding: makes a session for each client that a follower introduces.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use holdfast_net::Stream;
use holdfast_raft::ClientLink;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::{debug, warn};

use crate::client::forwarding::forwarded::ForwardedClient;
use crate::client::forwarding::frame::{FrameKind, head};
use crate::client::session::{Session, SessionId};
use crate::client::sessions::TOO_MANY_CLIENTS;
use crate::node::clients::connection::Connection;
use crate::node::core::Shared;
use crate::shard::replication::Phase;

/// How long a follower may take to close the connection of a refused client.
const REFUSAL_WAIT_MAX: Duration = Duration::from_secs(5);

/// The identity of a forwarded client, sent as JSON when its connection opens. It has no password,
/// because the follower has authenticated the client.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Introduction {
    id: u64,
    address: String,
    user: Vec<u8>,
    name: Vec<u8>,
    library: (Vec<u8>, Vec<u8>),
}

impl Introduction {
    /// Encodes the introduction of a session.
    pub(crate) fn of(session: &Session) -> Bytes {
        let introduction = Self {
            id: session.id.0,
            address: session.address(),
            user: session.user.name.to_vec(),
            name: session.name.to_vec(),
            library: (session.library.0.to_vec(), session.library.1.to_vec()),
        };
        serde_json::to_vec(&introduction)
            .expect("numbers and strings always serialize")
            .into()
    }
}

/// Accepts the clients that other nodes forward.
pub(crate) async fn run(shared: Shared, mut links: UnboundedReceiver<ClientLink>) {
    while let Some(link) = links.recv().await {
        let from = link.from;
        if let Err(error) = accept(&shared, link) {
            warn!(node = from, %error, "cannot accept a forwarded client");
        }
    }
}

fn accept(shared: &Shared, link: ClientLink) -> io::Result<()> {
    let introduction: Introduction = serde_json::from_slice(&link.introduction)?;
    let stream = Rc::new(Stream::of_peer(link.stream)?);
    let mut core = shared.borrow_mut();
    core.process.stats_mut().connections += 1;
    // Only the leader enforces `maxclients`: any other node answers `Moved`. A client that
    // reconnects replaces its earlier session.
    if core.clients.sessions().len() >= core.config.clients_max
        && core.shard.phase() == Phase::Leading
        && !core.clients.sessions().contains(SessionId(introduction.id))
    {
        core.process.stats_mut().connections_rejected += 1;
        tokio::task::spawn_local(tokio::time::timeout(REFUSAL_WAIT_MAX, refuse(stream)));
        return Ok(());
    }
    let id = match core
        .clients
        .sessions_mut()
        .get_mut(SessionId(introduction.id))
    {
        None => SessionId(introduction.id),
        // The follower has lost the client's earlier connection, which still looks open here.
        Some(earlier) => {
            earlier.close_now();
            core.clients.sessions_mut().next_id()
        }
    };
    debug!(node = link.from, id = id.0, "accepted a forwarded client");
    let found = core
        .clients
        .users()
        .named(&introduction.user)
        .map(Rc::clone);
    let is_known = found.is_some();
    let user = found.unwrap_or_else(|| Rc::clone(core.clients.users().default_user()));
    let mut session = Session::new(id, Rc::clone(&stream), user);
    // The follower has checked the password. A user that was deleted since then may do nothing.
    session.is_authenticated = is_known;
    session.name = introduction.name.into();
    session.library = (introduction.library.0.into(), introduction.library.1.into());
    session.mark_forwarded(ForwardedClient::new(introduction.address));
    core.clients.sessions_mut().add(session);
    drop(core);
    let connection = Connection::with_input(Rc::clone(shared), id, stream, link.early);
    tokio::task::spawn_local(connection);
    Ok(())
}

/// Tells the follower that its client exceeds the leader's `maxclients`.
///
/// Input is discarded until the follower closes the connection. Closing with unread input would
/// reset the connection, and the follower would report the outcome of a write as unknown.
async fn refuse(stream: Rc<Stream>) -> io::Result<()> {
    let frame = [
        &head(FrameKind::Killed, TOO_MANY_CLIENTS.len()),
        TOO_MANY_CLIENTS,
    ]
    .concat();
    let mut unsent = frame.as_slice();
    while !unsent.is_empty() {
        poll_fn(|context| stream.poll_writable(context)).await?;
        match stream.try_write(unsent) {
            Ok(count) => unsent = unsent.get(count..).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    loop {
        tokio::task::yield_now().await;
        poll_fn(|context| stream.poll_readable(context)).await?;
        match stream.try_read(&mut BytesMut::with_capacity(16 << 10)) {
            Ok(0) => return Ok(()),
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
}
