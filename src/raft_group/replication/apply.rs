//! Applies committed log entries: commits this node's own batches, and replays those of other
//! leaders. A sole voter also commits a batch as soon as it is synced, before Raft delivers it.

use bytes::Bytes;
use holdfast_engine::Keyspace;
use holdfast_engine::batch::{BatchHeader, BatchId};
use holdfast_engine::commands::CommandTable;
use holdfast_engine::level::newer_batch;
use holdfast_engine::lineage::{Body, Lineage, Verdict};
use holdfast_engine::replay::{ReplayError, replay};
use holdfast_raft::{Entry, EntryKind};
use holdfast_wal::mutants::{Mutant, has};

use super::{Change, Phase, Replication, ReplicationError};
use crate::platform::rare::Rare;

/// A valid batch from the committed log.
struct ValidBatch {
    id: BatchId,
    time_ms: i64,
    body: Body,
    term: u64,
    index: u64,
}

impl Replication {
    /// A sole voter has synced a batch. That commits the batch unless an earlier one was rejected,
    /// which Raft would have reported first.
    pub(super) fn on_local_commit(&mut self, payload: &Bytes) -> Option<Change> {
        let (header, _) = BatchHeader::decode(payload).ok()?;
        let is_last_part = header.part + 1 == header.parts;
        let is_valid = self.phase == Phase::Leading
            && is_last_part
            && header.id.seq >= self.proposed_once_from
            && self.in_flight.iter().any(|own| own.id == header.id);
        if !is_valid || header.id.seq <= self.local_commit_seq {
            return None;
        }
        self.local_commit_seq = header.id.seq;
        if let Some(own) = self.in_flight.iter_mut().find(|own| own.id == header.id) {
            self.times.on_commit(own);
        }
        Some(Change::Committed)
    }

    pub(super) fn on_committed(
        &mut self,
        entry: Entry,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        let (term, index) = (entry.term, entry.index);
        let change = match entry.kind {
            EntryKind::Normal(payload) => {
                match check_chain(&mut self.lineage, index, term, &payload)? {
                    Verdict::Valid { id, time_ms, body } => {
                        self.log_time_ms = self.log_time_ms.max(time_ms);
                        if self.receipts.is_listening() {
                            self.receipts.collect(&body.joined());
                        }
                        let batch = ValidBatch {
                            id,
                            time_ms,
                            body,
                            term,
                            index,
                        };
                        self.apply_batch(batch, keyspace, table)?
                    }
                    Verdict::Incomplete if self.in_flight.is_empty() => {
                        self.lineage.join_received();
                        None
                    }
                    Verdict::Incomplete => None,
                    Verdict::Void(_) => {
                        Rare::StaleBatch.note();
                        None
                    }
                }
            }
            EntryKind::Blank { .. } if term > self.term && self.has_uncommitted() => {
                Some(self.roll_back(keyspace, index))
            }
            EntryKind::Blank { .. } => None,
            EntryKind::Membership(_) => {
                self.note_membership();
                None
            }
        };
        self.advance_to(index);
        Ok(change)
    }

    /// Records that the entries through `index` are applied, or left to the reload in progress.
    pub(super) fn advance_to(&mut self, index: u64) {
        if let Some(reload) = &self.reload {
            return reload.extend_through(index);
        }
        self.applied_index = Some(index);
        self.raft.applied(index);
    }

    /// Applies a valid batch. This node's own batch has been executed already; another leader's is
    /// replayed.
    fn apply_batch(
        &mut self,
        batch: ValidBatch,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        if let Some(mut popped) = self.in_flight.pop_front_if(|front| front.id == batch.id) {
            assert_eq!(
                batch.id.seq,
                self.committed_seq + 1,
                "batches must commit without a gap"
            );
            self.times.on_commit(&mut popped);
            self.in_flight_bytes -= popped.bytes;
            // A leak would park all writers once it reached the limit on uncommitted effects.
            assert!(
                !self.in_flight.is_empty() || self.in_flight_bytes == 0,
                "{} bytes are in flight without a batch",
                self.in_flight_bytes
            );
            // Otherwise reads would see the open batch's changes without waiting for it.
            assert!(
                batch.id.seq < keyspace.dirty.filling(),
                "batch {} has committed, but batch {} is open",
                batch.id.seq,
                keyspace.dirty.filling()
            );
            self.committed_seq = batch.id.seq;
            keyspace.dirty.commit(batch.id.seq);
            self.follow_if_settled();
            return Ok(Some(Change::Committed));
        }
        assert!(
            !self.in_flight.iter().any(|own| own.id == batch.id),
            "own batch {:?} was committed before the oldest batch in flight {:?}",
            batch.id,
            self.in_flight.front().map(|front| front.id)
        );
        let change = self
            .has_uncommitted()
            .then(|| self.roll_back(keyspace, batch.index));
        match &mut self.reload {
            Some(reload) => reload.inspect(&batch.body.joined()),
            None => self.replay_batch(&batch, keyspace, table)?,
        }
        self.tip = batch.id;
        Ok(change)
    }

    fn replay_batch(
        &self,
        batch: &ValidBatch,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<(), ReplicationError> {
        assert!(
            !self.has_uncommitted(),
            "batch {:?} is replayed over {} uncommitted bytes",
            batch.id,
            self.uncommitted_bytes()
        );
        keyspace.dirty.begin_replay(batch.id.seq);
        let replayed = replay(keyspace, table, &batch.body.joined(), batch.time_ms);
        replayed
            .map(drop)
            .map_err(|source| replay_failed(batch.index, batch.term, source))
    }
}

/// Runs the batch chain check on a committed entry.
pub(super) fn check_chain(
    lineage: &mut Lineage,
    index: u64,
    term: u64,
    payload: &Bytes,
) -> Result<Verdict, ReplicationError> {
    if has(Mutant::GapsAccepted)
        && let Ok((header, _)) = BatchHeader::decode(payload)
        && header.id > lineage.last()
        && header.prev != lineage.last()
    {
        *lineage = Lineage::from(header.prev);
    }
    lineage
        .judge(payload)
        .map_err(|source| match newer_batch(payload) {
            Some(source) => ReplicationError::Newer { index, source },
            None => ReplicationError::Batch {
                index,
                term,
                source,
            },
        })
}

pub(super) fn replay_failed(index: u64, term: u64, source: ReplayError) -> ReplicationError {
    match source {
        ReplayError::Newer(source) => ReplicationError::Newer { index, source },
        source => ReplicationError::Diverged {
            index,
            term,
            source,
        },
    }
}
