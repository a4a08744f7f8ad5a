//! Keeps the indexes of the ledgers up to date, on every node: those of the journals, and the merged ones of the volumes.
//!
//! No answer depends on this task. Without it, a search indexes the journal itself, and reads each volume.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::time::Duration;

use holdfast_engine::ledger::inspect;
use holdfast_ledger::EntryReader;
use holdfast_ledger::volume::IndexName;
use tracing::warn;

use super::sizes::Walk;
use crate::node::core::{Core, Shared};
use crate::node::log_space;
use crate::platform::{allocator, clock, thread};
use crate::storage::volumes::indexes::Indexes;

/// The pause after a round through all ledgers.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// The pause after each few ledgers.
const STEP_PAUSE: Duration = Duration::from_millis(100);
/// How long nothing is merged after a round with an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// An index that no ledger has used for so long is removed. A replay of the log may come back to it before.
const UNUSED_TIME: Duration = Duration::from_secs(600);

/// Runs until the process exits.
pub(crate) async fn run(shared: Shared) {
    let (mut in_use, mut collected, mut failed) = (BTreeSet::new(), clock::now(), None);
    loop {
        clock::tick(ROUND_PAUSE).await;
        let is_resting = failed.is_some_and(|at| clock::elapsed(at) < RETRY_INTERVAL);
        let mut round = Round {
            may_merge: !is_resting && !log_space::is_tight(&shared.borrow()),
            ..Round::default()
        };
        let mut walk = Walk::default();
        loop {
            let readers = next_readers(&shared.borrow(), &mut walk);
            let Some(readers) = readers else {
                (collected, round.may_merge) = (clock::now(), false);
                break;
            };
            if !readers.is_empty() {
                let indexes = shared.borrow().group.volumes().indexes();
                round = thread::run_on_pool(move || round.step(readers, &indexes)).await;
            }
            if walk.is_at_start() {
                break;
            }
            tokio::time::sleep(STEP_PAUSE).await;
        }
        if let (None, Some(error)) = (failed, &round.error) {
            warn!(%error, "cannot merge the indexes of some volumes, so old ids take longer to find");
        }
        if round.may_merge {
            failed = round.error.map(|_| clock::now());
        }
        in_use.extend(round.in_use);
        if round.may_merge && clock::elapsed(collected) >= UNUSED_TIME {
            let indexes = shared.borrow().group.volumes().indexes();
            let in_use = std::mem::take(&mut in_use);
            thread::run_on_pool(move || indexes.keep_only(&in_use)).await;
            collected = clock::now();
        }
    }
}

/// `None` while the keyspace may lack ledgers.
fn next_readers(core: &Core, walk: &mut Walk) -> Option<Vec<EntryReader>> {
    if core.group.is_loading() || core.execution.scripts().is_busy() {
        return None;
    }
    let keyspace = core.group.keyspace();
    let ledgers = walk.next_few(keyspace).into_iter();
    let readers = ledgers.filter_map(|it| inspect(keyspace, it.0, &it.1, EntryReader::lazy).ok());
    let readers = readers.filter(EntryReader::needs_indexes).collect();
    // No reply depends on this.
    keyspace.observed.take_need();
    Some(readers)
}

/// One pass through all ledgers.
#[derive(Default)]
struct Round {
    may_merge: bool,
    error: Option<io::Error>,
    in_use: Vec<IndexName>,
}

impl Round {
    /// Blocks.
    fn step(mut self, readers: Vec<EntryReader>, indexes: &Indexes) -> Self {
        // A merge may take long, and must not keep old journals in memory meanwhile.
        let lists = Vec::from_iter(readers.into_iter().map(EntryReader::index_journal));
        for list in lists.iter().filter(|_| self.may_merge) {
            let merge = || list.merge(indexes, &|it| indexes.create(it));
            let (in_use, errors) = allocator::exempt(merge);
            self.in_use.extend(in_use);
            // A volume without a file is not written yet, or has an alarm of its own.
            let error = errors
                .into_iter()
                .find(|it| it.kind() != ErrorKind::NotFound);
            self.error = self.error.or(error);
        }
        self
    }
}
