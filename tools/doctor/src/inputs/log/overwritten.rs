//! Finds the snapshots and bases that another file has overwritten.
//!
//! `dump.rdb`, the newest snapshot and its base are hard links, so `cp` over the first changes all three.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use holdfast_formats::crc64;
use holdfast_metadata::SnapshotPosition;

use super::snapshot_position::place_of;

/// The verdicts so far. A log archive can have thousands of bases, and they are listed often.
#[derive(Debug, Default)]
pub(super) struct Overwritten(Mutex<HashMap<PathBuf, bool>>);

/// Whether a position is the one that a file should have.
type Test<'t> = &'t dyn Fn(&SnapshotPosition) -> bool;

impl Overwritten {
    /// Reads the file only if it has no verdict yet.
    pub(super) fn has(&self, path: &Path, is_own: Test<'_>) -> bool {
        let known = self.with(|verdicts| verdicts.get(path).copied());
        known.unwrap_or_else(|| self.read(path, is_own))
    }

    /// A file with a wrong checksum is damaged instead, and a repair may correct it.
    pub(super) fn read(&self, path: &Path, is_own: Test<'_>) -> bool {
        let verdict = !place_of(path).is_some_and(|it| is_own(&it)) && has_valid_checksum(path);
        self.with(|verdicts| verdicts.insert(path.to_path_buf(), verdict));
        verdict
    }

    fn with<T>(&self, access: impl FnOnce(&mut HashMap<PathBuf, bool>) -> T) -> T {
        access(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

fn has_valid_checksum(path: &Path) -> bool {
    let Ok(mut file) = File::open(path).map(BufReader::new) else {
        return false;
    };
    if !file
        .fill_buf()
        .is_ok_and(|it| it.starts_with(b"REDIS") || it.starts_with(b"VALKEY"))
    {
        return false;
    }
    let mut crc = 0;
    while let Ok(bytes) = file.fill_buf() {
        // The CRC of a message followed by its own CRC is zero.
        if bytes.is_empty() {
            return crc == 0;
        }
        crc = crc64(crc, bytes);
        let count = bytes.len();
        file.consume(count);
    }
    false
}
