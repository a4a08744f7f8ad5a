//! [`Census`]: the figures on sessions that INFO shows.

use std::time::{Duration, Instant};

use crate::client::session::{Closing, Session};

/// A client counts as active for this long after its last input, as in Redis.
const ACTIVE_FOR: Duration = Duration::from_millis(512);

/// Counts, sums and maxima over some sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Census {
    pub(crate) connected_count: usize,
    pub(crate) blocked_elsewhere_count: usize,
    pub(crate) deadlines_count: usize,
    pub(crate) subscribers_count: usize,
    pub(crate) watchers_count: usize,
    // A quiet session adds nothing to the rest.
    pub(crate) active_count: usize,
    pub(crate) input_bytes_max: usize,
    pub(crate) output_bytes_max: usize,
    /// The input and output of those that are not replicas.
    pub(crate) buffered_bytes: usize,
}

impl Census {
    /// Whether the session's share stays the same until the session changes, and can be removed again.
    pub(super) fn is_quiet(session: &Session, now: Instant) -> bool {
        !is_active(session, now) && session.input_bytes == 0 && session.out.is_empty()
    }

    pub(crate) fn add(&mut self, session: &Session, now: Instant) {
        for (count, share) in self.shares(session) {
            *count += usize::from(share);
        }
        self.active_count += usize::from(is_active(session, now));
        self.input_bytes_max = self.input_bytes_max.max(session.input_bytes);
        self.output_bytes_max = self.output_bytes_max.max(session.out.len());
        if session.replica.is_none() {
            self.buffered_bytes += session.input_bytes + session.out.len();
        }
    }

    /// Removes a session that was quiet when it was added, and has not changed since.
    #[cold]
    pub(super) fn remove(&mut self, session: &Session) {
        for (count, share) in self.shares(session) {
            *count -= usize::from(share);
        }
    }

    fn shares(&mut self, session: &Session) -> [(&mut usize, bool); 5] {
        let deadline = session.blocked.as_ref().and_then(|it| it.deadline);
        let is_blocked_elsewhere = session.requests.is_blocked_elsewhere();
        let is_subscriber = !session.subscriptions.is_empty();
        [
            (&mut self.connected_count, session.closing != Closing::Now),
            (&mut self.blocked_elsewhere_count, is_blocked_elsewhere),
            (&mut self.deadlines_count, deadline.is_some()),
            (&mut self.subscribers_count, is_subscriber),
            (&mut self.watchers_count, session.watches()),
        ]
    }
}

fn is_active(session: &Session, now: Instant) -> bool {
    now.saturating_duration_since(session.active) < ACTIVE_FOR
}
