//! Builds a keyspace from the newest snapshot and the committed log. It shares no data with the
//! command thread, so any thread can do the work.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::keyspace::Replacement;
use holdfast_engine::lineage::{Lineage, Verdict};
use holdfast_raft::{Entry, EntryKind, Raft};
use tracing::{error, info};

use super::ReplicationError;
use super::apply::{check_chain, replay_failed};
use crate::storage::identity::Owner;
use crate::storage::snapshot::files;
use crate::storage::snapshot::reader::{self, LoadProgress, ReadMode};
use crate::storage::volumes::Store;

/// The entries that a rebuild has yet to replay. The command thread adds to them.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The first entry after the snapshot.
    pub(super) first: AtomicU64,
    pub(super) next: AtomicU64,
    /// The index after the last committed entry.
    pub(super) end: AtomicU64,
    /// The leader has sent a snapshot, which replaces these entries.
    pub(super) is_superseded: AtomicBool,
}

/// A keyspace under construction.
#[derive(Debug)]
pub(crate) struct Rebuild {
    pub(super) raft: Raft,
    pub(super) dir: PathBuf,
    pub(super) volumes: Store,
    pub(super) owner: Owner,
    pub(super) mode: ReadMode,
    pub(super) progress: Arc<LoadProgress>,
    pub(super) backlog: Arc<Backlog>,
    pub(super) data: Replacement,
    pub(super) lineage: Lineage,
}

impl Rebuild {
    /// Loads the newest readable snapshot. Without one, the whole log is replayed.
    pub(crate) fn load_snapshot(mut self) -> Self {
        let generations = files::list(&self.dir).unwrap_or_else(|error| {
            error!(%error, "cannot list the snapshots");
            Vec::new()
        });
        let end = self.backlog.end.load(Ordering::Acquire);
        for generation in generations.iter().filter(|it| it.index < end) {
            let (path, keyspace) = (&generation.path, self.data.keyspace());
            info!(path = %path.display(), "loading the snapshot");
            let (encodings, empty) = (&keyspace.encodings, keyspace.replacement());
            match reader::load(
                path,
                self.mode,
                encodings,
                self.owner,
                &self.progress,
                empty,
            ) {
                Ok((data, snapshot)) => {
                    info!(keys = data.keyspace().keys_count(), "snapshot loaded");
                    (self.data, self.lineage) = (data, Lineage::from(snapshot.batch));
                    let first = snapshot.position.index + 1;
                    self.backlog.first.store(first, Ordering::Relaxed);
                    self.backlog.next.store(first, Ordering::Relaxed);
                    break;
                }
                Err(error) => {
                    error!(path = %path.display(), %error, "ALARM: a snapshot is damaged");
                }
            }
        }
        self.data.update_thresholds();
        self
    }

    /// Replays the log, a few megabytes at a time, until one read has reached its committed end.
    ///
    /// # Errors
    /// The log cannot be read or replayed.
    pub(crate) fn replay_log(mut self) -> Result<Self, ReplicationError> {
        let table = CommandTable::default();
        let mut next = self.backlog.next.load(Ordering::Relaxed);
        loop {
            let end = self.backlog.end.load(Ordering::Acquire);
            let entries = (next < end).then(|| self.raft.read(next..end));
            // Checked after the read, which fails once Raft has purged the log for a snapshot.
            let Some(entries) = entries.filter(|_| !self.is_superseded()) else {
                return Ok(self);
            };
            for entry in entries? {
                next = entry.index + 1;
                self.replay(entry, &table)?;
            }
            self.write_volumes();
            self.backlog.next.store(next, Ordering::Relaxed);
            if next == end {
                return Ok(self);
            }
        }
    }

    /// Keeps a long replay from filling the memory. What cannot be written now is left to the node's task.
    fn write_volumes(&mut self) {
        let in_memory = self.data.volumes_mut();
        let written = in_memory
            .to_write()
            .take_while(|it| self.volumes.write(it).is_ok());
        let written: Vec<_> = written.map(|it| it.volume).collect();
        written.iter().for_each(|it| in_memory.note_written(it));
        in_memory.release();
    }

    /// Replays an entry that this node has proposed.
    pub(super) fn replay_own(
        &mut self,
        term: u64,
        payload: Bytes,
        table: &CommandTable,
    ) -> Result<(), ReplicationError> {
        let (index, kind) = (
            self.backlog.end.load(Ordering::Relaxed),
            EntryKind::Normal(payload),
        );
        self.replay(Entry { term, index, kind }, table)
    }

    /// Whether the result is useless, because another reload has begun.
    pub(crate) fn is_superseded(&self) -> bool {
        self.backlog.is_superseded.load(Ordering::Acquire)
    }

    fn replay(&mut self, entry: Entry, table: &CommandTable) -> Result<(), ReplicationError> {
        let Entry { term, index, kind } = entry;
        let EntryKind::Normal(payload) = kind else {
            return Ok(());
        };
        match check_chain(&mut self.lineage, index, term, &payload)? {
            Verdict::Valid { time_ms, body, .. } => {
                let replayed = self.data.replay(table, &body.joined(), time_ms);
                replayed.map_err(|source| replay_failed(index, term, source))?;
            }
            Verdict::Incomplete => self.lineage.join_received(),
            Verdict::Void(_) => {}
        }
        Ok(())
    }
}
