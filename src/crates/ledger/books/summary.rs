//! The size of a ledger, for monitoring.

use crate::books::Books;
use crate::books::entries::AllEntries;
use crate::error::LedgerError;
use crate::format::volume::Volume;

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
    /// It fails if the ledger is broken.
    pub fn of(books: &Books<'_>) -> Result<Self, LedgerError> {
        let (journal, entries) = (
            books.journal.ok_or(LedgerError::NoLedger)?,
            AllEntries::of(books)?,
        );
        let (last, entries_count) = journal.end();
        let is_held = books.head.journal.bytes > books.limits().journal_bytes
            && entries.due_to_close().is_none();
        let group = journal
            .first_unacknowledged()
            .filter(|it| is_held && it.1 <= last);
        Ok(Self {
            entries_count,
            missing_count: entries.missing_count(),
            journal_bytes: journal.memory_bytes(),
            volumes: entries.volumes().flatten().collect(),
            holding_group: group.map(|it| it.0.to_vec()),
        })
    }
}
