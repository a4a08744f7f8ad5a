//! Forwarding as nodes of format level 1 do it: one connection and handshake per client. It is used
//! only while such a node is the leader or the follower, and it has no receipts.
//!
//! The frames are those of a channel on a trunk, so everything else is shared.

use std::future::{Future as _, poll_fn};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use holdfast_net::Stream;
use holdfast_raft::{PeerStream, Raft};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::debug;

use super::link_state::{Disconnect, KnownLeader};

/// How long a former leader may take to answer its last commands.
const FORMER_LEADER_WAIT_MAX: Duration = Duration::from_millis(200);
/// How long a follower may take to close the connection of a refused client.
const REFUSAL_WAIT_MAX: Duration = Duration::from_secs(5);

/// A follower's connection to the leader for one client.
#[derive(Debug)]
pub(crate) struct Dedicated {
    leader: u64,
    socket: Socket,
    opened: Instant,
    /// When another node was first seen to be the leader.
    superseded_since: Option<Instant>,
}

#[derive(Debug)]
enum Socket {
    Connecting(oneshot::Receiver<io::Result<Box<dyn PeerStream>>>),
    Open(Stream),
}

impl Dedicated {
    /// Starts to connect to `leader`.
    pub(crate) fn open(raft: &Raft, leader: u64, introduction: Bytes) -> Self {
        let (done, connecting) = oneshot::channel();
        // The session may have closed meanwhile.
        raft.connect_client(leader, introduction, |result| drop(done.send(result)));
        Self {
            leader,
            socket: Socket::Connecting(connecting),
            opened: Instant::now(),
            superseded_since: None,
        }
    }

    /// The connection, once it is established.
    pub(super) const fn stream(&self) -> Option<&Stream> {
        match &self.socket {
            Socket::Connecting(_) => None,
            Socket::Open(stream) => Some(stream),
        }
    }

    /// Advances the connection attempt.
    pub(super) fn poll_connect(&mut self, context: &mut Context<'_>) -> Result<(), Disconnect> {
        let Socket::Connecting(connecting) = &mut self.socket else {
            return Ok(());
        };
        let Poll::Ready(result) = Pin::new(connecting).poll(context) else {
            return Ok(());
        };
        let result = result.unwrap_or_else(|_| Err(io::ErrorKind::ConnectionAborted.into()));
        match result.and_then(|stream| Stream::of_peer(stream)?.allow_backpressure()) {
            Ok(stream) => {
                self.socket = Socket::Open(stream);
                Ok(())
            }
            Err(error) => {
                debug!(leader = self.leader, %error, "cannot connect to the leader");
                Err(Disconnect::NotExecuted)
            }
        }
    }

    /// Gives the connection up if it takes too long, or if its node is no longer the leader. Such a
    /// node sends no keep-alives, so only Raft can tell.
    pub(super) fn check(
        &mut self,
        leader: KnownLeader,
        wait_max: Duration,
        is_idle: bool,
    ) -> Result<(), Disconnect> {
        let is_connecting = self.stream().is_none();
        let is_given_up = match leader {
            KnownLeader::Other(id) if id == self.leader => {
                self.superseded_since = None;
                is_connecting && self.opened.elapsed() >= wait_max
            }
            KnownLeader::NoneFor(time) => time >= wait_max,
            // The former leader may still report the outcome of its last commands.
            KnownLeader::Other(_) | KnownLeader::ThisNode => {
                let since = self.superseded_since.get_or_insert_with(Instant::now);
                is_idle || is_connecting || since.elapsed() >= FORMER_LEADER_WAIT_MAX
            }
        };
        match is_given_up {
            false => Ok(()),
            true if is_idle || is_connecting => Err(Disconnect::NotExecuted),
            true => Err(Disconnect::Closed),
        }
    }
}

/// Sends the last frame to the follower of a client that the leader refuses.
///
/// Input is discarded until the follower closes the connection. Closing with unread input would
/// reset the connection, and the follower would report the outcome of a write as unknown.
pub(crate) async fn refuse(stream: Stream, frame: Vec<u8>) {
    drop(tokio::time::timeout(REFUSAL_WAIT_MAX, send_and_drain(&stream, &frame)).await);
}

async fn send_and_drain(stream: &Stream, mut unsent: &[u8]) -> io::Result<()> {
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
