//! Refuses clients that the node has no capacity for: beyond `maxclients`, or when it is out of
//! file descriptors.

use std::fs::File;
use std::io;
use std::time::Duration;

use holdfast_net::Stream;
use holdfast_raft::Shortage;
use tracing::{info, warn};

/// The reply to a client that the process has no descriptor for.
const TOO_MANY_FILES: &[u8] = b"-ERR max number of clients reached: too many open files\r\n";
/// How long a failing listener pauses.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Handles the failures of one listener.
///
/// Without a free descriptor, `accept` fails and leaves the client hanging in the backlog. A spare
/// descriptor is therefore held back, and released just long enough to accept the client and refuse
/// it.
#[derive(Debug)]
pub(super) struct AcceptFailures {
    spare: Option<File>,
    is_failing: bool,
}

impl AcceptFailures {
    pub(super) fn new() -> Self {
        Self {
            spare: open_spare(),
            is_failing: false,
        }
    }

    /// Notes a successful `accept`.
    pub(super) fn clear(&mut self) {
        if std::mem::take(&mut self.is_failing) {
            info!("accepting connections again");
            self.spare = self.spare.take().or_else(open_spare);
        }
    }

    /// Logs the first of a series of failures. If descriptors ran out, refuses the client that
    /// `accept` yields.
    pub(super) async fn handle(
        &mut self,
        error: &io::Error,
        accept: impl Future<Output = io::Result<Stream>>,
    ) -> Option<Refused> {
        if !std::mem::replace(&mut self.is_failing, true) {
            warn!(%error, "cannot accept a connection");
        }
        let mut refused = None;
        if Shortage::of(error) == Shortage::Descriptors
            && self.spare.take().is_some()
            && let Ok(Ok(stream)) = tokio::time::timeout(Duration::ZERO, accept).await
        {
            refuse(&stream, TOO_MANY_FILES);
            refused = Some(Refused);
        }
        self.spare = self.spare.take().or_else(open_spare);
        if refused.is_none() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        refused
    }
}

/// A client was accepted and refused.
#[derive(Debug)]
pub(super) struct Refused;

/// Sends a reply to a client that was just accepted and is about to be closed. Best effort; a TLS
/// client is told nothing.
pub(super) fn refuse(stream: &Stream, reply: &[u8]) {
    if !stream.is_tls() {
        // Not `try_write`: the runtime does not know yet that a new socket is writable.
        let flags = rustix::net::SendFlags::NOSIGNAL;
        let _ = stream.with_socket(|socket| rustix::net::send(socket, reply, flags));
    }
}

fn open_spare() -> Option<File> {
    File::open("/dev/null").ok()
}
