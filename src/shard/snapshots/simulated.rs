//! Snapshots in the simulation. They capture a few keys per event-loop iteration and are written on
//! the calling thread, so that runs are deterministic. The capture, the file and its verification
//! are the server's own code.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{channel, sync_channel};

use holdfast_engine::Keyspace;
use holdfast_engine::captured::CapturedKeys;
use holdfast_engine::keyspace::Walk;
use holdfast_formats::rdb::Compression;

use super::Snapshots;
use crate::storage::snapshot::aux_fields::AuxFields;
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot::position::LogPosition;
use crate::storage::snapshot::writer::{self, Job, Message, Progress};

/// How many snapshots are kept. The log is retained from the oldest one on.
const GENERATIONS_KEPT: usize = 2;
/// The keys captured in one event-loop iteration.
const KEYS_PER_STEP: usize = 3;

/// A snapshot in progress.
#[derive(Debug)]
pub(crate) struct Saving {
    /// The last batch that the snapshot contains.
    pub(crate) required_seq: u64,
    /// The term in which the snapshot started.
    pub(crate) term: u64,
    /// The snapshot's log position, known once its last batch has committed.
    pub(crate) position: Option<LogPosition>,
    dir: PathBuf,
    aux: AuxFields,
    sizes: Vec<(usize, usize)>,
    chunks: Vec<CapturedKeys>,
    /// The number of keys, known once the capture is complete.
    keys_count: Option<u64>,
}

impl Saving {
    /// Starts a snapshot of the current keyspace.
    pub(crate) fn begin(dir: &Path, keyspace: &mut Keyspace, required_seq: u64, term: u64) -> Self {
        Self {
            required_seq,
            term,
            position: None,
            dir: dir.to_owned(),
            aux: AuxFields::of(keyspace),
            sizes: keyspace.begin_capture(),
            chunks: Vec::new(),
            keys_count: None,
        }
    }

    /// Captures the next few keys.
    pub(crate) fn step(&mut self, keyspace: &mut Keyspace) {
        if self.keys_count.is_some() {
            return;
        }
        let walked = keyspace.walk_capture(KEYS_PER_STEP);
        self.chunks
            .push(keyspace.take_captured(CapturedKeys::default()));
        if walked == Walk::Done {
            let end = keyspace.end_capture();
            self.keys_count = end.map(|end| (end.keys_count + end.missed_count) as u64);
        }
    }

    /// Whether the snapshot can be written.
    pub(crate) const fn is_complete(&self) -> bool {
        self.keys_count.is_some() && self.position.is_some()
    }

    /// Writes, verifies and publishes the snapshot, as the server's writer thread does.
    ///
    /// # Errors
    /// The snapshot is incomplete, or cannot be written or verified.
    pub(crate) fn write(self, keyspace: &Keyspace) -> Result<Generation, String> {
        let (Some(position), Some(keys_count)) = (self.position, self.keys_count) else {
            return Err("the snapshot is not complete".to_owned());
        };
        let job = Job {
            dir: self.dir,
            dump_file: String::new(),
            compression: Compression::None,
            encodings: keyspace.encodings,
            aux: self.aux,
            sizes: self.sizes,
            progress: Arc::new(Progress::default()),
            written: sync_channel(1).0,
        };
        let (messages, receiver) = channel();
        let all = std::iter::once(Message::Begin(position))
            .chain(self.chunks.into_iter().map(Message::Keys))
            .chain([Message::End { keys_count }]);
        for message in all {
            messages.send(message).map_err(|error| error.to_string())?;
        }
        let published = writer::write_and_publish(&job, &receiver);
        published
            .map(|published| published.generation)
            .map_err(|error| error.to_string())
    }
}

/// Records a published snapshot. Returns the last entry that may be purged from the log.
///
/// # Errors
/// Older snapshots cannot be removed.
pub(crate) fn record_published(
    snapshots: &mut Snapshots,
    dir: &Path,
    generation: Generation,
) -> Result<Option<u64>, String> {
    let purge_through = snapshots.published(generation, GENERATIONS_KEPT);
    if let Some(oldest) = purge_through {
        files::remove_before(dir, oldest).map_err(|error| error.to_string())?;
    }
    Ok(purge_through)
}
