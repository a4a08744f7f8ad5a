//! `Findings`: the result of a walk through a damaged file.
//!
//! `walk` fills it, `suspect_keys` judges it and `repair` writes it. Its pieces are in file order
//! and do not overlap.

use std::collections::BTreeSet;
use std::ops::Range;

use holdfast_formats::FormatError;
use holdfast_formats::rdb::Dialect;

use super::digest::Hashes;
use super::header::Header;
use super::key_profile::Profile;
use super::oddity::Oddity;
use crate::base::report::{KeyName, Trust};

/// Files up to this size are walked twice if anything is wrong with them.
const CHEAP_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// The size of the EOF opcode and the checksum.
const END_BYTES: u64 = 9;

/// A run of adjacent records in one database, or one rebuilt record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) database: u64,
    pub(crate) keys: u64,
    pub(crate) trust: Trust,
    /// The rebuilt record to write in place of the original bytes.
    pub(crate) replacement: Option<Vec<Segment>>,
}

/// A part of a rebuilt record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Segment {
    New(Vec<u8>),
    /// A range of the damaged file.
    Copied(Range<u64>),
}

impl Piece {
    fn size(&self) -> u64 {
        self.end - self.start
    }
}

/// A damaged range, and the affected key with its trust level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Damage {
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) found: String,
    pub(crate) key: Option<(KeyName, Trust)>,
}

impl Damage {
    fn size(&self) -> u64 {
        self.end - self.start
    }
}

/// The recovered records and the damage of a file or range.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) pieces: Vec<Piece>,
    pub(crate) damages: Vec<Damage>,
    /// The definitions of hash templates, which every output needs.
    pub(crate) templates: Vec<Range<u64>>,
    /// The first record of a newer version that is unknown rather than damaged.
    pub(crate) unknown: Option<FormatError>,
    /// Values with out-of-place bytes. They are not yet marked suspect.
    pub(crate) odd: Vec<(Piece, Oddity)>,
    /// The total key count from the RESIZEDB hints or block marks, to compare with `found`.
    pub(crate) announced: u64,
    pub(crate) found: u64,
    /// The offset at which the records end. `has_end_mark` is set if the EOF opcode is there.
    pub(crate) end: u64,
    pub(crate) has_end_mark: bool,
    /// Whether a damaged range held an unknown number of keys.
    pub(crate) is_loss_unknown: bool,
    /// The type code or opcode that needs the newest version.
    pub(crate) newest_code: u8,
    /// The profile of the good keys. `is_damaged_early` is set if damage came before it had enough
    /// samples.
    pub(crate) profile: Profile,
    pub(crate) is_damaged_early: bool,
    /// Hashes of the keys found, with their databases.
    pub(crate) keys: Hashes,
    pub(crate) databases: BTreeSet<u64>,
    pub(crate) last_database: u64,
}

impl Findings {
    /// Whether a second walk with the complete key profile is worthwhile: the file is small, the
    /// damage came before the profile had enough samples, or more keys were found than announced.
    pub(crate) fn asks_for_a_second_walk(&self) -> bool {
        let is_worth = self.end <= CHEAP_BYTES_MAX || self.is_damaged_early;
        !self.damages.is_empty() && (is_worth || self.found > self.announced)
    }

    /// Whether keys may hide inside a value whose length or type was changed: more are missing than
    /// the damaged bytes can have held. Without key counts, any damage but one range suggests it.
    pub(crate) fn may_hide_keys(&self) -> bool {
        if self.found >= self.announced {
            return self.found > self.announced && self.damages.len() != 1;
        }
        if self.end <= CHEAP_BYTES_MAX && self.damages.len() > 1 {
            return true;
        }
        let missing = self.announced - self.found;
        let held: u64 = self.pieces.iter().map(Piece::size).sum();
        let bytes_per_key = held / self.found.max(1);
        let damaged: u64 = self.damages.iter().map(Damage::size).sum();
        damaged < missing.saturating_mul(bytes_per_key / 2)
    }

    /// Whether the end mark is the file's own, not one inside a value that the file ends in.
    pub(crate) fn reaches_the_end(&self, file_bytes: u64) -> bool {
        let missing = self.announced.checked_sub(self.found);
        let has_all_keys = missing.is_some_and(|missing| missing <= self.damages.len() as u64);
        let is_last = file_bytes.saturating_sub(self.end) <= END_BYTES;
        self.has_end_mark && (is_last || has_all_keys)
    }

    /// Whether the range reaches the EOF opcode with no keys and no damage.
    pub(crate) fn is_bare_end(&self) -> bool {
        self.found == 0 && self.has_end_mark && self.damages.is_empty()
    }

    /// Appends the findings of the next range.
    pub(crate) fn add(&mut self, next: Self, dialect: Dialect) {
        self.pieces.extend(next.pieces);
        self.damages.extend(next.damages);
        self.templates.extend(next.templates);
        self.unknown = self.unknown.take().or(next.unknown);
        self.announced = self.announced.saturating_add(next.announced);
        self.found = self.found.saturating_add(next.found);
        (self.end, self.has_end_mark) = (next.end, next.has_end_mark);
        self.is_loss_unknown |= next.is_loss_unknown;
        self.last_database = next.last_database;
        self.needs(next.newest_code, dialect);
    }

    /// Records the use of a type code or opcode, to track the minimum RDB version.
    pub(crate) fn needs(&mut self, code: u8, dialect: Dialect) {
        let version = |code| Header::oldest_with(code, dialect).version;
        if version(code) > version(self.newest_code) {
            self.newest_code = code;
        }
    }

    /// Whether this walk found more keys than `before` without newly exceeding the announced count.
    /// Either walk may have missed a size hint.
    pub(crate) fn is_better_than(&self, before: &Self) -> bool {
        let announced = self.announced.max(before.announced);
        let is_surplus = announced > 0 && self.found > announced;
        self.found > before.found && (!is_surplus || before.found > before.announced)
    }
}
