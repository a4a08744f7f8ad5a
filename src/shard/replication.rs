//! The one write path: effects of a turn become a batch, batches become log entries, and what the
//! log commits decides which replies may leave. DESIGN.md section 2; RULES.md 1-8.
//!
//! The dispatcher executes commands into `effects`; the turn's closer calls [`Replication::seal`];
//! the core hands every event of Raft to [`Replication::apply_event`] and acts on the [`Change`]s.
//! What always holds: the keyspace is the committed prefix plus `queue` plus `effects`; the queue
//! is in the order of the log and has no gap.
//!
//! - `closing` when a batch leaves · `leader` who leads · `roll_back` what happens when others' batches took the place of ours
//! - `holdfast_engine::batch` the bytes of a batch · `holdfast_engine::lineage` which batches count

mod batching;
mod fencing;
mod leader;
mod rollback;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use holdfast_config::ReplicationLimits;
use holdfast_engine::Keyspace;
use holdfast_engine::batch::{BatchError, BatchHeader, BatchId, Epoch};
use holdfast_engine::commands::CommandTable;
use holdfast_engine::effects::Effects;
use holdfast_engine::hashing::HashSeed;
use holdfast_engine::lineage::{Body, Lineage, Verdict};
use holdfast_engine::replay::{ReplayError, replay};
use holdfast_raft::{
    Entry, EntryKind, Event, Lease, Node, ProposeError, Raft, RaftError, Rejection, Shortage,
};
use holdfast_wal::mutants::{Mutant, has};
use thiserror::Error;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::storage::identity::Owner;
use crate::storage::snapshot::position::LogPosition;
use leader::Leader;

/// Bits of a proposal's token that name the batch; the rest count the attempts.
const TOKEN_SEQ_BITS: u32 = 40;

/// What this node may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The log is being replayed; no command has been executed yet.
    Loading,
    /// It leads: commands run.
    Leading,
    /// It led, and whether its last batches are committed is not decided yet: nothing runs.
    Frozen,
    /// Another node leads, or none.
    Following,
}

/// What the core must act on.
#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    /// Replies up to `committed()` may leave.
    Committed,
    /// Commands may run.
    Leading,
    /// No command may run; what was executed is not decided.
    Frozen,
    /// What was executed and not committed is gone: other batches took its place.
    RolledBack,
}

/// The reply to writes while the log cannot grow.
pub(crate) const fn write_refusal(shortage: Shortage) -> &'static str {
    match shortage {
        Shortage::DiskSpace => {
            "MISCONF The disk is full: writes are refused until the log has room again. The server's log says more."
        }
        Shortage::Descriptors => {
            "MISCONF Too many open files: writes are refused until the log can open a new segment. Raise the limit on open files."
        }
        Shortage::Other => {
            "MISCONF Cannot create a log segment: writes are refused until that succeeds. See the server log for the cause."
        }
    }
}

/// Why the process cannot go on.
#[derive(Debug, Error)]
pub enum ReplicationError {
    /// Raft or the log is dead.
    #[error("the log failed: {0}")]
    Raft(#[from] RaftError),
    /// The log holds something that is no batch.
    #[error("log entry {index} (term {term}) cannot be read: {source}")]
    Batch {
        /// Its index.
        index: u64,
        /// Its term.
        term: u64,
        /// What is wrong with it.
        source: BatchReadError,
    },
    /// An effect does not apply: this node's state is not the one that the log was written for.
    #[error("log entry {index} (term {term}) does not apply, this node has diverged: {source}")]
    Diverged {
        /// Its index.
        index: u64,
        /// Its term.
        term: u64,
        /// What failed.
        source: ReplayError,
    },
}

/// An entry of the log that is no batch, or of a later version.
#[derive(Debug, Error)]
#[error(transparent)]
pub struct BatchReadError(#[from] BatchError);

/// A batch that was proposed and is not committed.
#[derive(Debug)]
struct InFlight {
    id: BatchId,
    bytes: usize,
    /// Kept for another proposal under the same id, should this one be rejected.
    entries: Vec<Bytes>,
}

/// Replication as the core thread sees it.
#[derive(Debug)]
pub struct Replication {
    raft: Raft,
    lease: Lease,
    phase: Phase,
    term: u64,
    epoch: Epoch,
    lineage: Lineage,
    /// The effects of the batch that is being filled.
    pub effects: Effects,
    queue: VecDeque<InFlight>,
    queue_bytes: usize,
    /// The last batch that was proposed, or the last valid one: what the next is executed on.
    tip: BatchId,
    committed_seq: u64,
    /// The last batch that is known to be committed; the log delivers it later.
    decided_seq: u64,
    /// The first batch that was proposed once only: word of an earlier one may be of an attempt that is void.
    proposed_once_from: u64,
    applied_index: Option<u64>,
    /// The index behind the last entry that the log held when this process began.
    log_end_at_start: u64,
    log_time_ms: i64,
    /// How often the queue has been proposed: answers to older attempts mean nothing.
    attempt: u64,
    must_propose_again: bool,
    /// The batch must not be closed yet: a script that takes long adds to it.
    is_held_open: bool,
    /// Who leads, if that is another node.
    leader: Leader,
    /// When the lease was first seen to be over.
    lease_over_since: Option<Instant>,
    limits: ReplicationLimits,
    /// Where the snapshots are: for a roll-back.
    dir: PathBuf,
    owner: Owner,
}

impl Replication {
    /// Before the first event. The snapshots of `owner`'s log are in `dir`.
    pub fn new(raft: Raft, limits: ReplicationLimits, dir: PathBuf, owner: Owner) -> Self {
        Self {
            lease: raft.lease(),
            log_end_at_start: raft.log_end(),
            raft,
            phase: Phase::Loading,
            term: 0,
            epoch: Epoch::default(),
            lineage: Lineage::default(),
            effects: Effects::default(),
            queue: VecDeque::new(),
            queue_bytes: 0,
            tip: BatchId::default(),
            committed_seq: 0,
            decided_seq: 0,
            proposed_once_from: 0,
            applied_index: None,
            log_time_ms: 0,
            attempt: 0,
            must_propose_again: false,
            is_held_open: false,
            leader: Leader::unknown(),
            lease_over_since: None,
            limits,
            dir,
            owner,
        }
    }

    /// What this node may do.
    pub const fn phase(&self) -> Phase {
        self.phase
    }

    /// Whether this node leads and no other can.
    pub fn may_serve(&self) -> bool {
        self.phase == Phase::Leading && self.lease.is_valid_in(self.term)
    }

    /// Whether this node leads and does not know yet that no other can: a majority may be about to answer, as at the beginning of a
    /// leadership; if not, this node is soon fenced.
    pub(crate) fn awaits_lease(&self) -> bool {
        self.phase == Phase::Leading && !self.lease.is_valid_in(self.term)
    }

    /// Whether this node leads and its log cannot grow beyond the reserve. Clients' writes are then refused.
    pub fn is_log_full(&self) -> bool {
        self.log_shortage().is_some()
    }

    /// Why the log cannot grow, if this node [lacks room](Self::is_log_full).
    pub(crate) fn log_shortage(&self) -> Option<Shortage> {
        self.raft
            .log_shortage()
            .filter(|_| self.phase == Phase::Leading)
    }

    /// Whether this node leads, and each majority has another one whose disk is so.
    pub(crate) fn is_quorum_out_of_space(&self) -> bool {
        self.phase == Phase::Leading && self.raft.are_other_disks_full()
    }

    /// The node that leads and where it is, if that is another one, known, and heard of late.
    pub fn live_leader(&self) -> Option<&(u64, Node)> {
        self.leader.present(&self.raft)
    }

    /// For how long no other leader has been known, or heard.
    pub fn leaderless_for(&self) -> Duration {
        self.leader.absent_for(&self.raft)
    }

    /// Whether this node has been elected, and leads once its log has been executed.
    pub fn is_about_to_lead(&self) -> bool {
        self.leader.is_self() && self.phase != Phase::Leading
    }

    /// A script that was under way when this node stopped serving has left half of its effects: they go, and with them all that
    /// is not committed.
    ///
    /// # Errors
    /// The state cannot be rebuilt.
    pub(crate) fn drop_open_batch(
        &mut self,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        match self.applied_index {
            Some(applied) if !self.effects.is_empty() => self.roll_back(keyspace, table, applied),
            _ => Ok(None),
        }
    }

    /// The last batch whose effects are committed: replies that need no more may leave.
    pub fn committed(&self) -> u64 {
        if has(Mutant::AcknowledgedEarly) {
            return u64::MAX;
        }
        self.committed_seq.max(self.decided_seq)
    }

    /// The term in which this node leads or follows, as far as the core knows.
    pub const fn term(&self) -> u64 {
        self.term
    }

    /// The newest time in the log, in milliseconds since 1970.
    pub const fn log_time_ms(&self) -> i64 {
        self.log_time_ms
    }

    /// The last entry that the keyspace contains.
    pub const fn applied_index(&self) -> Option<u64> {
        self.applied_index
    }

    /// How many entries the keyspace contains.
    pub(crate) fn applied_end(&self) -> u64 {
        self.applied_index.map_or(0, |index| index + 1)
    }

    /// Whether the keyspace holds all that it may have held before this process began. A node that follows knows only from a leader
    /// which of its entries count; those that do not, it has cut off by then.
    pub(crate) fn has_replayed_log(&self) -> bool {
        let end = self.applied_end();
        end > 0 && (end >= self.log_end_at_start || end >= self.raft.log_end())
    }

    /// The index behind the last entry that clients may have been told of. Whoever asks wants a follower to have them.
    pub(crate) fn acknowledged_end(&self) -> u64 {
        self.raft.hurry();
        let applied_end = self.applied_end();
        if self.decided_seq > self.committed_seq {
            // Known to be decided, and not where: it is in the log.
            return applied_end.max(self.raft.log_end());
        }
        applied_end
    }

    /// Whose log this is.
    pub const fn owner(&self) -> Owner {
        self.owner
    }

    /// The keyspace is about to be replaced by a snapshot of a later state: nothing is served meanwhile.
    ///
    /// A node that led, and was cut off for longer than the new leader keeps its log, has work of its own that was never decided
    /// here. What of it was committed is in the snapshot; the rest is void. Its clients were told that they do not know.
    pub(crate) fn begin_install(&mut self) {
        assert!(
            self.phase != Phase::Leading,
            "a node that leads is sent no snapshot"
        );
        self.forget_uncommitted();
        self.phase = Phase::Loading;
    }

    /// It has been, or was not.
    pub(crate) fn end_install(&mut self) {
        self.phase = Phase::Following;
    }

    /// The handle of the Raft node.
    pub const fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Whether the keyspace is what the log holds up to some batch, and a snapshot may begin here.
    pub fn is_at_boundary(&self) -> bool {
        match self.phase {
            Phase::Leading => self.effects.is_empty() && self.may_serve(),
            Phase::Following => !self.has_uncommitted() && self.lineage.is_between_batches(),
            Phase::Loading | Phase::Frozen => false,
        }
    }

    /// Whether a snapshot can come to its end: one of a leader whose majority is gone does so once that is fenced.
    pub(crate) fn can_save(&self) -> bool {
        match self.phase {
            Phase::Leading => true,
            Phase::Following => {
                self.has_replayed_log() && (self.is_at_boundary() || self.live_leader().is_some())
            }
            Phase::Loading | Phase::Frozen => false,
        }
    }

    /// The last batch that the keyspace contains, at a boundary.
    pub fn executed_seq(&self, keyspace: &Keyspace) -> u64 {
        if self.queue.is_empty() {
            self.committed_seq
        } else {
            keyspace.dirty.filling() - 1
        }
    }

    /// Whether the keyspace holds nothing that could still be undone.
    pub fn is_all_committed(&self, keyspace: &Keyspace) -> bool {
        self.effects.is_empty() && self.executed_seq(keyspace) <= self.committed()
    }

    /// Whether all batches up to `need` have come back from the log, so that their places in it are known. Whoever asks waits for
    /// that: those that are decided are on their way.
    pub fn is_applied_through(&self, need: u64) -> bool {
        let is_back = self.committed_seq >= need;
        if !is_back && self.decided_seq >= need {
            self.raft.hurry();
        }
        is_back
    }

    /// Where the last committed batch stands in the log.
    pub(crate) fn log_position(&self, hash_seed: u64) -> Option<LogPosition> {
        Some(LogPosition {
            log_id: self.owner.name(),
            position: self.raft.snapshot_position(self.applied_index?)?,
            batch: self.lineage.last(),
            log_time_ms: self.log_time_ms,
            hash_seed,
        })
    }

    /// The keyspace holds what a snapshot held: the log goes on from there.
    pub(crate) fn resume_from(&mut self, place: &LogPosition) {
        self.lineage = Lineage::from(place.batch);
        self.tip = place.batch;
        self.log_time_ms = self.log_time_ms.max(place.log_time_ms);
        let index = place.position.index;
        self.applied_index = Some(index);
        self.raft.applied(index);
    }

    /// Bytes of effects that are not committed.
    pub fn uncommitted_bytes(&self) -> usize {
        self.queue_bytes + self.effects.bytes()
    }

    /// Bytes of the batches that have been proposed, and have not come back from the log.
    pub(crate) const fn in_flight_bytes(&self) -> usize {
        self.queue_bytes
    }

    /// Whether write commands must wait until something is committed.
    pub fn is_full(&self) -> bool {
        self.uncommitted_bytes() >= self.limits.uncommitted_bytes_max
    }

    /// Whether batches are decided by this node's own log, going by the last ones.
    pub(crate) const fn commits_locally(&self) -> bool {
        self.decided_seq > 0 && self.decided_seq >= self.committed_seq
    }

    /// How many batches are on their way to the disk.
    fn undecided_count(&self) -> usize {
        let is_decided = |batch: &&InFlight| batch.id.seq <= self.decided_seq;
        self.queue.len() - self.queue.iter().take_while(is_decided).count()
    }

    /// Hands the queue's batches from `first` on to Raft.
    fn propose_from(&mut self, first: usize) {
        for batch in self.queue.iter().skip(first) {
            let token =
                self.attempt << TOKEN_SEQ_BITS | (batch.id.seq & ((1 << TOKEN_SEQ_BITS) - 1));
            for entry in &batch.entries {
                match self.raft.propose(self.term, token, entry.clone()) {
                    Ok(()) => {}
                    Err(ProposeError::Full) => {
                        self.let_propose_again();
                        return;
                    }
                    // The reason comes as an event.
                    Err(ProposeError::Stopped) => return,
                }
            }
        }
    }

    /// Proposes the whole queue once more, under the same ids, if an earlier proposal was rejected
    /// and this node still leads. What was appended after all is void by the rule.
    pub fn propose_again(&mut self) {
        if self.must_propose_again && self.may_serve() {
            self.must_propose_again = false;
            self.attempt += 1;
            self.propose_from(0);
        }
    }

    /// Takes in one event of Raft.
    ///
    /// # Errors
    /// The process must stop: it can neither serve nor follow.
    pub fn apply_event(
        &mut self,
        event: Event,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        match event {
            Event::Committed(entry) => self.learn_committed(entry, keyspace, table),
            Event::Decided { payload } => Ok(self.learn_decided(&payload)),
            Event::LeaderStarted { term } => Ok(Some(self.lead(term, keyspace))),
            Event::LeaderStopped { term } => Ok(self.stop_leading(term)),
            Event::LeaseHeld => Ok(None), // the core looks for what waits after each event
            Event::LeaderKnown { term, leader } => {
                self.learn_leader(term, leader);
                Ok(None)
            }
            Event::Joined(cluster) => {
                self.owner.cluster_id = Some(cluster.id);
                keyspace.reseed(HashSeed(cluster.seed));
                Ok(None)
            }
            Event::Install { .. } => {
                unreachable!("the core's task installs snapshots before it hands events on")
            }
            Event::Rejected { token, reason } => {
                self.learn_rejected(token, reason);
                Ok(None)
            }
            Event::Unknown { token } => {
                warn!(
                    token,
                    "the outcome of a proposal is unknown; waiting for the log to decide"
                );
                Ok(self.freeze())
            }
            Event::Failed(error) => Err(error.into()),
        }
    }

    fn lead(&mut self, term: u64, keyspace: &mut Keyspace) -> Change {
        self.term = term;
        self.phase = Phase::Leading;
        if self.queue.is_empty() {
            self.epoch = Epoch {
                term,
                incarnation: 0,
            };
            self.tip = self.lineage.last();
            let first = self.tip.seq.max(keyspace.dirty.filling() - 1) + 1;
            self.committed_seq = first - 1;
            keyspace.dirty.fill(first);
            keyspace.dirty.clear();
        } else {
            // Elected again, and nothing foreign came in between: the same queue, the same ids.
            self.let_propose_again();
            self.propose_again();
        }
        keyspace.set_now_ms(self.log_time_ms);
        info!(term, "this node leads and serves commands");
        Change::Leading
    }

    fn learn_leader(&mut self, term: u64, leader: Option<(u64, Node)>) {
        self.leader.named(leader, self.raft.id());
        self.follow_if_decided();
        let Some((id, node)) = self.leader.other() else {
            return;
        };
        info!(
            term,
            leader = id,
            address = node.client_address,
            "this node follows"
        );
        if self.phase == Phase::Loading {
            self.phase = Phase::Following;
        }
    }

    /// A node that stopped serving follows once all that it executed is decided and another one leads.
    fn follow_if_decided(&mut self) {
        if self.phase == Phase::Frozen && !self.has_uncommitted() && self.leader.other().is_some() {
            self.phase = Phase::Following;
        }
    }

    fn stop_leading(&mut self, term: u64) -> Option<Change> {
        if term != self.term {
            return None;
        }
        self.freeze()
    }

    fn freeze(&mut self) -> Option<Change> {
        if self.phase != Phase::Leading {
            return None;
        }
        self.leader.lost();
        let nothing_open = self.queue.is_empty() && self.effects.is_empty();
        self.phase = if nothing_open {
            Phase::Following
        } else {
            Phase::Frozen
        };
        info!(term = self.term, phase = ?self.phase, "this node stopped leading");
        Some(Change::Frozen)
    }

    fn learn_rejected(&mut self, token: u64, reason: Rejection) {
        if token >> TOKEN_SEQ_BITS != self.attempt {
            return; // an answer to an attempt that has been made again since
        }
        warn!(
            ?reason,
            "a batch was rejected; it is proposed again while this node leads"
        );
        self.let_propose_again();
    }

    /// The whole queue is to be proposed once more.
    const fn let_propose_again(&mut self) {
        self.must_propose_again = true;
        self.proposed_once_from = self.tip.seq + 1;
    }

    /// A batch is durable, and this node alone decides. It counts if nothing before it was rejected: Raft says that first.
    fn learn_decided(&mut self, payload: &Bytes) -> Option<Change> {
        let (header, _) = BatchHeader::decode(payload).ok()?;
        let is_whole = header.part + 1 == header.parts;
        let counts = self.phase == Phase::Leading
            && is_whole
            && header.id.seq >= self.proposed_once_from
            && self.queue.iter().any(|own| own.id == header.id);
        if !counts || header.id.seq <= self.decided_seq {
            return None;
        }
        self.decided_seq = header.id.seq;
        Some(Change::Committed)
    }

    /// What an entry of the committed log means.
    fn judge(
        &mut self,
        index: u64,
        term: u64,
        payload: &Bytes,
    ) -> Result<Verdict, ReplicationError> {
        if has(Mutant::GapsAccepted)
            && let Ok((header, _)) = BatchHeader::decode(payload)
            && header.id > self.lineage.last()
            && header.prev != self.lineage.last()
        {
            self.lineage = Lineage::from(header.prev);
        }
        self.lineage
            .judge(payload)
            .map_err(|source| ReplicationError::Batch {
                index,
                term,
                source: source.into(),
            })
    }

    fn learn_committed(
        &mut self,
        entry: Entry,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        let (term, index) = (entry.term, entry.index);
        let change = match entry.kind {
            EntryKind::Normal(payload) => match self.judge(index, term, &payload)? {
                Verdict::Valid { id, time_ms, body } => {
                    self.log_time_ms = self.log_time_ms.max(time_ms);
                    let batch = Committed {
                        id,
                        time_ms,
                        body,
                        term,
                        index,
                    };
                    self.apply(batch, keyspace, table)?
                }
                Verdict::Incomplete | Verdict::Void(_) => None,
            },
            EntryKind::Blank { .. } if term > self.term && self.has_uncommitted() => {
                self.roll_back(keyspace, table, index)?
            }
            EntryKind::Blank { .. } | EntryKind::Membership(_) => None,
        };
        self.applied_index = Some(index);
        self.raft.applied(index);
        Ok(change)
    }

    fn has_uncommitted(&self) -> bool {
        !self.queue.is_empty() || !self.effects.is_empty()
    }

    /// A valid batch: ours has been executed already, another's is executed now.
    fn apply(
        &mut self,
        batch: Committed,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        if self.queue.front().is_some_and(|front| front.id == batch.id) {
            let popped = self
                .queue
                .pop_front()
                .expect("its front was just looked at");
            self.queue_bytes -= popped.bytes;
            self.committed_seq = batch.id.seq;
            keyspace.dirty.commit(batch.id.seq);
            self.follow_if_decided();
            return Ok(Some(Change::Committed));
        }
        assert!(
            !self.queue.iter().any(|own| own.id == batch.id),
            "own batch {:?} was committed before the head of the queue {:?}",
            batch.id,
            self.queue.front().map(|front| front.id)
        );
        if self.has_uncommitted() {
            // The log holds this batch already, so the replay executes it.
            return self.roll_back(keyspace, table, batch.index);
        }
        self.execute(&batch, keyspace, table)?;
        self.tip = batch.id;
        Ok(None)
    }

    fn execute(
        &self,
        batch: &Committed,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<(), ReplicationError> {
        let replayed = replay(keyspace, table, &batch.body.joined(), batch.time_ms);
        replayed
            .map(drop)
            .map_err(|source| ReplicationError::Diverged {
                index: batch.index,
                term: batch.term,
                source,
            })
    }
}

/// A valid batch of the committed log.
struct Committed {
    id: BatchId,
    time_ms: i64,
    body: Body,
    term: u64,
    index: u64,
}

#[cfg(test)]
mod tests;
