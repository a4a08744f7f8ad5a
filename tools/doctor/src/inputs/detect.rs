//! Detects the kind of an input from its content, its name and the files beside it.
//!
//! Every subcommand starts here. An intact file shows its kind at its ends; the body is searched only
//! if they disagree. Validating the rest is the job of `check`.

use std::fs;
use std::path::{Path, PathBuf};

use holdfast_files::{Cause, DataSet, FilesError, Names, locate};
use holdfast_formats::crc64;
use holdfast_formats::rdb::TYPE_CODE_MAX;
use holdfast_metadata::IDENTITY_FILE;
use holdfast_wal::archive::{ArchivedSegment, Base};

use super::aof::layout::{Layout, is_named_as_aof};
use super::aof::sections::{Expected, begins_with_commands, is_append_only};
use super::rdb;
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::output_file::folder_of;
use crate::model::json_lines;

/// A payload is summed in steps of this many bytes.
const SUMMED_BYTES: usize = 1 << 20;
/// Larger files are not treated as DUMP payloads: allows a 512 MiB value plus overhead.
const PAYLOAD_BYTES_MAX: usize = 600 * 1024 * 1024;
/// Type byte, one byte of value, version and checksum.
const PAYLOAD_BYTES_MIN: usize = 12;
/// How much of a beginning must look like text for a file to count as that.
const TEXT_BYTES_MIN: usize = 12;
/// The default name of a server's RDB file.
pub(crate) const RDB_NAME: &str = holdfast_files::RDB_NAME;
const MANIFEST_ENDING: &str = ".manifest";
/// The magic bytes of a Holdfast log segment.
const SEGMENT_MAGIC: &[u8] = b"HFWAL\0\0";
/// The beginning of a file in the age format.
const AGE_MAGIC: &[u8] = b"age-encryption.org/";
/// The length of the hexadecimal log id that names an archive directory.
const LOG_ID_DIGITS: usize = 32;
/// The lowest RDB opcode of a non-key record.
const OPCODE_MIN: u8 = 243;

/// What a path holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputKind {
    /// An RDB file, or an append-only file with an RDB preamble. `kind_of` distinguishes them.
    Rdb,
    /// Records of an RDB file without its header.
    RdbWithoutHeader,
    /// Commands of an append-only file.
    Aof,
    /// A DUMP payload with a valid checksum.
    DumpPayload,
    /// Keys as JSON, one object a line.
    JsonLines,
    /// A segment of Holdfast's log.
    Segment,
    /// The directory of Holdfast's log.
    Log,
    /// An archive of Holdfast's log, or the directory of several.
    Archive,
    /// A directory of append-only files, with or without its manifest.
    AofDirectory,
    /// Holdfast's data directory.
    DataDirectory,
    /// A compressed file, such as an archived segment.
    Packed,
    /// An empty file.
    Empty,
    /// None of these.
    Unknown,
}

impl InputKind {
    /// Whether it is an append-only file or directory.
    #[must_use]
    pub const fn is_append_only(self) -> bool {
        matches!(self, Self::Aof | Self::AofDirectory)
    }

    /// Whether it contains Holdfast's Raft log.
    #[must_use]
    pub const fn is_of_log(self) -> bool {
        matches!(
            self,
            Self::Segment | Self::Log | Self::Archive | Self::DataDirectory
        )
    }

    /// A noun phrase for use in messages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Rdb => "an RDB file",
            Self::RdbWithoutHeader => "an RDB file without its header",
            Self::Aof => "an append-only file",
            Self::DumpPayload => "a DUMP payload",
            Self::JsonLines => "a file of JSON lines",
            Self::Segment => "a segment of Holdfast's log",
            Self::Log => "the directory of Holdfast's log",
            Self::Archive => "an archive of Holdfast's log",
            Self::AofDirectory => "a directory of append-only files",
            Self::DataDirectory => "Holdfast's data directory",
            Self::Packed => {
                "a compressed file (decompress it first; for a Holdfast archive, give its directory)"
            }
            Self::Empty => "an empty file",
            Self::Unknown => "a file of unknown kind",
        }
    }
}

/// Resolves an input to the path to read. A server's directory without append-only files resolves
/// to its RDB file.
///
/// # Errors
/// If it cannot be read, is a pipe, or is a directory with several data sets.
pub fn place_of(path: &Path) -> Result<PathBuf, DoctorError> {
    let metadata = fs::metadata(path).map_err(DoctorError::io("read", path))?;
    if !metadata.is_dir() && !metadata.is_file() {
        return Err(DoctorError::Unsupported {
            path: path.to_path_buf(),
            what: "cannot read a pipe or device; write its contents to a file first".to_owned(),
        });
    }
    let located = |path| locate(path, &Names::default()).map(|located| located.data);
    // As with redis-check-aof, a manifest path means the files that it lists. Use their directory,
    // unless it also holds another server's files.
    if metadata.is_file() && is_manifest(path) {
        let (folder, files) = (folder_of(path), located(path)?);
        let is_alone = located(folder).is_ok_and(|found| found == files);
        return Ok(if is_alone { folder } else { path }.to_path_buf());
    }
    if metadata.is_file() || recognise(path)?.is_of_log() {
        return Ok(path.to_path_buf());
    }
    match located(path) {
        Ok(DataSet::File(file)) if !is_named_as_aof(&file) => Ok(file),
        Ok(_) | Err(FilesError::Nothing(_)) => Ok(path.to_path_buf()),
        Err(error) => Err(error.into()),
    }
}

fn is_manifest(path: &Path) -> bool {
    path.to_string_lossy().ends_with(MANIFEST_ENDING)
}

/// Refines the result of `recognise`. Detects an RDB file that is the preamble of an append-only
/// file, and a server's directory that contains append-only files.
///
/// # Errors
/// If it cannot be read.
pub fn kind_of(path: &Path, kind: InputKind) -> Result<InputKind, DoctorError> {
    Ok(match kind {
        InputKind::Rdb if is_append_only(&FileBytes::open(path)?, Expected::by_name(path)) => {
            InputKind::Aof
        }
        InputKind::Unknown if path.is_dir() => match Layout::of(path) {
            Ok(_) => InputKind::AofDirectory,
            Err(error @ DoctorError::Io { .. }) => return Err(error),
            Err(_) => kind,
        },
        kind => kind,
    })
}

/// Detects the kind of input at `path`.
///
/// # Errors
/// If it cannot be read, or a newer version of Holdfast wrote it.
pub fn recognise(path: &Path) -> Result<InputKind, DoctorError> {
    let kind = recognise_any_version(path)?;
    super::newer::check_input(path, kind)?;
    Ok(kind)
}

fn recognise_any_version(path: &Path) -> Result<InputKind, DoctorError> {
    let metadata = fs::metadata(path).map_err(DoctorError::io("read", path))?;
    if metadata.is_dir() {
        return recognise_directory(path);
    }
    if is_manifest(path) {
        return Ok(InputKind::AofDirectory);
    }
    let bytes = FileBytes::open(path)?;
    if bytes.starts_with(AGE_MAGIC) {
        return Err(DoctorError::Unsupported {
            path: path.to_path_buf(),
            what: "this file is encrypted; give the whole backup with --key-file, or decrypt a base with `age -d -i KEY_FILE FILE | zstd -d > base.rdb`".to_owned(),
        });
    }
    // What a server's file has suffered that way is reported as damage.
    if is_utf16(&bytes) && Cause::of_beginning(&bytes).is_none() {
        return Err(DoctorError::Unsupported {
            path: path.to_path_buf(),
            what: "this is UTF-16 text, as `>` of Windows PowerShell writes it; save it as UTF-8, as with `iconv -f UTF-16 -t UTF-8`".to_owned(),
        });
    }
    Ok(of_file(&bytes, Expected::by_name(path)))
}

/// The kind of a file. The evidence is in order of strength.
fn of_file(bytes: &FileBytes, expected: Expected) -> InputKind {
    let begins_as_json = json_lines::begins(bytes);
    let last_line = || bytes.trim_ascii_end().rsplit(|byte| *byte == b'\n').next();
    let is_object = |line: &[u8]| json_lines::begins(line) && line.ends_with(b"}");
    if bytes.is_empty() {
        InputKind::Empty
    } else if rdb::has_magic(bytes) {
        InputKind::Rdb
    } else if rdb::is_packed(bytes) {
        InputKind::Packed
    } else if bytes.starts_with(SEGMENT_MAGIC) {
        InputKind::Segment
    } else if begins_as_json && last_line().is_some_and(is_object) {
        InputKind::JsonLines
    } else if !begins_with_commands(bytes) && is_payload(bytes) {
        InputKind::DumpPayload
    } else if is_append_only(bytes, expected) {
        InputKind::Aof
    } else if rdb::holds_records(bytes) {
        InputKind::RdbWithoutHeader
    } else if begins_as_json {
        InputKind::JsonLines
    } else if begins_like_records(bytes) && Cause::of_beginning(bytes) != Some(Cause::Page) {
        InputKind::RdbWithoutHeader
    } else {
        InputKind::Unknown
    }
}

/// Whether a file begins with ASCII characters in UTF-16, with or without a byte order mark.
fn is_utf16(bytes: &[u8]) -> bool {
    let text = match bytes {
        [0xff, 0xfe, text @ ..] | [0xfe, 0xff, 0, text @ ..] | [0, text @ ..] => text,
        text => text,
    };
    let is_ascii = |pair: &[u8]| matches!(pair, [b' '..=b'~' | b'\t' | b'\r' | b'\n', 0]);
    text.get(..TEXT_BYTES_MIN)
        .is_some_and(|start| start.chunks(2).all(is_ascii))
}

/// Whether the file ends with the CRC-64 of its other bytes, as a DUMP payload does.
fn is_payload(bytes: &FileBytes) -> bool {
    let has_size = (PAYLOAD_BYTES_MIN..=PAYLOAD_BYTES_MAX).contains(&bytes.len());
    let Some((summed, stored)) = bytes.split_last_chunk().filter(|_| has_size) else {
        return false;
    };
    let steps = summed.chunks(SUMMED_BYTES).enumerate();
    let crc = steps.fold(0, |crc, (step, chunk)| {
        bytes.passed(step * SUMMED_BYTES);
        crc64(crc, chunk)
    });
    crc == u64::from_le_bytes(*stored)
}

/// Whether an RDB record may start at offset 0, or after a damaged 9-byte header. Tabs and line
/// ends are type codes too.
fn begins_like_records(beginning: &[u8]) -> bool {
    let is_record = |byte: &u8| *byte <= TYPE_CODE_MAX || *byte >= OPCODE_MIN;
    let is_text = |byte: &u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    !beginning.iter().take(2 * TEXT_BYTES_MIN).all(is_text)
        && [0, 9]
            .iter()
            .any(|at| beginning.get(*at).is_some_and(is_record))
}

fn recognise_directory(path: &Path) -> Result<InputKind, DoctorError> {
    let names: Vec<PathBuf> = fs::read_dir(path)
        .and_then(|entries| {
            entries
                .map(|entry| entry.map(|entry| entry.path()))
                .collect()
        })
        .map_err(DoctorError::io("list", path))?;
    let ends_in = |end: &str| {
        names
            .iter()
            .any(|name| name.to_string_lossy().ends_with(end))
    };
    let is_named = |wanted: &str| names.iter().any(|name| name.ends_with(wanted));
    Ok(
        if is_named(IDENTITY_FILE) || (is_named("wal") && path.join("wal").is_dir()) {
            InputKind::DataDirectory
        } else if ends_in(".seg") {
            InputKind::Log
        } else if names.iter().any(|name| is_of_archive(name)) {
            InputKind::Archive
        } else if [".manifest", ".base.rdb", ".base.aof", ".incr.aof"]
            .into_iter()
            .any(ends_in)
        {
            InputKind::AofDirectory
        } else {
            InputKind::Unknown
        },
    )
}

/// Whether a path is a file of an archive, or the directory of one log's archive.
fn is_of_archive(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_directory = || name.len() == LOG_ID_DIGITS && path.is_dir();
    let is_hexadecimal = || name.bytes().all(|byte| byte.is_ascii_hexdigit());
    ArchivedSegment::of_name(&name).is_some()
        || Base::of_name(&name).is_some()
        || (is_directory() && is_hexadecimal())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind_of(bytes: &[u8]) -> InputKind {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("input");
        fs::write(&path, bytes).expect("a file");
        recognise(&path).expect("readable")
    }

    #[test]
    fn files_are_recognised_by_their_content() {
        let mut payload = b"\x00\x01a\x0a\x00".to_vec();
        payload.extend(crc64(0, &payload).to_le_bytes());
        for (bytes, want) in [
            (&b""[..], InputKind::Empty),
            (b"REDIS0011\xff", InputKind::Rdb),
            (b"VALKEY080\xff", InputKind::Rdb),
            (b"REDIS", InputKind::Rdb),
            (b"*1\r\n$4\r\nPING\r\n", InputKind::Aof),
            (b"#TS:1700000000\r\n", InputKind::Aof),
            (b"HFWAL\0\0\x01", InputKind::Segment),
            (&payload, InputKind::DumpPayload),
            (b"\xfe\x00\x00\x01a\x01b", InputKind::RdbWithoutHeader),
            (b"{\"db\":0,\"key\":\"a\"}\n", InputKind::JsonLines),
            (b"\x1f\x8b\x08\0", InputKind::Packed),
            (b"<html></html>", InputKind::Unknown),
            (b"SET a 100\nSET b 200\n", InputKind::Unknown),
        ] {
            assert_eq!(kind_of(bytes), want, "{bytes:?}");
        }
    }

    #[test]
    fn directories_are_recognised_by_the_names_in_them() {
        for (name, want) in [
            ("appendonly.aof.manifest", InputKind::AofDirectory),
            ("appendonly.aof.1.base.rdb", InputKind::AofDirectory),
            ("identity", InputKind::DataDirectory),
            ("0000000000000001.seg", InputKind::Log),
            ("0000000000000001.seg.zst", InputKind::Archive),
            ("holiday.jpg", InputKind::Unknown),
        ] {
            let folder = tempfile::tempdir().expect("a folder");
            fs::write(folder.path().join(name), b"").expect("a file");
            assert_eq!(recognise(folder.path()).expect("readable"), want, "{name}");
        }
    }
}
