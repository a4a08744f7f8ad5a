//! A snapshot in a simulation: walked some keys a turn, and written where it is, so that no thread has a say in what comes
//! first. The walk, the place, the file and its verification are those of a server.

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

/// How many snapshots the log reaches behind.
const GENERATIONS_KEPT: usize = 2;
/// Keys of one turn.
const KEYS_PER_TURN: usize = 3;

/// A snapshot in progress.
#[derive(Debug)]
pub(crate) struct Saving {
    /// The last batch that it contains.
    pub(crate) need: u64,
    /// The term under which it began.
    pub(crate) term: u64,
    /// Where it stands in the log, once its last batch is committed.
    pub(crate) place: Option<LogPosition>,
    dir: PathBuf,
    beside: AuxFields,
    sizes: Vec<(usize, usize)>,
    pieces: Vec<CapturedKeys>,
    /// How many keys it has, once all were walked over.
    keys_count: Option<u64>,
}

impl Saving {
    /// Begins one of what the keyspace holds now.
    pub(crate) fn begin(dir: &Path, keyspace: &mut Keyspace, need: u64, term: u64) -> Self {
        Self {
            need,
            term,
            place: None,
            dir: dir.to_owned(),
            beside: AuxFields::of(keyspace),
            sizes: keyspace.begin_capture(),
            pieces: Vec::new(),
            keys_count: None,
        }
    }

    /// Walks a step further.
    pub(crate) fn step(&mut self, keyspace: &mut Keyspace) {
        if self.keys_count.is_some() {
            return;
        }
        let walked = keyspace.walk_capture(KEYS_PER_TURN);
        self.pieces
            .push(keyspace.take_captured(CapturedKeys::default()));
        if walked == Walk::Done {
            let end = keyspace.end_capture();
            self.keys_count = end.map(|end| (end.keys_count + end.missed_count) as u64);
        }
    }

    /// Whether it can be written.
    pub(crate) const fn is_complete(&self) -> bool {
        self.keys_count.is_some() && self.place.is_some()
    }

    /// Writes, verifies and publishes it, as the thread of a server does.
    ///
    /// # Errors
    /// It came to nothing.
    pub(crate) fn write(self, keyspace: &Keyspace) -> Result<Generation, String> {
        let (Some(place), Some(keys_count)) = (self.place, self.keys_count) else {
            return Err("the snapshot is not complete".to_owned());
        };
        let job = Job {
            dir: self.dir,
            dump_file: String::new(),
            compression: Compression::None,
            encodings: keyspace.encodings,
            beside: self.beside,
            sizes: self.sizes,
            progress: Arc::new(Progress::default()),
            written: sync_channel(1).0,
        };
        let (messages, receiver) = channel();
        let all = std::iter::once(Message::Begin(place))
            .chain(self.pieces.into_iter().map(Message::Keys))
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

/// Notes a snapshot that counts; returns the last entry that the log may forget.
///
/// # Errors
/// Older ones cannot be removed.
pub(crate) fn note_published(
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
