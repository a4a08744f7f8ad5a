//! Corrects the few changed bytes that a file's checksum locates.

use std::io::Read as _;
use std::path::Path;

use holdfast_formats::crc64;

use super::header::{HEADER_BYTES, Header};
use super::stream::{self, Patched, beginning};
use super::syndrome::{self, Patch};
use crate::base::error::DoctorError;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::Finding;

pub(super) const TRAILER_BYTES: u64 = 8;

/// The stored and computed checksums of a file.
#[derive(Clone, Copy)]
pub(super) struct Checksums {
    /// The number of bytes that the checksum covers.
    summed: u64,
    stored: u64,
    computed: u64,
}

impl Checksums {
    /// `None` if the file has none.
    pub(super) fn of(
        path: &Path,
        size: u64,
        header: Option<Header>,
        progress: &Progress,
    ) -> Result<Option<Self>, DoctorError> {
        let summed = size.checked_sub(TRAILER_BYTES);
        let Some(summed) = summed.filter(|size| *size > HEADER_BYTES) else {
            return Ok(None);
        };
        if header.is_some_and(|header| !header.has_checksum()) {
            return Ok(None);
        }
        let mut stored = [0; 8];
        stream::open_at(path, summed)?
            .read_exact(&mut stored)
            .map_err(DoctorError::io("read", path))?;
        let stored = u64::from_le_bytes(stored);
        let computed = stream::sum(stream::open_at(path, 0)?, summed, progress)?;
        Ok((stored != 0).then_some(Self {
            summed,
            stored,
            computed,
        }))
    }

    /// Whether the file is unchanged since it was written.
    pub(super) const fn are_equal(self) -> bool {
        self.stored == self.computed
    }
}

/// Whether the checksum locates all the damage of a file.
pub(super) fn can_be_undone(path: &Path, interrupt: &Interrupt) -> Result<bool, DoctorError> {
    let metadata = path.metadata().map_err(DoctorError::io("read", path))?;
    let size = metadata.len();
    let progress = Progress::new("Summing", size, interrupt);
    let header = Header::parse(&beginning(path, HEADER_BYTES)?);
    let sums = Checksums::of(path, size, header, &progress)?;
    Ok(undo(path, size, header, sums, &progress)?.is_some())
}

/// Finds the unique small patch that fixes the checksum and makes the file valid. Returns it with
/// the key count.
pub(super) fn undo(
    path: &Path,
    size: u64,
    header: Option<Header>,
    sums: Option<Checksums>,
    progress: &Progress,
) -> Result<Option<(Patch, u64)>, DoctorError> {
    let Some(Checksums {
        summed,
        stored,
        computed,
    }) = sums.filter(|sums| !sums.are_equal())
    else {
        return Ok(None);
    };
    let mut patches = syndrome::explain(summed, computed, stored);
    if header.is_none() {
        patches.extend(headers(path, summed, computed, stored)?);
    }
    let mut good = Vec::new();
    for patch in patches {
        if let Some(keys) = keys_with(path, size, &patch, progress)? {
            good.push((patch, keys));
        }
    }
    Ok(if good.len() == 1 { good.pop() } else { None })
}

/// The key count of the patched file, or `None` if it does not parse to its end.
pub(super) fn keys_with(
    path: &Path,
    size: u64,
    patch: &Patch,
    progress: &Progress,
) -> Result<Option<u64>, DoctorError> {
    let read = stream::read_whole(Patched::open(path, patch)?, size, progress)?;
    let whole = read.ok().filter(|whole| whole.end == size);
    Ok(whole.map(|whole| whole.keys))
}

/// Patches that replace a destroyed header with a known one and thereby fix the checksum.
fn headers(
    path: &Path,
    summed: u64,
    computed: u64,
    stored: u64,
) -> Result<Vec<Patch>, DoctorError> {
    let found = beginning(path, HEADER_BYTES)?;
    let want = syndrome::at_the_end_of_change(summed, computed, stored, HEADER_BYTES);
    let change = |header: Header| -> Vec<u8> {
        let bytes = header.bytes();
        found
            .iter()
            .zip(bytes)
            .map(|(found, byte)| found ^ byte)
            .collect()
    };
    let patch =
        |change: Vec<u8>| -> Patch { (0..).zip(change).filter(|(_, byte)| *byte != 0).collect() };
    Ok(Header::all()
        .map(change)
        .filter(|change| crc64(0, change) == want)
        .map(patch)
        .filter(|patch| patch.len() > syndrome::ADJACENT_BYTES_MAX)
        .collect())
}

/// The finding for changed bytes that the checksum can correct.
pub(crate) fn undone(path: &Path, patch: &Patch) -> Finding {
    let first = patch.first().map_or(0, |(at, _)| *at);
    let last = patch.last().map_or(first, |(at, _)| *at);
    let found = format!(
        "{} changed bytes, which the checksum can correct",
        patch.len()
    );
    Finding::damage(path, first, "bytes that match the checksum", found).until(last + 1)
}
