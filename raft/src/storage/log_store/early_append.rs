//! Single-node early append: entries that are in the log before openraft appends them.
//!
//! When the leader is the only member, a proposal's term and index are already known. So the
//! server's thread appends it directly, and the sync starts two thread switches earlier. openraft
//! gets the proposal later, from the outbox, and its append finds the entry in place.
//!
//! Invariant: these entries are the end of the log, and they are the next ones that openraft
//! appends, in order. If openraft tries to append anything else, to vote or to truncate, the node
//! stops. The log still holds every acknowledged write, and a restart recovers it.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use openraft::storage::IOFlushed;

use super::{GROUP, LogStore, State, after, record_of};
use crate::types::{EntryPayload, LogEntry, LogId, Payload, TypeConfig};

/// The early appends that openraft has not caught up with, and their sync state.
#[derive(Default)]
pub(super) struct EarlyAppends {
    /// Entries that openraft has not appended yet, oldest first.
    entries: VecDeque<(LogId, Bytes)>,
    /// One past the last durable index.
    synced_end: u64,
    /// Callbacks of openraft appends that arrived before their entry was durable, by index.
    waiters: VecDeque<(u64, IOFlushed<TypeConfig>)>,
}

impl EarlyAppends {
    /// Matches an entry that openraft appends with the oldest early append. Returns true if the log
    /// has the entry already.
    ///
    /// # Panics
    /// The log has a different entry at this position.
    pub(super) fn take_matching(&mut self, entry: &LogEntry) -> bool {
        let Some((log_id, payload)) = self.entries.pop_front() else {
            return false;
        };
        // The same buffer, not merely equal bytes.
        let is_same =
            |bytes: &Bytes| bytes.as_ptr() == payload.as_ptr() && bytes.len() == payload.len();
        let is_it =
            matches!(&entry.payload, EntryPayload::Normal(Payload(bytes)) if is_same(bytes));
        assert!(
            log_id == entry.log_id && is_it,
            "{} is appended where the log holds {log_id}",
            entry.log_id
        );
        true
    }

    /// Holds `callback` until `index` is durable. Returns it if that is already the case.
    pub(super) fn wait_for_sync(
        &mut self,
        index: u64,
        callback: IOFlushed<TypeConfig>,
    ) -> Option<IOFlushed<TypeConfig>> {
        if index < self.synced_end {
            return Some(callback);
        }
        self.waiters.push_back((index, callback));
        None
    }

    /// Records that everything up to `index` is durable. Returns the callbacks that are now due.
    pub(super) fn synced(&mut self, index: u64) -> Vec<IOFlushed<TypeConfig>> {
        // Not the maximum: the previous sync may have covered entries that were since truncated.
        self.synced_end = index.saturating_add(1);
        let count = self
            .waiters
            .partition_point(|(waits_for, _)| *waits_for <= index);
        self.waiters
            .drain(..count)
            .map(|(_, callback)| callback)
            .collect()
    }

    /// Records a truncation at `end`. Entries appended from there on are not durable yet.
    pub(super) fn truncated(&mut self, end: u64) {
        self.synced_end = self.synced_end.min(end);
    }

    /// Fails if early appends are pending, because a vote or a truncation would ignore them.
    pub(super) fn ensure_none_pending(&self, action: &str) -> io::Result<()> {
        match self.entries.front() {
            None => Ok(()),
            Some((log_id, _)) => Err(io::Error::other(format!(
                "openraft wants to {action} before it has appended {log_id}, which the log holds"
            ))),
        }
    }
}

impl State {
    /// One past the last index, including early appends.
    pub(super) fn end(&self) -> u64 {
        after(
            self.early_appends
                .entries
                .back()
                .map(|(log_id, _)| *log_id)
                .or(self.last),
        )
    }
}

impl LogStore {
    /// Appends a proposal if this node is the leader in `term` and the only member. Returns false
    /// if nothing was appended.
    ///
    /// The caller must ensure that openraft gets this entry next, with no other entry in between.
    pub(crate) fn append_early(&self, term: u64, payload: &Bytes) -> bool {
        let mut state = self.lock();
        // Checked under the lock: `save_vote` ends leadership first, and then looks for early
        // appends under the same lock.
        if !self.leadership.is_single_node_leader(term) {
            return false;
        }
        // Clients are answered as soon as this entry is synced. That is safe only after this
        // leader's blank entry, which commits everything before it.
        assert!(
            state.last.is_some_and(|last| last.leader_id.term == term),
            "early append in term {term} after entry {:?}",
            state.last
        );
        let log_id = LogId::new(term.into(), state.end());
        let entry = LogEntry {
            log_id,
            payload: EntryPayload::Normal(Payload(payload.clone())),
        };
        let on_synced = self.on_synced(log_id.index, Some(payload.clone()), None);
        // If the log has failed, openraft's own append reports it.
        let is_appended = record_of(&entry)
            .is_ok_and(|record| self.wal.append(GROUP, vec![record], on_synced).is_ok());
        if is_appended {
            state
                .early_appends
                .entries
                .push_back((log_id, payload.clone()));
        }
        is_appended
    }
}
