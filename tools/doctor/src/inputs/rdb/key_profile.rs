//! `Profile`: what the key names of a file look like, learned from its intact part in bounded
//! memory.
//!
//! Bytes inside a value can parse as a record. When reading resumes after damage, an implausible
//! key name tells such bytes from a real record.

use std::collections::{HashMap, HashSet};

use holdfast_formats::rdb::KeyRecord;

use super::digest::{Hashes, hash_of};

/// Maximum number of distinct key shapes stored.
const SHAPES_MAX: usize = 4096;
/// The number of keys needed before the profile is used.
const KEYS_KNOWN_MIN: u64 = 4;
/// With fewer keys than this, most shapes may still be unseen.
const KEYS_YOUNG: u64 = 64;
/// Plausible expiry times: the years 2001 to 10000, in Unix milliseconds.
pub(super) const PLAUSIBLE_MS: std::ops::Range<i64> = 978_307_200_000..253_402_300_800_000;
/// Shorter names cannot be distinguished from hash fields by their alphabet.
const LONG_BYTES_MIN: usize = 12;
/// The bytes that end a key's prefix.
const SEPARATORS: &[u8] = b":./|-_#@";

/// The minimum score for a familiar key. To resume reading at a record, it and the next few must
/// reach this score together.
pub(crate) const PLAUSIBLE_MIN: i32 = 6;

/// What the keys of a file look like.
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    keys: u64,
    printable: u64,
    length_max: usize,
    shapes: HashMap<u64, TtlCounts>,
    /// Those shapes, each with the type codes of its keys.
    typed_shapes: HashSet<(u64, u8)>,
    /// The number of keys whose shape was new.
    novel: u64,
    /// How many names were long enough to be compared by their alphabets.
    long: u64,
    alphabets: Hashes,
    /// Set once the whole file was seen, so that a second walk does not count keys again.
    is_complete: bool,
    types: HashSet<u8>,
    has_metadata: bool,
    ttls: TtlCounts,
}

/// How many keys have a TTL, and how many have none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TtlCounts {
    pub(crate) with: u64,
    pub(crate) without: u64,
}

impl TtlCounts {
    const fn add(&mut self, key: &KeyRecord) {
        match key.expires_at_ms {
            Some(_) => self.with += 1,
            None => self.without += 1,
        }
    }
}

impl Profile {
    /// Adds a key to the profile.
    pub(crate) fn learn(&mut self, key: &KeyRecord) {
        if self.is_complete {
            return;
        }
        self.keys += 1;
        self.long += u64::from(key.key.len() >= LONG_BYTES_MIN);
        self.printable += u64::from(is_printable(&key.key));
        self.length_max = self.length_max.max(key.key.len());
        self.types.insert(key.type_code);
        self.has_metadata |= !key.metadata.is_empty();
        let shape = shape(&key.key);
        self.ttls.add(key);
        if let Some(ttls) = self.shapes.get_mut(&shape) {
            self.typed_shapes.insert((shape, key.type_code));
            return ttls.add(key);
        }
        self.novel += 1;
        if self.shapes.len() < SHAPES_MAX {
            self.shapes.entry(shape).or_default().add(key);
            self.typed_shapes.insert((shape, key.type_code));
            self.alphabets.insert(alphabet(&key.key));
        }
    }

    /// The TTLs of the keys with a similar name, or of all keys if there are few of those.
    pub(crate) fn ttls_like(&self, name: &[u8]) -> TtlCounts {
        let similar = self.shapes.get(&shape(name)).copied();
        similar
            .filter(|it| it.with + it.without >= KEYS_KNOWN_MIN)
            .unwrap_or(self.ttls)
    }

    /// Whether there are several keys with a similar name, and none has this key's type code.
    pub(crate) fn has_unusual_type(&self, key: &KeyRecord) -> bool {
        let shape = shape(&key.key);
        let similar = self.shapes.get(&shape);
        similar.is_some_and(|it| it.with + it.without >= KEYS_KNOWN_MIN)
            && !self.typed_shapes.contains(&(shape, key.type_code))
    }

    /// Whether other keys have this key's type code, and module metadata if it has any.
    pub(crate) fn has_codes_of(&self, key: &KeyRecord) -> bool {
        self.types.contains(&key.type_code) && (self.has_metadata || key.metadata.is_empty())
    }

    /// Freezes the profile, if it has seen enough keys.
    pub(crate) fn completed(self) -> Self {
        Self {
            is_complete: self.knows_keys(),
            ..self
        }
    }

    /// Whether a name is like those of the file. UUIDs and digests share no prefix, so only their
    /// characters and lengths can be compared.
    fn is_familiar(&self, name: &[u8]) -> bool {
        let is_compared = self.share_no_prefix() && name.len() >= LONG_BYTES_MIN;
        self.shapes.contains_key(&shape(name))
            || (is_compared && is_printable(name) && self.alphabets.contains(&alphabet(name)))
    }

    const fn share_no_prefix(&self) -> bool {
        self.novel * 4 > self.keys * 3
    }

    /// Whether most real keys would be familiar. Short names without a common prefix are not.
    pub(crate) fn recognizes_keys(&self) -> bool {
        self.knows_keys() && (!self.share_no_prefix() || self.long * 2 > self.keys)
    }

    /// Whether enough keys were seen to compare others with them.
    pub(crate) fn knows_keys(&self) -> bool {
        self.keys >= KEYS_KNOWN_MIN
    }

    /// Whether the profile has too few samples to be representative.
    pub(crate) fn is_young(&self) -> bool {
        self.keys < KEYS_YOUNG
    }

    /// Whether (almost) all keys are text, as far as is known.
    pub(crate) fn keys_are_text(&self) -> bool {
        !self.knows_keys() || self.printable * 20 >= self.keys * 19
    }

    /// Whether a name of this length is far longer than the file's names.
    pub(crate) fn is_too_long(&self, length: usize) -> bool {
        self.knows_keys() && length > self.length_max.saturating_mul(8)
    }

    /// Whether `key` is so unlikely that it is taken for stray bytes.
    pub(crate) fn excludes(&self, key: &KeyRecord) -> bool {
        self.plausibility(key) < -1
    }

    /// Scores how likely `key` is to be a real record. Negative means unlikely.
    pub(crate) fn plausibility(&self, key: &KeyRecord) -> i32 {
        if key.key.is_empty() {
            return -8;
        }
        let known = self.knows_keys();
        let name = match (self.keys_are_text(), is_printable(&key.key)) {
            _ if known && self.is_familiar(&key.key) => 6,
            (true, false) => -8,
            (_, true) if key.key.len() >= 3 => 3,
            (false, false) if key.key.len() <= self.length_max => 1,
            _ => 0,
        };
        let length = if self.is_too_long(key.key.len()) {
            -4
        } else {
            0
        };
        let of_type = match (known, self.types.contains(&key.type_code)) {
            (true, true) => 1,
            (true, false) => -1,
            (false, _) => 0,
        };
        let deadline = match key.expires_at_ms {
            Some(at) if PLAUSIBLE_MS.contains(&at) => 2,
            Some(_) => -3,
            None => 0,
        };
        name + length + of_type + deadline
    }
}

fn is_printable(key: &[u8]) -> bool {
    key.iter().all(|byte| matches!(byte, b' '..=b'~'))
        || std::str::from_utf8(key).is_ok_and(|text| !text.chars().any(char::is_control))
}

/// Hashes a key's prefix through its first separator, with each run of digits collapsed to `0`.
fn shape(key: &[u8]) -> u64 {
    let end = key.iter().position(|byte| SEPARATORS.contains(byte));
    let (first, mark) = match end {
        Some(end) => (&key[..end], key[end]),
        None => (key, 0),
    };
    let mut text = Vec::with_capacity(first.len());
    for byte in first {
        let class = if byte.is_ascii_digit() { b'0' } else { *byte };
        if class != b'0' || text.last() != Some(&b'0') {
            text.push(class);
        }
    }
    hash_of(&(text, mark))
}

/// The kinds of characters in a key, and its length to within a factor of two.
fn alphabet(key: &[u8]) -> u64 {
    let bit = |byte: &u8| match byte {
        b'a'..=b'z' | b'0'..=b'9' => 1,
        b'A'..=b'Z' => 2,
        128.. => 4,
        other => 1u128 << other,
    };
    let kinds = key.iter().map(bit).fold(0, |kinds, bit| kinds | bit);
    hash_of(&(kinds, key.len().checked_ilog2()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &[u8]) -> KeyRecord {
        KeyRecord {
            key: name.to_vec(),
            ..KeyRecord::default()
        }
    }

    #[test]
    fn a_text_profile_accepts_similar_keys_and_rejects_binary_ones() {
        let mut profile = Profile::default();
        for number in 0..10 {
            profile.learn(&key(format!("user:{number}").as_bytes()));
        }
        assert!(profile.plausibility(&key(b"user:77")) >= PLAUSIBLE_MIN);
        assert!(profile.plausibility(&key(b"other")) > 0);
        assert!(profile.plausibility(&key(b"other")) < PLAUSIBLE_MIN);
        assert!(profile.plausibility(&key(b"\x01\x02\x03")) < 0);
        assert!(profile.plausibility(&key(b"")) < 0);
    }

    #[test]
    fn a_binary_profile_accepts_binary_keys() {
        let mut profile = Profile::default();
        for number in 0..20u8 {
            profile.learn(&key(&[number, 255, number]));
        }
        assert!(profile.plausibility(&key(&[77, 255, 1])) > 0);
    }
}
