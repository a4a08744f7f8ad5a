//! A snapshot's metadata, in auxiliary fields that Redis skips: the log position before the keys,
//! and their count and digest after them.
//!
//! A file that lacks any of these fields is not a snapshot. It can be imported, but never replaces
//! a part of the log.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use holdfast_engine::batch::BatchId;
use holdfast_engine::hashing::HashSeed;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::saved::KeyPrefix;
use holdfast_formats::rdb::{RdbReader, RdbWriter, Record};
use holdfast_raft::SnapshotPosition;

use super::InstallError;
use crate::storage::identity::Owner;

/// The prefix of Holdfast's field names.
const PREFIX: &[u8] = b"hf-";
/// The field that marks an image written by DEBUG RELOAD.
pub(crate) const IMAGE: &str = "hf-image";
/// The number of leading fields that are searched for the position.
const HEAD_FIELDS_MAX: usize = 64;

/// A snapshot's position in the log, and the identity of that log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogPosition {
    /// The log's identity.
    pub(crate) log_id: [u8; 16],
    /// The snapshot's last entry, and the membership at that entry.
    pub(crate) position: SnapshotPosition,
    /// The last valid batch in the snapshot.
    pub(crate) batch: BatchId,
    /// The log's time at that entry.
    pub(crate) log_time_ms: i64,
    /// The seed of the keyspace's hash.
    pub(crate) hash_seed: u64,
}

/// The count and digest of a snapshot's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    /// The number of keys.
    pub(crate) keys_count: u64,
    /// The digest of the keys and their values.
    pub(crate) digest: String,
}

/// Holdfast's auxiliary fields, by name.
#[derive(Debug, Default)]
pub(crate) struct Fields(HashMap<Vec<u8>, Vec<u8>>);

impl Fields {
    /// Stores a field if it is one of Holdfast's.
    pub(crate) fn take(&mut self, name: Vec<u8>, value: Vec<u8>) {
        if name.starts_with(PREFIX) {
            self.0.insert(name, value);
        }
    }

    /// Adds the fields of a later part of the file.
    pub(super) fn extend(&mut self, later: Self) {
        self.0.extend(later.0);
    }

    /// [`LogPosition::log_time_ms`], which is available before the first key is read.
    pub(crate) fn log_time_ms(&self) -> Result<i64, InstallError> {
        self.number("hf-log-time")
    }

    /// The snapshot's format level.
    pub(crate) fn format_level(&self) -> Result<FormatLevel, InstallError> {
        let level = FormatLevel::parse(self.text("hf-format")?.as_bytes());
        let level = level.filter(|level| level.is_supported());
        level.ok_or(InstallError::Field("hf-format"))
    }

    fn text(&self, name: &'static str) -> Result<&str, InstallError> {
        let value = self.0.get(name.as_bytes());
        value
            .and_then(|value| std::str::from_utf8(value).ok())
            .ok_or(InstallError::Field(name))
    }

    fn number<N: std::str::FromStr>(&self, name: &'static str) -> Result<N, InstallError> {
        self.text(name)?
            .parse()
            .map_err(|_| InstallError::Field(name))
    }
}

impl LogPosition {
    /// Checks that the snapshot belongs to `owner`'s log, and fits a keyspace with this seed.
    pub(crate) fn check_origin(&self, owner: Owner, seed: HashSeed) -> Result<(), InstallError> {
        if !owner.has_name(self.log_id) {
            return Err(InstallError::Field("hf-log-id"));
        }
        if self.hash_seed != seed.0 {
            return Err(InstallError::Field("hf-hash-seed"));
        }
        Ok(())
    }

    /// Writes the fields that precede the keys.
    ///
    /// # Errors
    /// The stream fails.
    pub(crate) fn write<W: Write>(
        &self,
        level: FormatLevel,
        writer: &mut RdbWriter<W>,
    ) -> io::Result<()> {
        let batch = self.batch.to_string();
        let seed = format!("{:016x}", self.hash_seed);
        writer.aux(b"hf-format", level.to_string().as_bytes())?;
        writer.aux(b"hf-log-id", hex::encode(self.log_id).as_bytes())?;
        writer.aux(b"hf-position", &self.position.to_json())?;
        writer.aux(b"hf-batch", batch.as_bytes())?;
        writer.aux(b"hf-log-time", self.log_time_ms.to_string().as_bytes())?;
        writer.aux(b"hf-hash-seed", seed.as_bytes())
    }

    pub(crate) fn of(fields: &Fields) -> Result<Self, InstallError> {
        fields.format_level()?;
        let log_id = fields.text("hf-log-id")?;
        let log_id =
            crate::storage::identity::parse_hex(log_id).ok_or(InstallError::Field("hf-log-id"))?;
        let position = SnapshotPosition::from_json(fields.text("hf-position")?.as_bytes())
            .map_err(|_| InstallError::Field("hf-position"))?;
        let batch =
            BatchId::parse(fields.text("hf-batch")?).ok_or(InstallError::Field("hf-batch"))?;
        let seed = u64::from_str_radix(fields.text("hf-hash-seed")?, 16);
        Ok(Self {
            log_id,
            position,
            batch,
            log_time_ms: fields.log_time_ms()?,
            hash_seed: seed.map_err(|_| InstallError::Field("hf-hash-seed"))?,
        })
    }

    /// Whether a file is a DEBUG RELOAD image, which has no log position.
    pub(crate) fn is_image(path: &Path) -> bool {
        let fields = File::open(path)
            .map_err(InstallError::from)
            .and_then(|file| read_fields(file, None));
        fields.is_ok_and(|fields| fields.text(IMAGE).is_ok())
    }

    /// Reads only the fields at the start of a file.
    ///
    /// # Errors
    /// The file does not start like a snapshot.
    pub(crate) fn read<R: Read>(stream: R, size: u64) -> Result<Self, InstallError> {
        Self::of(&read_fields(stream, Some(size))?)
    }
}

/// The fields before the first key.
fn read_fields<R: Read>(stream: R, size: Option<u64>) -> Result<Fields, InstallError> {
    let mut reader = RdbReader::new(stream, size)?;
    let mut fields = Fields::default();
    for _ in 0..HEAD_FIELDS_MAX {
        match reader.next_record()? {
            // This field belongs to the first key.
            Some(Record::Aux { name, .. }) if KeyPrefix::has_field(&name) => break,
            Some(Record::Aux { name, value }) => fields.take(name, value),
            _ => break,
        }
    }
    Ok(fields)
}

impl Summary {
    /// Writes the fields that follow the keys.
    ///
    /// # Errors
    /// The stream fails.
    pub(crate) fn write<W: Write>(&self, writer: &mut RdbWriter<W>) -> io::Result<()> {
        writer.aux(b"hf-keys", self.keys_count.to_string().as_bytes())?;
        writer.aux(b"hf-digest", self.digest.as_bytes())
    }

    pub(crate) fn of(fields: &Fields) -> Result<Self, InstallError> {
        Ok(Self {
            keys_count: fields.number("hf-keys")?,
            digest: fields.text("hf-digest")?.to_owned(),
        })
    }
}
