//! [`VirtualStream`]: a connection without a socket of its own.

use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use bytes::BytesMut;

use crate::peer::PeerStream;

/// A non-blocking byte stream that is not a socket, such as a channel of a multiplexed connection.
/// The methods behave like those of [`Stream`](crate::Stream).
pub trait VirtualStream: Debug + Send + Sync {
    /// Writes as much as fits now.
    ///
    /// # Errors
    /// `WouldBlock` if nothing fits. Any other error means that the stream is broken.
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize>;

    /// Appends the available input to `buffer`. Returns 0 once the other end has closed.
    ///
    /// # Errors
    /// `WouldBlock` if there is no input. Any other error means that the stream is broken.
    fn try_read(&self, buffer: &mut BytesMut) -> io::Result<usize>;

    /// Ready when [`Self::try_read`] would not return `WouldBlock`.
    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<()>;

    /// Ready when [`Self::try_write`] would not return `WouldBlock`.
    fn poll_writable(&self, context: &mut Context<'_>) -> Poll<()>;

    /// Whether nothing that is written can reach the other end any more.
    fn is_closed(&self) -> bool;

    /// Whether the other end has closed, even if input is unread. By default only a read tells.
    fn has_hung_up(&self) -> bool {
        false
    }

    /// How much input has arrived and is unread. By default only a read tells.
    fn unread_bytes(&self) -> u64 {
        0
    }

    /// Closes this end. What has been written is still delivered.
    fn close(&self);

    /// The local and the remote address.
    fn addresses(&self) -> Option<(SocketAddr, SocketAddr)>;
}

/// A peer connection without a socket. [`Stream::of_peer`](crate::Stream::of_peer) accepts one that
/// was given to Raft as a `Box<dyn VirtualPeer>`.
pub trait VirtualPeer: VirtualStream + PeerStream {}
