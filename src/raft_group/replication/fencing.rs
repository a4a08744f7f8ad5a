//! Fences a leader whose lease has expired, and resumes it when a quorum answers again. See "Leader
//! lease" in `docs/internals/invariants.md`.

use std::time::Duration;

use holdfast_engine::Keyspace;
use tokio::time::Instant;
use tracing::{info, warn};

use super::{Change, Phase, Replication};
use crate::platform::clock;
use crate::platform::rare::Rare;
use crate::raft_group::peer_options::healthy_voters;

/// How long after its lease has expired a leader is fenced, as a share of the election timeout. The
/// lease lasts 60 % of that timeout, and this is the remainder.
const FENCE_AFTER_PERCENT: u32 = 40;

impl Replication {
    /// Fences a leader whose lease has expired, and resumes it when the lease is renewed. Called
    /// several times a second.
    pub(crate) fn check_lease(&mut self, keyspace: &Keyspace) -> Option<Change> {
        if self.lease.is_valid_in(self.term) {
            self.lease_expired_since = None;
            return match self.phase {
                // Only the term's leader holds a lease, so no other leader's batch has committed
                // and the keyspace is intact.
                Phase::Frozen => Some(self.resume_serving(keyspace)),
                Phase::Following => {
                    self.transfer_leadership();
                    None
                }
                Phase::Leading | Phase::Loading => None,
            };
        }
        if self.phase != Phase::Leading {
            return None;
        }
        let expired_since = *self.lease_expired_since.get_or_insert_with(Instant::now);
        if expired_since.elapsed() < self.raft.leader_timeout() * FENCE_AFTER_PERCENT / 100 {
            return None;
        }
        warn!(
            term = self.term,
            "no quorum answers or accepts entries: this node stops serving"
        );
        self.note_step_down();
        self.phase = Phase::Frozen;
        Some(Change::Frozen)
    }

    /// The wait for the outcome counts from the oldest batch in flight. So it does not depend on which
    /// timer or message has ended the leadership, or when.
    pub(super) fn note_step_down(&mut self) {
        self.leader.on_step_down();
        let sealed_at = self.in_flight.iter().find_map(|batch| batch.sealed_at);
        self.undecided_since = Some(sealed_at.unwrap_or_else(clock::now));
    }

    /// How long replies have waited for their outcome, if this node has stopped leading and has not
    /// given up on them.
    #[inline]
    pub(crate) fn undecided_for(&self) -> Option<Duration> {
        self.undecided_since.map(clock::elapsed)
    }

    /// Called when this node leads again, or has answered those replies.
    pub(crate) const fn end_wait_for_outcome(&mut self) {
        self.undecided_since = None;
    }

    /// The other voters that could lead, those with the longest log first.
    pub(crate) fn successors(&self) -> Vec<u64> {
        let status = self.raft.status();
        let mut healthy: Vec<_> = healthy_voters(&self.raft, &status).collect();
        healthy.sort_by_key(|peer| std::cmp::Reverse(peer.matched_index));
        healthy.iter().map(|peer| peer.id).collect()
    }

    /// Transfers leadership. Raft still considers this node the leader, but it has rolled back
    /// batches of this term and cannot continue their chain.
    fn transfer_leadership(&self) {
        if let Some(&to) = self.successors().first() {
            self.raft
                .change(holdfast_raft::Change::Transfer { to }, move |outcome| {
                    if let Err(error) = outcome {
                        warn!(to, %error, "leadership transfer failed");
                    }
                });
        }
    }

    fn resume_serving(&mut self, keyspace: &Keyspace) -> Change {
        info!(
            term = self.term,
            batch = keyspace.dirty.filling(),
            "a quorum answers again: this node resumes serving"
        );
        Rare::FencedLeaderResumed.note();
        self.phase = Phase::Leading;
        self.end_wait_for_outcome();
        if !self.in_flight.is_empty() {
            self.schedule_retry();
        }
        self.propose_again();
        Change::Leading
    }
}
