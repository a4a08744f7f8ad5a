//! `CommitTracker` decides which entries of a log are committed, in one pass over its records.
//!
//! A commit hint or a purge names a committed position. It may be written before the entry that it
//! names, and before the truncation of what was at that index. So it only counts where the log has
//! an entry of its term: by Raft's log matching property, that entry and all before it are the
//! committed ones.

use std::collections::VecDeque;

use holdfast_wal::{Entry, LogPosition, Record};

/// The entries from some index on, split into committed and pending ones.
#[derive(Debug, Default)]
pub(super) struct CommitTracker {
    /// Entries before this index are ignored.
    wanted_from: u64,
    /// Committed entries, in order. They may have gaps.
    committed: VecDeque<Entry>,
    /// Consecutive entries that may still be truncated.
    pending: VecDeque<Entry>,
    /// The highest position that is known to be committed.
    commit: Option<LogPosition>,
    /// The index of the log's last entry.
    last_index: Option<u64>,
    /// Whether records were lost since the last entry.
    is_interrupted: bool,
}

impl CommitTracker {
    pub(super) fn from_index(wanted_from: u64) -> Self {
        Self {
            wanted_from,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, record: Record) {
        match record {
            Record::Entry(entry) => self.append(entry),
            Record::TruncateAfter(kept) => {
                self.pending.retain(|entry| Some(entry.index) <= kept);
                self.last_index = self.last_index.min(kept);
            }
            Record::Purge(position) => self.purge(position),
            Record::CommittedHint(hint) => self.commit(position_in(&hint)),
            Record::Checkpoint(checkpoint) => {
                self.last_index = checkpoint.last_index;
                self.commit(checkpoint.committed_hint.as_deref().and_then(position_in));
                if let Some(position) = checkpoint.purged {
                    self.purge(position);
                }
            }
            Record::State(_) => {}
        }
    }

    /// Ignores the entries before `index` that are added from now on.
    pub(super) fn ignore_before(&mut self, index: u64) {
        self.wanted_from = self.wanted_from.max(index);
    }

    /// Notes that records are missing here. A truncation may have been among them.
    pub(super) const fn interrupt(&mut self) {
        self.is_interrupted = true;
    }

    /// Declares all entries committed, as they are on a single node.
    pub(super) fn commit_all(&mut self) {
        self.release(self.pending.len());
    }

    pub(super) fn peek_committed(&self) -> Option<&Entry> {
        self.committed.front()
    }

    pub(super) fn pop_committed(&mut self) -> Option<Entry> {
        self.committed.pop_front()
    }

    pub(super) fn take_pending(&mut self) -> Vec<Entry> {
        self.pending.drain(..).collect()
    }

    pub(super) fn first_pending(&self) -> Option<u64> {
        self.pending.front().map(|entry| entry.index)
    }

    pub(super) const fn last_index(&self) -> Option<u64> {
        self.last_index
    }

    pub(super) fn commit_index(&self) -> Option<u64> {
        self.commit.map(|position| position.index)
    }

    fn append(&mut self, entry: Entry) {
        let is_interrupted = std::mem::take(&mut self.is_interrupted);
        let is_predecessor = |last: &Entry| {
            last.index.checked_add(1) == Some(entry.index)
                && (!is_interrupted || last.term == entry.term)
        };
        if !self.pending.back().is_some_and(is_predecessor) {
            self.pending.clear();
        }
        self.last_index = Some(entry.index);
        if entry.index >= self.wanted_from {
            self.pending.push_back(entry);
            self.commit(self.commit);
        }
    }

    /// After a snapshot install, a purge also drops entries that were never committed.
    fn purge(&mut self, position: LogPosition) {
        self.commit(Some(position));
        self.pending.retain(|entry| entry.index > position.index);
        self.last_index = self.last_index.max(Some(position.index));
    }

    fn commit(&mut self, position: Option<LogPosition>) {
        self.commit = self.commit.max(position);
        let Some(position) = position else { return };
        let count = self
            .pending
            .partition_point(|entry| entry.index <= position.index);
        let last = count.checked_sub(1).and_then(|at| self.pending.get(at));
        if last.is_some_and(|last| last.term == position.term) {
            self.release(count);
        }
    }

    fn release(&mut self, count: usize) {
        self.committed.extend(self.pending.drain(..count));
        if let Some(last) = self.committed.back() {
            self.wanted_from = last.index.saturating_add(1);
        }
    }
}

/// A commit hint is a term and an index.
fn position_in(hint: &[u8]) -> Option<LogPosition> {
    let (term, rest) = hint.split_first_chunk()?;
    Some(LogPosition {
        term: u64::from_le_bytes(*term),
        index: u64::from_le_bytes(*rest.first_chunk()?),
    })
}

#[cfg(test)]
mod tests {
    use holdfast_wal::EntryKind;

    use super::*;

    /// Runs a script of entries (`e`), hints (`h`) and purges (`p`), each with `term.index`,
    /// truncations (`t`) and lost records (`?`). Returns the committed entries.
    fn committed(script: &str) -> String {
        let mut tracker = CommitTracker::from_index(1);
        for word in script.split(' ') {
            let (kind, position) = word.split_at(1);
            let (term, index) = position.split_once('.').unwrap_or(("0", "0"));
            let (term, index): (u64, u64) = (term.parse().unwrap(), index.parse().unwrap());
            let hint = [term.to_le_bytes(), index.to_le_bytes()].concat();
            match kind {
                "e" => tracker.add(Record::Entry(Entry {
                    index,
                    term,
                    kind: EntryKind(2),
                    payload: bytes::Bytes::new(),
                })),
                "h" => tracker.add(Record::CommittedHint(hint.into())),
                "p" => tracker.add(Record::Purge(LogPosition { index, term })),
                "t" => tracker.add(Record::TruncateAfter(Some(index))),
                _ => tracker.interrupt(),
            }
        }
        let entries = std::iter::from_fn(|| tracker.pop_committed());
        let names: Vec<_> = entries
            .map(|it| format!("{}.{}", it.term, it.index))
            .collect();
        names.join(" ")
    }

    #[test]
    fn only_entries_covered_by_a_committed_position_are_released() {
        for (script, want) in [
            ("e1.1 e1.2", ""),
            ("e1.1 e1.2 h1.1", "1.1"),
            ("e1.1 e2.2 h2.2", "1.1 2.2"),
            // The hint is ahead of the log.
            ("h1.2 e1.1 e1.2 e1.3", "1.1 1.2"),
            // The hint precedes the truncation of the entry at its index.
            ("e1.1 e1.2 h2.2 t0.1 e2.2", "1.1 2.2"),
            // A snapshot install drops entries that may never have committed.
            ("e1.1 h1.1 e1.2 p2.9 e2.10 h2.10", "1.1 2.10"),
            ("e1.1 e1.2 p1.9 e1.10", "1.1 1.2"),
            // Committed entries are written again after a restart.
            ("e1.1 e1.2 h1.2 t0.1 e1.2 e1.3 h1.3", "1.1 1.2 1.3"),
            // Lost records may have replaced the pending entries.
            ("e1.1 ? e2.2 h2.2", "2.2"),
            ("e1.1 ? e1.2 h1.2", "1.1 1.2"),
        ] {
            assert_eq!(committed(script), want, "{script}");
        }
    }
}
