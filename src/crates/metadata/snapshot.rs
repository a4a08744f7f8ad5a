//! A snapshot's metadata, in auxiliary fields that Redis skips: the log position before the keys,
//! and their count and digest after them. The server writes it in `src/storage/snapshot/position.rs`.

use std::collections::HashMap;
use std::io::Read;

use holdfast_engine::batch::BatchId;
use holdfast_engine::clock::{self, ClockRecords};
use holdfast_engine::level::FormatLevel;
use holdfast_engine::saved::KeyPrefix;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{RdbReader, Record};
use holdfast_ledger::volume::{self, VolumeName};
use thiserror::Error;

use crate::identity::parse_seed;

/// The field that marks an image written by DEBUG RELOAD, which has no log position.
pub const IMAGE_FIELD: &str = "hf-image";
/// The prefix of Holdfast's field names.
const PREFIX: &[u8] = b"hf-";
/// The number of leading fields that are searched for the position.
const HEAD_FIELDS_MAX: usize = 64;

/// Holdfast's auxiliary fields, by name.
#[derive(Debug, Default)]
pub struct SnapshotFields(HashMap<Vec<u8>, Vec<u8>>);

/// A snapshot's position in the log, without the Raft state that only a node needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotPosition {
    /// The last entry that the snapshot contains.
    pub index: u64,
    /// The last valid batch that it contains.
    pub batch: BatchId,
    /// The log's time at that entry.
    pub time_ms: i64,
    /// The id of its log or of its cluster, in hexadecimal.
    pub log_name: String,
    /// The seed of the keyspace's hash.
    pub seed: u64,
    /// How the log's time relates to the wall clock.
    pub clock_records: ClockRecords,
}

/// The name of a required field that is missing or malformed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("the field {0} is missing or has an unexpected value")]
pub struct InvalidField(pub &'static str);

impl SnapshotFields {
    /// Adds the fields at the start of an RDB file, before its first key.
    ///
    /// # Errors
    /// The stream fails or is not valid RDB. The fields before that point have been added.
    pub fn read_head(&mut self, stream: impl Read, size: Option<u64>) -> Result<(), FormatError> {
        let mut reader = RdbReader::new(stream, size)?;
        for _ in 0..HEAD_FIELDS_MAX {
            match reader.next_record()? {
                // This field belongs to the first key.
                Some(Record::Aux { name, .. }) if KeyPrefix::has_field(&name) => break,
                Some(Record::Aux { name, value }) => self.take(name, value),
                _ => break,
            }
        }
        Ok(())
    }

    /// Stores a field if it is one of Holdfast's.
    pub fn take(&mut self, name: Vec<u8>, value: Vec<u8>) {
        if name.starts_with(PREFIX) {
            self.0.insert(name, value);
        }
    }

    /// Adds the fields of a later part of the file.
    pub fn extend(&mut self, later: Self) {
        self.0.extend(later.0);
    }

    /// The log position, if all of its fields are present and valid.
    #[must_use]
    pub fn position(&self) -> Option<SnapshotPosition> {
        Some(SnapshotPosition {
            index: self.raft_number("index")?,
            batch: self.batch().ok()?,
            time_ms: self.log_time_ms().ok()?,
            log_name: self.log_name().ok()?.to_owned(),
            seed: self.hash_seed().ok()?,
            clock_records: match self.0.get(clock::FIELD.as_bytes()) {
                Some(text) => ClockRecords::parse(text)?,
                None => ClockRecords::default(),
            },
        })
    }

    /// The term of the snapshot's last entry.
    #[must_use]
    pub fn term(&self) -> Option<u64> {
        self.raft_number("term")
    }

    /// The snapshot's format level, which this version must support.
    pub fn format_level(&self) -> Result<FormatLevel, InvalidField> {
        self.required("hf-format", |text| {
            FormatLevel::parse(text.as_bytes()).filter(|level| level.is_supported())
        })
    }

    /// See [`SnapshotPosition::log_name`].
    pub fn log_name(&self) -> Result<&str, InvalidField> {
        self.required("hf-log-id", Some)
    }

    /// The last entry and the membership at that entry, in the JSON of `holdfast-raft`.
    pub fn raft_position(&self) -> Result<&str, InvalidField> {
        self.required("hf-position", Some)
    }

    /// See [`SnapshotPosition::batch`].
    pub fn batch(&self) -> Result<BatchId, InvalidField> {
        self.required("hf-batch", BatchId::parse)
    }

    /// See [`SnapshotPosition::time_ms`].
    pub fn log_time_ms(&self) -> Result<i64, InvalidField> {
        self.required("hf-log-time", |text| text.parse().ok())
    }

    /// See [`SnapshotPosition::seed`].
    pub fn hash_seed(&self) -> Result<u64, InvalidField> {
        self.required("hf-hash-seed", parse_seed)
    }

    /// The number of keys. This field follows them.
    pub fn keys_count(&self) -> Result<u64, InvalidField> {
        self.required("hf-keys", |text| text.parse().ok())
    }

    /// The digest of the keys and their values. This field follows them.
    pub fn digest(&self) -> Result<&str, InvalidField> {
        self.required("hf-digest", Some)
    }

    /// The volumes that the snapshot needs.
    #[must_use]
    pub fn volumes(&self) -> Vec<VolumeName> {
        let value = self.0.get(volume::SNAPSHOT_FIELD);
        value.map_or_else(Vec::new, |it| volume::names_in_field(it).collect())
    }

    /// The value of any of Holdfast's fields, if it is UTF-8.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.0.get(name.as_bytes())?).ok()
    }

    fn raft_number(&self, name: &str) -> Option<u64> {
        let position: serde_json::Value = serde_json::from_str(self.raft_position().ok()?).ok()?;
        position.get(name)?.as_u64()
    }

    fn required<'f, T>(
        &'f self,
        name: &'static str,
        parse: impl FnOnce(&'f str) -> Option<T>,
    ) -> Result<T, InvalidField> {
        self.text(name).and_then(parse).ok_or(InvalidField(name))
    }
}
