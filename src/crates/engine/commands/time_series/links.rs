//! The series that a command reaches through compaction rules without naming them.
//!
//! The server checks the user's permission for these keys, and the handler refuses the whole
//! command if one is denied. Skipping only the denied destination is not an option: followers
//! replay the command without a user, and would write it.

use crate::args::Args;
use crate::command::{KeyAccess, KeySpec, LinkFinder, LinkedKey};
use crate::context::ReadContext;
use crate::error::{CommandError, TimeSeriesError};
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::value::Collection;
use crate::values::time_series::TimeSeries;

const READS: KeyAccess = KeySpec::READ.access;
const WRITES: KeyAccess = KeySpec::CHANGE.access;

/// Refuses a confined caller if the command line reaches a linked series.
pub(crate) fn check(
    context: &ReadContext<'_>,
    args: &Args<'_>,
    find: LinkFinder,
) -> Result<(), CommandError> {
    let is_denied = context.caller.is_confined
        && !find(context.keyspace, context.database, args.all()).is_empty();
    if is_denied {
        return Err(TimeSeriesError::LinkNotAllowed.into());
    }
    Ok(())
}

/// For commands that change the samples of their key: its destinations are written.
pub(super) fn of_change(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    words: &[&[u8]],
) -> Vec<LinkedKey> {
    let links = Links { keyspace, database };
    let key = words.get(1);
    key.map_or_else(Vec::new, |key| links.destinations(key))
}

/// For TS.MADD: the destinations of each key are written.
pub(super) fn of_madd(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    words: &[&[u8]],
) -> Vec<LinkedKey> {
    let links = Links { keyspace, database };
    let keys = words.iter().skip(1).step_by(3);
    keys.flat_map(|key| links.destinations(key)).collect()
}

/// For reads: LATEST reads the open bucket, which is stored in the source.
pub(super) fn of_read(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    words: &[&[u8]],
) -> Vec<LinkedKey> {
    let mut options = words.iter().skip(2);
    let is_latest = options.any(|word| word.eq_ignore_ascii_case(b"LATEST"));
    let key = words.get(1).filter(|_| is_latest);
    let source = key.and_then(|key| Links { keyspace, database }.source(key, READS));
    source.into_iter().collect()
}

/// For RENAME: the new name is written to the source and to the destinations.
pub(crate) fn of_rename(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    words: &[&[u8]],
) -> Vec<LinkedKey> {
    let Some(key) = words.get(1) else {
        return Vec::new();
    };
    let links = Links { keyspace, database };
    let mut linked = links.destinations(key);
    linked.extend(links.source(key, WRITES));
    linked
}

/// Looks up the links in one database. A link counts only if both series name each other.
#[derive(Clone, Copy)]
struct Links<'a> {
    keyspace: &'a Keyspace,
    database: DatabaseIndex,
}

impl<'a> Links<'a> {
    fn destinations(self, name: &[u8]) -> Vec<LinkedKey> {
        let rules = self.series(name).into_iter().flat_map(TimeSeries::rules);
        let live = rules.filter(|rule| {
            let destination = self.series(&rule.destination);
            destination.is_some_and(|series| series.source.as_deref() == Some(name))
        });
        let linked = live.map(|rule| LinkedKey {
            name: rule.destination.clone(),
            access: WRITES,
        });
        linked.collect()
    }

    fn source(self, name: &[u8], access: KeyAccess) -> Option<LinkedKey> {
        let source = self.series(name)?.source.as_deref()?;
        self.series(source)?.makes(name).then(|| LinkedKey {
            name: source.into(),
            access,
        })
    }

    fn series(self, name: &[u8]) -> Option<&'a TimeSeries> {
        let entry = self.keyspace.peek(self.database, self.keyspace.key(name))?;
        TimeSeries::of(entry.value())
    }
}
