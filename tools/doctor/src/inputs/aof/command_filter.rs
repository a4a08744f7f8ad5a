//! `CommandFilter`: which commands `inspect --commands` lists, of append-only files and logs alike.

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::pattern;

use super::command_names;

/// Selects commands by the keys that they name. The default takes all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CommandFilter {
    pub(crate) pattern: Option<Vec<u8>>,
    pub(crate) database: Option<u64>,
    pub(crate) slots: Option<(u16, u16)>,
}

impl CommandFilter {
    pub(crate) fn is_all(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a command in `database` matches. Commands that empty or swap databases match because
    /// they change the selected keys without naming them.
    pub(crate) fn takes(&self, database: u64, words: &[&[u8]]) -> bool {
        let name = words.first().copied().unwrap_or_default();
        let is_for_all = name.eq_ignore_ascii_case(b"flushall")
            || command_names::swapped(words).is_some()
            || command_names::empties_slots(words);
        if self.is_all() || is_for_all {
            return true;
        }
        let is_wanted = |key: &&[u8]| {
            let is_in = |(first, last)| (first..=last).contains(&hash_slot(key));
            let matches = |wanted: &Vec<u8>| pattern::matches(wanted, key);
            self.pattern.as_ref().is_none_or(matches) && self.slots.is_none_or(is_in)
        };
        self.database.is_none_or(|wanted| wanted == database)
            && (command_names::is_flush(name) || command_names::keys(words).iter().any(is_wanted))
    }
}
