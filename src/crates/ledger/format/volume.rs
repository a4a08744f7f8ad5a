//! Volumes: the immutable files that hold a ledger's old entries.
//!
//! The ledger lists its volumes in one of its tables. Their contents are not replicated state: each node makes
//! the file from the entries that a fact has closed, or from the bytes that `LEDGER.VOLUME` has logged. So a
//! log can always make its volumes again, and only a snapshot needs the files that it names.
//!
//! Invariant: the listed volumes and the journal follow each other without a gap. Entries can be missing only
//! before the first of them.

mod file;

use std::fmt;
use std::str::FromStr;

use holdfast_formats::rdb::StreamId;
use twox_hash::XxHash3_128;

pub(crate) use file::VolumeFile;
pub use file::{Builder, Bytes, Files, in_memory, verify};

/// The command and effect that brings a volume from outside: `LEDGER.VOLUME ledger file`.
pub const COMMAND: &[u8] = b"LEDGER.VOLUME";

/// A range of entries. Each entry's check covers all earlier ones, so this stands for their contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// The id of its first entry.
    pub first: StreamId,
    /// The id of its last entry.
    pub last: StreamId,
    /// How many entries it has.
    pub count: u64,
    /// The check of its last entry.
    pub check: u64,
}

impl Volume {
    const BYTES: usize = 48;

    /// The name of its file, which is the same on every node.
    #[must_use]
    pub fn name(&self) -> VolumeName {
        VolumeName(XxHash3_128::oneshot(&self.to_bytes()))
    }

    pub(crate) fn to_bytes(self) -> [u8; Self::BYTES] {
        let Self { first, last, .. } = self;
        let words = [
            first.ms,
            first.sequence,
            last.ms,
            last.sequence,
            self.count,
            self.check,
        ];
        let bytes = words.map(u64::to_le_bytes);
        bytes.as_flattened().try_into().expect("six words")
    }

    /// Parses a member of a ledger's list.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (words, []) = bytes.as_chunks() else {
            return None;
        };
        let words = <[[u8; 8]; 6]>::try_from(words)
            .ok()?
            .map(u64::from_le_bytes);
        let id = |at: usize| StreamId {
            ms: words[at],
            sequence: words[at + 1],
        };
        Some(Self {
            first: id(0),
            last: id(2),
            count: words[4],
            check: words[5],
        })
    }
}

/// A digest of a [`Volume`]. As text it has 32 hex digits.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub struct VolumeName(pub u128);

impl fmt::Display for VolumeName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}", self.0)
    }
}

impl FromStr for VolumeName {
    type Err = hex::FromHexError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        hex::FromHex::from_hex(text).map(|bytes| Self(u128::from_be_bytes(bytes)))
    }
}

/// The snapshot field that names the volumes which the snapshot needs. It precedes the keys.
pub const SNAPSHOT_FIELD: &[u8] = b"hf-volumes";

/// The value of [`SNAPSHOT_FIELD`].
#[must_use]
pub fn names_to_field(names: &[VolumeName]) -> Vec<u8> {
    names.iter().flat_map(|it| it.0.to_be_bytes()).collect()
}

/// The inverse of [`names_to_field`].
pub fn names_in_field(value: &[u8]) -> impl Iterator<Item = VolumeName> {
    let names = value.as_chunks().0.iter();
    names.map(|it| VolumeName(u128::from_be_bytes(*it)))
}
