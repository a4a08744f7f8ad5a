//! The only write path: effects become batches, batches become Raft log entries, and the committed
//! log decides which replies may be sent.
//!
//! Dispatch executes commands into [`Replication::effects`], and the commit task calls
//! [`Replication::seal`]. The event task passes every Raft event to `Replication::on_event`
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
//! | `fencing`, `leader` | watch this leader's lease, and time the wait for its last batches; track which node leads |
//! | `receipts` | logs the replies of forwarded writes, and finds them in committed batches |
//! | `holders` | grants read leases, and tells their holders what each batch changes |
//! | `reload`, `rebuild` | replace the keyspace after a rollback or a snapshot from the leader |
//! | `snapshots` | says where a snapshot may start, and resumes from one |
//! | `user_scan` | reads the users from the entries that are not replayed yet |
//! | `timing` | measures how long batches take to execute and to commit |
//! | `errors` | fatal errors, and the replies while the log cannot grow |

mod apply;
mod batching;
mod errors;
mod events;
mod fencing;
pub(crate) mod holders;
mod leader;
mod progress;
pub(crate) mod rebuild;
pub(crate) mod receipts;
mod reload;
pub(crate) mod remake;
mod snapshots;
mod timing;
pub(crate) mod user_scan;

use std::cell::Cell;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_config::ReplicationLimits;
use holdfast_engine::Keyspace;
use holdfast_engine::batch::{BatchId, Epoch};
use holdfast_engine::effects::Effects;
use holdfast_engine::lineage::Lineage;
use holdfast_raft::{Lease, Node, Raft, Shortage};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::storage::identity::Owner;
use crate::storage::volumes::Store;
use holders::Holders;
use leader::Leader;
use receipts::Receipts;
use reload::Reload;
use timing::BatchTimes;

pub(crate) use errors::ReplicationError;
pub(crate) use errors::write_refusal;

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
pub(crate) enum Change {
    /// Replies that require at most [`Replication::committed`] may be sent.
    Committed,
    /// This node has started or resumed serving as leader.
    Leading,
    /// This node has stopped serving. The outcome of its uncommitted writes is not known yet.
    Frozen,
    /// The uncommitted writes were superseded and have been removed from the keyspace.
    RolledBack,
}

/// A batch that has been proposed and not yet applied.
#[derive(Debug)]
struct InFlight {
    id: BatchId,
    bytes: usize,
    /// Kept so that a rejected batch can be proposed again under the same id.
    entries: Vec<Bytes>,
    /// `None` once its commit has been measured.
    sealed_at: Option<std::time::Instant>,
}

/// The replication state of the command thread.
#[derive(Debug)]
pub(crate) struct Replication {
    raft: Raft,
    lease: Lease,
    phase: Phase,
    term: u64,
    epoch: Epoch,
    lineage: Lineage,
    /// The effects of the open batch.
    pub(crate) effects: Effects,
    pub(crate) receipts: Receipts,
    holders: Holders,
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
    /// An applied membership has named this directory.
    was_named: Cell<bool>,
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
    /// While replies wait for the outcome of a leadership that has ended: when their wait began.
    undecided_since: Option<std::time::Instant>,
    reload: Option<Reload>,
    reload_begun: Arc<Notify>,
    times: BatchTimes,
    limits: ReplicationLimits,
    /// The data directory, whose snapshots a reload reads.
    dir: PathBuf,
    pub(super) volumes: Store,
    owner: Owner,
}

impl Replication {
    /// The state before the first Raft event. `dir` holds the snapshots of `owner`'s log.
    pub(crate) fn new(raft: Raft, limits: ReplicationLimits, dir: PathBuf, owner: Owner) -> Self {
        Self {
            lease: raft.lease(),
            log_end_at_start: raft.log_end(),
            was_named: Cell::new(false),
            raft,
            phase: Phase::Loading,
            term: 0,
            epoch: Epoch::default(),
            lineage: Lineage::default(),
            effects: Effects::default(),
            receipts: Receipts::default(),
            holders: Holders::default(),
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
            undecided_since: None,
            reload: None,
            reload_begun: Arc::default(),
            times: BatchTimes::default(),
            limits,
            volumes: Store::of_directory(&dir),
            dir,
            owner,
        }
    }

    /// This node's role in the group.
    pub(crate) const fn phase(&self) -> Phase {
        self.phase
    }

    /// Whether this node follows or starts, and so has executed only committed entries. It must
    /// hold no reply, because only a leader releases them.
    pub(crate) const fn only_replays(&self) -> bool {
        match self.phase {
            Phase::Following => true,
            // A rollback still has to fail the replies that depend on its batches.
            Phase::Loading => self.reload.is_none(),
            Phase::Leading | Phase::Frozen => false,
        }
    }

    /// Whether this node is the leader and holds a valid lease.
    pub(crate) fn may_serve(&self) -> bool {
        self.phase == Phase::Leading && self.lease.is_valid_in(self.term)
    }

    /// Whether this node is the leader but has no valid lease. Either a quorum is about to answer,
    /// as at the start of a term, or this node will soon be fenced.
    #[inline]
    pub(crate) fn awaits_lease(&self) -> bool {
        self.phase == Phase::Leading && !self.lease.is_valid_in(self.term)
    }

    /// Whether this node is the leader and its log has only the reserve left. Client writes are
    /// then refused.
    pub(crate) fn is_log_full(&self) -> bool {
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
    pub(crate) fn live_leader(&self) -> Option<&(u64, Node)> {
        self.leader.live(&self.raft)
    }

    /// How often this node has seen one leader follow another.
    pub(crate) const fn leader_changes_count(&self) -> u64 {
        self.leader.changes_count()
    }

    /// How long no other leader has been known or heard from.
    pub(crate) fn leaderless_for(&self) -> Duration {
        self.leader.absent_for(&self.raft)
    }

    /// Whether this node has been elected and will serve once it has applied its log.
    pub(crate) fn is_about_to_lead(&self) -> bool {
        self.leader.is_self() && self.phase != Phase::Leading
    }

    /// Rolls back all uncommitted writes if the open batch is not empty. Called when this node
    /// stops serving in the middle of a script, whose effects are incomplete.
    pub(crate) fn drop_open_batch(&mut self, keyspace: &mut Keyspace) -> Option<Change> {
        let applied = self.applied_index.filter(|_| !self.effects.is_empty())?;
        Some(self.roll_back(keyspace, applied))
    }

    /// The last term in which this node started to lead.
    pub(crate) const fn term(&self) -> u64 {
        self.term
    }

    /// The node or cluster that this log belongs to.
    pub(crate) const fn owner(&self) -> Owner {
        self.owner
    }

    /// The handle of the Raft node.
    pub(crate) const fn raft(&self) -> &Raft {
        &self.raft
    }
}

#[cfg(test)]
mod tests;
