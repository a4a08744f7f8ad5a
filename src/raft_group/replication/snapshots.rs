//! Where a snapshot may start in the log, and how replication continues after one is loaded.

use holdfast_engine::lineage::Lineage;

use super::{Phase, Replication};
use crate::storage::snapshot::position::LogPosition;

impl Replication {
    /// Whether the keyspace matches the log up to the end of some batch, so that a snapshot may
    /// start.
    pub(crate) fn is_at_boundary(&self) -> bool {
        match self.phase {
            Phase::Leading => self.effects.is_empty() && self.may_serve(),
            Phase::Following => !self.has_uncommitted() && self.lineage.is_between_batches(),
            Phase::Loading | Phase::Frozen => false,
        }
    }

    /// Whether a requested snapshot will finish or fail in bounded time. On a leader that has lost
    /// its quorum, the snapshot ends when the leader is fenced.
    pub(crate) fn can_save(&self) -> bool {
        match self.phase {
            Phase::Leading => true,
            Phase::Following => {
                self.has_replayed_log() && (self.is_at_boundary() || self.live_leader().is_some())
            }
            Phase::Loading | Phase::Frozen => false,
        }
    }

    /// The log position of a snapshot of the applied state.
    pub(crate) fn log_position(&self, hash_seed: u64) -> Option<LogPosition> {
        Some(LogPosition {
            log_id: self.owner.name(),
            position: self.raft.snapshot_position(self.applied_index?)?,
            batch: self.lineage.last(),
            log_time_ms: self.log_time_ms,
            hash_seed,
        })
    }

    /// Continues after the snapshot at `snapshot`, which is loaded or left to a reload.
    pub(crate) fn resume_from(&mut self, snapshot: &LogPosition) {
        assert!(
            self.in_flight.is_empty(),
            "a snapshot replaced the keyspace under {} batches in flight",
            self.in_flight.len()
        );
        self.lineage = Lineage::from(snapshot.batch);
        self.tip = snapshot.batch;
        self.log_time_ms = self.log_time_ms.max(snapshot.log_time_ms);
        self.advance_to(snapshot.position.index);
    }
}
