//! How far execution, commit and apply have come. Batches are counted by sequence number (`seq`),
//! and log entries by index.

use holdfast_engine::Keyspace;
use holdfast_engine::batch::BatchId;
use holdfast_wal::mutants::{Mutant, has};

use super::Replication;

impl Replication {
    /// The sequence number of the last committed batch. Replies that require no more may be sent.
    pub(crate) fn committed(&self) -> u64 {
        if has(Mutant::AcknowledgedEarly) {
            return u64::MAX;
        }
        self.committed_seq.max(self.local_commit_seq)
    }

    /// The sequence number of the last valid batch in the log. Unlike [`Self::committed`], it is
    /// below that of every later batch, whichever node logs it.
    pub(crate) const fn last_logged_seq(&self) -> u64 {
        self.lineage.last().seq
    }

    /// The sequence number of the last sealed batch that the keyspace contains.
    pub(crate) fn executed_seq(&self, keyspace: &Keyspace) -> u64 {
        if self.in_flight.is_empty() {
            self.committed_seq
        } else {
            keyspace.dirty.filling() - 1
        }
    }

    /// Whether the keyspace contains no write that could still be rolled back.
    pub(crate) fn is_all_committed(&self, keyspace: &Keyspace) -> bool {
        self.effects.is_empty() && self.executed_seq(keyspace) <= self.committed()
    }

    /// Whether Raft has delivered all batches up to `seq`, so that their log indexes are known. The
    /// caller waits for that, so the delivery of locally committed batches is expedited.
    pub(crate) fn is_applied_through(&self, seq: u64) -> bool {
        let is_applied = self.committed_seq >= seq;
        if !is_applied && self.local_commit_seq >= seq {
            self.raft.hurry();
        }
        is_applied
    }

    /// Whether the last batches were committed by this node's own sync, as on a sole voter.
    pub(crate) const fn commits_locally(&self) -> bool {
        self.local_commit_seq > 0 && self.local_commit_seq >= self.committed_seq
    }

    /// Whether any batch has ever been committed, or is in flight.
    pub(crate) fn has_batches(&self) -> bool {
        self.tip != BatchId::default()
    }

    pub(super) fn has_uncommitted(&self) -> bool {
        !self.in_flight.is_empty() || !self.effects.is_empty()
    }

    /// The size of the open batch and of the batches in flight.
    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.in_flight_bytes + self.effects.bytes()
    }

    /// The size of the batches that have been proposed and not yet applied.
    pub(crate) const fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// Whether too much is uncommitted, so that write commands must wait.
    pub(crate) fn is_full(&self) -> bool {
        self.uncommitted_bytes() >= self.limits.uncommitted_bytes_max
    }

    /// The latest time in the log, in milliseconds since the Unix epoch.
    pub(crate) const fn log_time_ms(&self) -> i64 {
        self.log_time_ms
    }

    /// The index of the last applied entry.
    pub(crate) const fn applied_index(&self) -> Option<u64> {
        self.applied_index
    }

    /// The index after the last applied entry.
    pub(crate) fn applied_end(&self) -> u64 {
        self.applied_index.map_or(0, |index| index + 1)
    }

    /// The index after the last entry that a client of any node may have seen: the read index.
    /// Also expedites replication, because the caller waits for a follower to get there.
    pub(crate) fn acknowledged_end(&self) -> u64 {
        self.raft.hurry();
        let applied_end = self.applied_end();
        if self.local_commit_seq > self.committed_seq {
            // A locally committed batch is in the log, but its index is not known yet.
            return applied_end.max(self.raft.log_end());
        }
        if has(Mutant::ReadIndexOnlyApplied) {
            return applied_end;
        }
        applied_end.max(self.raft.announced_commit_end())
    }

    /// Whether the log had entries when this process started.
    pub(crate) const fn started_with_log(&self) -> bool {
        self.log_end_at_start > 0
    }

    /// Whether the keyspace contains everything that it may have contained before the restart. A
    /// follower needs a leader to learn which of its entries are committed, and has truncated the
    /// others by then.
    pub(crate) fn has_replayed_log(&self) -> bool {
        let end = self.applied_end();
        end > 0 && (end >= self.log_end_at_start || end >= self.raft.log_end())
    }

    /// Whether the keyspace also contains all that this node may have served from an earlier
    /// directory. A new one replays the cluster's past until it reaches its own addition.
    pub(crate) fn has_regained_data(&self) -> bool {
        self.note_membership();
        self.was_named.get() && self.has_replayed_log()
    }

    /// Remembers if the applied membership names this directory, which a later one may not do.
    pub(super) fn note_membership(&self) {
        if let Some(index) = self.applied_index.filter(|_| !self.was_named.get())
            && let Some(members) = self.raft.membership_at(index)
            && let Some(own) = members.nodes.get(&self.raft.id())
        {
            self.was_named.set(own.dir_id == self.owner.log_id);
        }
    }
}
