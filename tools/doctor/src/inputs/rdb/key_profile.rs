//! `Profile`: what the key names of a file look like, learned from its intact part in bounded memory.
//!
//! Bytes inside a value can parse as a record. Their name tells them from a real one.

use std::collections::HashMap;

use holdfast_formats::rdb::KeyRecord;

use super::digest::hash_of;

const FAMILIES_MAX: usize = 4096;
/// With fewer keys than this, most families may still be unseen.
const KEYS_KNOWN_MIN: u64 = 16;
/// The bytes that end a name's prefix.
const SEPARATORS: &[u8] = b":./|-_#@";
/// A prefix of this length with digits between its letters is a UUID or a digest.
const ID_BYTES_MIN: usize = 8;

/// How much a record resembles those of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Look {
    Stray,
    Possible,
    /// Its database has other keys of its family.
    Familiar,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    keys: u64,
    binary_names: u64,
    name_bytes_max: usize,
    /// A bit for each type code.
    types: u64,
    has_blessed: bool,
    has_metadata: bool,
    database_keys: u64,
    families: HashMap<u64, Family>,
}

/// The keys of one database with the same prefix.
#[derive(Clone, Copy, Debug, Default)]
struct Family {
    types: u64,
    has_ttls: bool,
    record_bytes_max: u64,
}

impl Profile {
    pub(super) fn learn(&mut self, key: &KeyRecord, record_bytes: u64) {
        self.keys += 1;
        self.database_keys += 1;
        self.name_bytes_max = self.name_bytes_max.max(key.key.len());
        self.binary_names += u64::from(!is_text(&key.key));
        self.types |= type_bit(key);
        self.has_blessed |= key.is_blessed;
        self.has_metadata |= !key.metadata.is_empty();
        let prefix = prefix(&key.key);
        if self.families.len() < FAMILIES_MAX || self.families.contains_key(&prefix) {
            let family = self.families.entry(prefix).or_default();
            family.types |= type_bit(key);
            family.has_ttls |= key.expires_at_ms.is_some();
            family.record_bytes_max = family.record_bytes_max.max(record_bytes);
        }
    }

    pub(super) fn begin_database(&mut self) {
        self.families.clear();
        self.database_keys = 0;
    }

    pub(super) fn look(&self, key: &KeyRecord) -> Look {
        if key.key.is_empty() || self.has_text_names() && !is_text(&key.key) {
            return Look::Stray;
        }
        self.family(key).map_or(Look::Possible, |_| Look::Familiar)
    }

    /// Whether most real keys would be familiar.
    pub(super) fn recognizes_keys(&self) -> bool {
        let families_max = (self.database_keys / 2).min(FAMILIES_MAX as u64);
        self.database_keys >= KEYS_KNOWN_MIN && (self.families.len() as u64) < families_max
    }

    pub(super) fn is_too_long(&self, name_bytes: usize) -> bool {
        name_bytes > 8 * self.name_bytes_max.max(32)
    }

    pub(super) const fn has_text_names(&self) -> bool {
        self.binary_names * 20 <= self.keys
    }

    /// Whether its family leaves no doubt about a key's type and TTL, which precede its name.
    pub(super) fn is_typical(&self, key: &KeyRecord) -> bool {
        self.family(key).is_some_and(|it| {
            it.types == type_bit(key) && it.has_ttls == key.expires_at_ms.is_some()
        })
    }

    pub(super) fn has_unusual_type(&self, key: &KeyRecord) -> bool {
        self.family(key)
            .is_some_and(|it| it.types & type_bit(key) == 0)
    }

    /// Whether a record is over twice as long as any of its family. A damaged length can take in
    /// the next keys, and end at a place where the rest of the value parses.
    pub(super) fn has_unusual_size(&self, key: &KeyRecord, record_bytes: u64) -> bool {
        self.family(key)
            .is_some_and(|it| record_bytes / 2 > it.record_bytes_max)
    }

    /// Whether other keys have this key's type code, and BLESS or module metadata if it has those.
    pub(super) fn has_codes_of(&self, key: &KeyRecord) -> bool {
        self.types & type_bit(key) != 0
            && (self.has_blessed || !key.is_blessed)
            && (self.has_metadata || key.metadata.is_empty())
    }

    fn family(&self, key: &KeyRecord) -> Option<&Family> {
        self.families.get(&prefix(&key.key))
    }
}

fn type_bit(key: &KeyRecord) -> u64 {
    1 << key.type_code.min(63)
}

fn is_text(name: &[u8]) -> bool {
    std::str::from_utf8(name).is_ok_and(|text| !text.chars().any(char::is_control))
}

/// Hashes a name through its first separator, without its digits. Ids count by their length.
fn prefix(name: &[u8]) -> u64 {
    let mut parts = name.split_inclusive(|byte| SEPARATORS.contains(byte));
    let prefix = parts.next().unwrap_or_default();
    let is_mixed = |pair: &[u8]| pair[0].is_ascii_digit() && pair[1].is_ascii_alphabetic();
    match prefix.len() >= ID_BYTES_MIN && prefix.windows(2).any(is_mixed) {
        true => name.len() as u64,
        false => hash_of(&Vec::from_iter(
            prefix.iter().copied().filter(|it| !it.is_ascii_digit()),
        )),
    }
}
