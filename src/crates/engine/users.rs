//! The replicated ACL users, stored as the text that effects and snapshots hold. The server parses
//! and enforces their rules. Beside them lies what the log remembers of the members' configurations,
//! which only the server interprets too.
//!
//! Invariant: a user's rules are separated by single spaces, and are complete. Applying them to a
//! user without permissions reproduces that user.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::control::CONFIGURED;
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::level::FormatLevel;

/// The format level from which the log has [histories](UserStore::history).
pub const HISTORIES_LEVEL: FormatLevel = FormatLevel(10);

/// The maximum number of remembered digests of configured users. The oldest is dropped first.
const SEEDED_COUNT_MAX: usize = 1 << 12;

/// All ACL users. A clone shares their rule texts.
#[derive(Clone, Debug, Default)]
pub struct UserStore {
    rules: BTreeMap<Box<[u8]>, Arc<[u8]>>,
    /// Digests of the definitions already applied from configuration files. Each is applied only
    /// once, so later changes and deletions survive a restart.
    seeded: VecDeque<Box<[u8]>>,
    histories: BTreeMap<Box<[u8]>, Arc<[u8]>>,
    version: u64,
    /// The version that created each user, for those created since `replaced_at`.
    created_at: BTreeMap<Box<[u8]>, u64>,
    replaced_at: u64,
}

impl UserStore {
    /// The rules of a user.
    pub fn rules(&self, name: &[u8]) -> Option<&Arc<[u8]>> {
        self.rules.get(name)
    }

    /// Every user with its rules, by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &Arc<[u8]>)> {
        self.rules.iter().map(|(name, rules)| (&**name, rules))
    }

    /// Whether this definition from a configuration file was already applied.
    pub fn has_seeded(&self, digest: &[u8]) -> bool {
        self.seeded.iter().any(|known| **known == *digest)
    }

    /// The digests of the applied definitions, oldest first.
    pub fn seeded(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.seeded.iter().map(AsRef::as_ref)
    }

    /// What the members' configurations have said about a user or an option.
    pub fn history(&self, subject: &[u8]) -> Option<&[u8]> {
        self.histories.get(subject).map(AsRef::as_ref)
    }

    /// Every subject with its history.
    pub fn histories(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.histories.iter().map(|(name, it)| (&**name, &**it))
    }

    /// Whether the log has neither a user nor a trace of a configuration.
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.seeded.is_empty() && self.histories.is_empty()
    }

    /// Changes whenever a user, a digest or a history does: until then, a node with an edit uses
    /// that in place of the stored users.
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// The [version](Self::version) that created a user, unless the contents were replaced since.
    pub fn created_at(&self, name: &[u8]) -> Option<u64> {
        self.created_at.get(name).copied()
    }

    /// The [version](Self::version) that last replaced the contents, as a snapshot does.
    pub const fn replaced_at(&self) -> u64 {
        self.replaced_at
    }

    /// Applies a logged effect if it changes users, and ignores any other.
    pub fn apply_effect(&mut self, effect: &[&[u8]]) {
        match effect {
            [b"ACL", b"SETUSER", name, _reset, rules @ ..] => {
                _ = self.set(name, &rules.join(&b' '));
            }
            [b"ACL", b"DELUSER", name] => _ = self.remove(name),
            [b"ACL", b"SEEDED", digest] => _ = self.note_seeded(digest),
            [CONFIGURED, field] if let Some(it) = split_field(field) => self.set_history(it),
            _ => {}
        }
    }

    /// Sets a user's rules. Returns whether they changed.
    pub fn set(&mut self, name: &[u8], rules: &[u8]) -> bool {
        if self.rules.get(name).is_some_and(|known| **known == *rules) {
            return false;
        }
        self.version += 1;
        if self.rules.insert(name.into(), rules.into()).is_none() {
            self.created_at.insert(name.into(), self.version);
        }
        true
    }

    /// Removes a user. Returns whether it existed.
    pub(crate) fn remove(&mut self, name: &[u8]) -> bool {
        self.version += 1;
        self.created_at.remove(name);
        self.rules.remove(name).is_some()
    }

    /// Marks a definition as applied. Returns `false` if it already was.
    pub fn note_seeded(&mut self, digest: &[u8]) -> bool {
        if self.has_seeded(digest) {
            return false;
        }
        if self.seeded.len() >= SEEDED_COUNT_MAX {
            self.seeded.pop_front();
        }
        self.version += 1;
        self.seeded.push_back(digest.into());
        true
    }

    pub(crate) fn set_history(&mut self, (subject, history): (&[u8], &[u8])) {
        self.version += 1;
        self.histories.insert(subject.into(), history.into());
    }

    /// Whether both stores have the same contents.
    #[cfg(test)]
    pub(crate) fn holds_the_same(&self, other: &Self) -> bool {
        self.rules == other.rules
            && self.seeded == other.seeded
            && self.histories == other.histories
    }

    /// Replaces the contents with those of `other`.
    pub(crate) fn replace_by(&mut self, other: Self) {
        let version = self.version + 1;
        *self = Self {
            version,
            created_at: BTreeMap::new(),
            replaced_at: version,
            ..other
        };
    }
}

/// On the leader, replaces the history of a subject, whose name has no space, and logs that.
pub fn log_history(keyspace: &mut Keyspace, effects: &mut Effects, subject: &[u8], history: &[u8]) {
    effects.push(
        DatabaseIndex(0),
        &[CONFIGURED, &[subject, history].join(&b' ')],
    );
    keyspace.dirty.mark_users();
    keyspace.users.set_history((subject, history));
}

/// Splits the snapshot field of a user or a history into the name and the rest.
pub fn split_field(value: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parts = value.splitn(2, |&byte| byte == b' ');
    Some((parts.next()?, parts.next()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_changes_with_the_users() {
        let mut store = UserStore::default();
        assert!(store.set(b"a", b"on"));
        let before = store.version();
        assert!(!store.set(b"a", b"on"));
        assert_eq!(store.version(), before);
        assert!(store.set(b"a", b"off"));
        assert_ne!(store.version(), before);
        let before = store.version();
        assert!(store.note_seeded(b"digest"));
        assert_ne!(store.version(), before);
        let before = store.version();
        store.replace_by(UserStore::default());
        assert_ne!(store.version(), before);
    }

    #[test]
    fn the_oldest_digest_of_a_configured_user_is_dropped_first() {
        let mut store = UserStore::default();
        for number in 0..=SEEDED_COUNT_MAX {
            assert!(store.note_seeded(number.to_string().as_bytes()));
        }
        assert_eq!(store.seeded().len(), SEEDED_COUNT_MAX);
        assert!(!store.has_seeded(b"0"));
        assert!(!store.note_seeded(b"1"));
    }
}
