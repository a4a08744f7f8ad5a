//! Truncates and purges the log: for openraft, and at startup when the snapshot is ahead of the
//! log.

use std::io;

use holdfast_wal::LogPosition;

use super::{GROUP, LogStore, after};
use crate::types::LogId;

impl LogStore {
    /// Drops the entries after `last`, or all entries if it is `None`.
    pub(super) fn truncate_suffix(&self, last: Option<LogId>) -> Result<(), io::Error> {
        self.wal
            .truncate_after(GROUP, last.map(|last| last.index))
            .map_err(io::Error::other)?;
        let mut state = self.lock();
        if after(last) < after(state.last) {
            state.last = last.max(state.purged);
        }
        let kept = after(last);
        state.early_appends.truncated(kept);
        state.stubs.truncate(kept);
        state
            .record
            .memberships
            .retain(|position| position.index < kept);
        Ok(())
    }

    /// Drops all entries and continues the log after `last`, which is not in the log. Entries that
    /// may be uncommitted are truncated first, so that the archive does not record them as history.
    pub(crate) fn reset_to(&self, last: LogId) -> Result<(), io::Error> {
        let committed = self.hinted_commit().filter(|it| it.index < last.index);
        let (_, purged) = self.ends();
        self.truncate_suffix(committed.max(purged))?;
        self.purge_through(last)
    }

    /// The term of an entry, if the log has it.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        let (start, end) = self.bounds_of(&(index..=index));
        self.wal.term_at(GROUP, index).filter(|_| start < end)
    }

    /// Drops all entries up to `upto`, which need not be in the log. The log continues after it.
    pub(crate) fn purge_through(&self, upto: LogId) -> Result<(), io::Error> {
        // The log ignores a lower purge, so this store would offer entries that are gone.
        let (_, purged) = self.ends();
        assert!(
            after(purged) <= after(Some(upto)),
            "purging through {upto}, but the log was already purged through {purged:?}"
        );
        let position = LogPosition {
            index: upto.index,
            term: upto.leader_id.term,
        };
        self.wal.purge(GROUP, position).map_err(io::Error::other)?;
        let mut state = self.lock();
        state.purged = Some(upto);
        state.first = after(state.purged);
        if after(state.last) <= upto.index {
            state.last = Some(upto);
        }
        Ok(())
    }
}
