//! `Filter` selects the effects that change the wanted keys.

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::pattern;
use holdfast_engine::pieces;
use holdfast_engine::slots::moves::Step;

use crate::inputs::aof::command_names::{
    books_into, changed_keys, is_flush, other_database, swapped,
};
use crate::inputs::timeline::batches::move_step;

/// The wanted keys. The default selects every change, including those of users and functions.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) pattern: Option<Vec<u8>>,
    pub(crate) database: Option<u64>,
    /// Audit records are wanted in place of changes.
    pub(crate) is_audit: bool,
    pub(crate) user: Option<Vec<u8>>,
}

impl Filter {
    /// The wanted keys that an effect in `database` changes, or `None` if it is not listed. An
    /// effect on whole databases or slots names no keys, and is listed because it may change any.
    pub(crate) fn select<'w>(&self, database: u64, words: &[&'w [u8]]) -> Option<Vec<&'w [u8]>> {
        let name = *words
            .first()
            .filter(|_| !pieces::Step::is_invisible(words))?;
        let is_wanted = |database| self.database.is_none_or(|wanted| wanted == database);
        let is_keyless_match = match swapped(words) {
            Some((one, other)) => is_wanted(one) || is_wanted(other),
            None if is_flush(name) => name.eq_ignore_ascii_case(b"flushall") || is_wanted(database),
            None if let Some((Step::Give | Step::Take, open)) = move_step(words) => {
                let has_moved = |key: &Vec<u8>| open.slots().contains(&hash_slot(key));
                is_wanted(0) && self.key.as_ref().is_none_or(has_moved)
            }
            // It only holds a digest of the configured users, passwords included.
            None if matches!(words, [b"ACL", b"SEEDED", ..]) => false,
            None => {
                let is_in_database = match other_database(words) {
                    Some((other, is_move)) => is_wanted(other) || (is_move && is_wanted(database)),
                    None => is_wanted(database),
                };
                let mut keys = changed_keys(words);
                if !keys.is_empty() {
                    keys.retain(|key| self.wants(key) || books_into(words, |it| self.wants(it)));
                    return (is_in_database && !keys.is_empty()).then_some(keys);
                }
                self.key.is_none() && self.pattern.is_none() && self.database.is_none()
            }
        };
        is_keyless_match.then(Vec::new)
    }

    pub(super) fn wants_user(&self, user: &[u8]) -> bool {
        self.user.as_ref().is_none_or(|wanted| wanted == user)
    }

    fn wants(&self, key: &[u8]) -> bool {
        let matches = |wanted: &Vec<u8>| pattern::matches(wanted, key);
        self.key.as_ref().is_none_or(|wanted| wanted == key)
            && self.pattern.as_ref().is_none_or(matches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selects(filter: &Filter, database: u64, line: &str) -> bool {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        filter.select(database, &words).is_some()
    }

    #[test]
    fn a_key_is_found_wherever_a_command_changes_it() {
        let filter = Filter {
            key: Some(b"k".to_vec()),
            ..Filter::default()
        };
        for line in [
            "SET k v",
            "MSET a 1 k 2",
            "MSETEX 2 a 1 k 2 PXAT 5",
            "DEL a b k",
            "RENAME a k",
            "RENAME k a",
            "COPY a k",
            "MOVE k 1",
            "LMOVE a k LEFT RIGHT",
            "SMOVE a k m",
            "SUNIONSTORE k a b",
            "ZUNIONSTORE k 2 a b",
            "ZRANGESTORE k a 0 1",
            "SORT a STORE k",
            "GEORADIUS a 0 0 1 km STORE k",
            "BITOP AND k a b",
            "PFMERGE k a",
            "PFCOUNT k",
            "RESTORE k 0 payload",
            "XGROUP CREATE k g 0",
            "XREADGROUP GROUP g c STREAMS a k > >",
            "TS.MADD a 1 1 k 1 1",
            "TS.CREATERULE a k AGGREGATION avg 5",
            "FLUSHALL",
            "FLUSHDB",
            "SWAPDB 1 2",
        ] {
            assert!(selects(&filter, 0, line), "{line}");
        }
        for line in [
            "SET a k",
            "MSET a k",
            "HSET a k v",
            "COPY k a",
            "SUNIONSTORE a k",
            "ACL SETUSER k on",
            "FUNCTION DELETE k",
        ] {
            assert!(!selects(&filter, 0, line), "{line}");
        }
    }

    #[test]
    fn a_database_is_found_wherever_a_command_changes_it() {
        let filter = Filter {
            database: Some(1),
            ..Filter::default()
        };
        for (database, line, want) in [
            (1, "SET k v", true),
            (0, "SET k v", false),
            (0, "MOVE k 1", true),
            (1, "MOVE k 0", true),
            (0, "COPY a k DB 1", true),
            (1, "COPY a k DB 0", false),
            (0, "FLUSHALL", true),
            (0, "FLUSHDB", false),
            (1, "FLUSHDB", true),
            (0, "SWAPDB 2 1", true),
            (1, "SWAPDB 0 2", false),
        ] {
            assert_eq!(selects(&filter, database, line), want, "{database}: {line}");
        }
    }
}
