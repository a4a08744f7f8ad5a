//! The server's handle of the Raft node.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use bytes::Bytes;
use holdfast_wal::{PAYLOAD_BYTES_MAX, Recovery, Space, Wal, WalError, WalOptions};
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::mpsc;

use crate::node::outbox::{Outbox, Request};
use crate::node::raft_thread::Control;
use crate::node::start;
use crate::state::leader_contact::LeaderContact;
use crate::state::lease::Lease;
use crate::state::peer_disks::PeerDisks;
use crate::state::quorum_followers::QuorumFollowers;
use crate::state::status;
use crate::storage::log_store::LogStore;
use crate::storage::state_machine::{self, Delivered, OpenRaft};
use crate::types::codec;
use crate::types::error::log_failed;
use crate::types::proposal::{Proposal, Proposals};
use crate::types::queue::Events;
use crate::{Entry, Options, ProposeError, RaftError, SnapshotPosition, Status};

/// A running Raft node. Clones are handles of the same node; all methods may be called from any thread. When the last
/// handle goes, the node stops as by [`Raft::shutdown`], but nobody waits for it.
#[derive(Clone)]
pub struct Raft {
    shared: Arc<Shared>,
}

/// What the handles share.
pub(crate) struct Shared {
    pub(crate) raft: OpenRaft,
    pub(crate) node_id: u64,
    pub(crate) wal: Wal,
    pub(crate) store: LogStore,
    pub(crate) delivered: Delivered,
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) quorum_followers: QuorumFollowers,
    pub(crate) peer_disks: PeerDisks,
    pub(crate) proposals_count_max: usize,
    pub(crate) lease: Lease,
    pub(crate) leader_contact: LeaderContact,
    /// One more than the last index that the core has executed; 0 if none.
    pub(crate) applied_end: AtomicU64,
    pub(crate) control: mpsc::UnboundedSender<Control>,
    pub(crate) stopped: AtomicBool,
    pub(crate) thread: Mutex<Option<JoinHandle<()>>>,
}

/// What one [`Raft::read`] returns at most, in payload bytes.
const READ_BYTES_MAX: usize = 4 << 20;

impl std::fmt::Debug for Raft {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Raft")
            .field("node_id", &self.shared.node_id)
            .finish_non_exhaustive()
    }
}

impl Raft {
    pub(crate) fn new(shared: Shared) -> Self {
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Opens the log, starts the raft thread and, for a directory that has no membership yet, initialises a cluster of one.
    ///
    /// Returns when the log has been recovered; the replay of committed entries and the election follow as events. A sole
    /// voter campaigns at once (RULES.md 18).
    ///
    /// # Errors
    /// The log is damaged or held by another process, or the thread cannot be made.
    pub fn start(options: Options) -> Result<(Self, Events), RaftError> {
        Self::start_with(options, Wal::open)
    }

    /// The same with a log that the caller opens, by these options.
    ///
    /// # Errors
    /// As `start`.
    pub fn start_with(
        options: Options,
        open: impl FnOnce(WalOptions) -> Result<(Wal, Recovery), WalError>,
    ) -> Result<(Self, Events), RaftError> {
        start::start(options, open)
    }

    /// Proposes one entry; the order of calls is the order in the log. Never waits.
    ///
    /// The entry is appended only if this node leads in `term`. Its outcome comes as an event: `Committed` (recognised by
    /// the payload's own batch id: entries carry no token), or `Rejected` or `Unknown` with `token`.
    ///
    /// # Errors
    /// The queue of proposals is full, or the node has stopped; no event follows.
    ///
    /// # Panics
    /// The payload is larger than the log takes (RULES.md 8 splits it long before).
    pub fn propose(&self, term: u64, token: u64, payload: Bytes) -> Result<(), ProposeError> {
        let shared = &self.shared;
        if shared.stopped.load(Ordering::Acquire) {
            return Err(ProposeError::Stopped);
        }
        if shared.proposals.outstanding_count() >= shared.proposals_count_max {
            return Err(ProposeError::Full);
        }
        assert!(
            payload.len() <= PAYLOAD_BYTES_MAX,
            "a payload of {} bytes does not fit into the log",
            payload.len()
        );
        let request = Request {
            term,
            payload,
            proposal: Proposal::new(token, &shared.proposals),
        };
        if !shared.outbox.put(&shared.raft, request) {
            shared.stopped.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Somebody waits for the committed entries themselves, and not only for [`Event::Decided`](crate::Event::Decided): here, or at a
    /// follower.
    pub fn hurry(&self) {
        self.shared.quorum_followers.expedite();
        // Whether openraft is there shows at the next proposal.
        self.shared.outbox.submit(&self.shared.raft);
    }

    /// This node's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.shared.node_id
    }

    /// This node's lease; keep a clone where replies are released.
    #[must_use]
    pub fn lease(&self) -> Lease {
        self.shared.lease.clone()
    }

    /// A picture of the node for INFO and metrics.
    #[must_use]
    pub fn status(&self) -> Status {
        let metrics = self.shared.raft.metrics();
        let applied = self
            .shared
            .applied_end
            .load(Ordering::Acquire)
            .checked_sub(1);
        let known = status::status_of(
            &metrics.borrow_watched(),
            applied,
            self.shared.wal.stats(),
            &self.shared.peer_disks,
        );
        Status {
            // openraft may not have heard of the last ones yet.
            last_log_index: self.log_end().checked_sub(1),
            ..known
        }
    }

    /// Bytes of recent entries that the log keeps in memory for readers: no part of the server's data.
    #[must_use]
    pub fn log_tail_bytes(&self) -> usize {
        self.shared.wal.stats().tail_bytes
    }

    /// How much room the log has prepared. With [`Space::ReserveOnly`] the disk is full: clients' writes are to be refused, while
    /// DELs, blanks and memberships still go on (RULES.md 17).
    #[must_use]
    pub fn space(&self) -> Space {
        self.shared.wal.space()
    }

    /// The index behind the last entry of this node's log, committed or not.
    #[must_use]
    pub fn log_end(&self) -> u64 {
        self.shared.store.end()
    }

    /// Reads committed entries back from the log, in order from the start of `indexes`: as many of them as fit in some
    /// megabytes, at least one. The server's roll-back rebuilds the keyspace from them (RULES.md 2). Blocks the caller.
    ///
    /// # Errors
    /// The entries are not in the log (any more), are not committed, or cannot be read.
    pub fn read(&self, indexes: Range<u64>) -> Result<Vec<Entry>, RaftError> {
        let delivered_end = self.shared.delivered.end();
        if indexes.end > delivered_end {
            return Err(RaftError::NotInLog {
                index: delivered_end,
            });
        }
        let entries = self
            .shared
            .store
            .read(indexes.start, indexes.end, READ_BYTES_MAX);
        let entries = entries.map_err(|error| log_failed("reading committed entries", error))?;
        if entries.is_empty() && !indexes.is_empty() {
            return Err(RaftError::NotInLog {
                index: indexes.start,
            });
        }
        Ok(entries.into_iter().map(state_machine::entry_of).collect())
    }

    /// What a snapshot at `index` must hold beside the keyspace, so that [`Options::snapshot`] can be given at the next start.
    /// `None` if that entry was not delivered, or is older than the newest snapshot.
    #[must_use]
    pub fn snapshot_position(&self, index: u64) -> Option<SnapshotPosition> {
        let stored = self.shared.delivered.members_at(index)?;
        let membership_at = (*stored.log_id())?;
        let log_id = match self.shared.delivered.end_of_snapshot(index) {
            Some(log_id) => log_id,
            None => {
                let read = self.shared.store.read(index, index.checked_add(1)?, 1);
                read.ok()?.first()?.log_id
            }
        };
        Some(SnapshotPosition {
            index,
            term: log_id.leader_id.term,
            membership: codec::membership_of(stored.membership()),
            membership_index: membership_at.index,
            membership_term: membership_at.leader_id.term,
        })
    }

    /// The core says that it has executed all entries up to `index`.
    pub fn applied(&self, index: u64) {
        self.shared
            .applied_end
            .fetch_max(index.saturating_add(1), Ordering::AcqRel);
    }

    /// Says that a snapshot which ends with the entry `index` has been verified, and that entries up to `purge_through`, which
    /// is no later, may be dropped: a server that keeps older snapshots keeps the log from the oldest on. Returns at once.
    ///
    /// # Panics
    /// The core has not executed that entry, or entries that the snapshot lacks would be dropped: they would be lost.
    pub fn snapshot_taken(&self, index: u64, purge_through: Option<u64>) {
        let applied_end = self.shared.applied_end.load(Ordering::Acquire);
        assert!(
            index < applied_end,
            "a snapshot ends with entry {index}, but {applied_end} entries were applied"
        );
        assert!(
            purge_through.is_none_or(|through| through <= index),
            "entries up to {purge_through:?} may not be purged: the snapshot ends with {index}"
        );
        // A node that has stopped purges nothing, which loses nothing.
        drop(self.shared.control.send(Control::Snapshot {
            index,
            purge_through,
        }));
    }

    /// Whether the disk is full but for the reserve, as `space` says; cheap enough to ask before each write.
    pub fn is_disk_full(&self) -> bool {
        self.shared.wal.is_exhausted()
    }

    /// Whether the disks of so many other nodes are full that no majority is without one; as cheap. Only a leader knows.
    pub fn are_other_disks_full(&self) -> bool {
        self.shared.peer_disks.lacks_quorum()
    }

    /// A snapshot lacked space on the disk: used files of the log make way, and are not kept any more.
    pub fn snapshot_lacked_space(&self) {
        self.shared.wal.give_space_back();
    }

    /// The log leaves so much of the disk to the next snapshot, without which it could not become shorter.
    pub fn leave_room_for_snapshot(&self, bytes: u64) {
        self.shared.wal.leave_free(bytes);
    }

    /// Changes the cluster; `done` is called on the raft thread with the outcome. Only a leader can, once there is a cluster.
    pub fn change(
        &self,
        change: crate::Change,
        done: impl FnOnce(Result<(), crate::ChangeError>) + Send + 'static,
    ) {
        // A node that has stopped drops the closure: its caller waits no longer than the process lives.
        drop(
            self.shared
                .control
                .send(Control::Change(change, Box::new(done))),
        );
    }

    /// Connects to the node `to` on behalf of a client, whose commands are passed on over the stream; `introduction` says who
    /// the client is. `done` is called on the raft thread, with the stream as [`Dial`](crate::Dial) gave it.
    pub fn connect_client(
        &self,
        to: u64,
        introduction: Bytes,
        done: impl FnOnce(std::io::Result<Box<dyn crate::PeerStream>>) + Send + 'static,
    ) {
        // A node that has stopped drops the closure.
        drop(
            self.shared
                .control
                .send(Control::Connect(to, introduction, Box::new(done))),
        );
    }

    /// For how long no leader has been heard. Says nothing on a node that leads.
    #[must_use]
    pub fn leader_silence(&self) -> std::time::Duration {
        self.shared.leader_contact.silence()
    }

    /// The members as of the last entry of the log, and where they are.
    #[must_use]
    pub fn membership(&self) -> crate::Membership {
        let metrics = self.shared.raft.metrics();
        let metrics = metrics.borrow_watched();
        codec::membership_of(metrics.membership_config.membership())
    }

    /// Stops the node in order: no proposal is taken any more, what was appended is synced, the log is sealed, the thread
    /// joined. Later calls return at once.
    pub fn shutdown(&self) {
        self.shared.stopped.store(true, Ordering::Release);
        // The thread may have gone by itself.
        drop(self.shared.control.send(Control::Shutdown));
        let thread = self
            .shared
            .thread
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the raft thread panicked");
        }
    }
}

#[cfg(test)]
mod tests;
