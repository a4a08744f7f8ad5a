//! Key extraction: which keys a command line uses, and how.
//!
//! ACL checks, client tracking and `COMMAND GETKEYS` rely on it. A handler uses no key other than
//! those of [`Spec::key_accesses`] and those that [`Spec::unnamed_keys`] declares, except to see
//! whether the other end of a compaction rule still exists. `commands/key_access_tests.rs` checks
//! this for every command.

use super::{Databases, Flags, KeyAccess, KeySpec, Spec};
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::number::parse_i64;

/// Returns the position of each key in a command line (0 is the command name), with its access.
///
/// For a line that the handler accepts, it must report every key that the handler uses. It must
/// accept malformed lines too, because it runs before the handler.
pub type KeyFinder = fn(&[&[u8]]) -> Vec<(usize, KeyAccess)>;

/// Returns the keys that a command line reaches through links stored in the keys that it names.
pub type LinkFinder = fn(&Keyspace, DatabaseIndex, &[&[u8]]) -> Vec<LinkedKey>;

/// A key that a command reaches through a link, such as the destination of a compaction rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkedKey {
    /// The key.
    pub name: Box<[u8]>,
    /// What the command may do to it.
    pub access: KeyAccess,
}

/// The keys that a command may use although its arguments do not name them.
///
/// The server sets [`crate::Caller::is_confined`] if the user lacks permission for one of them.
/// The handler then refuses to use them.
#[derive(Clone, Copy, Debug)]
pub enum UnnamedKeys {
    /// There are none.
    None,
    /// The command may read any key, selected by a pattern or a filter.
    ReadsAny,
    /// The command follows links between keys.
    Linked(LinkFinder),
}

impl Spec {
    /// Whether its first argument is a key, and it names no other.
    #[must_use]
    pub fn has_one_key(&self) -> bool {
        let is_first = |keys: &KeySpec| {
            (keys.begin, keys.find) == (KeySpec::READ.begin, KeySpec::READ.find)
                && !keys.not_key
                && !keys.incomplete
        };
        matches!(self.keys, [keys] if is_first(keys)) && !self.flags.has(Flags::WRAPS_COMMAND)
    }

    /// The position of each key in a command line (0 is the command name), with its access.
    /// The line need not be well-formed.
    #[must_use]
    pub fn key_accesses(&self, words: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
        if let Some(find) = self.key_finder {
            return find(words);
        }
        let mut found = Vec::new();
        for keys in self.keys.iter().filter(|keys| !keys.not_key) {
            let positions = keys.positions(words).into_iter();
            found.extend(positions.map(|position| (position, keys.access)));
        }
        found
    }

    /// The databases that a line names.
    pub(crate) fn named_databases(&self, words: &[&[u8]]) -> impl Iterator<Item = DatabaseIndex> {
        let numbers = self
            .rules
            .database_positions(words)
            .map(|at| parse_i64(words[at]));
        numbers.filter_map(|number| number?.try_into().ok().map(DatabaseIndex))
    }

    /// Visits each named key that a line may change, with its database.
    pub(crate) fn for_each_written_key<'a>(
        &self,
        selected: DatabaseIndex,
        words: &[&'a [u8]],
        visit: &mut dyn FnMut(DatabaseIndex, &'a [u8]),
    ) {
        let target = self.named_databases(words).last().unwrap_or(selected);
        for (at, access) in self.key_accesses(words) {
            if let Some(key) = words.get(at).filter(|_| access.change.is_some()) {
                if self.rules.databases == Some(Databases::Moves) {
                    visit(selected, key);
                }
                visit(target, key);
            }
        }
    }
}
