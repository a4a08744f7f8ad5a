//! Recognizes data that a newer version wrote, for the server and the doctor alike.

use std::io::{self, Read, Seek, SeekFrom};

use bytes::Bytes;
use holdfast_formats::rdb::{RdbReader, Record};
use holdfast_formats::{FormatError, crc64};
use thiserror::Error;

use super::FormatLevel;
use crate::batch::{BatchError, BatchHeader};
use crate::control;
use crate::effects::next_piece;

/// The first word of an identity file. The format level follows it.
pub const IDENTITY_MAGIC: &str = "holdfast-identity";

/// The header of the snapshots that this version writes.
const RDB_HEADER: &[u8; 9] = b"REDIS0010";
const RDB_CHECKSUM_BYTES: usize = 8;
/// How much of a snapshot is searched for the format level.
const HEAD_BYTES_MAX: u64 = 64 << 10;

/// A format that this version cannot read because it is newer.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error(
    "{what} {version} is newer than this version supports; use the version of Holdfast that wrote it, or a later one"
)]
pub struct NewerFormat {
    what: &'static str,
    version: u32,
}

impl NewerFormat {
    /// `what` names the number, as in "batch version".
    #[must_use]
    pub const fn new(what: &'static str, version: u32) -> Self {
        Self { what, version }
    }

    pub(crate) fn of_level(level: FormatLevel) -> Option<Self> {
        (!level.is_supported()).then_some(Self::new("format level", level.0))
    }
}

/// The format of an identity file, if it is newer. Only the first line counts, because a newer
/// format may have another checksum.
#[must_use]
pub fn newer_identity(file: &[u8]) -> Option<NewerFormat> {
    let line = file.split(|byte| *byte == b'\n').next()?;
    let level = line.strip_prefix(IDENTITY_MAGIC.as_bytes())?;
    NewerFormat::of_level(FormatLevel::parse(level.strip_prefix(b" ")?)?)
}

/// The format of a batch in the log, if it is newer or raises the level to a newer one.
#[must_use]
pub fn newer_batch(entry: &Bytes) -> Option<NewerFormat> {
    let body = match BatchHeader::decode(entry) {
        Ok((header, body)) if header.part == 0 => body,
        Err(BatchError::Version(version)) if version > 0 => {
            return Some(NewerFormat::new("batch version", version.into()));
        }
        _ => return None,
    };
    let (mut rest, mut words) = (&body[..], Vec::new());
    while !rest.is_empty() {
        words.clear();
        let (_, length) = next_piece(rest, &mut words).ok()?;
        if let [control::LEVEL, level, ..] = words[..]
            && let Some(newer) = FormatLevel::parse(level).and_then(NewerFormat::of_level)
        {
            return Some(newer);
        }
        rest = rest.get(length..)?;
    }
    None
}

/// The format of a snapshot, if it is newer. If the file's checksum is wrong, the number may be
/// corrupt, and the snapshot counts as damaged instead.
pub fn newer_snapshot<R: Read + Seek>(mut file: R) -> Option<NewerFormat> {
    let mut header = [0; RDB_HEADER.len()];
    file.read_exact(&mut header).ok()?;
    let level = snapshot_level(RDB_HEADER.as_slice().chain(&mut file))?;
    let of_rdb = match RdbReader::new(header.as_slice(), None) {
        Err(FormatError::Version { version }) if version > 0 => {
            Some(NewerFormat::new("RDB version", version))
        }
        Ok(reader) if reader.is_newer() => Some(NewerFormat::new("RDB version", reader.version())),
        _ => None,
    };
    let newer = NewerFormat::of_level(level).or(of_rdb)?;
    (!fails_checksum(file).ok()?).then_some(newer)
}

fn snapshot_level(stream: impl Read) -> Option<FormatLevel> {
    let mut reader = RdbReader::new(stream.take(HEAD_BYTES_MAX), Some(HEAD_BYTES_MAX)).ok()?;
    loop {
        match reader.next_record().ok()?? {
            Record::Aux { name, value } if name == b"hf-format" => {
                return FormatLevel::parse(&value);
            }
            Record::Aux { .. } => {}
            _ => return None,
        }
    }
}

/// Whether an RDB file has a checksum that does not match. Zero stands for no checksum.
fn fails_checksum<R: Read + Seek>(mut file: R) -> io::Result<bool> {
    let size = file.seek(SeekFrom::End(0))?;
    file.rewind()?;
    let mut covered = (&mut file).take(size.saturating_sub(RDB_CHECKSUM_BYTES as u64));
    let (mut computed, mut buffer) = (0, vec![0; 64 << 10]);
    loop {
        match covered.read(&mut buffer)? {
            0 => break,
            count => computed = crc64(computed, &buffer[..count]),
        }
    }
    let mut stored = [0; RDB_CHECKSUM_BYTES];
    file.read_exact(&mut stored)?;
    Ok(![0, computed].contains(&u64::from_le_bytes(stored)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::BatchId;

    fn snapshot(header: &str, level: &str) -> Vec<u8> {
        let mut file = [header.as_bytes(), b"\xfa\x09hf-format"].concat();
        file.push(u8::try_from(level.len()).expect("a short number"));
        file.extend(level.as_bytes());
        file.extend(b"\x63an unknown record\xff");
        file.extend(crc64(0, &file).to_le_bytes());
        file
    }

    #[test]
    fn a_snapshot_is_newer_only_if_it_is_intact() {
        for (header, level, newer) in [
            ("REDIS0010", "1", None),
            ("REDIS0010", "2", None),
            ("REDIS0010", "x", None),
            ("REDIS0010", "3", None),
            ("REDIS0010", "4", None),
            ("REDIS0010", "5", None),
            ("REDIS0010", "6", None),
            ("REDIS0010", "7", None),
            ("REDIS0010", "8", None),
            ("REDIS0010", "9", None),
            ("REDIS0010", "10", None),
            ("REDIS0010", "11", Some(("format level", 11))),
            ("REDIS0099", "11", Some(("format level", 11))),
            ("REDIS0018", "2", Some(("RDB version", 18))),
            ("REDIS0099", "2", Some(("RDB version", 99))),
        ] {
            let mut file = snapshot(header, level);
            let newer = newer.map(|(what, version)| NewerFormat::new(what, version));
            assert_eq!(newer_snapshot(io::Cursor::new(&file)), newer, "{level}");
            file[30] ^= 1;
            assert_eq!(newer_snapshot(io::Cursor::new(&file)), None, "{level}");
        }
    }

    #[test]
    fn a_batch_is_newer_by_its_header_or_by_the_level_that_it_logs() {
        let header = BatchHeader {
            id: BatchId::default(),
            prev: BatchId::default(),
            time_ms: 0,
            part: 0,
            parts: 1,
        };
        let entry = |level: u32| {
            let len = level.to_string().len();
            let body =
                format!("*1\r\n$1\r\nX\r\n*2\r\n$14\r\nHOLDFAST.LEVEL\r\n${len}\r\n{level}\r\n");
            header.entries(body.as_bytes().into()).remove(0)
        };
        assert_eq!(newer_batch(&entry(10)), None);
        let newer = NewerFormat::new("format level", 11);
        assert_eq!(newer_batch(&entry(11)), Some(newer));
        let mut later = entry(2).to_vec();
        later[0] = 2;
        let newer = NewerFormat::new("batch version", 2);
        assert_eq!(newer_batch(&later.into()), Some(newer));
    }
}
