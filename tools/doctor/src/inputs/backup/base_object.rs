//! A base in a backup: a snapshot, byte for byte, in one zstd frame with a checksum.
//!
//! The snapshot's own CRC-64 is checked on upload and on download, so a base that is corrupt on
//! the node's disk is never uploaded.

use std::fs::File;
use std::io::{self, Read, Seek as _, Write};
use std::path::Path;

use holdfast_formats::crc64;
use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::SnapshotPosition;
use holdfast_wal::archive::Base;

use super::error::BackupError;
use super::store::Store;
use super::trailer::{Verified, WithTrailer};
use crate::base::progress::Interrupt;
use crate::inputs::log::snapshot_position::head_fields;
use crate::inputs::timeline::BaseFile;
use crate::inputs::volumes::{gaps_of_snapshot, named_by_snapshot};

pub(super) const FOLDER: &str = "bases";
const SUFFIX: &str = ".zst";
/// A snapshot's position is within this many bytes of its beginning.
const HEAD_BYTES: u64 = 1 << 20;
const BUFFER_BYTES: usize = 256 << 10;

/// The name of a base's object.
pub(crate) fn name_of(base: Base) -> String {
    format!("{FOLDER}/{}{SUFFIX}", base.file_name())
}

/// Parses an object name. `None` if it does not name a base.
pub(crate) fn of_name(name: &str) -> Option<Base> {
    let file_name = name.strip_prefix(FOLDER)?.strip_prefix('/')?;
    Base::of_name(file_name.strip_suffix(SUFFIX)?).filter(|base| name_of(*base) == name)
}

/// Compresses and uploads a snapshot.
pub(crate) fn upload(
    store: &dyn Store,
    base: Base,
    file: &BaseFile,
    interrupt: &Interrupt,
) -> Result<(), BackupError> {
    let path = file.path();
    let file = from_start(file).map_err(BackupError::io("read", path))?;
    let bytes = file
        .metadata()
        .map_err(BackupError::io("read", path))?
        .len();
    let snapshot = Checked::new(file, path, interrupt);
    let mut encoder = zstd::stream::read::Encoder::new(snapshot, zstd::DEFAULT_COMPRESSION_LEVEL)
        .map_err(BackupError::io("compress", path))?;
    let checksum = encoder.include_checksum(true);
    checksum.map_err(BackupError::io("compress", path))?;
    store.put(&name_of(base), &mut WithTrailer::new(encoder), bytes)
}

/// Downloads and checks a base, writes the snapshot to `out`, and returns the object's size.
pub(crate) fn download(
    store: &dyn Store,
    base: Base,
    out: &mut dyn Write,
    interrupt: &Interrupt,
) -> Result<u64, BackupError> {
    let name = name_of(base);
    let path = store.path_of(&name);
    let damaged = |error| BackupError::of_stream(path.clone(), error);
    let mut object = Verified::new(store.open(&name)?);
    let decoder = zstd::Decoder::new(&mut object).map_err(BackupError::io("decompress", &path))?;
    let mut snapshot = Checked::new(decoder, &path, interrupt);
    let mut buffer = read_head(&mut snapshot).map_err(damaged)?;
    let (mut count, position) = (buffer.len(), position_in(&buffer));
    buffer.resize(count.max(BUFFER_BYTES), 0);
    while count > 0 {
        let written = out.write_all(&buffer[..count]);
        written.map_err(BackupError::io("write a temporary copy of", &path))?;
        count = snapshot.read(&mut buffer).map_err(damaged)?;
    }
    drop(snapshot);
    if position.is_none_or(|(position, _)| !is_at(base, &position)) {
        let what = "it is not a snapshot of the log index and time in its file name";
        return Err(damaged(io::Error::other(what)));
    }
    Ok(object.bytes)
}

/// The position of a base, from the beginning of its object.
pub(super) fn position(
    store: &dyn Store,
    base: Base,
) -> Result<Option<SnapshotPosition>, BackupError> {
    let name = name_of(base);
    let head = zstd::Decoder::new(store.open(&name)?).and_then(read_head);
    let head = head.map_err(|error| BackupError::of_stream(store.path_of(&name), error))?;
    let position = position_in(&head).map(|(position, _)| position);
    Ok(position.filter(|it| is_at(base, it)))
}

/// The volumes that a base names, from the beginning of its object.
pub(crate) fn volumes(store: &dyn Store, base: Base) -> Result<Vec<VolumeName>, BackupError> {
    let name = name_of(base);
    let names = zstd::Decoder::new(store.open(&name)?).and_then(named_by_snapshot);
    names.map_err(|error| BackupError::of_stream(store.path_of(&name), error))
}

/// Those that it has written off.
pub(crate) fn gaps(store: &dyn Store, base: Base) -> Result<Vec<VolumeName>, BackupError> {
    let name = name_of(base);
    let names = zstd::Decoder::new(store.open(&name)?).and_then(gaps_of_snapshot);
    names.map_err(|error| BackupError::of_stream(store.path_of(&name), error))
}

/// The volumes that a snapshot file names.
pub(crate) fn volumes_of(file: &BaseFile) -> Result<Vec<VolumeName>, BackupError> {
    let names = from_start(file).and_then(named_by_snapshot);
    names.map_err(|error| BackupError::of_stream(file.path().to_path_buf(), error))
}

/// Releases up to 0.6.0 upload a base that another log's snapshot of the same index has overwritten.
fn is_at(base: Base, position: &SnapshotPosition) -> bool {
    (position.index, position.time_ms) == (base.index, base.log_time_ms)
}

/// The term of the last entry in a snapshot file.
pub(crate) fn term_of(file: &BaseFile) -> Result<u64, BackupError> {
    let head = from_start(file).and_then(read_head);
    let head = head.map_err(BackupError::io("read", file.path()))?;
    let term = position_in(&head).map(|(_, term)| term);
    term.ok_or_else(|| BackupError::Damaged {
        path: file.path().to_path_buf(),
        what: "it has no log position".to_owned(),
    })
}

fn from_start(file: &BaseFile) -> io::Result<&File> {
    (&file.file).rewind()?;
    Ok(&file.file)
}

fn read_head(snapshot: impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    snapshot.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

/// A snapshot's position and term.
fn position_in(head: &[u8]) -> Option<(SnapshotPosition, u64)> {
    let fields = head_fields(head, head.len() as u64);
    fields.position().zip(fields.term())
}

/// Passes a snapshot through, and fails at its end unless its CRC-64 matches.
struct Checked<'c, R> {
    input: R,
    path: &'c Path,
    interrupt: &'c Interrupt,
    crc: u64,
    is_empty: bool,
}

impl<'c, R> Checked<'c, R> {
    fn new(input: R, path: &'c Path, interrupt: &'c Interrupt) -> Self {
        Self {
            input,
            path,
            interrupt,
            crc: 0,
            is_empty: true,
        }
    }
}

impl<R: Read> Read for Checked<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let damaged = |error| BackupError::of_stream(self.path.to_path_buf(), error).into_io();
        let stop = self.interrupt.check();
        stop.map_err(|error| BackupError::from(error).into_io())?;
        let count = self.input.read(buffer).map_err(damaged)?;
        self.crc = crc64(self.crc, &buffer[..count]);
        self.is_empty &= count == 0;
        // The CRC of a message followed by its own CRC is zero.
        if count == 0 && !buffer.is_empty() && (self.crc != 0 || self.is_empty) {
            let what = "the snapshot's checksum does not match";
            return Err(damaged(io::Error::other(what)));
        }
        Ok(count)
    }
}
