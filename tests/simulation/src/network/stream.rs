//! The ends of simulated connections, as Raft, the server and the clients use them.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::BytesMut;
use holdfast_net::{VirtualPeer, VirtualStream};
use holdfast_raft::{Accept, Incoming, PeerStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{End, Network, Piece, Pipe, WINDOW_BYTES};
use crate::hosts::is_copy;

/// An end of a connection.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(super) network: Network,
    pub(super) id: u64,
    pub(super) end: usize,
}

impl Stream {
    /// Converts to a socket for the server to accept.
    pub(crate) fn into_socket(self) -> holdfast_net::Stream {
        holdfast_net::Stream::Virtual(Arc::new(self))
    }

    /// This end, in the form that Raft can use and then hand over to the server.
    pub(super) fn into_peer(self) -> Box<dyn PeerStream> {
        let stream: Box<dyn VirtualPeer> = Box::new(self);
        Box::new(stream)
    }

    /// Whether both ends are open, as far as this one knows.
    pub(crate) fn is_open(&self) -> bool {
        let has_ended = self.with_pipe(1 - self.end, |pipe| pipe.has_ended);
        matches!(has_ended, Ok(false))
    }

    /// Sends bytes, ignoring the window. A broken connection drops them.
    pub(crate) fn send(&self, bytes: &[u8]) {
        if !self.is_closed() {
            let piece = Piece::Bytes(bytes.to_vec());
            self.network.lock().send(self.id, self.end, piece);
        }
    }

    /// Calls `act` with the outgoing pipe of endpoint `sender`. Fails unless this endpoint is open.
    fn with_pipe<T>(&self, sender: usize, act: impl FnOnce(&mut Pipe) -> T) -> io::Result<T> {
        let mut state = self.network.lock();
        match state.connections.get_mut(&self.id) {
            Some(connection) if connection.ends[self.end] == End::Open => {
                Ok(act(&mut connection.pipes[sender]))
            }
            _ => Err(io::ErrorKind::ConnectionReset.into()),
        }
    }

    /// Takes up to `count_max` received bytes. An empty result means EOF.
    fn take(&self, count_max: usize) -> io::Result<Vec<u8>> {
        self.with_pipe(1 - self.end, |pipe| {
            if !pipe.is_readable() {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let mut taken = vec![0; count_max.min(pipe.arrived.len())];
            io::Read::read_exact(&mut pipe.arrived, &mut taken)?;
            Ok(taken)
        })?
    }
}

impl Stream {
    /// Records that a node of the deployment begins a handshake with a copy. It may only ask who that is.
    /// An old machine is at an address that the node knows, so it has a reason to call there, even as that
    /// machine is switched off.
    fn note_call(&self, bytes: &[u8]) {
        let mut state = self.network.lock();
        let has = |text: &str| bytes.windows(text.len()).any(|it| it == text.as_bytes());
        if let Some(connection) = state.connections.get(&self.id)
            && let ([from, to], [_, End::Open]) = (connection.nodes, connection.ends)
            && is_copy(to)
            && !is_copy(from)
            && !state.old_machines.values().any(|it| *it == to)
            && has(r#""purpose":"#)
            && !has(r#""question":true"#)
        {
            state.called_copy = Some((from, to));
        }
    }
}

impl Pipe {
    fn is_readable(&self) -> bool {
        !self.arrived.is_empty() || self.has_ended
    }

    const fn is_writable(&self) -> bool {
        self.flying_bytes < WINDOW_BYTES
    }
}

/// Returns `Ready` if `is_ready`, and otherwise registers the task's waker.
fn poll_for(is_ready: bool, waker: &mut Option<Waker>, context: &Context<'_>) -> Poll<()> {
    if is_ready {
        return Poll::Ready(());
    }
    *waker = Some(context.waker().clone());
    Poll::Pending
}

impl VirtualStream for Stream {
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        if !self.with_pipe(self.end, |pipe| pipe.is_writable())? {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.note_call(bytes);
        self.send(bytes);
        Ok(bytes.len())
    }

    fn try_read(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        let bytes = self.take(usize::MAX)?;
        buffer.extend_from_slice(&bytes);
        Ok(bytes.len())
    }

    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<()> {
        let poll = |pipe: &mut Pipe| poll_for(pipe.is_readable(), &mut pipe.reader, context);
        self.with_pipe(1 - self.end, poll)
            .unwrap_or(Poll::Ready(()))
    }

    fn poll_writable(&self, context: &mut Context<'_>) -> Poll<()> {
        let poll = |pipe: &mut Pipe| poll_for(pipe.is_writable(), &mut pipe.writer, context);
        self.with_pipe(self.end, poll).unwrap_or(Poll::Ready(()))
    }

    fn is_closed(&self) -> bool {
        self.with_pipe(self.end, |_| ()).is_err()
    }

    fn has_hung_up(&self) -> bool {
        !self.is_open()
    }

    fn unread_bytes(&self) -> u64 {
        let unread = self.with_pipe(1 - self.end, |pipe| pipe.arrived.len() as u64);
        unread.unwrap_or(0)
    }

    fn close(&self) {
        let mut state = self.network.lock();
        let Some(connection) = state.connections.get_mut(&self.id) else {
            return;
        };
        let was = connection.ends[self.end];
        if was == End::Vanished {
            return;
        }
        connection.ends[self.end] = End::Dropped;
        if was == End::Open {
            state.send(self.id, self.end, Piece::End);
        }
    }

    fn addresses(&self) -> Option<(SocketAddr, SocketAddr)> {
        None
    }
}

impl VirtualPeer for Stream {}

impl Drop for Stream {
    fn drop(&mut self) {
        self.close();
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_readable(context));
        let taken = self.take(into.remaining());
        Poll::Ready(taken.map(|bytes| into.put_slice(&bytes)))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_writable(context));
        Poll::Ready(self.try_write(bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Accepts connections to one node.
#[derive(Clone, Debug)]
pub(crate) struct SimulatedAccept {
    /// The network.
    pub(crate) network: Network,
    /// The listening node.
    pub(crate) node: u64,
}

impl Accept for SimulatedAccept {
    fn incoming(&self) -> io::Result<Incoming> {
        let (network, node) = (self.network.clone(), self.node);
        Ok(Box::pin(futures_util::stream::poll_fn(move |context| {
            let mut state = network.lock();
            let listener = state.listeners.entry(node).or_default();
            match listener.waiting.pop_front() {
                Some(stream) => Poll::Ready(Some(Ok(stream.into_peer()))),
                None => {
                    listener.waker = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        })))
    }
}
