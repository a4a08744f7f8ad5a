//! The size of each ledger, for the status page and the metrics. A round looks at a few ledgers for each report.

use std::cmp::Reverse;

use holdfast_engine::Keyspace;
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::ledger::{inspect, keys_of};
use holdfast_http::report::Ledger;
use holdfast_ledger::Summary;
use holdfast_ledger::volume::Volume;

use crate::raft_group::RaftGroup;

const LEDGERS_PER_STEP: usize = 32;
/// The steps without work after a round, because a ledger takes time for each of its volumes.
const PAUSE_STEPS_COUNT: u32 = 9;
/// Bounds the series of the metrics.
const SHOWN_COUNT_MAX: usize = 100;

/// The results of the last round, and the progress of the current one.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Those with a consumer that holds entries back, and then the largest.
    pub(crate) shown: Vec<Ledger>,
    found: Vec<Ledger>,
    walk: Walk,
    pause_steps_count: u32,
}

impl Survey {
    pub(crate) fn step(&mut self, group: &RaftGroup) {
        if self.pause_steps_count > 0 {
            self.pause_steps_count -= 1;
            return;
        }
        let keyspace = group.keyspace();
        let next = self.walk.next_few(keyspace);
        let measured = next.iter().filter_map(|it| measure(group, it.0, &it.1));
        self.found.extend(measured);
        // No reply depends on this.
        keyspace.observed.take_need();
        let rank = |it: &Ledger| Reverse((it.holding_group.is_some(), it.entries_count));
        self.found.sort_by_key(rank);
        self.found.truncate(SHOWN_COUNT_MAX);
        if self.walk.is_at_start() {
            self.shown = std::mem::take(&mut self.found);
            self.pause_steps_count = PAUSE_STEPS_COUNT;
        }
    }
}

/// Goes through the ledgers of all databases, again and again. It has the last one that it has given.
#[derive(Debug, Default)]
pub(super) struct Walk(Option<(DatabaseIndex, Box<[u8]>)>);

impl Walk {
    pub(super) fn next_few(&mut self, keyspace: &Keyspace) -> Vec<(DatabaseIndex, Box<[u8]>)> {
        let (first, after) = self.0.take().unwrap_or_default();
        let databases = (first.0..keyspace.served_databases_count()).map(DatabaseIndex);
        let names = databases.flat_map(|database| {
            let after: &[u8] = if database == first { &after } else { b"" };
            let names = keyspace.ledger_names(database, after);
            names.map(move |name| (database, Box::<[u8]>::from(name)))
        });
        let next: Vec<_> = names.take(LEDGERS_PER_STEP).collect();
        self.0 = next.get(LEDGERS_PER_STEP - 1).cloned();
        next
    }

    pub(super) const fn is_at_start(&self) -> bool {
        self.0.is_none()
    }
}

fn measure(group: &RaftGroup, database: DatabaseIndex, name: &[u8]) -> Option<Ledger> {
    let keyspace = group.keyspace();
    let summary = inspect(keyspace, database, name, Summary::of).ok()?;
    Some(Ledger {
        name: name.escape_ascii().to_string(),
        database: database.0,
        entries_count: summary.entries_count,
        missing_count: summary.missing_count,
        memory_bytes: memory_of(keyspace, database, name) as u64,
        disk_bytes: group
            .volumes()
            .bytes_of(summary.volumes.iter().map(Volume::name)),
        holding_group: summary
            .holding_group
            .map(|it| it.escape_ascii().to_string()),
    })
}

/// What the keys of a ledger take.
pub(super) fn memory_of(keyspace: &Keyspace, database: DatabaseIndex, name: &[u8]) -> usize {
    let keys = keys_of(name).into_iter().flatten();
    let stored = keys.filter_map(|it| keyspace.stored(database, keyspace.key(&it)));
    stored.map(Entry::allocated_bytes).sum()
}
