//! Sockets of clients, TCP with or without TLS, or Unix, without blocking: what `connection` and `session` need of them.

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::task::{Context, Poll};

use holdfast_raft::PeerStream;
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};

use crate::TlsStream;

/// A client's socket.
#[derive(Debug)]
pub enum Stream {
    /// Over TCP.
    Tcp(TcpStream),
    /// Over a Unix socket.
    Unix(UnixStream),
    /// Over TCP with TLS.
    Tls(Box<RefCell<TlsStream>>),
}

impl Stream {
    /// A connection with another node, which the raft thread has made. From now on this thread's runtime watches it.
    ///
    /// # Errors
    /// It is neither over TCP nor over TLS, or the socket cannot be watched.
    pub fn of_peer(stream: Box<dyn PeerStream>) -> io::Result<Self> {
        match stream.into_any().downcast::<TcpStream>() {
            Ok(stream) => Ok(Self::Tcp(TcpStream::from_std(stream.into_std()?)?)),
            Err(stream) => {
                let stream = stream.downcast::<TlsStream>();
                let stream = stream.map_err(|_| io::Error::from(io::ErrorKind::Unsupported))?;
                Ok(Self::Tls(Box::new(RefCell::new(stream.adopt()?))))
            }
        }
    }

    /// Writes what the socket takes now. After `WouldBlock` the next call must begin with the same bytes: TLS may have sent
    /// some of them.
    ///
    /// # Errors
    /// `WouldBlock` when it takes nothing now; else the connection is broken.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.try_write(bytes),
            Self::Unix(stream) => stream.try_write(bytes),
            Self::Tls(stream) => stream.borrow_mut().write(bytes),
        }
    }

    /// Reads what has arrived into the buffer's spare room.
    ///
    /// # Errors
    /// `WouldBlock` when nothing has arrived; else the connection is broken.
    pub fn try_read(&self, buffer: &mut bytes::BytesMut) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.try_read_buf(buffer),
            Self::Unix(stream) => stream.try_read_buf(buffer),
            Self::Tls(stream) => stream.borrow_mut().read(buffer),
        }
    }

    /// Everything that had arrived was read: tokio learns it otherwise from one more read, which finds nothing. What arrives from
    /// here on is announced anew, as the thread that would hear of it is this one.
    pub fn note_drained(&self) {
        let nothing = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        // The closure's own error, which is what the call is for.
        drop(match self {
            Self::Tcp(stream) => stream.try_io(Interest::READABLE, nothing),
            Self::Unix(stream) => stream.try_io(Interest::READABLE, nothing),
            Self::Tls(stream) => return stream.borrow().note_drained(),
        });
    }

    /// Resolves when something may have arrived.
    pub fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(stream) => stream.poll_read_ready(context),
            Self::Unix(stream) => stream.poll_read_ready(context),
            Self::Tls(stream) => stream.borrow_mut().poll_readable(context),
        }
    }

    /// Resolves when the socket may take something.
    pub fn poll_writable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(stream) => stream.poll_write_ready(context),
            Self::Unix(stream) => stream.poll_write_ready(context),
            Self::Tls(stream) => stream.borrow_mut().poll_writable(context),
        }
    }

    /// The client's address, where it has one.
    pub fn peer(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(stream) => stream.peer_addr().ok(),
            Self::Tls(stream) => stream.borrow().socket().peer_addr().ok(),
            Self::Unix(_) => None,
        }
    }

    /// The address that the client connected to, where it has one.
    pub fn local(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(stream) => stream.local_addr().ok(),
            Self::Tls(stream) => stream.borrow().socket().local_addr().ok(),
            Self::Unix(_) => None,
        }
    }

    /// The name of the socket that the client connected to, if that is a Unix socket.
    pub fn unix_path(&self) -> Option<String> {
        let Self::Unix(stream) = self else {
            return None;
        };
        let address = stream.local_addr().ok()?;
        Some(address.as_pathname()?.display().to_string())
    }

    /// Lends its socket, beneath TLS if there is any.
    pub fn with_socket<T>(&self, act: impl FnOnce(BorrowedFd<'_>) -> T) -> T {
        match self {
            Self::Tcp(stream) => act(stream.as_fd()),
            Self::Unix(stream) => act(stream.as_fd()),
            Self::Tls(stream) => act(stream.borrow().socket().as_fd()),
        }
    }

    /// Whether what is said here is encrypted.
    pub const fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Whether the other end has still to agree on a TLS connection.
    pub fn is_handshaking(&self) -> bool {
        match self {
            Self::Tls(stream) => stream.borrow().is_handshaking(),
            Self::Tcp(_) | Self::Unix(_) => false,
        }
    }

    /// Says that nothing more comes, where the protocol has words for it.
    pub fn end(&self) {
        if let Self::Tls(stream) = self {
            stream.borrow_mut().end();
        }
    }
}

impl AsRawFd for Stream {
    fn as_raw_fd(&self) -> RawFd {
        self.with_socket(|socket| socket.as_raw_fd())
    }
}
