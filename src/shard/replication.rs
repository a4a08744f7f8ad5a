//! The only write path: effects become batches, batches become Raft log entries, and the committed
//! log decides which replies may be sent.
//!
//! Dispatch executes commands into [`Replication::effects`], and the commit task calls
//! [`Replication::seal`]. The event task passes every Raft event to [`Replication::apply_event`]
//! and acts on the returned [`Change`].
//!
//! The keyspace always equals the committed log, plus the batches in flight, plus the open batch.
//! The batches in flight are in log order and have no gap. See "Gapless commit" and "Batch chain"
//! in `docs/internals/invariants.md`.
//!
//! | module | job |
//! |---|---|
//! | `batching` | seals the open batch and proposes it |
//! | `events` | dispatches Raft's events, and changes this node's role |
//! | `apply` | commits this node's batches and replays those of other leaders |
//! | `progress` | reports how far execution, commit and apply have come |
//! | `fencing`, `leader` | watch this leader's lease; track which node leads |
//! | `rollback` | rebuilds the keyspace when uncommitted batches were superseded |
//! | `snapshots` | says where a snapshot may start, and resumes from one |
//! | `errors` | fatal errors, and the replies while the log cannot grow |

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

/// The low bits of a proposal's token hold the batch's sequence number. The others hold the
/// attempt.
const TOKEN_SEQ_BITS: u32 = 40;

/// This node's role in the Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The node is loading a snapshot or replaying the log, and executes no commands.
    Loading,
    /// The node is the leader and executes commands.
    Leading,
    /// The node has stopped serving as leader and executes no commands. The outcome of its last
    /// batches may still be unknown.
    Frozen,
    /// Another node is the leader, or there is no leader.
    Following,
}

/// A state change that the caller must act on.
#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    /// Replies that require at most [`Replication::committed`] may be sent.
    Committed,
    /// This node has started or resumed serving as leader.
    Leading,
    /// This node has stopped serving. The outcome of its uncommitted writes is unknown.
    Frozen,
    /// The uncommitted writes were superseded and have been removed from the keyspace.
    RolledBack,
}

/// The reply to writes while the log cannot grow.
pub(crate) const fn write_refusal(shortage: Shortage) -> &'static str {
    match shortage {
        Shortage::DiskSpace => {
            "MISCONF The disk is full: writes are refused until the log has space again. See the server log for details."
        }
        Shortage::Descriptors => {
            "MISCONF Too many open files: writes are refused until the log can open a new segment. Raise the limit on open files."
        }
        Shortage::Other => {
            "MISCONF Cannot create a log segment: writes are refused until that succeeds. See the server log for the cause."
        }
    }
}

/// A fatal replication error: the process must exit.
#[derive(Debug, Error)]
pub enum ReplicationError {
    /// Raft or its log has failed.
    #[error("the log failed: {0}")]
    Raft(#[from] RaftError),
    /// A log entry is not a valid batch.
    #[error("log entry {index} (term {term}) cannot be read: {source}")]
    Batch {
        /// The entry's index.
        index: u64,
        /// The entry's term.
        term: u64,
        /// The decoding error.
        source: BatchReadError,
    },
    /// An effect cannot be replayed, so this node's state differs from the leader's.
    #[error("log entry {index} (term {term}) cannot be applied, this node has diverged: {source}")]
    Diverged {
        /// The entry's index.
        index: u64,
        /// The entry's term.
        term: u64,
        /// The replay error.
        source: ReplayError,
    },
}

/// A log entry that is not a batch, or whose format is newer than this build.
#[derive(Debug, Error)]
#[error(transparent)]
pub struct BatchReadError(#[from] BatchError);

/// A batch that has been proposed and not yet applied.
#[derive(Debug)]
struct InFlight {
    id: BatchId,
    bytes: usize,
    /// Kept so that a rejected batch can be proposed again under the same id.
    entries: Vec<Bytes>,
}

/// The replication state of the command thread.
#[derive(Debug)]
pub struct Replication {
    raft: Raft,
    lease: Lease,
    phase: Phase,
    term: u64,
    epoch: Epoch,
    lineage: Lineage,
    /// The effects of the open batch.
    pub effects: Effects,
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: usize,
    /// The last proposed batch on a leader, else the last valid one. The open batch is executed on
    /// top of it.
    tip: BatchId,
    committed_seq: u64,
    /// The last batch that a sole voter has committed by syncing it. Raft delivers its entry later.
    local_commit_seq: u64,
    /// The first batch that has been proposed only once. A local commit of an earlier batch may
    /// refer to a stale attempt.
    proposed_once_from: u64,
    applied_index: Option<u64>,
    /// The end of the log when this process started.
    log_end_at_start: u64,
    log_time_ms: i64,
    /// How often the batches in flight have been proposed again. Rejections of older attempts are
    /// ignored.
    attempt: u64,
    must_propose_again: bool,
    /// A long-running script is adding to the open batch, which must not be sealed yet.
    is_held_open: bool,
    leader: Leader,
    /// When the lease was first seen to have expired.
    lease_expired_since: Option<Instant>,
    limits: ReplicationLimits,
    /// The data directory, whose snapshots a rollback reads.
    dir: PathBuf,
    owner: Owner,
}

impl Replication {
    /// The state before the first Raft event. `dir` holds the snapshots of `owner`'s log.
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
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            tip: BatchId::default(),
            committed_seq: 0,
            local_commit_seq: 0,
            proposed_once_from: 0,
            applied_index: None,
            log_time_ms: 0,
            attempt: 0,
            must_propose_again: false,
            is_held_open: false,
            leader: Leader::unknown(),
            lease_expired_since: None,
            limits,
            dir,
            owner,
        }
    }

    /// This node's role in the group.
    pub const fn phase(&self) -> Phase {
        self.phase
    }

    /// Whether this node is the leader and holds a valid lease.
    pub fn may_serve(&self) -> bool {
        self.phase == Phase::Leading && self.lease.is_valid_in(self.term)
    }

    /// Whether this node is the leader but has no valid lease. Either a quorum is about to answer,
    /// as at the start of a term, or this node will soon be fenced.
    pub(crate) fn awaits_lease(&self) -> bool {
        self.phase == Phase::Leading && !self.lease.is_valid_in(self.term)
    }

    /// Whether this node is the leader and its log has only the reserve left. Client writes are
    /// then refused.
    pub fn is_log_full(&self) -> bool {
        self.log_shortage().is_some()
    }

    /// Why this leader's log cannot grow, if it [is full](Self::is_log_full).
    pub(crate) fn log_shortage(&self) -> Option<Shortage> {
        self.raft
            .log_shortage()
            .filter(|_| self.phase == Phase::Leading)
    }

    /// Whether this node is the leader and every quorum includes a follower whose disk is full.
    pub(crate) fn is_quorum_out_of_space(&self) -> bool {
        self.phase == Phase::Leading && self.raft.are_other_disks_full()
    }

    /// The leader's id and addresses, if the leader is another node that was heard from recently.
    pub fn live_leader(&self) -> Option<&(u64, Node)> {
        self.leader.live(&self.raft)
    }

    /// How long no other leader has been known or heard from.
    pub fn leaderless_for(&self) -> Duration {
        self.leader.absent_for(&self.raft)
    }

    /// Whether this node has been elected and will serve once it has applied its log.
    pub fn is_about_to_lead(&self) -> bool {
        self.leader.is_self() && self.phase != Phase::Leading
    }

    /// Rolls back all uncommitted writes if the open batch is not empty. Called when this node
    /// stops serving in the middle of a script, whose effects are incomplete.
    ///
    /// # Errors
    /// The committed state cannot be rebuilt.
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

    /// The sequence number of the last committed batch. Replies that require no more may be sent.
    pub fn committed(&self) -> u64 {
        if has(Mutant::AcknowledgedEarly) {
            return u64::MAX;
        }
        self.committed_seq.max(self.local_commit_seq)
    }

    /// The last term in which this node started to lead.
    pub const fn term(&self) -> u64 {
        self.term
    }

    /// The latest time in the log, in milliseconds since the Unix epoch.
    pub const fn log_time_ms(&self) -> i64 {
        self.log_time_ms
    }

    /// The index of the last applied entry.
    pub const fn applied_index(&self) -> Option<u64> {
        self.applied_index
    }

    /// The index after the last applied entry.
    pub(crate) fn applied_end(&self) -> u64 {
        self.applied_index.map_or(0, |index| index + 1)
    }

    /// Whether the keyspace contains everything that it may have contained before the restart. A
    /// follower needs a leader to learn which of its entries are committed, and has truncated the
    /// others by then.
    pub(crate) fn has_replayed_log(&self) -> bool {
        let end = self.applied_end();
        end > 0 && (end >= self.log_end_at_start || end >= self.raft.log_end())
    }

    /// The index after the last entry that may have been acknowledged to a client: the read index.
    /// Also expedites replication, because the caller waits for a follower to get there.
    pub(crate) fn acknowledged_end(&self) -> u64 {
        self.raft.hurry();
        let applied_end = self.applied_end();
        if self.local_commit_seq > self.committed_seq {
            // A locally committed batch is in the log, but its index is not known yet.
            return applied_end.max(self.raft.log_end());
        }
        applied_end
    }

    /// The node or cluster that this log belongs to.
    pub const fn owner(&self) -> Owner {
        self.owner
    }

    /// Stops serving while a snapshot from the leader replaces the keyspace.
    ///
    /// A former leader that was partitioned for longer than the new leader retains its log may
    /// still have uncommitted batches. Those that committed are in the snapshot, and the others are
    /// stale. Their clients have been told that the outcome is unknown.
    pub(crate) fn begin_install(&mut self) {
        assert!(
            self.phase != Phase::Leading,
            "a leader must not install a snapshot"
        );
        self.forget_uncommitted();
        self.phase = Phase::Loading;
    }

    /// Resumes following after an install, whether or not it succeeded.
    pub(crate) fn end_install(&mut self) {
        self.phase = Phase::Following;
    }

    /// The handle of the Raft node.
    pub const fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Whether the keyspace matches the log up to the end of some batch, so that a snapshot may
    /// start.
    pub fn is_at_boundary(&self) -> bool {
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

    /// The sequence number of the last sealed batch that the keyspace contains.
    pub fn executed_seq(&self, keyspace: &Keyspace) -> u64 {
        if self.in_flight.is_empty() {
            self.committed_seq
        } else {
            keyspace.dirty.filling() - 1
        }
    }

    /// Whether the keyspace contains no write that could still be rolled back.
    pub fn is_all_committed(&self, keyspace: &Keyspace) -> bool {
        self.effects.is_empty() && self.executed_seq(keyspace) <= self.committed()
    }

    /// Whether Raft has delivered all batches up to `seq`, so that their log indexes are known. The
    /// caller waits for that, so the delivery of locally committed batches is expedited.
    pub fn is_applied_through(&self, seq: u64) -> bool {
        let is_applied = self.committed_seq >= seq;
        if !is_applied && self.local_commit_seq >= seq {
            self.raft.hurry();
        }
        is_applied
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

    /// Continues after the snapshot at `snapshot`, which the keyspace now contains.
    pub(crate) fn resume_from(&mut self, snapshot: &LogPosition) {
        assert!(
            self.in_flight.is_empty(),
            "a snapshot replaced the keyspace under {} batches in flight",
            self.in_flight.len()
        );
        self.lineage = Lineage::from(snapshot.batch);
        self.tip = snapshot.batch;
        self.log_time_ms = self.log_time_ms.max(snapshot.log_time_ms);
        let index = snapshot.position.index;
        self.applied_index = Some(index);
        self.raft.applied(index);
    }

    /// The size of the open batch and of the batches in flight.
    pub fn uncommitted_bytes(&self) -> usize {
        self.in_flight_bytes + self.effects.bytes()
    }

    /// The size of the batches that have been proposed and not yet applied.
    pub(crate) const fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// Whether too much is uncommitted, so that write commands must wait.
    pub fn is_full(&self) -> bool {
        self.uncommitted_bytes() >= self.limits.uncommitted_bytes_max
    }

    /// Whether the last batches were committed by this node's own sync, as on a sole voter.
    pub(crate) const fn commits_locally(&self) -> bool {
        self.local_commit_seq > 0 && self.local_commit_seq >= self.committed_seq
    }

    /// The number of batches in flight that are not known to be committed.
    fn unconfirmed_count(&self) -> usize {
        let is_committed = |batch: &&InFlight| batch.id.seq <= self.local_commit_seq;
        self.in_flight.len() - self.in_flight.iter().take_while(is_committed).count()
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

    /// Proposes all batches in flight again under the same ids, if a proposal was rejected and this
    /// node still leads. The batch chain check makes any duplicate stale.
    pub fn propose_again(&mut self) {
        if self.must_propose_again && self.may_serve() {
            self.must_propose_again = false;
            self.attempt += 1;
            self.propose_from(0);
        }
    }

    /// Applies one Raft event.
    ///
    /// # Errors
    /// This node can neither lead nor follow: the process must exit.
    pub fn apply_event(
        &mut self,
        event: Event,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        match event {
            Event::Committed(entry) => self.on_committed(entry, keyspace, table),
            Event::Decided { payload } => Ok(self.on_local_commit(&payload)),
            Event::LeaderStarted { term } => Ok(Some(self.start_leading(term, keyspace))),
            Event::LeaderStopped { term } => Ok(self.stop_leading(term)),
            Event::LeaseHeld => Ok(None), // The caller releases replies after every event.
            Event::LeaderKnown { term, leader } => {
                self.on_leader_known(term, leader);
                Ok(None)
            }
            Event::Joined(cluster) => {
                self.owner.cluster_id = Some(cluster.id);
                keyspace.reseed(HashSeed(cluster.seed));
                Ok(None)
            }
            Event::Install { .. } => {
                unreachable!("the event task installs snapshots itself")
            }
            Event::Rejected { token, reason } => {
                self.on_rejected(token, reason);
                Ok(None)
            }
            Event::Unknown { token } => {
                warn!(
                    token,
                    "the outcome of a proposal is unknown until later entries commit"
                );
                Ok(self.freeze())
            }
            Event::Failed(error) => Err(error.into()),
        }
    }

    fn start_leading(&mut self, term: u64, keyspace: &mut Keyspace) -> Change {
        self.term = term;
        self.phase = Phase::Leading;
        if self.in_flight.is_empty() {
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
            // Re-elected with no batch of another leader in between, so the batches keep their ids.
            self.schedule_retry();
            self.propose_again();
        }
        keyspace.set_now_ms(self.log_time_ms);
        info!(term, "this node leads and serves commands");
        Change::Leading
    }

    fn on_leader_known(&mut self, term: u64, leader: Option<(u64, Node)>) {
        self.leader.update(leader, self.raft.id());
        self.follow_if_settled();
        let Some((id, node)) = self.leader.other() else {
            return;
        };
        info!(
            term,
            leader = id,
            address = node.client_address,
            "following the leader"
        );
        if self.phase == Phase::Loading {
            self.phase = Phase::Following;
        }
    }

    /// A former leader becomes a follower once it has nothing uncommitted and another node leads.
    fn follow_if_settled(&mut self) {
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
        self.leader.on_step_down();
        self.phase = if self.has_uncommitted() {
            Phase::Frozen
        } else {
            Phase::Following
        };
        info!(term = self.term, phase = ?self.phase, "this node stopped leading");
        Some(Change::Frozen)
    }

    fn on_rejected(&mut self, token: u64, reason: Rejection) {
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
    const fn schedule_retry(&mut self) {
        self.must_propose_again = true;
        self.proposed_once_from = self.tip.seq + 1;
    }

    /// A sole voter has synced a batch. That commits the batch unless an earlier one was rejected,
    /// which Raft would have reported first.
    fn on_local_commit(&mut self, payload: &Bytes) -> Option<Change> {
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
        Some(Change::Committed)
    }

    /// Runs the batch chain check on a committed entry.
    fn check_chain(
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

    fn on_committed(
        &mut self,
        entry: Entry,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        let (term, index) = (entry.term, entry.index);
        let change = match entry.kind {
            EntryKind::Normal(payload) => match self.check_chain(index, term, &payload)? {
                Verdict::Valid { id, time_ms, body } => {
                    self.log_time_ms = self.log_time_ms.max(time_ms);
                    let batch = ValidBatch {
                        id,
                        time_ms,
                        body,
                        term,
                        index,
                    };
                    self.apply_batch(batch, keyspace, table)?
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
        !self.in_flight.is_empty() || !self.effects.is_empty()
    }

    /// Applies a valid batch. This node's own batch has been executed already; another leader's is
    /// replayed.
    fn apply_batch(
        &mut self,
        batch: ValidBatch,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        if self
            .in_flight
            .front()
            .is_some_and(|front| front.id == batch.id)
        {
            let popped = self
                .in_flight
                .pop_front()
                .expect("the front was just checked");
            assert_eq!(
                batch.id.seq,
                self.committed_seq + 1,
                "batches must commit without a gap"
            );
            self.in_flight_bytes -= popped.bytes;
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
        if self.has_uncommitted() {
            // The rollback replays the log through this batch.
            return self.roll_back(keyspace, table, batch.index);
        }
        self.replay_batch(&batch, keyspace, table)?;
        self.tip = batch.id;
        Ok(None)
    }

    fn replay_batch(
        &self,
        batch: &ValidBatch,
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

/// A valid batch from the committed log.
struct ValidBatch {
    id: BatchId,
    time_ms: i64,
    body: Body,
    term: u64,
    index: u64,
}

#[cfg(test)]
mod tests;
