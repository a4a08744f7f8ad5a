//! Volumes: the immutable files that hold a ledger's old entries.
//!
//! The ledger lists its volumes in one of its tables. Their contents are not replicated state: each node makes
//! the file from the entries that a fact has closed, or from the bytes that `LEDGER.VOLUME` has logged. So a
//! log can always make its volumes again, and only a snapshot needs the files that it names.
//!
//! Invariant: the listed volumes and the journal follow each other directly. Entries can be unlisted only before the
//! first of them. A volume of which no copy is left stays listed, as a *gap*.

mod file;
mod merged;

use std::fmt;
use std::str::FromStr;

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;
use twox_hash::XxHash3_128;

pub use file::{Builder, Bytes, Files, in_memory, verify};
pub(crate) use file::{VolumeFile, damaged, short_hash_of};
pub use merged::{IndexName, Merge};
pub(crate) use merged::{MergedIndex, Rows};

/// The command and effect that brings a volume from outside: `LEDGER.VOLUME ledger file`.
pub const COMMAND: &[u8] = b"LEDGER.VOLUME";

/// Follows the range in the member of a gap.
const GAP_MARK: u8 = b'g';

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

    /// Parses a member of a ledger's list, also that of a gap.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (words, [] | [GAP_MARK]) = bytes.as_chunks() else {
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

/// A volume as its ledger lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its range.
    pub volume: Volume,
    /// How many entries precede it.
    pub earlier_count: u64,
    /// It was written off, so nothing requires its file. A read still tries that.
    pub is_gap: bool,
}

impl Listed {
    /// Parses a member of the list, and its score.
    #[must_use]
    pub fn parse((member, score): (Element<'_>, f64)) -> Option<Self> {
        match member {
            Element::Text(bytes) => Self::of_member(bytes, score as u64),
            Element::Integer(_) => None,
        }
    }

    pub(crate) fn of_member(member: &[u8], earlier_count: u64) -> Option<Self> {
        Some(Self {
            volume: Volume::from_bytes(member)?,
            earlier_count,
            is_gap: member.len() > Volume::BYTES,
        })
    }

    /// Its member of the list.
    #[must_use]
    pub fn member(&self) -> Vec<u8> {
        let range = self.volume.to_bytes().into_iter();
        range.chain(self.is_gap.then_some(GAP_MARK)).collect()
    }

    /// The gap of a volume, or the volume of a gap.
    #[must_use]
    pub const fn toggled(mut self) -> Self {
        self.is_gap = !self.is_gap;
        self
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

/// The field after it, which names the gaps. The snapshot does not need their files, but any copy of one must stay.
pub const GAPS_FIELD: &[u8] = b"hf-gaps";

/// The value of [`SNAPSHOT_FIELD`] or [`GAPS_FIELD`].
#[must_use]
pub fn names_to_field(names: &[VolumeName]) -> Vec<u8> {
    names.iter().flat_map(|it| it.0.to_be_bytes()).collect()
}

/// The inverse of [`names_to_field`].
pub fn names_in_field(value: &[u8]) -> impl Iterator<Item = VolumeName> {
    let names = value.as_chunks().0.iter();
    names.map(|it| VolumeName(u128::from_be_bytes(*it)))
}
