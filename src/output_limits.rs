//! `client-output-buffer-limit`: how much a client may leave unread. `connection` and `delivery` close one that has more.

use std::time::{Duration, Instant};

use tracing::warn;

use crate::session::{Closing, Session};

/// What a client that nobody knows may leave unread, beside what its socket holds.
const UNAUTHENTICATED_OUTPUT_BYTES_MAX: usize = 1024;

/// Limits on what a client may leave unread: hard at once, soft after a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputLimit {
    /// Bytes; 0 for none.
    pub hard_bytes: usize,
    /// Bytes; 0 for none.
    pub soft_bytes: usize,
    /// How long the soft limit may be exceeded.
    pub soft_seconds: u64,
}

/// `client-output-buffer-limit` by class of client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutputLimits {
    /// Ordinary clients.
    pub normal: OutputLimit,
    /// Redis replicas.
    pub replica: OutputLimit,
    /// Subscribers.
    pub pubsub: OutputLimit,
}

impl Default for OutputLimits {
    fn default() -> Self {
        let limit = |hard_mib: usize, soft_mib: usize, soft_seconds| OutputLimit {
            hard_bytes: hard_mib << 20,
            soft_bytes: soft_mib << 20,
            soft_seconds,
        };
        Self {
            normal: limit(0, 0, 0),
            replica: limit(256, 64, 60),
            pubsub: limit(32, 8, 60),
        }
    }
}

impl OutputLimit {
    /// The hard limit in bytes; without one, more than there can be.
    pub(crate) const fn bytes_max(self) -> usize {
        match self.hard_bytes {
            0 => usize::MAX,
            bytes => bytes,
        }
    }
}

impl OutputLimits {
    /// Those of a session's class.
    pub(crate) fn of(&self, session: &Session) -> OutputLimit {
        if session.replica.is_some() {
            self.replica
        } else if session.subscriptions.is_empty() {
            self.normal
        } else {
            self.pubsub
        }
    }

    /// Whether a session's output has grown beyond what its class allows.
    pub fn is_exceeded(&self, session: &mut Session) -> bool {
        if !session.is_known() && session.out.len_since_reset() > UNAUTHENTICATED_OUTPUT_BYTES_MAX {
            return true;
        }
        let limit = self.of(session);
        let bytes = session.out.len();
        if limit.soft_bytes == 0 || bytes < limit.soft_bytes {
            session.over_soft_limit_since = None;
        } else {
            let since = *session
                .over_soft_limit_since
                .get_or_insert_with(Instant::now);
            if since.elapsed() > Duration::from_secs(limit.soft_seconds) {
                return true;
            }
        }
        bytes >= limit.bytes_max()
    }
}

/// Ends a session that has reached its limit, without what it has not read.
pub(crate) fn close_for_output(session: &mut Session) {
    warn!(
        id = session.id.0,
        "connection closed: client-output-buffer-limit reached"
    );
    session.closing = Closing::Now;
}
