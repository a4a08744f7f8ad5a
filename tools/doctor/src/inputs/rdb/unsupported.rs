//! Tells an RDB image of a newer format from a damaged one, for every subcommand.
//!
//! A repair would drop what the doctor does not understand, so that is never reported as damage.

use std::path::Path;

use holdfast_formats::{FormatError, crc64};

use super::header::{HEADER_BYTES, Header};
use super::stream::beginning;
use super::undo::can_be_undone;
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, Severity};

const END_MARK: u8 = 255;
/// Servers number their types upwards and their opcodes downwards, so the next ones lie here.
const NEXT_CODES: [std::ops::RangeInclusive<u8>; 2] = [23..=48, 232..=242];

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
        true => Err(unsupported(path, error)),
        false => refuse_if_intact(path, error),
    }
}

/// Like `refuse_unsupported`, but accepts a file that is also damaged, so that an explicit repair
/// can proceed.
pub(super) fn refuse_if_intact(path: &Path, error: &FormatError) -> Result<(), DoctorError> {
    let header = Header::parse(&beginning(path, HEADER_BYTES)?);
    let is_unknown = matches!(
        error,
        FormatError::Version { .. } | FormatError::Unsupported { .. }
    );
    // A newer version may also have changed a known type.
    if !is_unknown && !header.is_some_and(Header::is_newer) {
        return Ok(());
    }
    let bytes = FileBytes::open(path)?;
    // With `rdbchecksum no`, the unknown version or code is the only evidence.
    let has_no_checksum = bytes.ends_with(&[END_MARK, 0, 0, 0, 0, 0, 0, 0, 0]);
    let is_newest = header.is_none_or(Header::is_newest);
    match (has_no_checksum && is_newest && may_be_new(error)) || has_right_checksum(&bytes) {
        true => Err(unsupported(path, error)),
        false => Ok(()),
    }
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
pub(crate) fn newer_version(path: &Path, image: &[u8]) -> Option<Finding> {
    let header = Header::parse(image.get(..9)?).filter(|header| header.is_newer())?;
    let expected = "a version up to that of Redis 8.8 or Valkey 9.1";
    let found = format!(
        "the newer RDB version {}; all its record types are known, but the server that wrote it is not among those listed",
        header.version
    );
    Some(Finding::damage(path, 0, expected, found).rated(Severity::Note))
}

/// The note for an `image` that is newer, or that only the later releases of Redis 8 load.
pub(crate) fn version_note(path: &Path, image: &[u8]) -> Option<Finding> {
    let found = match image.get(..9)? {
        b"REDIS0013" => "RDB 13, which needs Redis 8.6 or newer",
        b"REDIS0014" => "RDB 14, which needs Redis 8.8 or newer",
        _ => return newer_version(path, image),
    };
    let found = format!("{found}; `convert --for redis-7.4` writes a version for the earlier ones");
    let expected = "a version that every Redis 8 loads";
    Some(Finding::damage(path, 0, expected, found).rated(Severity::Note))
}

/// Whether an EOF opcode with a valid checksum occurs anywhere. Commands or padding may follow it.
fn has_right_checksum(bytes: &FileBytes) -> bool {
    let (mut crc, mut summed) = (0, 0);
    memchr::memchr_iter(END_MARK, bytes).any(|mark| {
        crc = crc64(crc, &bytes[summed..=mark]);
        summed = mark + 1;
        bytes.passed(summed);
        crc != 0 && bytes[summed..].starts_with(&crc.to_le_bytes())
    })
}

pub(super) fn unsupported(path: &Path, error: &FormatError) -> DoctorError {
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
    DoctorError::Unsupported {
        path: path.to_path_buf(),
        what: format!(
            "{what}: not supported by this version of the doctor; keep the file as it is"
        ),
    }
}
