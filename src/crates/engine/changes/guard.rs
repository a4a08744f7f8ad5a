//! Keeps commands from adding to a rule's stream, and from replacing or removing it.

use super::rule::Rules;
use crate::command::{Databases, Flags, Spec};
use crate::error::{ChangesError, CommandError};
use crate::keyspace::DatabaseIndex;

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
        let has_rule = |database| self.iter().any(|it| it.database == database);
        if spec.rules().databases == Some(Databases::Swaps)
            && spec.named_databases(words).any(has_rule)
        {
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
    let mut keys = Vec::new();
    spec.for_each_written_key(selected, words, &mut |database, key| {
        keys.push((database, key));
    });
    keys
}
