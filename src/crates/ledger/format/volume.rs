//! Volumes: the immutable files that hold a ledger's old entries.
//!
//! The ledger lists its volumes in one of its keys. Their contents are not in the keyspace: each node makes
//! the file from the entries that a fact has closed, or from the bytes that `LEDGER.VOLUME` has logged. So a
//! log can always make its volumes again, and only a snapshot needs the files that it names.
//!
//! Invariant: the listed volumes and the journal follow each other without a gap. Entries can be missing only
//! before the first of them.

#[path = "volume/file.rs"]
mod file;
#[path = "../books/unwritten.rs"]
mod unwritten;

use std::fmt;
use std::str::FromStr;

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;
use twox_hash::XxHash3_128;

pub(super) use file::VolumeFile;
pub(crate) use file::in_memory;
pub use file::{Builder, Bytes, Files, verify};
pub(super) use unwritten::{Contents, Pin};
pub use unwritten::{Unwritten, UnwrittenVolumes};

use super::keys::{Name, Part};
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::value::{Collection as _, ValueRef};
use crate::values::sorted_set::{SortedSet, SortedSetRef};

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

    pub(super) fn to_bytes(self) -> [u8; Self::BYTES] {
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

/// The volumes that any key lists, even one that is staged for a slot move or a restore. Sorted.
#[must_use]
pub fn named_by(keyspace: &Keyspace) -> Vec<VolumeName> {
    names_in(keyspace, keyspace.volume_lists())
}

/// The same without the staged keys, whose volumes may not have arrived yet.
#[must_use]
pub fn of_all_ledgers(keyspace: &Keyspace) -> Vec<VolumeName> {
    let lists = keyspace.volume_lists().filter(|(database, key)| {
        database.0 < keyspace.served_databases_count() && super::owner_of(key).is_some()
    });
    names_in(keyspace, lists)
}

fn names_in<'a>(
    keyspace: &Keyspace,
    lists: impl Iterator<Item = (DatabaseIndex, &'a [u8])>,
) -> Vec<VolumeName> {
    let volumes = lists.flat_map(|(database, key)| listed_at(keyspace, database, key));
    let mut names: Vec<_> = volumes.map(|it| it.name()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// The volumes of a ledger, oldest first.
#[must_use]
pub fn of_ledger(keyspace: &Keyspace, database: DatabaseIndex, ledger: &[u8]) -> Vec<Volume> {
    let key = Name::new(ledger).map(|it| it.key(Part::Volumes));
    key.map_or_else(|_| Vec::new(), |it| listed_at(keyspace, database, &it))
}

/// The volumes that a key and its value list, oldest first. Only keys for which [`super::is_volume_list`] holds have any.
#[must_use]
pub fn listed_in(key: &[u8], value: ValueRef<'_>) -> Vec<Volume> {
    let list = List(SortedSet::of(value).filter(|_| super::is_volume_list(key)));
    (0..list.len()).filter_map(|at| list.get(at)).collect()
}

fn listed_at(keyspace: &Keyspace, database: DatabaseIndex, key: &[u8]) -> Vec<Volume> {
    let entry = keyspace.stored(database, keyspace.key(key));
    entry.map_or_else(Vec::new, |it| listed_in(key, it.value()))
}

/// The last entry that a volume has, if `key` is the journal of a ledger with volumes.
pub(crate) fn closed_through(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    key: &[u8],
) -> Option<StreamId> {
    let name = Name::new(super::owner_of(key)?).ok()?;
    let list = name.key(Part::Volumes);
    let list = keyspace.stored(database, keyspace.key(&list));
    let list = list.filter(|_| *name.key(Part::Journal) == *key)?;
    let list = List(SortedSet::of(list.value()));
    Some(list.get(list.len().checked_sub(1)?)?.last)
}

/// The volumes of one ledger: a sorted set, whose scores count the entries before each volume.
#[derive(Clone, Copy)]
pub(super) struct List<'a>(pub(super) Option<SortedSetRef<'a>>);

impl List<'_> {
    pub(super) fn len(self) -> usize {
        self.0.map_or(0, SortedSetRef::len)
    }

    pub(super) fn get(self, at: usize) -> Option<Volume> {
        match self.0?.at_rank(at)?.0 {
            Element::Text(bytes) => Volume::from_bytes(bytes),
            Element::Integer(_) => None,
        }
    }

    /// How many entries precede the first.
    pub(super) fn missing_count(self) -> Option<u64> {
        Some(self.0?.at_rank(0)?.1 as u64)
    }
}
