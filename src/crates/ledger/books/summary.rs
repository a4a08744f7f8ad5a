//! The size of a ledger, for monitoring.

use super::books::Books;
use super::closing;
use super::history::History;
use super::volume::{self, Volume};
use crate::context::{Caller, ReadContext};
use crate::keyspace::{DatabaseIndex, Keyspace};

/// Where a ledger's entries are.
#[derive(Debug)]
pub struct Summary {
    /// All that it has ever had.
    pub entries_count: u64,
    /// Those in neither its journal nor a volume.
    pub missing_count: u64,
    /// The memory of its journal.
    pub journal_bytes: usize,
    /// Oldest first.
    pub volumes: Vec<Volume>,
    /// The consumer group that keeps its journal above `holdfast-ledger-journal-bytes`.
    pub holding_group: Option<Vec<u8>>,
}

impl Summary {
    /// `None` if there is no such ledger, or it is broken.
    #[must_use]
    pub fn of(keyspace: &Keyspace, database: DatabaseIndex, name: &[u8]) -> Option<Self> {
        let context = ReadContext {
            keyspace,
            database,
            caller: Caller::default(),
        };
        let books = Books::open(&context, name);
        // No command is running, so the next one would remove what has expired.
        drop(keyspace.observed.take_unseen());
        let books = books.ok()?;
        let journal = books.journal?;
        let is_held = books.head.journal.bytes > books.limits().journal_bytes
            && closing::due(&books).is_none();
        let group = closing::first_unacknowledged(journal)
            .filter(|it| is_held && it.1 <= journal.last_id());
        Some(Self {
            entries_count: journal.entries_added(),
            missing_count: History::of(&books).ok()?.missing_count(),
            journal_bytes: journal.allocated_bytes(),
            volumes: volume::of_ledger(keyspace, database, name),
            holding_group: group.map(|it| it.0.to_vec()),
        })
    }
}
