//! [`SharedStream`]: a socket that one thread reads and writes, and another describes.

use std::net::SocketAddr;
use std::os::fd::{AsRawFd as _, RawFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::{Stream, readiness};

/// A socket behind a lock. What never changes is copied to each clone, so that asking for it does not wait
/// for a system call or a TLS handshake of the other thread.
#[derive(Clone, Debug)]
pub struct SharedStream {
    stream: Arc<Mutex<Stream>>,
    pub(crate) descriptor: RawFd,
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) local: Option<SocketAddr>,
    pub(crate) unix_path: Option<String>,
    pub(crate) is_unix: bool,
    pub(crate) is_tls: bool,
}

impl SharedStream {
    /// Shares a stream that [has a socket](Stream::has_socket).
    pub fn new(stream: Stream) -> Self {
        Self {
            descriptor: stream.as_raw_fd(),
            peer: stream.peer(),
            local: stream.local(),
            unix_path: stream.unix_path(),
            is_unix: stream.is_unix(),
            is_tls: stream.is_tls(),
            stream: Arc::new(Mutex::new(stream)),
        }
    }

    /// The stream, for as long as the guard lives.
    pub fn lock(&self) -> MutexGuard<'_, Stream> {
        self.stream.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the other side has closed or half-closed the connection, even if input is unread.
    /// This is one system call, and takes no lock.
    pub fn has_hung_up(&self) -> bool {
        readiness::has_hung_up(self.descriptor)
    }
}
