//! Reasons to stay out of an election that openraft does not know.
//!
//! openraft refuses votes for this node's election timeout after each leader contact, but forgets that
//! promise in a restart. Until it has expired, the transport neither grants nor requests votes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Decides whether this node takes part in elections. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct VoteGate {
    restart_delay_ends: Instant,
    /// The candidate that this node last granted a pre-vote or vote, and when.
    granted: Arc<Mutex<Option<(u64, Instant)>>>,
}

impl VoteGate {
    /// A gate that opens after `restart_delay`.
    pub(crate) fn new(restart_delay: Duration) -> Self {
        Self {
            restart_delay_ends: Instant::now() + restart_delay,
            granted: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<(u64, Instant)>> {
        self.granted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// When every promise from before the restart has expired.
    pub(crate) const fn restart_delay_ends(&self) -> Instant {
        self.restart_delay_ends
    }

    /// Checks that this node may take part in an election.
    pub(crate) fn check_election(&self) -> Result<(), &'static str> {
        if Instant::now() < self.restart_delay_ends {
            return Err("this node has just started and waits for any earlier lease to expire");
        }
        Ok(())
    }

    /// Records that this node granted a pre-vote or a vote.
    pub(crate) fn note_granted(&self, candidate: u64) {
        *self.lock() = Some((candidate, Instant::now()));
    }

    /// The latest candidate that this node has supported since `since`.
    pub(crate) fn granted_since(&self, since: Instant) -> Option<u64> {
        let granted = *self.lock();
        granted.filter(|(_, at)| *at >= since).map(|(id, _)| id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_gate_opens_after_the_restart_delay() {
        let gate = VoteGate::new(Duration::from_secs(1));
        tokio::time::advance(Duration::from_millis(999)).await;
        assert!(gate.check_election().is_err());
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!(gate.check_election(), Ok(()));
    }
}
