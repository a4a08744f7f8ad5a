//! Detects the kind of an input by its content, never by its name alone.
//!
//! Every subcommand starts here. Detection reads the beginning of a file or the names in a
//! directory; validating the rest is the job of `check`.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use holdfast_files::{DataSet, FilesError, Names, locate};
use holdfast_formats::crc64;
use holdfast_formats::rdb::TYPE_CODE_MAX;
use holdfast_wal::archive::{ArchivedSegment, Base};

use super::aof::layout::{Layout, is_named_as_aof};
use crate::base::error::DoctorError;
use crate::base::output_file::folder_of;
use crate::model::{has_commands_behind, json_lines};

/// The number of leading bytes read for detection.
const BEGINNING_BYTES: usize = 4096;
/// Larger files are not treated as DUMP payloads: allows a 512 MiB value plus overhead.
const PAYLOAD_BYTES_MAX: u64 = 600 * 1024 * 1024;
/// Type byte, one byte of value, version and checksum.
const PAYLOAD_BYTES_MIN: u64 = 12;
/// The default name of a server's RDB file.
pub(crate) const RDB_NAME: &str = holdfast_files::RDB_NAME;
const MANIFEST_ENDING: &str = ".manifest";
/// The magic bytes of zstd, gzip, xz, bzip2 and lz4.
const PACKED_MAGICS: [&[u8]; 5] = [
    b"\x28\xb5\x2f\xfd",
    b"\x1f\x8b\x08",
    b"\xfd7zXZ\0",
    b"BZh",
    b"\x04\x22\x4d\x18",
];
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
        InputKind::Rdb if has_commands_behind(path)? => InputKind::Aof,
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
    let mut file = File::open(path).map_err(DoctorError::io("open", path))?;
    let mut beginning = Vec::with_capacity(BEGINNING_BYTES);
    Read::by_ref(&mut file)
        .take(BEGINNING_BYTES as u64)
        .read_to_end(&mut beginning)
        .map_err(DoctorError::io("read", path))?;
    if beginning.starts_with(AGE_MAGIC) {
        return Err(DoctorError::Unsupported {
            path: path.to_path_buf(),
            what: "this file is encrypted; give the whole backup with --key-file, or decrypt a base with `age -d -i KEY_FILE FILE | zstd -d > base.rdb`".to_owned(),
        });
    }
    if let Some(kind) = by_beginning(&beginning) {
        return Ok(kind);
    }
    if is_payload(&mut file, metadata.len()).map_err(DoctorError::io("read", path))? {
        return Ok(InputKind::DumpPayload);
    }
    Ok(if begins_like_records(&beginning) {
        InputKind::RdbWithoutHeader
    } else {
        InputKind::Unknown
    })
}

/// The kind of a file, if its first bytes determine it.
fn by_beginning(beginning: &[u8]) -> Option<InputKind> {
    if beginning.is_empty() {
        return Some(InputKind::Empty);
    }
    if beginning.starts_with(b"REDIS") || beginning.starts_with(b"VALKEY") {
        return Some(InputKind::Rdb);
    }
    if PACKED_MAGICS
        .iter()
        .any(|magic| beginning.starts_with(magic))
    {
        return Some(InputKind::Packed);
    }
    if beginning.starts_with(SEGMENT_MAGIC) {
        return Some(InputKind::Segment);
    }
    if json_lines::begins(beginning) {
        return Some(InputKind::JsonLines);
    }
    let is_command =
        beginning.starts_with(b"*") && beginning.get(1).is_some_and(u8::is_ascii_digit);
    let is_annotation = beginning.starts_with(b"#TS:");
    (is_command || is_annotation).then_some(InputKind::Aof)
}

/// Whether the file ends with the CRC-64 of its other bytes, as a DUMP payload does.
fn is_payload(file: &mut File, size: u64) -> std::io::Result<bool> {
    if !(PAYLOAD_BYTES_MIN..=PAYLOAD_BYTES_MAX).contains(&size) {
        return Ok(false);
    }
    file.seek(SeekFrom::Start(0))?;
    let mut summed = Read::by_ref(file).take(size - 8);
    let mut crc = 0;
    let mut buffer = [0; 64 * 1024];
    loop {
        match summed.read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => crc = crc64(crc, &buffer[..count]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    let mut stored = [0; 8];
    file.read_exact(&mut stored)?;
    Ok(crc == u64::from_le_bytes(stored))
}

/// Whether an RDB record may start at offset 0, or after a damaged 9-byte header.
fn begins_like_records(beginning: &[u8]) -> bool {
    let is_record = |byte: &u8| *byte <= TYPE_CODE_MAX || *byte >= OPCODE_MIN;
    [0, 9]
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
        if is_named("identity") || (is_named("wal") && path.join("wal").is_dir()) {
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
