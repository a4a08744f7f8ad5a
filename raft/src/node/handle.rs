//! [`Raft`], the API through which the server drives the node.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use bytes::Bytes;
use holdfast_wal::{PAYLOAD_BYTES_MAX, Recovery, Shortage, Wal, WalError, WalOptions};
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::mpsc;

use crate::node::outbox::{Outbox, Request};
use crate::node::raft_thread::Control;
use crate::node::start;
use crate::state::announced_commit::AnnouncedCommit;
use crate::state::leader_contact::LeaderContact;
use crate::state::lease::Lease;
use crate::state::peer_disks::PeerDisks;
use crate::state::quorum_followers::QuorumFollowers;
use crate::state::status;
use crate::storage::log_store::LogStore;
use crate::storage::state_machine::{self, Delivered, OpenRaft};
use crate::transport::LocalNode;
use crate::transport::forwarding;
use crate::transport::repair::{RepairQueue, RepairRequest};
use crate::transport::starting::StartingPeers;
use crate::types::error::log_failed;
use crate::types::proposal::{Proposal, Proposals};
use crate::types::queue::Events;
use crate::types::{ElectionTimeout, LogId, codec};
use crate::{Entry, Options, ProposeError, RaftError, SnapshotPosition, Status};

/// A handle to a running Raft node. Clones refer to the same node, and every method may be called
/// from any thread. Dropping the last handle stops the node like [`Raft::shutdown`], without
/// waiting.
#[derive(Clone)]
pub struct Raft {
    pub(crate) shared: Arc<Shared>,
}

/// State shared by all handles.
pub(crate) struct Shared {
    pub(crate) raft: OpenRaft,
    pub(crate) node_id: u64,
    pub(crate) wal: Wal,
    pub(crate) store: LogStore,
    pub(crate) delivered: Delivered,
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) quorum_followers: QuorumFollowers,
    pub(crate) announced_commit: AnnouncedCommit,
    pub(crate) peer_disks: PeerDisks,
    pub(crate) dir_id: [u8; 16],
    /// `None` for a node without peers.
    pub(crate) local: Option<LocalNode>,
    pub(crate) starting_peers: StartingPeers,
    pub(crate) repair_queue: RepairQueue,
    /// Each change that still runs holds a clone.
    pub(crate) changes: Arc<()>,
    pub(crate) snapshot_suspected: Arc<tokio::sync::Notify>,
    pub(crate) proposals_count_max: usize,
    pub(crate) lease: Lease,
    pub(crate) leader_contact: LeaderContact,
    /// One past the last index that the server has applied; 0 if none.
    pub(crate) applied_end: AtomicU64,
    pub(crate) control: mpsc::UnboundedSender<Control>,
    pub(crate) stopped: AtomicBool,
    pub(crate) thread: Mutex<Option<JoinHandle<()>>>,
}

/// The most payload bytes that one [`Raft::read`] returns.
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

    /// Opens the log and starts the raft thread. An uninitialized node without peers becomes a
    /// single-node cluster.
    ///
    /// Returns once the log is recovered. The replay of committed entries and the election follow
    /// as events. A sole voter campaigns immediately.
    ///
    /// # Errors
    /// The log is damaged or locked by another process, or the thread cannot be created.
    pub fn start(options: Options) -> Result<(Self, Events), RaftError> {
        Self::start_with(options, Wal::open, |_| Ok(()))
    }

    /// Like [`Raft::start`], but `open` opens the log. `consent` is called once the log is known to be
    /// usable, and before Raft forces it or runs on it. It gets the term and the index of the last entry.
    ///
    /// # Errors
    /// As for [`Raft::start`], or that of `consent`.
    pub fn start_with(
        options: Options,
        open: impl FnOnce(WalOptions) -> Result<(Wal, Recovery), WalError>,
        consent: impl FnOnce((u64, u64)) -> Result<(), RaftError>,
    ) -> Result<(Self, Events), RaftError> {
        start::start(options, open, consent)
    }

    /// The term and the index of the last entry that this node has and knows to be committed. It may
    /// have learned that before its start.
    #[must_use]
    pub fn last_committed(&self) -> Option<(u64, u64)> {
        let committed = self.shared.store.knowledge().committed?;
        Some((committed.leader_id.term, committed.index))
    }

    /// Proposes one entry. Entries are appended in call order. Never waits.
    ///
    /// The entry is appended only if this node is the leader in `term`. The outcome arrives as an
    /// event: `Rejected` or `Unknown` with `token`, or `Committed`. Entries carry no token, so the
    /// caller recognizes a committed one by the batch id in its payload.
    ///
    /// # Errors
    /// The proposal queue is full, or the node has stopped. No event follows.
    ///
    /// # Panics
    /// The payload exceeds the log's limit. The server splits large writes far below that.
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
            "a payload of {} bytes exceeds the log's limit",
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

    /// Suspends batching delays. Call it when a client waits for entries to be applied, on this
    /// node or on a follower, rather than only for [`Event::Decided`](crate::Event::Decided).
    pub fn hurry(&self) {
        self.shared.quorum_followers.expedite();
        // If openraft has stopped, the next proposal detects it.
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

    /// The read leases that this node has granted.
    #[must_use]
    pub fn read_leases(&self) -> &crate::ReadLeases {
        &self.shared.store.leadership.read_leases
    }

    /// A summary of the node for INFO and metrics.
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
            self.shared.dir_id,
            applied,
            self.shared.wal.stats(),
            &self.shared.peer_disks,
        );
        Status {
            // Includes early appends, which openraft has not seen yet.
            last_log_index: self.log_end().checked_sub(1),
            ..known
        }
    }

    /// Bytes of recent entries that the log caches in memory. They are not part of the data set.
    #[must_use]
    pub fn log_tail_bytes(&self) -> usize {
        self.shared.wal.stats().tail_bytes
    }

    /// One past the last index in this node's log, committed or not.
    #[must_use]
    pub fn log_end(&self) -> u64 {
        self.shared.store.end()
    }

    /// The term of the last entry in this node's log, even if that was purged. Unlike the current
    /// term, it does not rise in a failed election.
    #[must_use]
    pub fn last_log_term(&self) -> Option<u64> {
        // Early appends follow an entry of their own term.
        let (last, _) = self.shared.store.ends();
        last.map(|last| last.leader_id.term)
    }

    /// Reads a prefix of `indexes` from the committed log: a few megabytes at most, but at least
    /// one entry. The server uses it to rebuild the keyspace in a rollback. Blocks the caller.
    ///
    /// # Errors
    /// The entries were purged, are not committed, or cannot be read.
    pub fn read(&self, indexes: Range<u64>) -> Result<Vec<Entry>, RaftError> {
        let delivered_end = self.shared.delivered.end();
        if indexes.end > delivered_end {
            return Err(RaftError::NotInLog {
                index: delivered_end,
            });
        }
        self.read_stored(indexes)
    }

    /// Like [`Self::read`], but the entries need not be committed, so a leader may replace them.
    ///
    /// # Errors
    /// The entries are not in the log, or cannot be read.
    pub fn read_stored(&self, indexes: Range<u64>) -> Result<Vec<Entry>, RaftError> {
        let entries = self
            .shared
            .store
            .read(indexes.start, indexes.end, READ_BYTES_MAX);
        let entries = entries.map_err(|error| log_failed("reading entries", error))?;
        if entries.is_empty() && !indexes.is_empty() {
            return Err(RaftError::NotInLog {
                index: indexes.start,
            });
        }
        Ok(entries.into_iter().map(state_machine::entry_of).collect())
    }

    /// The position that a snapshot at `index` must store, to be passed as [`Options::snapshot`] at
    /// the next start. `None` if that entry was not delivered or precedes the latest snapshot.
    #[must_use]
    pub fn snapshot_position(&self, index: u64) -> Option<SnapshotPosition> {
        let stored = self.shared.delivered.members_at(index)?;
        let membership_at = (*stored.log_id())?;
        // Early appends follow an entry of their own term.
        let ends = self
            .log_end()
            .checked_sub(1)
            .zip(self.shared.store.ends().0);
        let last = ends.map(|(index, last)| LogId::new(last.leader_id, index));
        // The server calls this between commands, so the disk is only the last resort.
        let log_id = match self.shared.delivered.id_at(index, last) {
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

    /// Records that the server has applied all entries up to `index`.
    pub fn applied(&self, index: u64) {
        self.shared
            .applied_end
            .fetch_max(index.saturating_add(1), Ordering::AcqRel);
    }

    /// Reports a verified snapshot that ends at `index`, and allows entries up to `purge_through`
    /// to be purged. A server that keeps older snapshots passes the oldest one's index. Returns
    /// immediately.
    ///
    /// # Panics
    /// `index` was not applied, or `purge_through` is above it. Either would lose entries.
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
        // A stopped node skips the purge, which is safe.
        drop(self.shared.control.send(Control::Snapshot {
            index,
            purge_through,
        }));
    }

    /// Purges the log through the verified snapshot that ends at `index`. Followers that lag behind
    /// it get the snapshot. Returns immediately.
    ///
    /// # Panics
    /// As [`Raft::snapshot_taken`].
    pub fn purge_despite_laggards(&self, index: u64) {
        self.snapshot_taken(index, None);
        drop(self.shared.control.send(Control::Purge(index)));
    }

    /// Whether node `id` said that it still reads its log when this node last tried to connect to it.
    pub fn is_peer_starting(&self, id: u64) -> bool {
        self.shared.starting_peers.contains(id)
    }

    /// Waits until a transfer has failed in a way that a damaged snapshot would explain. Only one
    /// task may wait.
    pub async fn snapshot_suspected(&self) {
        self.shared.snapshot_suspected.notified().await;
    }

    /// The log, for work on its files: archiving and scrubbing. Entries go through this handle only.
    #[must_use]
    pub fn wal(&self) -> &Wal {
        &self.shared.wal
    }

    /// Whether only the log's reserve is left. Cheap enough to call before
    /// each write.
    pub fn is_disk_full(&self) -> bool {
        self.log_shortage() == Some(Shortage::DiskSpace)
    }

    /// Why the log cannot grow beyond its reserve, if it cannot; as cheap.
    pub fn log_shortage(&self) -> Option<Shortage> {
        self.shared.wal.shortage()
    }

    /// Whether a quorum would need a follower whose disk is full. Only the leader knows. Cheap
    /// enough to call before each write.
    pub fn are_other_disks_full(&self) -> bool {
        self.shared.peer_disks.lacks_quorum()
    }

    /// Reports that a snapshot ran out of disk space. The log deletes its used segments and stops
    /// keeping them for reuse.
    pub fn snapshot_lacked_space(&self) {
        self.shared.wal.give_space_back();
    }

    /// Makes the log leave `bytes` free for the next snapshot. Without a snapshot it could not
    /// shrink.
    pub fn leave_room_for_snapshot(&self, bytes: u64) {
        self.shared.wal.leave_free(bytes);
    }

    /// Requests a cluster change, and calls `done` with the outcome on the raft thread. Except for
    /// [`Change::Init`](crate::Change::Init), this node must be the leader.
    pub fn change(
        &self,
        change: crate::Change,
        done: impl FnOnce(Result<(), crate::ChangeError>) + Send + 'static,
    ) {
        let running = Arc::clone(&self.shared.changes);
        let request = Control::Change(change, Box::new(done), running);
        // A stopped node drops `done`. The process is exiting then, so the caller does not wait
        // forever.
        drop(self.shared.control.send(request));
    }

    /// Whether a change that this node was asked for still runs, even if it was reported as unknown.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        Arc::strong_count(&self.shared.changes) > 1
    }

    /// Waits until a node asks this leader to be replaced.
    pub async fn repair_request(&self) -> RepairRequest {
        self.shared.repair_queue.next().await
    }

    /// Opens a connection to the server of node `to`, such as for forwarded commands. `introduction`
    /// says what it is for. `done` is called on the raft thread, with the stream that
    /// [`Dial`](crate::Dial) returned.
    pub fn connect_client(
        &self,
        to: u64,
        introduction: Bytes,
        done: impl FnOnce(std::io::Result<Box<dyn crate::PeerStream>>) + Send + 'static,
    ) {
        let request = forwarding::Request { to, introduction };
        // A stopped node drops `done`.
        drop((self.shared.control).send(Control::Connect(request, Box::new(done))));
    }

    /// Like [`Raft::connect_client`], for whichever node of any Raft group has its peer port at
    /// `address`. That node needs the same secret.
    pub fn connect_shard(
        &self,
        address: String,
        introduction: Bytes,
        done: impl FnOnce(std::io::Result<Box<dyn crate::PeerStream>>) + Send + 'static,
    ) {
        let request = Control::ConnectShard(address, introduction, Box::new(done));
        // A stopped node drops `done`.
        drop(self.shared.control.send(request));
    }

    /// Checks whether member `to` is running. `done` is called on the raft thread, with what the
    /// member says about itself, or with `None` if it does not answer.
    pub fn probe(&self, to: u64, done: impl FnOnce(Option<crate::ProbeAnswer>) + Send + 'static) {
        self.try_probe(to, |answer| done(answer.ok()));
    }

    /// Like [`Self::probe`], and tells why there is no answer.
    pub fn try_probe(
        &self,
        to: u64,
        done: impl FnOnce(Result<crate::ProbeAnswer, crate::ProbeFailure>) + Send + 'static,
    ) {
        // A stopped node drops `done`.
        drop(self.shared.control.send(Control::Probe(to, Box::new(done))));
    }

    /// Replaces this node's file of a volume with that of member `from`. Returns whether that has an intact one.
    /// Only one call may run at a time.
    ///
    /// # Errors
    /// The member is unreachable, or the file cannot be stored.
    pub async fn fetch_volume(&self, from: u64, name: u128) -> std::io::Result<bool> {
        let (sender, result) = tokio::sync::oneshot::channel();
        let done = Box::new(|fetched| drop(sender.send(fetched)));
        // A stopped node drops `done`.
        drop((self.shared.control).send(Control::FetchVolume(from, name, done)));
        result.await.map_err(std::io::Error::other)?
    }

    /// Sets the ports that other nodes learn from [`Self::probe`]. Only the first call counts.
    pub fn announce_sentinel_ports(&self, ports: crate::SentinelPorts) {
        drop(self.shared.control.send(Control::Announce(ports)));
    }

    /// Sets the description that other nodes learn from [`Self::probe`]. Raft does not read it.
    pub fn describe(&self, description: bytes::Bytes) {
        drop(self.shared.control.send(Control::Describe(description)));
    }

    /// The time since this node last heard from a leader. Meaningless on the leader.
    #[must_use]
    pub fn leader_silence(&self) -> std::time::Duration {
        self.shared.leader_contact.silence()
    }

    /// The index after the last entry that a leader has reported as committed since this node
    /// started. It may lie far beyond this node's log.
    #[must_use]
    pub fn leader_committed_end(&self) -> Option<u64> {
        self.shared.leader_contact.committed_end()
    }

    /// The index after the last entry that this node has reported to a follower as committed. The
    /// follower may apply it before this node does.
    #[must_use]
    pub fn announced_commit_end(&self) -> u64 {
        self.shared.announced_commit.end()
    }

    /// Whether the leader is sending this node a snapshot.
    #[must_use]
    pub fn is_receiving_snapshot(&self) -> bool {
        self.shared.leader_contact.is_receiving_snapshot()
    }

    /// How long a leader or a follower may be silent before it counts as gone: the election timeout.
    #[must_use]
    pub fn leader_timeout(&self) -> std::time::Duration {
        ElectionTimeout::of(self.shared.raft.config()).duration()
    }

    /// Scales a time limit that suits the default election timeout: it grows in proportion to a
    /// longer timeout, and never shrinks.
    #[must_use]
    pub fn scale_timeout(&self, limit: std::time::Duration) -> std::time::Duration {
        ElectionTimeout::of(self.shared.raft.config()).scale(limit)
    }

    /// Says whether the server is loading its data. The node then campaigns only after the others
    /// have had their turn.
    pub fn set_loading(&self, is_loading: bool) {
        self.shared.store.leadership.set_loading(is_loading);
    }

    /// Says whether another node should lead if it can. This one then campaigns only after the others
    /// have had their turn.
    pub fn set_prefers_following(&self, prefers_following: bool) {
        let leadership = &self.shared.store.leadership;
        leadership.set_prefers_following(prefers_following);
    }

    /// Whether this node still leads in `term`, and has not offered its leadership to another.
    #[must_use]
    pub fn leads_in(&self, term: u64) -> bool {
        self.shared.store.leadership.leads_in(term)
    }

    /// The latest membership in the log, committed or not.
    #[must_use]
    pub fn membership(&self) -> crate::Membership {
        let metrics = self.shared.raft.metrics();
        let metrics = metrics.borrow_watched();
        codec::membership_of(metrics.membership_config.membership())
    }

    /// The membership as of the delivered entry `index`, unless that precedes the latest snapshot.
    #[must_use]
    pub fn membership_at(&self, index: u64) -> Option<crate::Membership> {
        let stored = self.shared.delivered.members_at(index)?;
        Some(codec::membership_of(stored.membership()))
    }

    /// Shuts the node down: refuses new proposals, syncs and seals the log, and joins the raft
    /// thread. Later calls return immediately.
    pub fn shutdown(&self) {
        self.shared.stopped.store(true, Ordering::Release);
        // The thread may have exited already.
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

mod identity;
#[cfg(test)]
mod tests;
