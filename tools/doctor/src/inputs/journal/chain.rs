//! `Chain`: the files of one stream, numbered from 1. Each holds the hash of the one before it.

use std::cell::Cell;
use std::path::PathBuf;

use holdfast_formats::rdb::StreamId;

use super::file::{File, Header, Summary, hash_of, text_buffer};
use super::seen;
use crate::base::report::{printable, shown_path};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::Store;

const FOLDER: &str = "streams";
const SUFFIX: &str = ".jsonl.zst";
const NUMBER_DIGITS: usize = 12;
const HASH_DIGITS: usize = 64;

pub(crate) struct Chain<'s> {
    pub(super) store: &'s dyn Store,
    pub(crate) database: u64,
    key_hash: String,
    /// The text buffer of an earlier file. A freed one would stay resident beside its successor.
    spare: Cell<Vec<u8>>,
}

impl<'s> Chain<'s> {
    pub(crate) fn of(store: &'s dyn Store, database: u64, key: &[u8]) -> Self {
        let key_hash = hash_of(key);
        Self {
            store,
            database,
            key_hash,
            spare: Cell::default(),
        }
    }

    /// Every chain of an archive.
    pub(crate) fn all(store: &'s dyn Store) -> Result<Vec<Self>, BackupError> {
        Ok(Self::with_ids(store, store.folders(FOLDER)?))
    }

    /// The chain of each stream that has a `Seen` record. It may have no files.
    pub(crate) fn all_seen(store: &'s dyn Store) -> Result<Vec<Self>, BackupError> {
        let ids = store.list(seen::FOLDER)?.into_iter().map(|it| it.name);
        Ok(Self::with_ids(store, ids.collect()))
    }

    fn with_ids(store: &'s dyn Store, mut ids: Vec<String>) -> Vec<Self> {
        ids.sort_unstable();
        let chain = |id: &String| {
            let (database, hash) = id.split_once('-')?;
            let (database, key_hash) = (database.parse().ok()?, hash.to_owned());
            (hash.len() == HASH_DIGITS).then_some(Self {
                store,
                database,
                key_hash,
                spare: Cell::default(),
            })
        };
        ids.iter().filter_map(chain).collect()
    }

    pub(crate) fn is_of(&self, key: &[u8]) -> bool {
        hash_of(key) == self.key_hash
    }

    pub(super) fn id(&self) -> String {
        format!("{}-{}", self.database, self.key_hash)
    }

    pub(crate) fn folder(&self) -> String {
        format!("{FOLDER}/{}", self.id())
    }

    pub(crate) fn name(&self, number: u64) -> String {
        format!("{}/{number:0NUMBER_DIGITS$}{SUFFIX}", self.folder())
    }

    pub(crate) fn path(&self, number: u64) -> PathBuf {
        self.store.path_of(&self.name(number))
    }

    /// The numbers of the files that exist, in order.
    pub(crate) fn numbers(&self) -> Result<Vec<u64>, BackupError> {
        let listed = self.store.list(&self.folder())?;
        let mut numbers: Vec<_> = listed.iter().filter_map(|it| number_of(&it.name)).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Reads a file, and verifies all that needs no other file.
    pub(crate) fn load(&self, number: u64) -> Result<File, BackupError> {
        let stored = self.store.open(&self.name(number))?;
        let file = File::decode(number, stored, self.spare.take());
        let file = file.map_err(|error| BackupError::of_stream(self.path(number), error))?;
        let Summary { key, header, .. } = &file.summary;
        if !self.is_of(key) {
            return Err(self.damaged(
                number,
                &format!("it belongs to the stream {}", printable(key)),
            ));
        }
        if header.previous.is_none() != (number == 1) {
            return Err(self.damaged(
                number,
                "its header does not match the number in its file name",
            ));
        }
        Ok(file)
    }

    /// Keeps a file's buffer for the next one.
    pub(crate) fn close(&self, file: File) -> Summary {
        self.spare.set(file.lines);
        file.summary
    }

    /// An empty buffer for the lines of a new file.
    pub(crate) fn buffer(&self, expected_bytes: usize) -> Vec<u8> {
        text_buffer(self.spare.take(), expected_bytes as u64)
    }

    /// Like `load`, but a file that is missing, damaged or in cold storage is `None`.
    pub(crate) fn probe(&self, number: u64) -> Result<Option<Summary>, BackupError> {
        match self.load(number) {
            Err(BackupError::Missing { .. } | BackupError::Damaged { .. }) => Ok(None),
            Err(error) if error.is_denied() => Ok(None),
            loaded => Ok(Some(self.close(loaded?))),
        }
    }

    /// Writes a file unless it exists, and reads it back.
    pub(crate) fn create(
        &self,
        number: u64,
        header: &Header,
        mut lines: Vec<u8>,
    ) -> Result<Summary, BackupError> {
        let encoded = File::encode(header, &mut lines);
        self.spare.set(lines);
        let (stored, hash) = encoded.map_err(BackupError::io("compress", &self.path(number)))?;
        self.store.create(&self.name(number), stored)?;
        let read_back = self.close(self.load(number)?);
        match read_back.hash == hash {
            true => Ok(read_back),
            false => Err(self.damaged(number, "it differs from what was just written")),
        }
    }

    /// Bisects the files up to `last` for the last intact one that skips no entry after `after`.
    pub(crate) fn seek(&self, after: StreamId, last: u64) -> Result<u64, BackupError> {
        let (mut low, mut high) = (1, last);
        while low < high && after > StreamId::MIN {
            let middle = high - (high - low) / 2;
            let intact = (middle..=high).find_map(|number| self.probe(number).transpose());
            match intact.transpose()? {
                Some(file) if file.first_id.previous() <= Some(after) => low = file.number,
                _ => high = middle - 1,
            }
        }
        Ok(low)
    }

    /// Either file can be the changed one, so the error names both.
    pub(crate) fn verify_link(
        &self,
        previous: &Summary,
        next: &Summary,
    ) -> Result<(), BackupError> {
        if next.follows(previous) {
            return Ok(());
        }
        let next = shown_path(&self.path(next.number));
        let what =
            format!("the next file, {next}, does not link to it, so one of the two was changed");
        Err(self.damaged(previous.number, &what))
    }

    pub(crate) fn damaged(&self, number: u64, what: &str) -> BackupError {
        let (path, what) = (self.path(number), what.to_owned());
        BackupError::Damaged { path, what }
    }
}

pub(super) fn number_of(name: &str) -> Option<u64> {
    let digits = name
        .strip_suffix(SUFFIX)
        .filter(|it| it.len() == NUMBER_DIGITS)?;
    digits.parse().ok().filter(|number| *number > 0)
}
