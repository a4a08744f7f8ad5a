//! The keys of a ledger. Its name is its head; the others are derived from the whole name, and are
//! in the same hash slot.

use holdfast_ledger::{LedgerError, Part};
use smallvec::SmallVec;

use crate::hashing::hash_tag;

/// Starts every key of a ledger but its head.
pub const KEY_PREFIX: &[u8] = b"hf-ledger:";

pub(super) type KeyName = SmallVec<u8, 64>;

/// The valid name of a ledger.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Name<'a> {
    pub(super) bytes: &'a [u8],
    has_tag: bool,
    /// Precedes all its keys while they wait for LEDGER.RESTORE, and is empty otherwise.
    pub(super) staging: &'a [u8],
}

impl<'a> Name<'a> {
    /// A name without a hash tag becomes the tag of the other keys, so it cannot hold a brace.
    pub(super) fn new(bytes: &'a [u8]) -> Result<Self, LedgerError> {
        let has_tag = hash_tag(bytes).is_some();
        let has_brace = bytes.iter().any(|byte| matches!(byte, b'{' | b'}'));
        match bytes.is_empty() || bytes.starts_with(KEY_PREFIX) || has_brace && !has_tag {
            true => Err(LedgerError::InvalidName),
            false => Ok(Self {
                bytes,
                has_tag,
                staging: b"",
            }),
        }
    }

    /// `None` unless the prefix keeps the keys in their slot, and apart from those of any ledger.
    pub(super) fn staged(self, staging: &'a [u8]) -> Option<Self> {
        let is_valid = !staging.is_empty() && !staging.contains(&b'{');
        (is_valid && !staging.starts_with(KEY_PREFIX)).then_some(Self { staging, ..self })
    }

    pub(super) fn head_key(self) -> KeyName {
        if self.staging.is_empty() {
            return KeyName::from(self.bytes);
        }
        let mut key = self.key_start();
        key.extend_from_slice_copy(b"head");
        key
    }

    pub(super) fn key(self, part: Part) -> KeyName {
        let mut key = self.key_start();
        key.extend_from_slice_copy(part.to_string().as_bytes());
        key
    }

    /// See [`later_ids_key`].
    pub(super) fn later_ids_key(self) -> KeyName {
        let mut key = self.key_start();
        key.extend_from_slice_copy(b"later");
        key
    }

    /// See [`import_mark_key`].
    fn import_mark_key(self) -> KeyName {
        let mut key = self.key_start();
        key.extend_from_slice_copy(b"importing");
        key
    }

    /// All keys that it may have. The head is the last.
    pub(super) fn keys(self) -> impl Iterator<Item = KeyName> {
        let parts = Part::all().map(move |part| self.key(part));
        parts.chain([self.import_mark_key(), self.head_key()])
    }

    /// The second colon keeps the keys of `{a}` apart from those of `a`.
    fn key_start(self) -> KeyName {
        let (before, after): (&[u8], &[u8]) = match self.has_tag {
            true => (b":", b":"),
            false => (b"{", b"}:"),
        };
        let mut key = KeyName::new();
        for piece in [self.staging, KEY_PREFIX, before, self.bytes, after] {
            key.extend_from_slice_copy(piece);
        }
        key
    }
}

/// The key of a ledger's journal. `None` if no ledger can have this name.
#[must_use]
pub fn journal_key(ledger: &[u8]) -> Option<Vec<u8>> {
    Some(Name::new(ledger).ok()?.key(Part::Journal).to_vec())
}

/// The key that an import sets before a ledger's first key, and deletes after its last one, which is the head.
#[must_use]
pub fn import_mark_key(ledger: &[u8]) -> Option<Vec<u8>> {
    Some(Name::new(ledger).ok()?.import_mark_key().to_vec())
}

/// All keys that a ledger may have. `None` if no ledger can have this name.
#[must_use]
pub fn keys_of(ledger: &[u8]) -> Option<Vec<Vec<u8>>> {
    Some(
        Name::new(ledger)
            .ok()?
            .keys()
            .map(|it| it.to_vec())
            .collect(),
    )
}

/// Where `LEDGER.RESTORE ledger prefix` takes a key of that ledger from.
#[must_use]
pub fn staged_key(ledger: &[u8], prefix: &[u8], key: &[u8]) -> Option<Vec<u8>> {
    let name = Name::new(ledger).ok()?;
    let mut pairs = name.keys().zip(name.staged(prefix)?.keys());
    Some(pairs.find(|it| *it.0 == *key)?.1.to_vec())
}

/// A hash of further ids that `LEDGER.RESTORE ledger prefix` voids. The value `held` marks a hold that
/// has not ended, which stays open if the staged ledger has it.
#[must_use]
pub fn later_ids_key(ledger: &[u8], prefix: &[u8]) -> Option<Vec<u8>> {
    let staged = Name::new(ledger).ok()?.staged(prefix)?;
    Some(staged.later_ids_key().to_vec())
}

/// The name of the ledger that a key other than a head belongs to.
#[must_use]
pub fn owner_of(key: &[u8]) -> Option<&[u8]> {
    let rest = key.strip_prefix(KEY_PREFIX)?;
    match rest.get(..rest.iter().rposition(|&byte| byte == b':')?)? {
        [b':', name @ ..] | [b'{', name @ .., b'}'] => Some(name),
        _ => None,
    }
}

/// Whether a key is one of this ledger, or is staged to become one.
#[must_use]
pub fn is_key_of(ledger: &[u8], key: &[u8]) -> bool {
    let start = key
        .windows(KEY_PREFIX.len())
        .position(|it| it == KEY_PREFIX);
    key == ledger || start.is_some_and(|at| owner_of(&key[at..]) == Some(ledger))
}

/// Whether a key may list the volumes of a ledger, even of a staged one.
#[inline]
#[must_use]
pub fn is_volume_list(key: &[u8]) -> bool {
    key.ends_with(b":volumes") && key.windows(KEY_PREFIX.len()).any(|it| it == KEY_PREFIX)
}

/// Whether a key is a part of a ledger that needs format level 10.
#[must_use]
pub fn is_newer_part(key: &[u8]) -> bool {
    let name = owner_of(key).and_then(|it| Name::new(it).ok());
    name.is_some_and(|name| Part::NEWER.iter().any(|&it| *name.key(it) == *key))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::hashing::hash_slot;

    #[test]
    fn each_key_is_in_the_slot_of_its_ledger_and_belongs_to_no_other() {
        let mut seen = BTreeSet::new();
        for name in [
            "a", "{a}", ":{a}", "{a}:ids", "a:ids", "x}{a}{b}", "{{a}}", ":",
        ] {
            for part in Part::all() {
                let key = Name::new(name.as_bytes()).unwrap().key(part);
                assert_eq!(hash_slot(&key), hash_slot(name.as_bytes()), "{name}");
                assert_eq!(owner_of(&key), Some(name.as_bytes()));
                assert!(seen.insert(key), "{name} {part}");
            }
            for key in keys_of(name.as_bytes()).unwrap() {
                let staged = staged_key(name.as_bytes(), b"new:", &key).unwrap();
                assert_eq!(hash_slot(&staged), hash_slot(name.as_bytes()), "{name}");
                assert!(seen.insert(staged.into()), "{name}");
            }
        }
        for name in ["", "a}", "{a", "{}a", "hf-ledger:a"] {
            assert_eq!(journal_key(name.as_bytes()), None, "{name}");
        }
    }
}
