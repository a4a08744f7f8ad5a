//! Keeps commands from adding to a rule's stream, and from replacing or removing it.

use super::rule::Rules;
use crate::command::{Databases, Flags, Spec};
use crate::error::{ChangesError, CommandError};
use crate::keyspace::DatabaseIndex;
use crate::number::parse_i64;

impl Rules {
    /// Checks a command line that is about to run in `database`.
    ///
    /// # Errors
    /// It would write to a rule's stream other than as a consumer, or swap its database.
    pub fn check_command(
        &self,
        database: DatabaseIndex,
        spec: &Spec,
        words: &[&[u8]],
    ) -> Result<(), CommandError> {
        let ([_, arguments @ ..], true) = (words, spec.flags.has(Flags::WRITE)) else {
            return Ok(());
        };
        let has_rule = |word: &&[u8]| self.iter().any(|it| Some(it.database) == database_of(word));
        if spec.rules().databases == Some(Databases::Swaps) && arguments.iter().any(has_rule) {
            return Err(ChangesError::Swap.into());
        }
        let is_refused = self.is_named_in(arguments)
            && !spec.flags.has(Flags::ALLOW_CHANGE_STREAM)
            && written_keys(database, spec, words)
                .iter()
                .any(|&(database, key)| self.is_stream(database, key));
        if is_refused {
            return Err(ChangesError::Protected.into());
        }
        Ok(())
    }

    /// Whether a command of another server writes only to keys that are a rule's stream here.
    /// Imports and REPLICAOF skip it.
    pub fn is_shadowed(&self, database: DatabaseIndex, spec: &Spec, words: &[&[u8]]) -> bool {
        if !self.is_named_in(words) {
            return false;
        }
        let keys = written_keys(database, spec, words);
        !keys.is_empty()
            && keys
                .iter()
                .all(|&(database, key)| self.is_stream(database, key))
    }

    /// A quick test that spares most commands the search for their keys.
    fn is_named_in(&self, words: &[&[u8]]) -> bool {
        self.streams().any(|(_, key)| words.contains(&key))
    }
}

fn written_keys<'a>(
    selected: DatabaseIndex,
    spec: &Spec,
    words: &[&'a [u8]],
) -> Vec<(DatabaseIndex, &'a [u8])> {
    let rules = spec.rules();
    let named = rules.database_positions(words).last();
    let target = named
        .and_then(|at| database_of(words[at]))
        .unwrap_or(selected);
    let source = (rules.databases == Some(Databases::Moves)).then_some(selected);
    let accesses = spec.key_accesses(words).into_iter();
    let written = accesses.filter(|(_, access)| access.change.is_some());
    written
        .filter_map(|(at, _)| words.get(at))
        .flat_map(|key| source.into_iter().chain([target]).map(|it| (it, *key)))
        .collect()
}

fn database_of(word: &[u8]) -> Option<DatabaseIndex> {
    parse_i64(word)?.try_into().ok().map(DatabaseIndex)
}
