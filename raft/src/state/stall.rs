//! Detects a leader that cannot commit although a quorum answers its heartbeats.
//!
//! This happens when the followers' disks are full, or when the leader's disk hangs and the quorum
//! needs it. Clients would wait forever. So the lease is not renewed, and clients get the same
//! errors as from a partitioned leader.

use std::time::Duration;

use tokio::time::Instant;

use crate::types::ElectionTimeout;

/// How long pending entries may stay uncommitted. Longer than a leadership transfer, which is tried
/// first.
const STALL_MAX: Duration = Duration::from_secs(3);

/// Tracks how long the commit index has not moved.
#[derive(Debug)]
pub(crate) struct Stall {
    limit: Duration,
    /// The commit index when uncommitted entries were first seen after it, and the time of that.
    waiting: Option<(Option<u64>, Instant)>,
}

impl Stall {
    pub(crate) fn new(election_timeout: ElectionTimeout) -> Self {
        Self {
            limit: election_timeout.scale(STALL_MAX),
            waiting: None,
        }
    }

    /// Whether commits have stalled, given the current commit index and last log index.
    pub(crate) fn has_lasted(
        &mut self,
        committed: Option<u64>,
        last: Option<u64>,
        now: Instant,
    ) -> bool {
        self.waiting
            .take_if(|(at, _)| *at != committed || last <= committed);
        if last <= committed {
            return false;
        }
        let (_, since) = self.waiting.get_or_insert((committed, now));
        now.duration_since(*since) >= self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_an_idle_log_nor_a_slow_one_is_stalled() {
        let (mut stall, began) = (Stall::new(ElectionTimeout::DEFAULT), Instant::now());
        let steps = [
            (5, 5, false),
            (5, 5, false),
            (5, 9, false),
            (6, 9, false),
            (6, 9, true),
            (7, 9, false),
        ];
        for (step, (committed, last, expected)) in (0..).zip(steps) {
            let found = stall.has_lasted(Some(committed), Some(last), began + STALL_MAX * step);
            assert_eq!(found, expected, "step {step}");
        }
    }
}
