//! A non-blocking client connection over TCP, TLS, a Unix socket or a virtual stream.

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};

use crate::peer::PeerStream;
use crate::tls::NameField;
use crate::{SharedStream, TlsStream, VirtualPeer, VirtualStream, readiness};

/// A client's socket.
#[derive(Debug)]
pub enum Stream {
    /// Over TCP.
    Tcp(TcpStream),
    /// Over a Unix socket.
    Unix(UnixStream),
    /// Over TCP with TLS.
    Tls(Box<RefCell<TlsStream>>),
    /// Without a socket of its own.
    Virtual(Arc<dyn VirtualStream>),
    /// A socket that is registered with another thread's runtime.
    Shared(SharedStream),
}

impl Stream {
    /// Takes over a peer connection that the Raft thread opened, and registers it with this thread's runtime.
    ///
    /// # Errors
    /// The connection is not TCP, TLS or a [`VirtualPeer`], or the socket cannot be registered.
    pub fn of_peer(stream: Box<dyn PeerStream>) -> io::Result<Self> {
        let stream = match stream.into_any().downcast::<TcpStream>() {
            Ok(stream) => return Ok(Self::Tcp(TcpStream::from_std(stream.into_std()?)?)),
            Err(other) => other,
        };
        let stream = match stream.downcast::<TlsStream>() {
            Ok(stream) => return Ok(Self::Tls(Box::new(RefCell::new(stream.adopt()?)))),
            Err(other) => other,
        };
        let stream = stream.downcast::<Box<dyn VirtualPeer>>();
        let stream: Box<dyn VirtualStream> = *stream.map_err(|_| io::ErrorKind::Unsupported)?;
        Ok(Self::Virtual(stream.into()))
    }

    /// Registers the socket with the runtime that this thread has entered, in place of its present one.
    ///
    /// # Errors
    /// The socket cannot be registered.
    pub fn adopt(self) -> io::Result<Self> {
        Ok(match self {
            Self::Tcp(stream) => Self::Tcp(TcpStream::from_std(stream.into_std()?)?),
            Self::Unix(stream) => Self::Unix(UnixStream::from_std(stream.into_std()?)?),
            Self::Tls(stream) => Self::Tls(Box::new(RefCell::new(stream.into_inner().adopt()?))),
            Self::Virtual(_) | Self::Shared(_) => self,
        })
    }

    /// Writes as much as the socket accepts now. After `WouldBlock`, the next call must start with the same bytes, because TLS
    /// may already have sent some of them.
    ///
    /// # Errors
    /// `WouldBlock` if the socket is full. Any other error means that the connection is broken.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.try_write(bytes),
            Self::Unix(stream) => stream.try_write(bytes),
            Self::Tls(stream) => stream.borrow_mut().write(bytes),
            Self::Virtual(stream) => stream.try_write(bytes),
            Self::Shared(stream) => stream.lock().try_write(bytes),
        }
    }

    /// Reads the available input into the buffer's spare capacity.
    ///
    /// # Errors
    /// `WouldBlock` if there is no input. Any other error means that the connection is broken.
    #[inline]
    pub fn try_read(&self, buffer: &mut bytes::BytesMut) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.try_read_buf(buffer),
            Self::Unix(stream) => stream.try_read_buf(buffer),
            Self::Tls(stream) => stream.borrow_mut().read(buffer),
            Self::Virtual(stream) => stream.try_read(buffer),
            Self::Shared(stream) => stream.lock().try_read(buffer),
        }
    }

    /// Tells tokio that all input has been read, which saves the read that would return `WouldBlock`. No readiness event can be
    /// lost, because this thread is also the one that polls for them.
    pub fn note_drained(&self) {
        let nothing = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        // Returning `WouldBlock` from the closure clears the readiness flag.
        drop(match self {
            Self::Tcp(stream) => stream.try_io(Interest::READABLE, nothing),
            Self::Unix(stream) => stream.try_io(Interest::READABLE, nothing),
            Self::Tls(stream) => return stream.borrow().note_drained(),
            Self::Virtual(_) | Self::Shared(_) => return,
        });
    }

    /// Ready when there may be input.
    pub fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(stream) => stream.poll_read_ready(context),
            Self::Unix(stream) => stream.poll_read_ready(context),
            Self::Tls(stream) => stream.borrow_mut().poll_readable(context),
            Self::Virtual(stream) => stream.poll_readable(context).map(Ok),
            Self::Shared(stream) => stream.lock().poll_readable(context),
        }
    }

    /// Ready when the socket may accept output.
    pub fn poll_writable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(stream) => stream.poll_write_ready(context),
            Self::Unix(stream) => stream.poll_write_ready(context),
            Self::Tls(stream) => stream.borrow_mut().poll_writable(context),
            Self::Virtual(stream) => stream.poll_writable(context).map(Ok),
            Self::Shared(stream) => stream.lock().poll_writable(context),
        }
    }

    /// The remote address; `None` for a Unix socket.
    pub fn peer(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(stream) => stream.peer_addr().ok(),
            Self::Tls(stream) => stream.borrow().socket().peer_addr().ok(),
            Self::Virtual(stream) => stream.addresses().map(|(_, peer)| peer),
            Self::Shared(stream) => stream.peer,
            Self::Unix(_) => None,
        }
    }

    /// The local address; `None` for a Unix socket.
    pub fn local(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(stream) => stream.local_addr().ok(),
            Self::Tls(stream) => stream.borrow().socket().local_addr().ok(),
            Self::Virtual(stream) => stream.addresses().map(|(local, _)| local),
            Self::Shared(stream) => stream.local,
            Self::Unix(_) => None,
        }
    }

    /// The path of the socket, if it is a Unix socket.
    pub fn unix_path(&self) -> Option<String> {
        match self {
            Self::Unix(stream) => Some(
                stream
                    .local_addr()
                    .ok()?
                    .as_pathname()?
                    .display()
                    .to_string(),
            ),
            Self::Shared(stream) => stream.unix_path.clone(),
            Self::Tcp(_) | Self::Tls(_) | Self::Virtual(_) => None,
        }
    }

    /// Whether this is a Unix socket.
    pub fn is_unix(&self) -> bool {
        match self {
            Self::Shared(stream) => stream.is_unix,
            other => matches!(other, Self::Unix(_)),
        }
    }

    /// Whether this is a socket, and not a virtual stream.
    pub const fn has_socket(&self) -> bool {
        !matches!(self, Self::Virtual(_))
    }

    /// Whether the other end of a virtual stream is gone. A socket shows that only when it is read.
    pub fn is_closed(&self) -> bool {
        matches!(self, Self::Virtual(stream) if stream.is_closed())
    }

    /// Whether the other side has closed or half-closed the connection, even if input is unread. This is a system call.
    pub fn has_hung_up(&self) -> bool {
        match self {
            Self::Virtual(stream) => stream.has_hung_up(),
            _ => readiness::has_hung_up(self.as_raw_fd()),
        }
    }

    /// How much input has arrived and is unread, including the framing of TLS. This is a system call.
    pub fn unread_bytes(&self) -> u64 {
        match self {
            Self::Virtual(stream) => stream.unread_bytes(),
            _ => self.with_socket(|socket| rustix::io::ioctl_fionread(socket).unwrap_or(0)),
        }
    }

    /// Calls `act` with the underlying socket.
    ///
    /// # Panics
    /// The stream has [no socket](Self::has_socket).
    pub fn with_socket<T>(&self, act: impl FnOnce(BorrowedFd<'_>) -> T) -> T {
        match self {
            Self::Tcp(stream) => act(stream.as_fd()),
            Self::Unix(stream) => act(stream.as_fd()),
            Self::Tls(stream) => act(stream.borrow().socket().as_fd()),
            Self::Shared(stream) => stream.lock().with_socket(act),
            Self::Virtual(_) => panic!("a virtual stream has no socket"),
        }
    }

    /// Whether the connection uses TLS.
    pub const fn is_tls(&self) -> bool {
        matches!(
            self,
            Self::Tls(_) | Self::Shared(SharedStream { is_tls: true, .. })
        )
    }

    /// Whether a TLS handshake is in progress.
    pub fn is_handshaking(&self) -> bool {
        match self {
            Self::Tls(stream) => stream.borrow().is_handshaking(),
            Self::Shared(stream) => stream.is_tls && stream.lock().is_handshaking(),
            Self::Tcp(_) | Self::Unix(_) | Self::Virtual(_) => false,
        }
    }

    /// The names in the other side's verified certificate, if it has presented one.
    pub fn peer_names(&self, field: NameField) -> Vec<String> {
        match self {
            Self::Tls(stream) => stream.borrow().peer_names(field),
            Self::Shared(stream) => stream.lock().peer_names(field),
            Self::Tcp(_) | Self::Unix(_) | Self::Virtual(_) => Vec::new(),
        }
    }

    /// Sends a TLS `close_notify`, or closes a virtual stream. Does nothing to a plain socket.
    pub fn end(&self) {
        match self {
            Self::Tls(stream) => stream.borrow_mut().end(),
            Self::Virtual(stream) => stream.close(),
            Self::Shared(stream) => stream.lock().end(),
            Self::Tcp(_) | Self::Unix(_) => {}
        }
    }
}

impl AsRawFd for Stream {
    /// The descriptor, or -1 for a virtual stream.
    fn as_raw_fd(&self) -> RawFd {
        match self {
            Self::Virtual(_) => -1,
            Self::Shared(stream) => stream.descriptor,
            _ => self.with_socket(|socket| socket.as_raw_fd()),
        }
    }
}
