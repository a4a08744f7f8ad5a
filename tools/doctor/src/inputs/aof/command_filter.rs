//! Which commands `inspect --commands` lists, of append-only files and logs alike.

use super::command_names;
use crate::model::selection::Selection;

/// Whether a command in `database` names a selected key. Commands that empty or swap databases
/// match because they change the selected keys without naming them.
pub(crate) fn is_selected(selection: &Selection, database: u64, words: &[&[u8]]) -> bool {
    let name = words.first().copied().unwrap_or_default();
    let is_for_all = name.eq_ignore_ascii_case(b"flushall")
        || command_names::swapped(words).is_some()
        || command_names::empties_slots(words);
    if selection.is_all() || is_for_all {
        return true;
    }
    let is_wanted = |key: &&[u8]| selection.wants_name(key);
    selection.wants_database(database)
        && (command_names::is_flush(name)
            || command_names::books_into(words, |key| is_wanted(&key))
            || command_names::keys(words).iter().any(is_wanted))
}
