//! The leader's side: sessions of clients that are connected to other nodes.

use std::cell::RefCell;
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

use super::frame::{Piece, head};
use super::report::{How, Ran};
use crate::client::registry::Registered;
use crate::client::session::{Closing, Session, SessionId};
use crate::client::sessions::TOO_MANY_CLIENTS;
use crate::node::clients::connection::Connection;
use crate::node::core::Shared;
use crate::shard::replication::Phase;

/// Beyond so many bytes of a report, further commands of a script are not counted at the client's node: it may run for ever.
const OF_SCRIPT_BYTES_MAX: usize = 64 << 10;

/// How long a follower may take to close the connection of a refused client.
const REFUSAL_WAIT_MAX: Duration = Duration::from_secs(5);

/// What a node says of a client whose commands it passes on. Never a password: the node has checked it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Introduction {
    id: u64,
    address: String,
    user: Vec<u8>,
    name: Vec<u8>,
    library: (Vec<u8>, Vec<u8>),
}

/// What a session knows of the client behind another node.
#[derive(Debug)]
pub struct Passed {
    /// The client's own address.
    pub address: String,
    /// What ran for it since its last reply.
    report: RefCell<Vec<u8>>,
}

impl Passed {
    /// Has its node count a command that ran.
    pub(crate) fn note_run(&self, command: &Registered, nanos: u64, how: How, error: &str) {
        if how.in_script && self.report.borrow().len() >= OF_SCRIPT_BYTES_MAX {
            return;
        }
        let name = command.full_name;
        let ran = Ran {
            name,
            nanos,
            how,
            error,
        };
        ran.write(&mut self.report.borrow_mut());
    }

    /// Has its node count an error, of a command that did not run.
    pub(crate) fn note_refusal(&self, error: &str) {
        let ran = Ran {
            name: "",
            nanos: 0,
            how: How::default(),
            error,
        };
        ran.write(&mut self.report.borrow_mut());
    }

    /// Has its node count a command that was not let run.
    pub(crate) fn note_rejected(&self, command: &Registered) {
        let how = How {
            rejected: true,
            ..How::default()
        };
        self.note_run(command, 0, how, "");
    }

    /// Takes the report for the reply that is being made.
    pub(crate) fn take_report(&self) -> Vec<u8> {
        self.report.take()
    }
}

impl Introduction {
    /// What is said of this session.
    pub(crate) fn of(session: &Session) -> Bytes {
        let introduction = Self {
            id: session.id.0,
            address: session.address(),
            user: session.user.name.to_vec(),
            name: session.name.to_vec(),
            library: (session.library.0.to_vec(), session.library.1.to_vec()),
        };
        serde_json::to_vec(&introduction)
            .expect("numbers and strings always have a text")
            .into()
    }
}

/// Serves the clients that other nodes pass on.
pub(crate) async fn welcome_all(shared: Shared, mut links: UnboundedReceiver<ClientLink>) {
    while let Some(link) = links.recv().await {
        let from = link.from;
        if let Err(error) = welcome(&shared, link) {
            warn!(node = from, %error, "a client that was passed on cannot be served");
        }
    }
}

fn welcome(shared: &Shared, link: ClientLink) -> io::Result<()> {
    let introduction: Introduction = serde_json::from_slice(&link.introduction)?;
    let stream = Rc::new(Stream::of_peer(link.stream)?);
    let mut core = shared.borrow_mut();
    core.stats.connections += 1;
    // A node that does not lead sends the client on. A client that reconnects replaces its earlier session.
    if core.sessions.len() >= core.config.clients_max
        && core.replication.phase() == Phase::Leading
        && !core.sessions.contains(SessionId(introduction.id))
    {
        core.stats.connections_rejected += 1;
        tokio::task::spawn_local(tokio::time::timeout(REFUSAL_WAIT_MAX, refuse(stream)));
        return Ok(());
    }
    let id = match core.sessions.get_mut(SessionId(introduction.id)) {
        None => SessionId(introduction.id),
        // Its node has lost an earlier connection of the client's, which has not been noticed here yet.
        Some(earlier) => {
            earlier.closing = Closing::Now;
            earlier.wake();
            core.sessions.next_id()
        }
    };
    debug!(
        node = link.from,
        id = id.0,
        "serving a client of another node"
    );
    let found = core.users.named(&introduction.user).map(Rc::clone);
    let is_known = found.is_some();
    let user = found.unwrap_or_else(|| Rc::clone(core.users.default_user()));
    let mut session = Session::new(id, Rc::clone(&stream), user);
    // The other node has seen the password; a user that is gone meanwhile may do nothing.
    session.is_authenticated = is_known;
    session.name = introduction.name.into();
    session.library = (introduction.library.0.into(), introduction.library.1.into());
    session.be_passed(Passed {
        address: introduction.address,
        report: RefCell::default(),
    });
    core.sessions.add(session);
    drop(core);
    let connection = Connection::with_input(Rc::clone(shared), id, stream, link.early);
    tokio::task::spawn_local(connection);
    Ok(())
}

/// Tells the follower that its client is beyond the leader's `maxclients`.
///
/// Input is discarded until the follower closes the connection. Closing with unread input would reset it, and the follower
/// would report the outcome of the client's write as unknown.
async fn refuse(stream: Rc<Stream>) -> io::Result<()> {
    let frame = [
        &head(Piece::Killed, TOO_MANY_CLIENTS.len()),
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
