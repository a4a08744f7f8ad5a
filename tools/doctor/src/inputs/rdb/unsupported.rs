//! Tells an RDB image of a newer format from a damaged one, for every subcommand.
//!
//! A repair would drop what the doctor does not understand. So under a newer server's mark or a valid
//! checksum, that is never reported as damage. Without either it may be one flipped bit, and is unknown.

use std::path::Path;

use holdfast_files::{Cause, NewerServer};
use holdfast_formats::{FormatError, crc64};
use memchr::memmem;

use super::header::Header;
use super::signs::is_packed;
use super::undo::can_be_undone;
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, Severity};

const END_MARK: u8 = 255;
/// Servers number their types upwards and their opcodes downwards, so the next ones lie here.
const NEXT_CODES: [std::ops::RangeInclusive<u8>; 2] = [23..=48, 232..=242];
/// How an image ends with `rdbchecksum no`.
pub(crate) const END_WITHOUT_CHECKSUM: &[u8] = &[END_MARK, 0, 0, 0, 0, 0, 0, 0, 0];
/// The length of a shorter key name is no printable byte, so the inside of a text does not pass for one.
pub(super) const SHORT_NAME_BYTES_MAX: usize = 31;
/// A Holdfast snapshot names its format within this many bytes.
const FIELDS_BYTES: usize = 4096;

/// An image that shows no damage, but that the doctor cannot read.
#[derive(Debug)]
pub(crate) struct Unread {
    /// Where it ends.
    pub(crate) end: usize,
    /// Why it cannot be read, and what to do.
    pub(crate) what: String,
}

impl Unread {
    /// The whole of a compressed file.
    pub(crate) fn compressed(bytes: &[u8]) -> Option<Self> {
        let what = match Cause::of_beginning(bytes.get(..FIELDS_BYTES).unwrap_or(bytes)) {
            Some(cause @ Cause::NewerCompression) => cause.to_string(),
            _ if is_packed(bytes) => "the file is compressed; decompress it first".to_owned(),
            _ => return None,
        };
        let end = bytes.len();
        Some(Self { end, what })
    }

    /// The image at the start of `bytes`, if its `error` shows only that a newer server has written it.
    pub(crate) fn newer(bytes: &FileBytes, error: &FormatError) -> Option<Self> {
        let is_marked = NewerServer::of_image(bytes).is_some();
        let is_unknown = matches!(
            error,
            FormatError::Version { .. } | FormatError::Unsupported { .. }
        );
        let end = match (is_unknown, is_marked) {
            (true, true) => end_by_checksum(bytes).or_else(|| end_without_checksum(bytes)),
            // A newer server may also have changed a known type.
            (true, false) | (false, true) => end_by_checksum(bytes),
            (false, false) => None,
        }?;
        let what = not_supported(bytes, error);
        Some(Self { end, what })
    }

    /// The error for those who need the keys of the file at `path`.
    pub(crate) fn at(&self, path: &Path) -> DoctorError {
        let (path, what) = (path.to_path_buf(), self.what.clone());
        DoctorError::Unsupported { path, what }
    }
}

/// Fails if `error`, from the RDB image at the start of `path`, indicates a newer format.
///
/// # Errors
/// `Unsupported` for a newer format, or an I/O error if the file cannot be read.
pub(crate) fn refuse_unsupported(
    path: &Path,
    error: &FormatError,
    interrupt: &Interrupt,
) -> Result<(), DoctorError> {
    let is_later = matches!(error, FormatError::Version { .. }) && may_be_new(error);
    match is_later && !can_be_undone(path, interrupt)? {
        true => Err(DoctorError::Unsupported {
            path: path.to_path_buf(),
            what: not_supported(&FileBytes::open(path)?, error),
        }),
        false => refuse_if_intact(path, error),
    }
}

/// Like `refuse_unsupported`, but accepts a file that is also damaged, so that an explicit repair
/// can proceed.
pub(super) fn refuse_if_intact(path: &Path, error: &FormatError) -> Result<(), DoctorError> {
    Unread::newer(&FileBytes::open(path)?, error).map_or(Ok(()), |it| Err(it.at(path)))
}

/// Whether the first `error` of an image may be about a newer server's data, although nothing proves it.
pub(super) fn may_be_newer(bytes: &[u8], error: &FormatError) -> bool {
    let has_name_behind = |at: u64| {
        let rest = bytes.get(usize::try_from(at).ok()?..)?;
        let ([_, length], rest) = rest.split_first_chunk::<2>()?;
        let name = rest.get(..usize::from(*length))?;
        let is_short = (1..=SHORT_NAME_BYTES_MAX).contains(&name.len());
        Some(is_short && name.iter().all(u8::is_ascii_graphic))
    };
    let is_well_formed = matches!(error, FormatError::Unsupported { at, .. }
        if may_be_new(error) || has_name_behind(*at) == Some(true));
    // Holdfast marks its own formats.
    let is_own = memmem::find(bytes.get(..FIELDS_BYTES).unwrap_or(bytes), b"hf-format").is_some();
    error.is_unsupported() && !is_own && (is_well_formed || end_without_checksum(bytes).is_some())
}

/// Whether the unknown version or code is one that a server would take next.
pub(super) fn may_be_new(error: &FormatError) -> bool {
    match error {
        FormatError::Version { version } => {
            Header::all().any(|it| it.is_newer() && it.version == *version)
        }
        FormatError::Unsupported { code, .. } => NEXT_CODES.iter().any(|next| next.contains(code)),
        _ => false,
    }
}

/// The note for an `image` that was read although its version is newer.
pub(super) fn newer_version(path: &Path, image: &[u8]) -> Option<Finding> {
    let header = Header::parse(image.get(..9)?).filter(|header| header.is_newer())?;
    let expected = "a version up to that of Redis 8.12 or Valkey 9.2";
    let found = format!(
        "the newer RDB version {}; all its record types are known, but the server that wrote it is not among those listed",
        header.version
    );
    Some(Finding::damage(path, 0, expected, found).rated(Severity::Note))
}

/// The note for an `image` that is newer, or that only the later releases of Redis 8 or Valkey 9 load.
pub(crate) fn version_note(path: &Path, image: &[u8]) -> Option<Finding> {
    let (version, needed, earlier) = match image.get(..9)? {
        b"REDIS0013" => (13, "Redis 8.6", "redis-7.4"),
        b"REDIS0014" => (14, "Redis 8.8", "redis-7.4"),
        b"REDIS0015" => (15, "Redis 8.10", "redis-7.4"),
        b"REDIS0017" => (17, "Redis 8.12", "redis-7.4"),
        b"VALKEY081" => (81, "Valkey 9.2", "valkey-9"),
        _ => return newer_version(path, image),
    };
    let found = format!(
        "RDB {version}, which needs {needed} or newer; `convert --for {earlier}` writes a version for the earlier ones"
    );
    let major = needed.split('.').next()?;
    let expected = format!("a version that every {major} loads");
    Some(Finding::damage(path, 0, expected, found).rated(Severity::Note))
}

/// The end of the first EOF opcode with a valid checksum. Commands or padding may follow it.
fn end_by_checksum(bytes: &FileBytes) -> Option<usize> {
    let (mut crc, mut summed) = (0, 0);
    memchr::memchr_iter(END_MARK, bytes).find_map(|mark| {
        crc = crc64(crc, &bytes[summed..=mark]);
        summed = mark + 1;
        bytes.passed(summed);
        let sum = crc.to_le_bytes();
        (crc != 0 && bytes[summed..].starts_with(&sum)).then_some(summed + sum.len())
    })
}

/// The end of an image without a checksum, which ends the file or has commands behind it.
fn end_without_checksum(bytes: &[u8]) -> Option<usize> {
    if bytes.ends_with(END_WITHOUT_CHECKSUM) {
        return Some(bytes.len());
    }
    let marks = memmem::find_iter(bytes, END_WITHOUT_CHECKSUM);
    let mut ends = marks.map(|at| at + END_WITHOUT_CHECKSUM.len());
    ends.find(|end| {
        matches!(
            bytes[*end..],
            [b'*', b'1'..=b'9', ..] | [b'#', b'T', b'S', ..]
        )
    })
}

/// The error for a damaged image with a newer server's record, which `error` is about.
pub(super) fn beyond_repair(path: &Path, bytes: &[u8], error: &FormatError) -> DoctorError {
    let what = not_supported(bytes, error)
        + ". It is also truncated or damaged, but a repair would drop that record";
    let path = path.to_path_buf();
    DoctorError::Unsupported { path, what }
}

fn not_supported(bytes: &[u8], error: &FormatError) -> String {
    let what = match error {
        FormatError::Version { version } if may_be_new(error) => {
            format!(
                "unknown RDB version {version}, without a checksum or with an unexpected signature"
            )
        }
        FormatError::Version { version } => format!("unknown RDB version {version}"),
        FormatError::Unsupported { at, what, code } => {
            format!("unknown {what} {code} at byte {at}")
        }
        other => other.to_string(),
    };
    let server = NewerServer::of_image(bytes);
    let server = server.map_or_else(|| "a newer server".to_owned(), |it| it.to_string());
    format!(
        "{what}: not supported by this version of the doctor; {server} has written it, so keep the file as it is"
    )
}
