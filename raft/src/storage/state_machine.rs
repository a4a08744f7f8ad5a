//! openraft's state machine. It holds no data: it passes committed entries to the server, in order
//! and in large chunks.
//!
//! This is the only source of [`Event::Committed`]. It runs in openraft's state machine worker, the
//! only task that may wait for the server. See "Raft never waits for commands" in
//! `docs/internals/invariants.md`.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::{Stream, TryStreamExt as _};
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};

use crate::state::leadership::Leadership;
use crate::storage::log_store::LogStore;
use crate::types::codec;
use crate::types::queue::EventQueue;
use crate::types::{EntryPayload, LogEntry, LogId, Payload, StoredMembers, TypeConfig};
use crate::{Entry, EntryKind, Event, InstallTicket, RaftError, SnapshotPosition};

/// openraft's handle with our state machine.
pub(crate) type OpenRaft = openraft::Raft<TypeConfig, StateMachine>;

type SnapshotMeta = SnapshotMetaOf<TypeConfig>;
type Snapshot = SnapshotOf<TypeConfig, SnapshotFile>;

/// The approximate size of a chunk of committed payloads during replay.
const CHUNK_BYTES: usize = 1 << 20;

/// openraft's snapshot data: the path of a received file, or `None` for the server's own snapshot,
/// which is found by its position.
#[derive(Debug, Default)]
pub(crate) struct SnapshotFile {
    pub(crate) received: Option<PathBuf>,
}

/// What has been delivered, and the newest verified snapshot.
#[derive(Debug, Default)]
struct Progress {
    applied: Option<LogId>,
    /// The snapshot's membership and every later one. The next snapshot may need any of them.
    members: Vec<StoredMembers>,
    /// The snapshot's last entry, and the first delivered one of each later term.
    terms: Vec<LogId>,
    snapshot: Option<SnapshotMeta>,
    /// The end of the last snapshot from a leader.
    installed: Option<LogId>,
}

impl Progress {
    /// Marks everything up to the end of the snapshot as delivered.
    fn begin_at(&mut self, meta: SnapshotMeta) {
        self.applied = meta.last_log_id;
        self.terms = Vec::from_iter(meta.last_log_id);
        self.members = vec![meta.last_membership.clone()];
        self.snapshot = Some(meta);
    }
}

/// Converts a snapshot position to openraft's type.
///
/// # Errors
/// Its membership is invalid.
pub(crate) fn meta_of(position: &SnapshotPosition) -> Result<SnapshotMeta, RaftError> {
    let membership_at = LogId::new(position.membership_term.into(), position.membership_index);
    let members = codec::members_of(&position.membership)?;
    Ok(SnapshotMeta {
        last_log_id: Some(LogId::new(position.term.into(), position.index)),
        last_membership: StoredMembers::new(Some(membership_at), members),
    })
}

/// The inverse of [`meta_of`]. `None` if the snapshot has no log position.
pub(crate) fn position_of(meta: &SnapshotMeta) -> Option<SnapshotPosition> {
    let (last, membership_at) = (meta.last_log_id?, (*meta.last_membership.log_id())?);
    Some(SnapshotPosition {
        index: last.index,
        term: last.leader_id.term,
        membership: codec::membership_of(meta.last_membership.membership()),
        membership_index: membership_at.index,
        membership_term: membership_at.leader_id.term,
    })
}

/// A view of the state machine's progress for the rest of the crate.
#[derive(Clone, Debug, Default)]
pub(crate) struct Delivered {
    progress: Arc<Mutex<Progress>>,
}

impl Delivered {
    /// Starts after a snapshot, or at the beginning of the log.
    ///
    /// # Errors
    /// The snapshot's membership is invalid.
    pub(crate) fn from_snapshot(snapshot: Option<&SnapshotPosition>) -> Result<Self, RaftError> {
        let mut progress = Progress::default();
        if let Some(position) = snapshot {
            progress.begin_at(meta_of(position)?);
        }
        Ok(Self {
            progress: Arc::new(Mutex::new(progress)),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records `entry` as delivered, and returns the id of the previous entry.
    fn advance(&self, entry: &LogEntry) -> Option<LogId> {
        let mut progress = self.lock();
        if let EntryPayload::Membership(members) = &entry.payload {
            progress
                .members
                .push(StoredMembers::new(Some(entry.log_id), members.clone()));
        }
        if progress.terms.last().map(|it| it.leader_id) != Some(entry.log_id.leader_id) {
            progress.terms.push(entry.log_id);
        }
        progress.applied.replace(entry.log_id)
    }

    /// One past the last index that was delivered or is in the snapshot.
    pub(crate) fn end(&self) -> u64 {
        self.lock()
            .applied
            .map_or(0, |applied| applied.index.saturating_add(1))
    }

    /// The membership in effect at `index`. History goes back to the latest snapshot.
    pub(crate) fn members_at(&self, index: u64) -> Option<StoredMembers> {
        let progress = self.lock();
        let is_before =
            |stored: &&StoredMembers| stored.log_id().is_some_and(|log_id| log_id.index <= index);
        progress.members.iter().rev().find(is_before).cloned()
    }

    /// The id of the entry at `index`, if that is known without reading the log. `last` ends the
    /// log: an entry that is not delivered yet is known if no other term has begun.
    pub(crate) fn id_at(&self, index: u64, last: Option<LogId>) -> Option<LogId> {
        let progress = self.lock();
        let first = progress.terms.iter().rfind(|first| first.index <= index)?;
        let is_known = progress.applied.is_some_and(|it| index <= it.index)
            || last.is_some_and(|it| index <= it.index && it.leader_id == first.leader_id);
        is_known.then(|| LogId::new(first.leader_id, index))
    }

    /// The id of the latest snapshot's last entry, if its index is `index`. The log may have purged
    /// it.
    pub(crate) fn end_of_snapshot(&self, index: u64) -> Option<LogId> {
        let end = self.lock().snapshot.as_ref()?.last_log_id?;
        (end.index == index).then_some(end)
    }

    /// The end of the last snapshot from a leader. The log is purged through it only a moment later.
    pub(crate) fn installed(&self) -> Option<LogId> {
        self.lock().installed
    }

    /// Records a verified snapshot that ends at `log_id`.
    pub(crate) fn set_snapshot(&self, log_id: LogId) {
        let Some(last_membership) = self.members_at(log_id.index) else {
            return;
        };
        let mut progress = self.lock();
        progress
            .members
            .retain(|stored| *stored.log_id() >= *last_membership.log_id());
        progress.terms.retain(|first| first.index > log_id.index);
        progress.terms.insert(0, log_id);
        progress.snapshot = Some(SnapshotMeta {
            last_log_id: Some(log_id),
            last_membership,
        });
    }

    fn current_snapshot(&self) -> Option<Snapshot> {
        self.lock().snapshot.clone().map(|meta| Snapshot {
            meta,
            snapshot: SnapshotFile::default(),
        })
    }
}

/// Turns applied entries and installed snapshots into events.
pub(crate) struct StateMachine {
    store: LogStore,
    delivered: Delivered,
    leadership: Arc<Leadership>,
    queue: EventQueue,
    /// The most that is read at once. The log reads whole frames, so less would read one several times.
    read_bytes_max: usize,
}

/// Events that have not been queued yet.
#[derive(Default)]
struct Chunk {
    events: Vec<Event>,
    bytes: usize,
}

impl StateMachine {
    pub(crate) fn new(
        store: &LogStore,
        delivered: &Delivered,
        queue: &EventQueue,
        frame_bytes_max: usize,
    ) -> Self {
        Self {
            leadership: Arc::clone(&store.leadership),
            store: store.clone(),
            delivered: delivered.clone(),
            queue: queue.clone(),
            read_bytes_max: frame_bytes_max.max(CHUNK_BYTES),
        }
    }

    fn take(&self, entry: LogEntry, chunk: &mut Chunk) {
        let log_id = entry.log_id;
        let term = log_id.leader_id.term;
        let previous = self.delivered.advance(&entry);
        let expected = previous.map_or(0, |previous| previous.index.saturating_add(1));
        assert!(
            log_id.index == expected,
            "applying entry {}, expected {expected}",
            log_id.index
        );

        let started = match &entry.payload {
            EntryPayload::Blank { leader } => self.leadership.blank_applied(term, *leader),
            EntryPayload::Normal(Payload(bytes)) => {
                chunk.bytes = chunk.bytes.saturating_add(bytes.len());
                false
            }
            EntryPayload::Membership(_) => false,
        };
        chunk.events.push(Event::Committed(entry_of(entry)));
        if started {
            chunk.events.push(Event::LeaderStarted { term });
        }
    }

    async fn deliver(&self, chunk: &mut Chunk) {
        self.queue.capacity().await;
        self.queue.push_all(chunk.events.drain(..));
        chunk.bytes = 0;
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Delivered;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembers), io::Error> {
        let progress = self.delivered.lock();
        Ok((
            progress.applied,
            progress.members.last().cloned().unwrap_or_default(),
        ))
    }

    // openraft passes only stubs of some entries; see `log_store/stubs.rs`.
    async fn apply<Strm>(&mut self, stubs: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut stubs: VecDeque<_> = stubs.try_collect().await?;
        let mut chunk = Chunk::default();
        while let Some((last, _)) = stubs.back() {
            let end = last.log_id.index.saturating_add(1);
            let start = self.delivered.end();
            for entry in self.store.read_to_apply(start, end, self.read_bytes_max)? {
                let stub = stubs.pop_front_if(|(stub, _)| stub.log_id == entry.log_id);
                self.take(entry, &mut chunk);
                if let Some((_, Some(responder))) = stub {
                    responder.send(());
                }
                if chunk.bytes >= CHUNK_BYTES {
                    self.deliver(&mut chunk).await;
                }
            }
            if !stubs.is_empty() {
                // Lets the other tasks on the raft thread run.
                tokio::task::yield_now().await;
            }
        }
        self.deliver(&mut chunk).await;
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Delivered {
        self.delivered.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        let (Some(position), Some(path)) = (position_of(meta), snapshot.received) else {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "a snapshot without a position or a file",
            ));
        };
        // openraft installs only snapshots beyond its commit index. An older one would undo writes.
        let delivered_end = self.delivered.end();
        assert!(
            position.index >= delivered_end,
            "installing a snapshot at entry {} over {delivered_end} delivered entries",
            position.index
        );
        let (ticket, installed) = InstallTicket::new();
        self.queue.push(Event::Install {
            position,
            path,
            ticket,
        });
        // A server that has stopped drops the ticket.
        let outcome = installed
            .await
            .unwrap_or_else(|_| Err("the server has stopped".to_owned()));
        outcome.map_err(io::Error::other)?;
        self.leadership
            .members_changed(meta.last_membership.membership());
        let mut progress = self.delivered.lock();
        progress.installed = meta.last_log_id;
        progress.begin_at(meta.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.delivered.current_snapshot())
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Delivered {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        // The server writes snapshots. openraft only learns about the latest one.
        self.current_snapshot()
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no snapshot has been verified"))
    }
}

/// Converts an entry to the type that the server sees.
pub(crate) fn entry_of(entry: LogEntry) -> Entry {
    let kind = match entry.payload {
        EntryPayload::Normal(Payload(bytes)) => EntryKind::Normal(bytes),
        EntryPayload::Blank { leader } => EntryKind::Blank { leader },
        EntryPayload::Membership(members) => EntryKind::Membership(codec::membership_of(&members)),
    };
    Entry {
        term: entry.log_id.leader_id.term,
        index: entry.log_id.index,
        kind,
    }
}
