//! Connections that carry one client's commands from the node that it is connected to, to the leader. After the greeting and
//! one frame about the client the stream is the servers' own: this crate does not look at what they say.

use std::io;

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::Node;
use crate::transport::frame::{Link, PeerStream, malformed};
use crate::transport::message::kind;
use crate::transport::{LocalNode, Purpose};

/// A client's commands come in here from another node, which has proved that it is one.
#[derive(Debug)]
pub struct ClientLink {
    /// The node that the client is connected to.
    pub from: u64,
    /// What that node says of the client, as it was given to [`Raft::connect_client`](crate::Raft::connect_client).
    pub introduction: Bytes,
    /// What has been read of the stream already.
    pub early: BytesMut,
    /// The stream, as [`Accept`](crate::Accept) gave it: of the raft thread's runtime, from which the server takes it.
    pub stream: Box<dyn PeerStream>,
}

/// What is called once a connection has been made, or not.
pub(crate) type Connected = Box<dyn FnOnce(io::Result<Box<dyn PeerStream>>) + Send>;

/// Makes such a connection to the node `to`.
///
/// # Errors
/// It cannot be reached in time, or refuses.
pub(crate) async fn call(
    local: Option<LocalNode>,
    to: u64,
    node: &Node,
    introduction: &[u8],
) -> io::Result<Box<dyn PeerStream>> {
    let local = local.ok_or(io::ErrorKind::Unsupported)?;
    let connecting = local.connect_member(to, node, Purpose::Client);
    let (mut link, _) = connecting.await?;
    link.push(kind::CLIENT, 0, |out| out.put_slice(introduction))?;
    link.flush().await?;
    let (stream, early) = link.into_stream();
    if early.is_empty() {
        Ok(stream)
    } else {
        Err(malformed("an answer came before the first command"))
    }
}

/// Takes one from the node `from`, which has been greeted.
///
/// # Errors
/// It says nothing of the client, or the connection breaks.
pub(crate) async fn answer(mut link: Link, from: u64) -> io::Result<ClientLink> {
    let frame = link.next().await?;
    if frame.kind != kind::CLIENT {
        return Err(malformed(format!("kind {} introduces nobody", frame.kind)));
    }
    let (stream, early) = link.into_stream();
    Ok(ClientLink {
        from,
        introduction: frame.body,
        early,
        stream,
    })
}
