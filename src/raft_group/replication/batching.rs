//! Seals the open batch and proposes it to Raft, again if the proposal is rejected.

use holdfast_engine::batch::{BatchHeader, BatchId};
use holdfast_engine::{Keyspace, clock};
use holdfast_raft::{ProposeError, Rejection};
use holdfast_wal::mutants::{Mutant, has};
use tracing::warn;

use super::{InFlight, Phase, Replication};
use crate::platform::rare::Rare;

/// The low bits of a proposal's token hold the batch's sequence number. The others hold the
/// attempt.
const TOKEN_SEQ_BITS: u32 = 40;

/// The limit on batches in flight: one syncs while the next is on its way.
const SERIAL_BATCHES_MAX: usize = 2;
/// The same while the log overlaps writes: enough for all of its frames, and for a round trip
/// between zones.
const OVERLAPPING_BATCHES_MAX: usize = 16;

impl Replication {
    /// Whether the open batch is large enough to be sealed before the event-loop iteration ends.
    pub(crate) fn batch_is_large(&self) -> bool {
        self.effects.bytes() >= self.limits.tuning().batch_bytes_target
    }

    /// Keeps the open batch from being sealed until [`Self::allow_seal`].
    pub(crate) const fn hold_open(&mut self) {
        self.is_held_open = true;
    }

    /// Whether the open batch is being held open.
    pub(crate) const fn is_held_open(&self) -> bool {
        self.is_held_open
    }

    /// Ends [`Self::hold_open`].
    pub(crate) const fn allow_seal(&mut self) {
        self.is_held_open = false;
    }

    /// Whether the open batch has effects and can be proposed now.
    pub(crate) fn may_seal(&self) -> bool {
        self.may_seal_within(self.in_flight_max())
    }

    fn may_seal_within(&self, in_flight_max: usize) -> bool {
        !self.effects.is_empty()
            && !self.is_held_open
            && self.phase == Phase::Leading
            && !self.must_propose_again
            && self.unconfirmed_count() < in_flight_max
    }

    /// Seals and proposes the open batch, unless too many batches are in flight. In that case the
    /// batch keeps growing until one of them commits.
    pub(crate) fn seal(&mut self, keyspace: &mut Keyspace) {
        if self.may_seal() {
            self.seal_and_propose(keyspace);
        }
    }

    /// Seals a batch that is worth its own sync before the event-loop iteration ends. The previous
    /// batch may be durable already, but that is only reported between iterations, so the
    /// single-node limit of one batch in flight does not apply.
    pub(crate) fn seal_early(&mut self, keyspace: &mut Keyspace) {
        if self.may_seal_within(self.pipelined_max()) {
            self.seal_and_propose(keyspace);
        }
    }

    fn seal_and_propose(&mut self, keyspace: &mut Keyspace) {
        let seq = keyspace.dirty.filling();
        let id = BatchId {
            epoch: self.epoch,
            seq,
        };
        assert!(id > self.tip, "batch {id:?} does not follow {:?}", self.tip);
        // Otherwise this batch would be stale on every node, and its replies would wait forever.
        let newest = self.in_flight.back().map(|batch| batch.id);
        assert!(
            newest.is_none_or(|newest| newest == self.tip),
            "batch {id:?} builds on {:?}, but the newest in flight is {newest:?}",
            self.tip
        );
        assert!(
            !keyspace.has_undo_log(),
            "batch {seq} is sealed while its effects can still be rolled back"
        );
        // Otherwise replies that require this batch would be released before it commits.
        let committed = self.committed_seq.max(self.local_commit_seq);
        assert!(
            seq > committed,
            "batch {seq} is sealed after batch {committed} has committed"
        );
        if !has(Mutant::ChangeInNextBatch) {
            assert!(
                !keyspace.has_pending_changes(),
                "batch {seq} lacks the entries of its changes"
            );
        }
        // A restart right after a step of the wall clock must not take the step for downtime.
        clock::log_if_new(keyspace, &mut self.effects);
        self.receipts.seal(&mut self.effects);
        self.notify_holders(keyspace);
        let body = self.effects.take();
        let bytes = body.len();
        let header = BatchHeader {
            id,
            prev: self.tip,
            time_ms: keyspace.now_ms(),
            part: 0,
            parts: 1,
        };
        let entries = header.entries(body);
        let sealed_at = Some(self.times.on_seal());
        self.in_flight.push_back(InFlight {
            id,
            bytes,
            entries,
            sealed_at,
        });
        self.in_flight_bytes += bytes;
        self.tip = id;
        keyspace.dirty.fill(seq + 1);
        self.propose_from(self.in_flight.len() - 1);
    }

    /// The limit on batches in flight. A sole voter commits so quickly that one is best: the next
    /// batch fills during the sync. In a cluster, or if syncs overlap, batches are pipelined.
    fn in_flight_max(&self) -> usize {
        if self.local_commit_seq > self.committed_seq && !self.raft.wal().is_overlapping() {
            1
        } else {
            self.pipelined_max()
        }
    }

    fn pipelined_max(&self) -> usize {
        match self.limits.tuning().batches_in_flight_max {
            Some(count) => count,
            None if self.raft.wal().is_overlapping() => OVERLAPPING_BATCHES_MAX,
            None => SERIAL_BATCHES_MAX,
        }
    }

    /// The number of batches in flight that are not known to be committed.
    fn unconfirmed_count(&self) -> usize {
        let is_committed = |batch: &&InFlight| batch.id.seq <= self.local_commit_seq;
        self.in_flight.len() - self.in_flight.iter().take_while(is_committed).count()
    }

    pub(super) fn on_rejected(&mut self, token: u64, reason: Rejection) {
        if token >> TOKEN_SEQ_BITS != self.attempt {
            return; // A later attempt has superseded this one.
        }
        warn!(
            ?reason,
            "a batch was rejected; it will be proposed again if this node still leads"
        );
        self.schedule_retry();
    }

    /// Marks all batches in flight to be proposed again.
    pub(super) const fn schedule_retry(&mut self) {
        self.must_propose_again = true;
        self.proposed_once_from = self.tip.seq + 1;
    }

    /// Proposes all batches in flight again under the same ids, if a proposal was rejected and this
    /// node still leads. The batch chain check makes any duplicate stale.
    pub(crate) fn propose_again(&mut self) {
        if self.must_propose_again && self.may_serve() {
            self.must_propose_again = false;
            if !self.in_flight.is_empty() {
                Rare::BatchesProposedAgain.note();
            }
            self.attempt += 1;
            self.propose_from(0);
        }
    }

    /// Proposes the batches in flight from position `first` on.
    fn propose_from(&mut self, first: usize) {
        for batch in self.in_flight.iter().skip(first) {
            let token =
                self.attempt << TOKEN_SEQ_BITS | (batch.id.seq & ((1 << TOKEN_SEQ_BITS) - 1));
            for entry in &batch.entries {
                match self.raft.propose(self.term, token, entry.clone()) {
                    Ok(()) => {}
                    Err(ProposeError::Full) => {
                        self.schedule_retry();
                        return;
                    }
                    // The cause arrives as an event.
                    Err(ProposeError::Stopped) => return,
                }
            }
        }
    }
}
