//! DUMP payloads: one value without a key name, followed by an RDB version and a checksum.
//!
//! `check` and `inspect` wrap a payload in a temporary RDB file with one key, named after the input
//! file. An input counts as a payload only if its checksum matches, or matches after one small
//! correction.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use holdfast_formats::crc64;
use holdfast_formats::rdb::{Part, Refused, restore};
use tempfile::TempDir;

use super::detect::InputKind;
use super::rdb::{self, Patch};
use crate::base::error::DoctorError;
use crate::base::output_file::OutputFile;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, Report};

/// The version and the checksum at the end.
const TRAILER_BYTES: usize = 10;
/// The version of files and payloads of Valkey 9.
const VALKEY_VERSION: u16 = 80;
/// The RDB prefix of a 14-bit length.
const LENGTH_14_BITS: u16 = 0x4000;
/// Longer file names are truncated, since the key name is only a placeholder.
const NAME_BYTES_MAX: usize = 1024;
const END: u8 = 0xff;
/// Maximum size of a file on which checksum-based correction is attempted.
const UNDONE_BYTES_MAX: u64 = 64 << 20;

/// An RDB file that holds the value of a payload.
#[derive(Debug)]
pub struct AsImage {
    path: PathBuf,
    /// A value byte's offset in the image minus its offset in the payload.
    shift: u64,
    _folder: TempDir,
}

impl AsImage {
    /// Wraps a payload in a temporary RDB file.
    ///
    /// # Errors
    /// If the payload cannot be read or the image cannot be written.
    pub fn of(payload: &Path) -> Result<Self, DoctorError> {
        let bytes = fs::read(payload).map_err(DoctorError::io("read", payload))?;
        Self::of_bytes(payload, &bytes)
    }

    /// Wraps a corrected payload in a temporary RDB file.
    ///
    /// # Errors
    /// As `of`.
    pub fn of_undone(payload: &Path, undone: &Undone) -> Result<Self, DoctorError> {
        Self::of_bytes(payload, &undone.bytes)
    }

    fn of_bytes(payload: &Path, bytes: &[u8]) -> Result<Self, DoctorError> {
        let nothing = || DoctorError::NothingDone {
            path: payload.to_path_buf(),
            what: "too short for a DUMP payload".to_owned(),
        };
        let value_end = bytes.len().checked_sub(TRAILER_BYTES).ok_or_else(nothing)?;
        let (body, trailer) = bytes.split_at_checked(value_end).ok_or_else(nothing)?;
        let (code, value) = body.split_first().ok_or_else(nothing)?;
        let version = trailer.first_chunk::<2>().ok_or_else(nothing)?;
        let version = u16::from_le_bytes(*version);
        let name = payload.file_name().unwrap_or_default().as_encoded_bytes();
        let name = name.get(..NAME_BYTES_MAX).unwrap_or(name);
        let length = u16::try_from(name.len()).unwrap_or(0) | LENGTH_14_BITS;
        let head = match version {
            VALKEY_VERSION => format!("VALKEY{version:03}"),
            _ => format!("REDIS{version:04}"),
        };
        let before = [head.as_bytes(), &[*code], &length.to_be_bytes(), name].concat();
        let shift = before.len().saturating_sub(1);
        let mut image = [&before, value, &[END]].concat();
        let sum = crc64(0, &image).to_le_bytes();
        image.extend_from_slice(&sum);
        let failed = || DoctorError::io("create a temporary RDB file from", payload);
        let folder = crate::base::output_file::private_folder()
            .tempdir()
            .map_err(failed())?;
        let path = folder.path().join("image.rdb");
        fs::write(&path, image).map_err(failed())?;
        Ok(Self {
            path,
            shift: u64::try_from(shift).unwrap_or(u64::MAX),
            _folder: folder,
        })
    }

    /// The path of the temporary file, which is removed on drop.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// A damaged payload, corrected by means of its checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undone {
    bytes: Vec<u8>,
    /// The correction that was applied.
    patch: Patch,
}

impl Undone {
    /// Like `of`, but only for files detected as unknown or as headerless RDB, as a damaged payload
    /// would be.
    ///
    /// # Errors
    /// As `of`.
    pub fn of_kind(path: &Path, kind: InputKind) -> Result<Option<Self>, DoctorError> {
        match kind {
            InputKind::Unknown | InputKind::RdbWithoutHeader if path.is_file() => Self::of(path),
            _ => Ok(None),
        }
    }

    /// Uses the checksum to find a small correction that makes the file a valid payload. Returns
    /// `None` unless there is exactly one.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn of(path: &Path) -> Result<Option<Self>, DoctorError> {
        let size = path.metadata().map_err(DoctorError::io("read", path))?;
        if size.len() > UNDONE_BYTES_MAX {
            return Ok(None);
        }
        let bytes = fs::read(path).map_err(DoctorError::io("read", path))?;
        Ok(Self::of_bytes(&bytes))
    }

    fn of_bytes(bytes: &[u8]) -> Option<Self> {
        let (summed, stored) = bytes.split_last_chunk()?;
        let (computed, stored) = (crc64(0, summed), u64::from_le_bytes(*stored));
        if computed == stored {
            return None;
        }
        let size = u64::try_from(summed.len()).ok()?;
        let undone = |patch: Patch| {
            let mut bytes = bytes.to_vec();
            for (at, change) in &patch {
                *bytes.get_mut(usize::try_from(*at).ok()?)? ^= change;
            }
            let is_whole = restore(&bytes, &mut |_: Part<'_>| Ok::<(), Refused>(())).is_ok();
            is_whole.then_some(Self { bytes, patch })
        };
        let mut all = rdb::explain(size, computed, stored)
            .into_iter()
            .filter_map(undone);
        match (all.next(), all.next()) {
            (Some(one), None) => Some(one),
            _ => None,
        }
    }

    /// A report that describes the correction.
    #[must_use]
    pub fn report(&self, path: &Path) -> Report {
        let mut report = Report::new(path, "a damaged DUMP payload");
        report.add(self.finding(path));
        report.keys.good = 1;
        report
    }

    /// What was wrong with the file at `path`.
    #[must_use]
    pub fn finding(&self, path: &Path) -> Finding {
        rdb::undone(path, &self.patch)
    }

    /// Writes the corrected payload.
    ///
    /// # Errors
    /// If the output exists or cannot be written.
    pub fn write(&self, output: &Path) -> Result<(), DoctorError> {
        let mut file = OutputFile::create(output)?;
        let written = file.write_all(&self.bytes);
        written.map_err(DoctorError::io("write", output))?;
        file.finish()
    }
}

/// Validates every element of a payload, and predicts which servers accept it.
///
/// # Errors
/// If it cannot be read.
pub fn check(path: &Path, interrupt: &Interrupt) -> Result<Report, DoctorError> {
    let image = AsImage::of(path)?;
    let found = rdb::check(image.path(), interrupt).map_err(|error| match error {
        DoctorError::Unsupported { .. } => unsupported(path),
        error => error,
    })?;
    let mut report = Report {
        input: path.to_path_buf(),
        kind: format!("a DUMP payload, as {}", found.kind),
        ..found
    };
    for finding in &mut report.findings {
        finding.file = path.to_path_buf();
        finding.offset = finding.offset.saturating_sub(image.shift);
        finding.end = finding.end.map(|end| end.saturating_sub(image.shift));
    }
    Ok(report)
}

/// The error for a payload that cannot be read although its checksum is valid.
pub(crate) fn unsupported(path: &Path) -> DoctorError {
    DoctorError::Unsupported {
        path: path.to_path_buf(),
        what: "a DUMP payload of an unknown version or type; a newer server has written it"
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_formats::rdb::{Compression, DumpWriter};

    use super::*;

    #[test]
    fn up_to_three_adjacent_changed_bytes_of_a_payload_are_undone() {
        let mut writer = DumpWriter::new(Compression::None);
        let value = b"a value that is long enough to be damaged";
        writer.value().string(value).expect("memory");
        let payload = writer.finish();
        assert_eq!(Undone::of_bytes(&payload), None);
        for at in 0..payload.len() - 2 {
            let mut damaged = payload.clone();
            for byte in &mut damaged[at..at + 3] {
                *byte ^= 0x5a;
            }
            let undone = Undone::of_bytes(&damaged).expect("one explanation");
            assert_eq!(undone.bytes, payload, "{at}");
        }
        let mut damaged = payload.clone();
        damaged[5] ^= 1;
        let folder = tempfile::tempdir().expect("a folder");
        let (path, output) = (folder.path().join("damaged"), folder.path().join("saved"));
        fs::write(&path, damaged).expect("a file");
        let undone = Undone::of(&path).expect("readable").expect("one byte");
        undone.write(&output).expect("room");
        assert_eq!(fs::read(output).expect("a file"), payload);
        let mut lost = payload;
        lost[2..12].fill(0);
        assert_eq!(Undone::of_bytes(&lost), None);
    }
}
