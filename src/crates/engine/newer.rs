//! Translates what newer servers write to append-only files and replication streams into commands
//! that this engine has. `origin` calls it; clients cannot use these forms.
//!
//! A form that is not understood in full is not translated, so the engine refuses it.
//!
//! | file | forms |
//! |---|---|
//! | `streams` | logged forms of XADD, XTRIM and XSETID, and idempotent ids |
//! | `keys` | flushed slots, Roaring bitmaps, payloads, Valkey's conditions on field TTLs, and the commands of types that the engine lacks |

mod keys;
mod streams;

pub use streams::claim_by_nobody;

use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::number::parse_i64;
use crate::value::ValueRef;

/// The maximum length of a command name that can be translated.
const NAME_BYTES_MAX: usize = 32;

/// What to execute in place of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Translation {
    /// The commands in order, each with its database. There may be none.
    pub commands: Vec<(DatabaseIndex, Vec<Vec<u8>>)>,
    /// A description of what the translation omits.
    pub omitted: Option<Omitted>,
}

/// Something that the engine cannot hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Omitted {
    /// Data. The caller refuses the command, unless the user has asked to skip such data.
    Data(&'static str),
    /// A setting or a detail. The caller reports it.
    Detail(&'static str),
}

/// Translates a logged command for the present state of `keyspace`. `None` if it is to be executed
/// as it is. Keys count as present even if they are overdue, as they do during a replay.
#[must_use]
pub fn translate(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    words: &[&[u8]],
) -> Option<Translation> {
    let mut name = [0; NAME_BYTES_MAX];
    let name = name.get_mut(..words.first()?.len())?;
    name.copy_from_slice(words[0]);
    name.make_ascii_lowercase();
    let translator = match &*name {
        b"xadd" | b"xtrim" => streams::add_or_trim,
        b"xsetid" => streams::xsetid,
        b"xidmprecord" => streams::xidmprecord,
        b"hpexpireat" => keys::hpexpireat,
        b"cluster" => keys::flushslot,
        b"trimslots" => keys::trimslots,
        b"bitconvert" => keys::bitconvert,
        b"bitroarop" => keys::bitroarop,
        b"restore" | b"restore-asking" => keys::restore,
        b"function" => keys::function_restore,
        name => {
            return keys::absent_type(name).map(|what| Translation {
                commands: Vec::new(),
                omitted: Some(Omitted::Data(what)),
            });
        }
    };
    let mut out = Output {
        keyspace,
        database,
        translation: Translation::default(),
    };
    translator(&mut out, words)?;
    Some(out.translation)
}

/// The keyspace before a command, and the command's translation so far.
struct Output<'k> {
    keyspace: &'k Keyspace,
    database: DatabaseIndex,
    translation: Translation,
}

impl<'k> Output<'k> {
    fn value(&self, key: &[u8]) -> Option<ValueRef<'k>> {
        let entry = self
            .keyspace
            .stored(self.database, self.keyspace.key(key))?;
        Some(entry.value())
    }

    fn push(&mut self, words: &[&[u8]]) {
        let words = words.iter().map(|word| word.to_vec()).collect();
        self.translation.commands.push((self.database, words));
    }

    const fn omit(&mut self, omitted: Omitted) {
        self.translation.omitted = Some(omitted);
    }
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

fn is_any(word: &[u8], names: &[&str]) -> bool {
    names.iter().any(|name| is(word, name))
}

/// Some arguments of a command.
type Words<'w> = &'w [&'w [u8]];

/// Splits `count item ...` into the items, of `width` words each, and the rest.
fn counted(words: Words<'_>, width: usize) -> Option<(Words<'_>, Words<'_>)> {
    let (count, rest) = words.split_first()?;
    let count = usize::try_from(parse_i64(count)?)
        .ok()
        .filter(|count| *count > 0)?;
    rest.split_at_checked(count.checked_mul(width)?)
}

#[cfg(test)]
mod tests;
