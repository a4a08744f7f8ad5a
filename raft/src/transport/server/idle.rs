//! Detects an incoming connection whose caller is gone without having closed it.
//!
//! The leader sends no heartbeats while it replicates, and replicates nothing while it is idle. So
//! its connections stay open while any one of them carries requests.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, Sleep};

use crate::state::leader_contact::LeaderContact;

/// The idle timeout of one connection.
pub(super) struct IdleTimer {
    caller: u64,
    leader_contact: LeaderContact,
    limit: Duration,
    heard_at: Instant,
    /// Not reset for each frame, because every reset wakes the runtime.
    timer: Pin<Box<Sleep>>,
}

impl IdleTimer {
    pub(super) fn new(caller: u64, leader_contact: LeaderContact, limit: Duration) -> Self {
        Self {
            caller,
            leader_contact,
            limit,
            heard_at: Instant::now(),
            timer: Box::pin(tokio::time::sleep(limit)),
        }
    }

    /// Records a frame on this connection.
    pub(super) fn note_frame(&mut self) {
        self.heard_at = Instant::now();
    }

    /// Returns once the caller has been silent for the limit. Cancel-safe.
    pub(super) async fn expired(&mut self) {
        loop {
            self.timer.as_mut().await;
            let mut silence = self.heard_at.elapsed();
            if self.leader_contact.leader() == self.caller {
                silence = silence.min(self.leader_contact.silence());
            }
            let left = self.limit.saturating_sub(silence);
            if left.is_zero() {
                return tracing::debug!(node = self.caller, "closing an idle peer connection");
            }
            self.timer.as_mut().reset(Instant::now() + left);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_leaders_other_connections_keep_an_idle_one_open() {
        let (contact, began) = (LeaderContact::new(), Instant::now());
        let limit = Duration::from_secs(5);
        let [mut of_leader, mut of_other] =
            [1, 2].map(|id| IdleTimer::new(id, contact.clone(), limit));
        tokio::time::advance(Duration::from_secs(3)).await;
        contact.note(1);
        of_other.expired().await;
        assert_eq!(began.elapsed().as_secs(), 5);
        of_leader.expired().await;
        assert_eq!(began.elapsed().as_secs(), 8);
    }
}
