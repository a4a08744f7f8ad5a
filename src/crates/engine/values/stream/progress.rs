//! A consumer group's progress: its `entries-read` counter and its lag.
//!
//! Used by XREADGROUP and XINFO. The stream does not count the entries before an id. That number
//! follows from its counters unless a deleted entry is in the way, and is then unknown. The values
//! are those of Redis 8.8, except that the lag is never negative.

use holdfast_formats::rdb::StreamId;

use super::StreamValue;
use super::group::{COUNTER_MAX, Group};

impl StreamValue {
    /// The number of entries ever added up to and including `id`, if it is known.
    #[must_use]
    pub fn entries_read_at(&self, id: StreamId) -> Option<u64> {
        let added = self.entries_added();
        if added == 0 {
            return Some(0);
        }
        if self.is_empty() && id <= self.last_id() {
            return Some(added);
        }
        if id != StreamId::MIN && id < self.max_deleted_id() {
            return None;
        }
        if id >= self.last_id() {
            return (id == self.last_id()).then_some(added);
        }
        let before_first = added.saturating_sub(self.len());
        match id.cmp(&self.first_id()) {
            std::cmp::Ordering::Less if self.has_no_gaps() => Some(before_first),
            std::cmp::Ordering::Equal if self.has_no_gaps() => Some(before_first + 1),
            _ => None,
        }
    }

    /// The number of entries that a group has yet to read, if it is known.
    #[must_use]
    pub fn lag(&self, group: &Group) -> Option<i64> {
        let added = self.entries_added();
        let unread = if added == 0 || self.is_empty() {
            0
        } else if group.last_id < self.first_id() && self.has_no_gaps() {
            self.len()
        } else {
            let counted = group.entries_read;
            let read = counted
                .filter(|_| !self.has_deleted_from(group.last_id))
                .or_else(|| self.entries_read_at(group.last_id))?;
            // ENTRIESREAD and ENTRIESADDED can leave the counter above the number of entries.
            added.saturating_sub(read)
        };
        Some(i64::try_from(unread).unwrap_or(i64::MAX))
    }

    /// The group's counter after it has read `id`, its next entry.
    pub(super) fn entries_read_after(&self, group: &Group, id: StreamId) -> Option<u64> {
        // Incrementing is correct only if no entry after the last delivered one was removed.
        let skips_none = group.last_id >= self.first_id() && !self.has_deleted_from(group.last_id);
        let read = match group.entries_read.filter(|_| skips_none) {
            Some(read) => Some(read.saturating_add(1)),
            None if self.entries_added() > 0 => self.entries_read_at(id),
            None => group.entries_read,
        };
        read.map(|read| read.min(COUNTER_MAX))
    }

    /// Whether XDEL has removed no entry after the first one.
    fn has_no_gaps(&self) -> bool {
        self.max_deleted_id() == StreamId::MIN || self.max_deleted_id() < self.first_id()
    }

    /// Whether XDEL has removed an entry at or after `from`.
    fn has_deleted_from(&self, from: StreamId) -> bool {
        let deleted = self.max_deleted_id();
        !self.is_empty() && deleted != StreamId::MIN && from <= deleted
    }
}
