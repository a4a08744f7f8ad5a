//! The alarm for broken ledgers. The leader looks at a few ledgers on each cron tick, and any node learns of
//! one when it answers `BROKEN`.

use std::collections::BTreeSet;
use std::ops::Bound;

use holdfast_engine::command::Categories;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::{CommandError, ledger};
use tracing::{error, info};

use crate::client::registry::Registered;
use crate::node::core::Core;
use crate::node::features::is_data_partial;

/// How many ledgers one cron tick looks at. That takes a few tenths of a millisecond.
const CHECKED_PER_TICK: usize = 128;

/// A ledger's database and name.
type Name = (DatabaseIndex, Box<[u8]>);

/// The ledgers for which the alarm is raised.
#[derive(Debug, Default)]
pub(crate) struct BrokenLedgers {
    names: BTreeSet<Name>,
    /// The last ledger that the current round has looked at.
    cursor: Name,
}

impl BrokenLedgers {
    pub(crate) fn count(&self) -> usize {
        self.names.len()
    }
}

/// Looks at the next ledgers. Called on each cron tick.
pub(crate) fn check_some(core: &mut Core) {
    if is_data_partial(core) {
        return;
    }
    let (keyspace, broken) = (core.group.keyspace(), &core.features.ledgers.broken);
    let (first, after) = &broken.cursor;
    let databases = (first.0..keyspace.served_databases_count()).map(DatabaseIndex);
    // A follower cannot know whether an import has brought only a part of a ledger so far.
    let databases = databases.take_while(|_| core.group.is_leading());
    let stored = databases.flat_map(|database| {
        let after: &[u8] = if database == *first { after } else { b"" };
        let names = keyspace.ledger_names(database, after);
        names.map(move |name| (database, Box::from(name)))
    });
    let later = (Bound::Excluded(&broken.cursor), Bound::Unbounded);
    let alarmed = broken.names.range::<Name, _>(later).take(CHECKED_PER_TICK);
    let next: BTreeSet<Name> = stored
        .take(CHECKED_PER_TICK)
        .chain(alarmed.cloned())
        .collect();
    let cursor = next.iter().nth(CHECKED_PER_TICK - 1).cloned();
    core.features.ledgers.broken.cursor = cursor.unwrap_or_default();
    for name in next.into_iter().take(CHECKED_PER_TICK) {
        check(core, name);
    }
}

/// Raises the alarm if a command has failed with `BROKEN`.
#[cold]
pub(crate) fn on_error(
    core: &mut Core,
    database: DatabaseIndex,
    (command, arguments): (&Registered, &[&[u8]]),
    error: &CommandError,
) {
    // The error of LEDGER.RESTORE is about the staged keys.
    if !command.spec.categories.has(Categories::LEDGER) || is_data_partial(core) {
        return;
    }
    let (text, name) = (error.to_string(), arguments[1]);
    if !text.starts_with("BROKEN ") {
        return;
    }
    if ledger::damage(core.group.keyspace(), database, name).is_none() {
        let problem = "a call has met a record that was edited by another command";
        let keyspace = core.group.keyspace_mut();
        keyspace.note_ledger_damage(database, name, problem);
    }
    check(core, (database, name.into()));
}

fn check(core: &mut Core, name: Name) {
    let (keyspace, database) = (core.group.keyspace(), name.0.0);
    let is_served = database < keyspace.served_databases_count();
    let problem = is_served.then(|| ledger::damage(keyspace, name.0, &name.1));
    // No reply depends on this.
    keyspace.observed.take_need();
    let names = &mut core.features.ledgers.broken.names;
    let ledger = name.1.escape_ascii();
    match problem.flatten() {
        Some(problem) if !names.contains(&name) => {
            error!(
                %ledger,
                database,
                "ALARM: a ledger is broken, and its calls fail: {problem}; see docs/ledger-operations.md#broken"
            );
            names.insert(name);
        }
        None if names.remove(&name) => info!(%ledger, database, "a ledger is no longer broken"),
        _ => {}
    }
}
