//! Connections between the nodes of different Raft groups, which are shards of one deployment.
//!
//! The handshake proves only the common secret. Node ids, directories, clocks and format levels of
//! another group mean nothing here, so neither side records them. The stream then belongs to the
//! two servers, which check the deployment, and keep copies out of it.

use std::io;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use crate::transport::PeerStream;
use crate::transport::frame::Link;
use crate::transport::{CONNECT_MAX, ClientLink, LocalNode, Purpose, forwarding, handshake};

/// Receives the outcome of opening a connection to another shard.
pub(crate) type Connected = Box<dyn FnOnce(io::Result<Box<dyn PeerStream>>) + Send>;

/// Opens a connection to whichever node listens at `address`.
///
/// # Errors
/// This node has no peer port, or the other is unreachable or has another secret.
pub(crate) async fn call(
    local: Option<LocalNode>,
    address: &str,
    introduction: &Bytes,
) -> io::Result<Box<dyn PeerStream>> {
    let local = local.ok_or(io::ErrorKind::Unsupported)?;
    local.is_shard.store(true, Ordering::Relaxed);
    let allowed = local.standing.allows(Purpose::Shard).await;
    allowed.map_err(handshake::refusal)?;
    let connecting = async {
        let mut link = Link::new(local.options.dial.dial(address).await?);
        let ids = (ClientLink::OTHER_SHARD, ClientLink::OTHER_SHARD);
        let own = (local.announced(), local.info(None));
        handshake::call(&mut link, local.options.secrets(), ids, Purpose::Shard, own).await?;
        forwarding::introduce(link, introduction).await
    };
    tokio::time::timeout(local.election_timeout.scale(CONNECT_MAX), connecting)
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        .inspect_err(|_| local.options.dial.note_refusal(address))
}
