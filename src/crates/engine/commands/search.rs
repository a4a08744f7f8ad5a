//! The commands on search indexes. Those that only read still have write handlers, because they
//! first remove the expired keys of their index.
//!
//! | file | job |
//! |---|---|
//! | `define` | FT.CREATE, FT.ALTER, FT.DROPINDEX and FT._LIST |
//! | `find` | FT.SEARCH and FT.TAGVALS |
//! | `aggregate` | FT.AGGREGATE |
//! | `loader`, `content` | the values of a document; what a reply has of them |
//! | `json` | the same for JSON: paths and printing, within the budget |
//! | `info` | FT.INFO |

mod aggregate;
mod content;
mod define;
mod find;
mod info;
mod json;
mod loader;
#[cfg(test)]
mod tests;

use holdfast_search::{Budget, SearchError};

use crate::command::{Categories, Command, Flags, Group, Reach};
use crate::context::{ReadContext, WriteContext};
use crate::execute::Handler;
use crate::keyspace::Keyspace;
use crate::search::{DATABASE, Definition, Maintained};

pub(super) const COMMANDS: &[Command<Handler>] = &[
    aggregate::AGGREGATE,
    define::ALTER,
    define::CREATE,
    define::DROPINDEX,
    define::LIST,
    find::SEARCH,
    find::TAGVALS,
    info::INFO,
];

/// What it costs to remove an expired key.
const EXPIRY_STEPS: usize = 400;
/// A command continues the build of a pending index only until it has read values of this size.
const INLINE_BUILD_BYTES_MAX: usize = 8 << 20;
/// The size of a logged DEL, without its key.
const DEL_BYTES: usize = 32;

/// What a command line does with the index that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// It creates, alters or drops the index.
    Defines,
    /// It counts the documents, also during the build.
    Counts,
    /// It reads documents.
    Searches,
    /// It deletes all documents.
    Deletes,
}

/// The index that a command line uses, and how. `None` for other commands, and for an index that
/// neither exists nor could be created.
#[must_use]
pub fn usage(keyspace: &Keyspace, words: &[&[u8]]) -> Option<(Definition, Usage)> {
    let is =
        |command: &Command<Handler>| words[0].eq_ignore_ascii_case(command.spec.name.as_bytes());
    let usage = match words.len() {
        0 | 1 => return None,
        _ if is(&define::CREATE) => {
            let definition = Definition::parse_within(&words[1..], keyspace.options.json);
            return Some((definition.ok()?, Usage::Defines));
        }
        _ if is(&define::ALTER) => Usage::Defines,
        _ if is(&find::SEARCH) || is(&find::TAGVALS) || is(&aggregate::AGGREGATE) => {
            Usage::Searches
        }
        _ if is(&info::INFO) => Usage::Counts,
        _ if !is(&define::DROPINDEX) => return None,
        3 if words[2].eq_ignore_ascii_case(b"DD") => Usage::Deletes,
        _ => Usage::Defines,
    };
    Some((keyspace.index(words[1])?.definition.clone(), usage))
}

/// About how many bytes a command line logs for the documents that it deletes.
#[must_use]
pub fn deletion_bytes(keyspace: &Keyspace, words: &[&[u8]]) -> usize {
    let deleting = usage(keyspace, words).filter(|it| it.1 == Usage::Deletes);
    let index = deleting.and_then(|(definition, _)| keyspace.index(definition.name()));
    let keys = index.into_iter().flat_map(|it| {
        let overdue = keyspace.overdue_in_index(it.definition.name());
        it.index.keys().chain(overdue)
    });
    let entries = keys.filter_map(|key| keyspace.stored(DATABASE, keyspace.key(key)));
    entries
        .map(|it| it.key().len() + DEL_BYTES + keyspace.deletion_entries_bytes(DATABASE, it))
        .sum()
}

const fn command(name: &'static str, handler: Handler, flags: Flags) -> Command<Handler> {
    Command::new(name, Group::Module, handler)
        .flags(flags)
        .categories(Categories::SEARCH)
        .reach(Reach::Index)
}

/// The index that a command names, if the caller may use it.
fn named<'c>(
    context: &'c mut WriteContext<'_>,
    name: &[u8],
) -> Result<Option<&'c Maintained>, SearchError> {
    if context.database != DATABASE {
        return Err(SearchError::OtherDatabase);
    }
    context.keyspace.observe_indexes();
    if context.caller.is_confined {
        return Err(SearchError::Denied);
    }
    Ok(context.keyspace.index(name))
}

/// The index that a command reads, complete and without anything that has expired.
fn searchable<'c>(
    context: &'c mut WriteContext<'_>,
    name: &[u8],
) -> Result<(ReadContext<'c>, &'c Maintained), SearchError> {
    named(context, name)?.ok_or(SearchError::NoSuchIndex)?;
    require_built(context.keyspace, name)?;
    expire_overdue(context, name)?;
    let context = context.looking();
    let index = context
        .keyspace
        .index(name)
        .ok_or(SearchError::NoSuchIndex)?;
    Ok((context, index))
}

/// A transaction or script cannot wait for a build, but may create and use an index of a small
/// database. Nothing checks `maxmemory` meanwhile, so an index that has yet to fit must be small too.
fn require_built(keyspace: &mut Keyspace, name: &[u8]) -> Result<(), SearchError> {
    let may_continue = |index: &Maintained| {
        index.build_position.is_some()
            && (!index.build.is_pending() || index.read_bytes < INLINE_BUILD_BYTES_MAX)
    };
    let is_small = keyspace.len(DATABASE) <= define::FIRST_KEYS_COUNT;
    while is_small && keyspace.index(name).is_some_and(may_continue) {
        keyspace.build_index(name, 1);
    }
    match keyspace.index(name) {
        Some(index) if index.build.has_failed() => Err(SearchError::BuildFailed),
        Some(index) if index.build_position.is_some() => Err(SearchError::Building),
        _ => Ok(()),
    }
}

/// Takes everything that has expired out of an index. The server has left only a few keys to do,
/// unless a script is the caller.
fn expire_overdue(context: &mut WriteContext<'_>, name: &[u8]) -> Result<(), SearchError> {
    let mut budget = Budget::new(context.keyspace.options.search);
    while context.keyspace.overdue_in_index(name).next().is_some() {
        budget.spend(EXPIRY_STEPS)?;
        context.expire_indexed(name);
    }
    Ok(())
}
