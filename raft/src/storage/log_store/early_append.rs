//! Entries that are in the log before openraft appends them.
//!
//! Where one node is the only member and leads, nothing about a proposal is open: the entry's term is the leader's, its index
//! the next one. So the core's thread gives it to the log itself, and its sync begins two hand-overs between threads earlier.
//! openraft hears of it later ([`Outbox`](crate::node::outbox::Outbox)), and appends what is there.
//!
//! Always holds: these entries are the log's end, and the next that openraft appends, in their order. If it means to append
//! anything else, or to vote for anyone, the node ends: the log holds what clients were told of, and a restart recovers it.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use openraft::storage::IOFlushed;

use super::{GROUP, LogStore, State, after, record_of};
use crate::types::{EntryPayload, LogEntry, LogId, Payload, TypeConfig};

/// See the module.
#[derive(Default)]
pub(super) struct EarlyAppends {
    /// Those that openraft has not appended yet, oldest first.
    entries: VecDeque<(LogId, Bytes)>,
    /// The index behind the last one that is durable.
    synced_end: u64,
    /// Whom to tell when the entry with this index is durable: openraft has appended it before.
    waiters: VecDeque<(u64, IOFlushed<TypeConfig>)>,
}

impl EarlyAppends {
    /// Whether the log has this entry already, which openraft appends.
    ///
    /// # Panics
    /// It has another one in this place.
    pub(super) fn take_matching(&mut self, entry: &LogEntry) -> bool {
        let Some((log_id, payload)) = self.entries.pop_front() else {
            return false;
        };
        // Not only equal bytes: the same.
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

    /// openraft wants to know when all up to `index` is durable. Gives `callback` back if that is so.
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

    /// All up to `index` is durable. Returns those who wait for that.
    pub(super) fn synced(&mut self, index: u64) -> Vec<IOFlushed<TypeConfig>> {
        // Not the highest so far: word of entries that were truncated since may have come last.
        self.synced_end = index.saturating_add(1);
        let count = self
            .waiters
            .partition_point(|(waits_for, _)| *waits_for <= index);
        self.waiters
            .drain(..count)
            .map(|(_, callback)| callback)
            .collect()
    }

    /// The log ends before `end`: whatever comes there next is not durable yet.
    pub(super) fn truncated(&mut self, end: u64) {
        self.synced_end = self.synced_end.min(end);
    }

    /// Fails if there are such entries: whoever votes or truncates now would not know of them.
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
    /// The index behind the last entry.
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
    /// Appends a proposal of the leader of `term`, if that is this node and it is the only member. The caller sees to it that
    /// openraft is given no other entry meanwhile, and this one next. False if nothing was appended.
    pub(crate) fn append_early(&self, term: u64, payload: &Bytes) -> bool {
        let mut state = self.lock();
        // Asked under the lock: a vote is looked at there, too, after the leadership has ended.
        if !self.leadership.is_single_node_leader(term) {
            return false;
        }
        let log_id = LogId::new(term.into(), state.end());
        let entry = LogEntry {
            log_id,
            payload: EntryPayload::Normal(Payload(payload.clone())),
        };
        let on_synced = self.on_synced(log_id.index, Some(payload.clone()), None);
        // If the log has failed, openraft's own append says so.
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
