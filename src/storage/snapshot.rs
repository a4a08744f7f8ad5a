//! Snapshot files. A snapshot is the keyspace at one log index as an RDB file, and lets the log be
//! purged up to that index. `raft_group::snapshots` decides when to take one.
//!
//! A file gets its final name only after everything in it is committed, synced and read back. The
//! log is purged only up to the oldest retained snapshot. Two are retained, unless the
//! configuration or a full disk allows only one.
//!
//! | module | job |
//! |---|---|
//! | `reader`, `damage` | load or check a snapshot; locate its corruption |
//! | `decoder`, `sections` | decode its keys; do that on several threads |
//! | `files` | names, lists and removes snapshot files |
//! | `dump` | the copy that `dbfilename` names: whose it is, and whether it is current |
//! | `position`, `aux_fields` | the log position and summary; scripts, functions and users |
//! | `image` | RDB files without a log position, for DEBUG RELOAD |
//!
//! This file has the errors, and the encoding that snapshots and images share.

pub(crate) mod aux_fields;
mod damage;
pub(crate) mod decoder;
pub(crate) mod dump;
pub(crate) mod files;
pub(crate) mod image;
pub(crate) mod position;
pub(crate) mod reader;
mod sections;

use std::io::{self, Read, Write};

use holdfast_engine::Keyspace;
use holdfast_engine::keyspace::{AccessClock, ArrivingKey, DatabaseIndex, Entry, Replacement};
use holdfast_engine::pieces::{self, Uploads};
use holdfast_engine::saved::{self, KeyPrefix, ValueBuilder};
use holdfast_engine::value::Value;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{Compression, Content, KeyRecord, RdbReader, RdbWriter, Record};
use holdfast_metadata::{IMAGE_FIELD, InvalidField};
use holdfast_raft::SnapshotFiles;
use thiserror::Error;
use tracing::debug;

use aux_fields::AuxFields;

/// How Raft finds and checks the snapshots that it sends to followers.
pub(crate) const TRANSFER_FILES: SnapshotFiles = SnapshotFiles {
    path: files::path_of,
    check: |path| reader::check(path, reader::ReadMode::Transfer).map_err(io::Error::other),
    check_place: |path, cluster, at| {
        files::check_position(path, cluster, at).map_err(io::Error::other)
    },
};

/// The nice value of threads that write or read snapshots in the background.
const NICE: i32 = 10;

/// Lowers the calling thread's priority below that of the threads that serve clients.
pub(crate) fn lower_priority() {
    if crate::platform::simulation::is_running() {
        return; // One thread does everything.
    }
    let thread = rustix::thread::gettid();
    if let Err(error) = rustix::process::setpriority_process(Some(thread), NICE) {
        tracing::warn!(%error, "cannot lower the priority of the snapshot thread");
    }
}

/// Why a snapshot cannot be loaded.
#[derive(Debug, Error)]
pub enum InstallError {
    /// The file is not valid RDB.
    #[error("the snapshot cannot be read: {0}")]
    Format(#[from] FormatError),
    /// The snapshot has keys in a database that this node does not have.
    #[error("the snapshot has keys in database {0}, which does not exist here")]
    Database(u64),
    /// A key occurs twice.
    #[error("the snapshot has the key {0:?} twice")]
    Twice(String),
    /// A key's value is empty or invalid.
    #[error("the snapshot has no value for the key {0:?}")]
    NoValue(String),
    /// The file cannot be opened or read.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A required auxiliary field is missing or has the wrong value.
    #[error("the field {0} is missing or has an unexpected value")]
    Field(&'static str),
    /// The snapshot belongs to another cluster or to a single node.
    #[error("the snapshot was not taken in this cluster; the leader will take a new one")]
    OtherLog,
    /// The snapshot has a record that this version does not support.
    #[error("the record at byte {at} is not supported by this version")]
    NotKept {
        /// The record's offset.
        at: u64,
    },
    /// A block mark does not match the block before it.
    #[error("the block mark at byte {at} does not match the block before it")]
    Mark {
        /// The mark's offset.
        at: u64,
    },
    /// The snapshot is corrupt, and the block marks locate the corruption.
    #[error("damaged between bytes {start} and {end}: {source}")]
    Damaged {
        /// The offset of the corrupt block.
        start: u64,
        /// The offset after the corrupt block.
        end: u64,
        /// The error that revealed the corruption.
        source: Box<Self>,
    },
    /// The file has no checksum.
    #[error("the file has no checksum at its end")]
    NoChecksum,
    /// The file has trailing bytes.
    #[error("the snapshot ends at byte {at}, but the file has {size} bytes")]
    Behind {
        /// Where the snapshot ends.
        at: u64,
        /// The size of the file.
        size: u64,
    },
    /// The number of keys differs from the recorded one.
    #[error("the snapshot has {found} keys, but records a count of {expected}")]
    Count {
        /// The recorded number.
        expected: u64,
        /// The number that was read.
        found: u64,
    },
    /// A function library has no name.
    #[error("the snapshot has a function library with an invalid first line")]
    Library,
    /// The data that was read back differs from what was written.
    #[error("the data differs from what was written: digest {found}, not {expected}")]
    Differs {
        /// The digest of the keyspace.
        expected: String,
        /// The digest of what was read back.
        found: String,
    },
}

impl From<InvalidField> for InstallError {
    fn from(field: InvalidField) -> Self {
        Self::Field(field.0)
    }
}

/// Writes all databases as RDB, including expired keys that have not been removed yet. Returns the
/// stream.
///
/// # Errors
/// The stream fails.
fn write<W: Write>(keyspace: &Keyspace, stream: W, compression: Compression) -> io::Result<W> {
    let mut writer = RdbWriter::new(stream, compression)?;
    write_head(&mut writer, false)?;
    writer.aux(IMAGE_FIELD.as_bytes(), b"1")?;
    let aux = AuxFields::of(keyspace);
    aux.write(&mut writer)?;
    for number in 0..keyspace.stored_databases_count() {
        write_database(keyspace, DatabaseIndex(number), &mut writer)?;
    }
    aux.uploads.write(&mut writer, 0)?;
    writer.finish()
}

/// Writes the auxiliary fields that start every Redis RDB file.
pub(crate) fn write_head<W: Write>(
    writer: &mut RdbWriter<W>,
    is_base_of_aof: bool,
) -> io::Result<()> {
    let seconds = crate::platform::clock::wall_ms() / 1000;
    writer.aux(
        b"redis-ver",
        crate::platform::version::REDIS_VERSION.as_bytes(),
    )?;
    writer.aux(b"redis-bits", b"64")?;
    writer.aux(b"ctime", seconds.to_string().as_bytes())?;
    let used = crate::platform::allocator::used_bytes();
    writer.aux(b"used-mem", used.to_string().as_bytes())?;
    let base = u8::from(is_base_of_aof).to_string();
    writer.aux(b"aof-base", base.as_bytes())
}

fn write_database<W: Write>(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    writer: &mut RdbWriter<W>,
) -> io::Result<()> {
    if keyspace.len(database) == 0 {
        return Ok(());
    }
    writer.select_db(database.0.into())?;
    let expiring = keyspace.volatile_len(database) as u64;
    writer.resize_db(keyspace.len(database) as u64, expiring)?;
    for entry in keyspace.iter(database) {
        saved::write_key_prefix(entry.value(), writer)?;
        let attributes = keyspace
            .access
            .usage(entry)
            .attributes(entry.expires_at_ms());
        let value = writer.key(entry.key(), attributes)?;
        saved::write_stock_value(entry.value(), value)?;
    }
    Ok(())
}

/// Reads an RDB image into a replacement keyspace. Expired keys are kept, because only log entries
/// remove keys.
///
/// # Errors
/// The image is corrupt or does not fit this node. The replacement must then be dropped.
fn read<R: Read>(
    stream: R,
    size: Option<u64>,
    encodings: &Encodings,
    into: &mut Replacement,
) -> Result<(), InstallError> {
    let mut reader = RdbReader::new(stream, size)?;
    let access = into.keyspace().access.clone();
    let mut database = 0;
    let mut aux = AuxFields::default();
    let mut prefix = KeyPrefix::default();
    let mut uploads = Uploads::default();
    while let Some(record) = reader.next_record()? {
        let Some(record) = aux.take(record)? else {
            continue;
        };
        match record {
            Record::SelectDb(number) => database = number,
            Record::Key(record) => {
                let mut builder = ValueBuilder::new(encodings);
                if reader.read_value(&mut builder)? == Content::Some {
                    let name =
                        || InstallError::NoValue(String::from_utf8_lossy(&record.key).into());
                    let mut value = builder.finish().ok_or_else(name)?;
                    let given = prefix.give(&mut value, encodings.seed);
                    given.map_err(|_| name())?;
                    put(into, decode_key(&access, database, &record, value)?)?;
                }
            }
            Record::Aux { name, value } if KeyPrefix::has_field(&name) => prefix.take(&name, value),
            Record::Aux { name, value } if name == pieces::FIELD => {
                uploads
                    .load_field(&value, encodings)
                    .ok_or(InstallError::Field("hf-piece"))?;
            }
            other => debug!(?other, "skipped a record in a snapshot"),
        }
    }
    into.put_uploads(uploads);
    aux.put(into)
}

/// Prepares a decoded key for insertion.
fn decode_key(
    clock: &AccessClock,
    database: u64,
    record: &KeyRecord,
    value: Value,
) -> Result<ArrivingKey, InstallError> {
    let index = u32::try_from(database).map_err(|_| InstallError::Database(database))?;
    let access = match (record.idle_seconds, record.frequency) {
        (_, Some(counter)) if clock.policy.counts_uses() => clock.with_counter(counter),
        (Some(seconds), _) if !clock.policy.counts_uses() => {
            clock.idle_since(u32::try_from(seconds).unwrap_or(u32::MAX))
        }
        _ => clock.fresh(),
    };
    let index = DatabaseIndex(index);
    Ok(ArrivingKey::new(
        index,
        &record.key,
        value,
        record.expires_at_ms,
        access | if record.is_blessed { Entry::BLESSED } else { 0 },
    ))
}

fn put(into: &mut Replacement, decode_key: ArrivingKey) -> Result<(), InstallError> {
    into.put(decode_key).map_err(|refused| {
        let database = refused.database();
        if database.0 < into.keyspace().databases_count() {
            InstallError::Twice(String::from_utf8_lossy(refused.key()).into_owned())
        } else {
            InstallError::Database(database.0.into())
        }
    })
}

#[cfg(test)]
mod tests;
