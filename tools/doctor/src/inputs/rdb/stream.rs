//! Streaming access to a file: with byte corrections applied, checksummed, or copied.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::Path;

use holdfast_formats::FormatError;
use holdfast_formats::crc64;
use holdfast_formats::rdb::{Checksum, Content, RdbReader, Record};

use super::digest::{Digest, Hashes, hash_of};
use super::library::{Library, checked_record};
use super::syndrome::Patch;
use super::walk::{KEY_TWICE, stream_error};
use crate::base::error::DoctorError;
use crate::base::progress::Progress;

const BUFFER_BYTES: usize = 256 * 1024;
/// Duplicate detection covers only this many keys.
const KEYS_TOLD_APART_MAX: usize = 7_000_000;
/// The number of records between progress updates and interrupt checks.
const RECORDS_PER_STEP: u64 = 4096;

/// A damaged file and the corrections to apply when reading it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source<'s> {
    pub(crate) path: &'s Path,
    pub(crate) patch: &'s Patch,
}

impl<'s> Source<'s> {
    /// Opens a range as a stream that uses absolute file offsets and ends with the range.
    pub(crate) fn part(self, part: Range<u64>) -> Result<Patched<'s>, DoctorError> {
        Ok(Patched {
            file: open_at(self.path, part.start)?,
            at: part.start,
            end: part.end,
            patch: self.patch,
        })
    }
}

/// A file reader that applies a patch to the bytes that it returns.
pub(crate) struct Patched<'p> {
    file: File,
    at: u64,
    end: u64,
    /// Sorted by offset.
    patch: &'p Patch,
}

impl<'p> Patched<'p> {
    /// Opens the whole file.
    pub(crate) fn open(path: &'p Path, patch: &'p Patch) -> Result<Self, DoctorError> {
        Source { path, patch }.part(0..u64::MAX)
    }
}

impl Read for Patched<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let left = self.end.saturating_sub(self.at);
        let count = Read::by_ref(&mut self.file).take(left).read(bytes)?;
        let behind = self.at.saturating_add(count as u64);
        let first = self.patch.partition_point(|(at, _)| *at < self.at);
        let changes = self.patch.iter().skip(first);
        for (at, change) in changes.take_while(|(at, _)| *at < behind) {
            let offset = usize::try_from(at - self.at).ok();
            if let Some(byte) = offset.and_then(|offset| bytes.get_mut(offset)) {
                *byte ^= change;
            }
        }
        self.at = behind;
        Ok(count)
    }
}

impl Seek for Patched<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.at = self.file.seek(to)?;
        Ok(self.at)
    }
}

/// The result of a successful strict read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VerifiedFile {
    pub(crate) keys: u64,
    /// The number of keys that the size hints announce but the file lacks.
    pub(crate) missing: u64,
    /// Whether a function library fails when it runs.
    pub(crate) has_failing_library: bool,
    /// Where the image ends, its checksum included.
    pub(crate) end: u64,
    pub(crate) checksum: Checksum,
}

/// Reads a file with a server's strictest validation. Rejects duplicate keys and members.
pub(crate) fn read_whole(
    stream: impl Read,
    size: u64,
    progress: &Progress,
) -> Result<Result<VerifiedFile, FormatError>, DoctorError> {
    let mut reader = match RdbReader::new(stream, Some(size)) {
        Ok(reader) => reader,
        Err(error) => return Ok(Err(error)),
    };
    let mut has_failing_library = false;
    let mut seen = Hashes::default();
    let (mut database, mut keys, mut records) = (0, 0, 0u64);
    let (mut announced, mut found) = (0u64, 0u64);
    loop {
        records += 1;
        if records.is_multiple_of(RECORDS_PER_STEP) {
            progress.at(reader.position())?;
        }
        match checked_record(&mut reader) {
            Ok(Some(Record::SelectDb(number))) => database = number,
            Ok(Some(Record::Key(key))) => {
                let content = match reader.read_value(&mut Digest::of(reader.dialect())) {
                    Ok(content) => content,
                    Err(error) => return Ok(Err(error)),
                };
                keys += u64::from(content == Content::Some);
                found += 1;
                let hash = hash_of(&(database, &key.key));
                if seen.len() < KEYS_TOLD_APART_MAX && !seen.insert(hash) {
                    let (at, what) = (reader.position(), KEY_TWICE);
                    return Ok(Err(FormatError::Corrupt { at, what }));
                }
            }
            Ok(Some(Record::ResizeDb { keys, .. })) => announced = announced.saturating_add(keys),
            Ok(Some(Record::Function(source))) => {
                has_failing_library |= Library::of(&source) == Library::Fails;
            }
            Ok(Some(_)) => {}
            Ok(None) => {
                let checksum = reader.checksum().expect("the end was read");
                return Ok(Ok(VerifiedFile {
                    keys,
                    missing: announced.saturating_sub(found),
                    has_failing_library,
                    end: reader.position(),
                    checksum,
                }));
            }
            Err(error @ FormatError::Io { .. }) => return Err(stream_error(error)),
            Err(error) => return Ok(Err(error)),
        }
    }
}

/// The first bytes of a file.
pub(super) fn beginning(path: &Path, bytes: u64) -> Result<Vec<u8>, DoctorError> {
    let mut beginning = Vec::new();
    open_at(path, 0)?
        .take(bytes)
        .read_to_end(&mut beginning)
        .map_err(DoctorError::io("read", path))?;
    Ok(beginning)
}

/// The checksum of a stream's first `bytes` bytes.
pub(crate) fn sum(stream: impl Read, bytes: u64, progress: &Progress) -> Result<u64, DoctorError> {
    let mut crc = 0;
    for_each_block(stream, bytes, progress, |block| {
        crc = crc64(crc, block);
        Ok(())
    })?;
    Ok(crc)
}

/// Copies a stream's first `bytes` bytes, and returns `crc` updated with them.
pub(crate) fn copy(
    stream: impl Read,
    bytes: u64,
    out: &mut impl Write,
    crc: u64,
    progress: &Progress,
) -> Result<u64, DoctorError> {
    let mut crc = crc;
    for_each_block(stream, bytes, progress, |block| {
        crc = crc64(crc, block);
        out.write_all(block)
    })?;
    Ok(crc)
}

/// Opens a file and seeks to `at`.
pub(crate) fn open_at(path: &Path, at: u64) -> Result<File, DoctorError> {
    let mut file = File::open(path).map_err(DoctorError::io("open", path))?;
    file.seek(SeekFrom::Start(at))
        .map_err(DoctorError::io("read", path))?;
    Ok(file)
}

fn for_each_block(
    stream: impl Read,
    bytes: u64,
    progress: &Progress,
    mut each: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<(), DoctorError> {
    let copying = || DoctorError::io("read or copy", "the input".as_ref());
    let mut stream = stream.take(bytes);
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut left = bytes;
    while left > 0 {
        let count = stream.read(&mut buffer).map_err(copying())?;
        if count == 0 {
            return Err(copying()(io::ErrorKind::UnexpectedEof.into()));
        }
        each(&buffer[..count]).map_err(copying())?;
        left = left.saturating_sub(count as u64);
        progress.at(bytes - left)?;
    }
    Ok(())
}
