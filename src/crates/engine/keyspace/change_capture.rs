//! Reports the leader's changes to [`crate::changes`]. Without a rule, each hook is one branch.

use holdfast_formats::rdb::StreamId;

use super::{DatabaseIndex, Entry, Key, Keyspace, Mode, Part};
use crate::changes::Op;
use crate::values::stream::StreamValue;

impl Keyspace {
    /// Whether [`crate::changes::append_entries`] has work to do.
    #[inline]
    pub const fn has_pending_changes(&self) -> bool {
        !self.pending_changes.is_empty()
    }

    /// About how many bytes the entries of the pending changes will add to the open batch.
    pub const fn pending_changes_bytes(&self) -> usize {
        self.pending_changes.bytes()
    }

    /// About how many bytes the entries for deleting a key would add to the open batch.
    pub fn deletion_entries_bytes(&self, index: DatabaseIndex, entry: &Entry) -> usize {
        let bytes_max = self.options.changes.value_bytes_max;
        let demand = self.change_rules.demand(index, entry.key(), bytes_max);
        demand.map_or(0, |demand| demand.deletion_bytes(entry))
    }

    /// The same for a write that adds `added_bytes` to a key's value.
    pub fn write_entries_bytes(
        &self,
        index: DatabaseIndex,
        key: &[u8],
        added_bytes: usize,
    ) -> usize {
        let bytes_max = self.options.changes.value_bytes_max;
        let demand = self.change_rules.demand(index, key, bytes_max);
        demand.map_or(0, |it| {
            it.write_bytes(key, self.stored(index, self.key(key)), added_bytes)
        })
    }

    /// Whether the log has room for the entry of an expiry that could also wait.
    pub(crate) fn has_room_for_expiry(&self) -> bool {
        let bytes_max = self.options.expiry_entries_bytes_max;
        bytes_max.is_none_or(|max| self.pending_changes_bytes() < max)
    }

    /// Names the user of the command that has just run, also inside a transaction or script.
    pub fn attribute_changes(&mut self, user: Option<&[u8]>) {
        self.pending_changes.end_command(user);
    }

    /// Forgets the pending changes, because their effects are dropped.
    pub fn discard_pending_changes(&mut self) {
        self.pending_changes.clear();
    }

    /// Whether there is a key other than the streams of rules, which no flush removes for long.
    pub fn has_client_keys(&self) -> bool {
        self.keys_count() > self.change_rules.streams().count() as u64
    }

    /// Notes the state of a captured key that may be about to change.
    pub(super) fn note_change(&mut self, index: DatabaseIndex, key: Key<'_>, part: &Part<'_, '_>) {
        let bytes_max = self.options.changes.value_bytes_max;
        if self.mode == Mode::Execute
            && let Some(demand) = self.change_rules.demand(index, key.bytes, bytes_max)
            // Dropping an outdated copy of another shard's key does not change that key.
            && self.slots.as_ref().is_none_or(|map| map.owns(key.place.slot))
        {
            let (expiry_ms, pending) = (self.expiry_ms(), &mut self.pending_changes);
            let at = pending.find(index, key).unwrap_or_else(|| {
                let found = self.databases[index.0 as usize].find(key);
                pending.open((index, key), found, demand, expiry_ms)
            });
            pending.prepare(at, part);
        }
    }

    /// Confirms that a noted key has changed.
    #[inline]
    pub(super) fn confirm_change(&mut self, index: DatabaseIndex, key: Key<'_>) {
        if self.has_pending_changes()
            && let Some(at) = self.pending_changes.find(index, key)
        {
            let found = self.databases[index.0 as usize].find(key);
            self.pending_changes.confirm(at, found);
        }
    }

    /// Removes an expired or evicted key and marks it as changed. Returns whether it existed.
    pub(super) fn remove_as(&mut self, cause: Op, index: DatabaseIndex, key: Key<'_>) -> bool {
        self.capture_as(cause, (index, key), |keyspace| {
            let existed = keyspace.remove(index, key);
            if existed {
                keyspace.mark_changed(index, key);
            }
            existed
        })
    }

    /// Runs an expiry or an eviction, whose entry is separate from that of any command.
    pub(super) fn capture_as<R>(
        &mut self,
        cause: Op,
        (index, key): (DatabaseIndex, Key<'_>),
        change: impl FnOnce(&mut Self) -> R,
    ) -> R {
        self.close_change(index, key, None);
        let result = change(self);
        self.close_change(index, key, Some(cause));
        result
    }

    fn close_change(&mut self, index: DatabaseIndex, key: Key<'_>, cause: Option<Op>) {
        if self.has_pending_changes()
            && let Some(at) = self.pending_changes.find(index, key)
        {
            let found = self.databases[index.0 as usize].find(key);
            self.pending_changes.close(at, found, cause);
        }
    }

    /// Notes that a database is about to be flushed.
    pub(super) fn capture_flush(&mut self, index: DatabaseIndex) {
        let rules = self.change_rules.iter().filter(|it| it.database == index);
        let last_ids = rules.map(|rule| {
            rule.stream_in(self)
                .map_or(StreamId::MIN, StreamValue::last_id)
        });
        if let Some(last_id) = last_ids.max().filter(|_| self.mode == Mode::Execute) {
            self.pending_changes.flush(index, last_id);
        }
    }
}
