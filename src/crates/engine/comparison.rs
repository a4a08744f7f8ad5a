//! The consistency check between nodes. The leader periodically logs the digest of a
//! range of hash slots. Each node that replays this effect computes its own digest at the same log
//! position. A node whose digest differs has diverged.

pub mod ranges;

use std::ops::RangeInclusive;

use crate::keyspace::{DatabaseIndex, Entry, Keyspace};
use crate::old_data;
use crate::value::ValueRef;
use crate::values::stream::Idempotence;

/// The name of the effect.
pub const EFFECT: &[u8] = b"HOLDFAST.DIGEST";

/// The limits of [`is_small`]. Logged digests depend on them.
const ELEMENTS_MAX: usize = 1_024;
const STRING_BYTES_MAX: usize = 64 << 10;

/// Why a consistency check failed.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum ComparisonError {
    /// The effect is malformed.
    #[error("a malformed digest of slots")]
    Malformed,
    /// This node's data differs from the leader's.
    #[error(
        "slots {slots:?} of database {database} have the digest {found}, the leader's had {expected}"
    )]
    Differs {
        /// The database.
        database: u32,
        /// The slots.
        slots: RangeInclusive<u16>,
        /// What the leader logged.
        expected: String,
        /// What this node computed.
        found: String,
    },
}

/// Compares this node with what the leader logged.
///
/// # Errors
/// The nodes differ, or the effect is malformed.
pub fn check(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    words: &[&[u8]],
) -> Result<(), ComparisonError> {
    match *words {
        [_, first, last, digest] => {
            old_data::check_slot_digest(keyspace, database, [first, last, digest])
        }
        _ => ranges::Logged::parse(words.get(1..).unwrap_or_default())?.check(keyspace, database),
    }
}

/// Whether the digest of a key is cheap.
pub(crate) fn is_small(entry: &Entry) -> bool {
    match entry.value() {
        ValueRef::String(string) => string.len() <= STRING_BYTES_MAX,
        ValueRef::List(list) => list.len() <= ELEMENTS_MAX,
        ValueRef::Set(set) => set.len() <= ELEMENTS_MAX,
        ValueRef::Hash(hash) => hash.len() <= ELEMENTS_MAX,
        ValueRef::SortedSet(set) => set.len() <= ELEMENTS_MAX,
        ValueRef::Stream(stream) => {
            let ids_count = stream.idempotence().map_or(0, Idempotence::ids_count);
            stream.len() <= ELEMENTS_MAX as u64 && ids_count <= ELEMENTS_MAX
        }
        ValueRef::Json(document) => document.tree_bytes() <= STRING_BYTES_MAX,
        // Bloom filters and time series can be of any size.
        _ => false,
    }
}
