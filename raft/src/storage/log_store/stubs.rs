//! Entries without their payloads, which openraft passes to the state machine.
//!
//! openraft collects a whole committed range before it applies any of it, and after a restart that
//! is the whole log. So it gets only what it looks at: the last entry, and those that this node
//! appended as leader, to which it attaches their responders. The state machine reads the real
//! entries in chunks.

use std::collections::VecDeque;

use crate::types::{EntryPayload, LogEntry, LogId};

/// The stubs of the entries that this node appended as leader and has not applied, oldest first.
#[derive(Default)]
pub(super) struct Stubs(VecDeque<LogEntry>);

impl Stubs {
    pub(super) fn push(&mut self, entry: &LogEntry) {
        self.0.push_back(match entry.payload {
            // The response to a membership change is built from the entry.
            EntryPayload::Membership(_) => entry.clone(),
            EntryPayload::Blank { .. } | EntryPayload::Normal(_) => stub(entry.log_id),
        });
    }

    /// Forgets the entries from index `end` on.
    pub(super) fn truncate(&mut self, end: u64) {
        self.0.retain(|entry| entry.log_id.index < end);
    }

    /// Takes the stubs for the range from `start` through `last`. A snapshot has replaced any
    /// earlier ones.
    pub(super) fn take(&mut self, start: u64, last: LogId) -> Vec<LogEntry> {
        let count = self.0.partition_point(|it| it.log_id.index <= last.index);
        let due = self.0.drain(..count).filter(|it| it.log_id.index >= start);
        let mut stubs: Vec<LogEntry> = due.collect();
        if stubs.last().is_none_or(|it| it.log_id != last) {
            stubs.push(stub(last));
        }
        stubs
    }
}

/// An entry of which only the id is used.
pub(super) const fn stub(log_id: LogId) -> LogEntry {
    let payload = EntryPayload::Blank { leader: 0 };
    LogEntry { log_id, payload }
}
