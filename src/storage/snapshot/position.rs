//! A snapshot's metadata, in auxiliary fields that Redis skips: the log position before the keys,
//! and their count and digest after them. `holdfast_metadata` parses the fields.
//!
//! A file that lacks any of these fields is not a snapshot. It can be imported, but never replaces
//! a part of the log.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use holdfast_engine::batch::BatchId;
use holdfast_engine::hashing::HashSeed;
use holdfast_engine::level::FormatLevel;
use holdfast_formats::rdb::RdbWriter;
use holdfast_metadata::{IMAGE_FIELD, SnapshotFields, parse_id};
use holdfast_raft::SnapshotPosition;

use super::InstallError;
use crate::storage::identity::Owner;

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

    pub(crate) fn of(fields: &SnapshotFields) -> Result<Self, InstallError> {
        fields.format_level()?;
        Ok(Self {
            log_id: parse_id(fields.log_name()?).ok_or(InstallError::Field("hf-log-id"))?,
            position: SnapshotPosition::from_json(fields.raft_position()?.as_bytes())
                .map_err(|_| InstallError::Field("hf-position"))?,
            batch: fields.batch()?,
            log_time_ms: fields.log_time_ms()?,
            hash_seed: fields.hash_seed()?,
        })
    }

    /// Whether a file is a DEBUG RELOAD image, which has no log position.
    pub(crate) fn is_image(path: &Path) -> bool {
        let mut fields = SnapshotFields::default();
        File::open(path).is_ok_and(|file| fields.read_head(file, None).is_ok())
            && fields.text(IMAGE_FIELD).is_some()
    }

    /// Reads only the fields at the start of a file.
    ///
    /// # Errors
    /// The file does not start like a snapshot.
    pub(crate) fn read<R: Read>(stream: R, size: u64) -> Result<Self, InstallError> {
        let mut fields = SnapshotFields::default();
        fields.read_head(stream, Some(size))?;
        Self::of(&fields)
    }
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

    pub(crate) fn of(fields: &SnapshotFields) -> Result<Self, InstallError> {
        Ok(Self {
            keys_count: fields.keys_count()?,
            digest: fields.digest()?.to_owned(),
        })
    }
}
