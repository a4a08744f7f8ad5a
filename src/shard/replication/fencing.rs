//! A leader whose lease is over stops serving, and goes on when a majority answers again.

use std::time::Duration;

use holdfast_engine::Keyspace;
use tokio::time::Instant;
use tracing::{info, warn};

use super::{Change, Phase, Replication};
use crate::shard::cluster::healthy_voters;

/// A leader whose lease has been over for so long is fenced: with the 60 % of a lease that it may use, this is the whole one.
const FENCE_AFTER: Duration = Duration::from_millis(240);

impl Replication {
    /// Fences a leader whose lease is over, and lets it go on when it has one again. Called some times a second.
    pub fn check_lease(&mut self, keyspace: &Keyspace) -> Option<Change> {
        if self.lease.is_valid_in(self.term) {
            self.lease_over_since = None;
            return match self.phase {
                // Only the leader of the term has a lease, and nothing foreign was committed: the state is whole.
                Phase::Frozen => Some(self.thaw(keyspace)),
                Phase::Following => {
                    self.hand_over();
                    None
                }
                Phase::Leading | Phase::Loading => None,
            };
        }
        if self.phase != Phase::Leading {
            return None;
        }
        let over_since = *self.lease_over_since.get_or_insert_with(Instant::now);
        if over_since.elapsed() < FENCE_AFTER {
            return None;
        }
        warn!(
            term = self.term,
            "no majority of the nodes answers, or takes entries: this node stops serving"
        );
        self.phase = Phase::Frozen;
        Some(Change::Frozen)
    }

    /// The other voters that could lead, the furthest first.
    pub(crate) fn successors(&self) -> Vec<u64> {
        let status = self.raft.status();
        let mut fit: Vec<_> = healthy_voters(&status).collect();
        fit.sort_by_key(|peer| std::cmp::Reverse(peer.matched_index));
        fit.iter().map(|peer| peer.id).collect()
    }

    /// This node leads, but has thrown away what it executed: another one must lead (RULES.md 2).
    fn hand_over(&self) {
        if let Some(&to) = self.successors().first() {
            self.raft
                .change(holdfast_raft::Change::Transfer { to }, move |outcome| {
                    if let Err(error) = outcome {
                        warn!(to, %error, "leadership was not handed over");
                    }
                });
        }
    }

    fn thaw(&mut self, keyspace: &Keyspace) -> Change {
        info!(
            term = self.term,
            batch = keyspace.dirty.filling(),
            "a majority answers again: this node goes on"
        );
        self.phase = Phase::Leading;
        if !self.queue.is_empty() {
            self.let_propose_again();
        }
        self.propose_again();
        Change::Leading
    }
}
