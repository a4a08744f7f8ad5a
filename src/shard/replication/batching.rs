//! When the batch that is being filled is closed, and proposed to the log.

use holdfast_engine::Keyspace;
use holdfast_engine::batch::{BatchHeader, BatchId};

use super::{InFlight, Phase, Replication};

impl Replication {
    /// Whether the batch is large enough to be closed before its turn ends.
    pub fn batch_is_large(&self) -> bool {
        self.effects.bytes() >= self.limits.batch_bytes_target
    }

    /// Keeps the batch that is being filled open, over the ends of turns.
    pub(crate) const fn hold_open(&mut self) {
        self.is_held_open = true;
    }

    /// Whether it is kept so.
    pub(crate) const fn is_held_open(&self) -> bool {
        self.is_held_open
    }

    /// Lets it be closed again.
    pub(crate) const fn allow_seal(&mut self) {
        self.is_held_open = false;
    }

    /// Whether there is something to propose, and it can be now.
    pub(crate) fn may_seal(&self) -> bool {
        self.may_seal_within(self.in_flight_max())
    }

    fn may_seal_within(&self, in_flight_max: usize) -> bool {
        !self.effects.is_empty()
            && !self.is_held_open
            && self.phase == Phase::Leading
            && !self.must_propose_again
            && self.undecided_count() < in_flight_max
    }

    /// Ends a turn: proposes what it filled, unless enough is in flight already. In that case the
    /// batch goes on filling and leaves when one of those is committed.
    pub fn seal(&mut self, keyspace: &mut Keyspace) {
        if self.may_seal() {
            self.propose_effects(keyspace);
        }
    }

    /// Proposes a batch that is worth a sync of its own before its turn ends. The one before may be durable by now, which the
    /// core hears only between turns: so on a node that is alone, too, it does not wait for that.
    pub(crate) fn seal_early(&mut self, keyspace: &mut Keyspace) {
        if self.may_seal_within(self.limits.batches_in_flight_max) {
            self.propose_effects(keyspace);
        }
    }

    fn propose_effects(&mut self, keyspace: &mut Keyspace) {
        let seq = keyspace.dirty.filling();
        let id = BatchId {
            epoch: self.epoch,
            seq,
        };
        assert!(id > self.tip, "batch {id:?} does not follow {:?}", self.tip);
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
        self.queue.push_back(InFlight { id, bytes, entries });
        self.queue_bytes += bytes;
        self.tip = id;
        keyspace.dirty.fill(seq + 1);
        self.propose_from(self.queue.len() - 1);
    }

    /// How many batches may be on their way to the disk. Where the log decides before Raft has heard of them, the way is so short
    /// that one is best: the next fills while it is synced. Among several nodes the next one leaves meanwhile.
    fn in_flight_max(&self) -> usize {
        if self.decided_seq > self.committed_seq {
            1
        } else {
            self.limits.batches_in_flight_max
        }
    }
}
