//! Reads a snapshot's log position from its auxiliary fields.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufReader, Seek as _};
use std::path::Path;

use holdfast_engine::batch::BatchId;
use holdfast_engine::clock::{self, ClockRecords};
use holdfast_formats::rdb::{RdbReader, Record};
use serde_json::Value as Json;

/// Maximum number of leading auxiliary fields to read. Other fields may be mixed in with
/// Holdfast's.
const HEAD_FIELDS_MAX: usize = 64;

/// A snapshot's position in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotPosition {
    /// The last entry that it contains.
    pub(crate) index: u64,
    /// The last valid batch that it contains.
    pub(crate) batch: BatchId,
    /// The latest log time at the snapshot.
    pub(crate) time_ms: i64,
    /// Whose log it is: the id of a log or of a cluster, in hexadecimal.
    pub(crate) log_name: String,
    /// The seed of the keyspace's hash.
    pub(crate) seed: u64,
    pub(crate) clock_records: ClockRecords,
}

/// The fields of a snapshot by name.
#[derive(Debug, Default)]
pub(crate) struct SnapshotFields(HashMap<Vec<u8>, Vec<u8>>);

impl SnapshotFields {
    pub(crate) fn take(&mut self, name: Vec<u8>, value: Vec<u8>) {
        self.0.insert(name, value);
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.0.get(name.as_bytes())?).ok()
    }

    /// The log position, if all required fields are present and valid.
    pub(crate) fn place(&self) -> Option<SnapshotPosition> {
        let position: Json = serde_json::from_str(self.text("hf-position")?).ok()?;
        Some(SnapshotPosition {
            index: position.get("index")?.as_u64()?,
            batch: BatchId::parse(self.text("hf-batch")?)?,
            time_ms: self.text("hf-log-time")?.parse().ok()?,
            log_name: self.text("hf-log-id")?.to_owned(),
            seed: u64::from_str_radix(self.text("hf-hash-seed")?, 16).ok()?,
            clock_records: match self.0.get(clock::FIELD.as_bytes()) {
                Some(text) => ClockRecords::parse(text)?,
                None => ClockRecords::default(),
            },
        })
    }
}

/// Reads the log position from the start of a file. `None` if it is not a readable snapshot.
pub(crate) fn place_of(path: &Path) -> Option<SnapshotPosition> {
    position_in(&File::open(path).ok()?)
}

/// Like `place_of`, for an open file. Moves the file offset.
pub(crate) fn position_in(mut file: &File) -> Option<SnapshotPosition> {
    file.rewind().ok()?;
    let size = file.metadata().ok()?.len();
    let mut reader = RdbReader::new(BufReader::new(file), Some(size)).ok()?;
    let mut fields = SnapshotFields::default();
    for _ in 0..HEAD_FIELDS_MAX {
        let Ok(Some(Record::Aux { name, value })) = reader.next_record() else {
            break;
        };
        fields.take(name, value);
    }
    fields.place()
}
