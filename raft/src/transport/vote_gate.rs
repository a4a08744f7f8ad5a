//! Reasons to stay out of an election that openraft does not know.
//!
//! openraft refuses votes for this node's election timeout after each leader contact. Two promises
//! go beyond that: the one made before a restart, and the one that a leader of release 0.1.0
//! assumes. While either holds, the transport neither grants nor requests votes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::types::ElectionTimeout;

/// Decides whether this node takes part in elections. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct VoteGate {
    restart_delay_ends: Instant,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The end of the promise that a leader of release 0.1.0 assumes.
    assumed_until: Option<Instant>,
    /// The candidate that this node last granted a pre-vote or vote, and when.
    granted: Option<(u64, Instant)>,
}

impl VoteGate {
    /// A gate that opens after `restart_delay`.
    pub(crate) fn new(restart_delay: Duration) -> Self {
        Self {
            restart_delay_ends: Instant::now() + restart_delay,
            state: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// When every promise from before the restart has expired.
    pub(crate) const fn restart_delay_ends(&self) -> Instant {
        self.restart_delay_ends
    }

    /// Promises the default timeout, to a leader that does not read announcements.
    pub(crate) fn promise_default_timeout(&self) {
        self.lock().assumed_until = Some(Instant::now() + ElectionTimeout::DEFAULT.duration());
    }

    /// Checks that this node may take part in an election.
    pub(crate) fn check_election(&self) -> Result<(), &'static str> {
        self.check_transfer()?;
        match self.lock().assumed_until {
            Some(until) if Instant::now() < until => Err("the leader's lease has not expired"),
            _ => Ok(()),
        }
    }

    /// Checks that this node may vote in a leadership transfer, for which the leader has given up
    /// its lease.
    pub(crate) fn check_transfer(&self) -> Result<(), &'static str> {
        if Instant::now() < self.restart_delay_ends {
            return Err("this node has just started and waits for any earlier lease to expire");
        }
        Ok(())
    }

    /// Records that this node granted a pre-vote or a vote.
    pub(crate) fn note_granted(&self, candidate: u64) {
        self.lock().granted = Some((candidate, Instant::now()));
    }

    /// The latest candidate that this node has supported since `since`.
    pub(crate) fn granted_since(&self, since: Instant) -> Option<u64> {
        let granted = self.lock().granted;
        granted.filter(|(_, at)| *at >= since).map(|(id, _)| id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_transfer_ends_the_promise_to_an_older_leader_early() {
        let gate = VoteGate::new(Duration::from_secs(1));
        let passes = || (gate.check_election().is_ok(), gate.check_transfer().is_ok());
        assert_eq!(passes(), (false, false));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(passes(), (true, true));
        gate.promise_default_timeout();
        tokio::time::advance(Duration::from_millis(599)).await;
        assert_eq!(passes(), (false, true));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!(passes(), (true, true));
    }
}
