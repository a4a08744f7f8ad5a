//! Connections that forward clients' commands from a follower to the leader.
//!
//! After the handshake and one frame that says what the connection is for, the stream belongs to
//! the two servers. This crate does not interpret it.

use std::io;

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::Node;
use crate::transport::PeerStream;
use crate::transport::frame::{Link, malformed};
use crate::transport::message::kind;
use crate::transport::{LocalNode, Purpose};

/// A forwarding connection from an authenticated peer.
#[derive(Debug)]
pub struct ClientLink {
    /// The node that the client is connected to, or [`Self::OTHER_SHARD`].
    pub from: u64,
    /// The introduction, as passed to
    /// [`Raft::connect_client`](crate::Raft::connect_client).
    pub introduction: Bytes,
    /// Bytes already read from the stream after the introduction.
    pub early: BytesMut,
    /// The stream that [`Accept`](crate::Accept) returned. It is registered with the raft thread's
    /// runtime, and the server moves it to its own.
    pub stream: Box<dyn PeerStream>,
}

impl ClientLink {
    /// Stands for a node of another Raft group, which has called
    /// [`Raft::connect_shard`](crate::Raft::connect_shard). No member has this id.
    pub const OTHER_SHARD: u64 = 0;
}

/// A request for a forwarding connection.
pub(crate) struct Request {
    pub(crate) to: u64,
    pub(crate) introduction: Bytes,
}

/// Receives the outcome of opening a forwarding connection.
pub(crate) type Connected = Box<dyn FnOnce(io::Result<Box<dyn PeerStream>>) + Send>;

/// Opens a forwarding connection.
///
/// # Errors
/// The node is unreachable or refuses.
pub(crate) async fn call(
    local: Option<LocalNode>,
    node: &Node,
    request: Request,
) -> io::Result<Box<dyn PeerStream>> {
    let local = local.ok_or(io::ErrorKind::Unsupported)?;
    let connecting = local.connect_member(request.to, node, Purpose::Client);
    let (link, _) = connecting.await?;
    introduce(link, &request.introduction).await
}

/// Says what a connection is for, and returns its stream.
pub(super) async fn introduce(
    mut link: Link,
    introduction: &[u8],
) -> io::Result<Box<dyn PeerStream>> {
    link.push(kind::CLIENT, 0, |out| out.put_slice(introduction))?;
    link.flush().await?;
    let (stream, early) = link.into_stream();
    if early.is_empty() {
        Ok(stream)
    } else {
        Err(malformed("received a reply before the first command"))
    }
}

/// Accepts a forwarding connection from node `from`, after the handshake.
///
/// # Errors
/// The introduction is missing, or the connection breaks.
pub(crate) async fn answer(mut link: Link, from: u64) -> io::Result<ClientLink> {
    let frame = link.next().await?;
    if frame.kind != kind::CLIENT {
        return Err(malformed(format!(
            "got frame kind {}, expected a client introduction",
            frame.kind
        )));
    }
    let (stream, early) = link.into_stream();
    Ok(ClientLink {
        from,
        introduction: frame.body,
        early,
        stream,
    })
}
