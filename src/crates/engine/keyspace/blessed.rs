//! The keys that BLESS protects from eviction. The mark is a bit of the entry, so it stays when the
//! value is replaced, and goes with the key.

use super::counts::SlotCounts;
use super::{DatabaseIndex, Entry, Key, Keyspace, Part};

/// Counts the blessed keys of a database.
#[derive(Debug, Default)]
pub(super) struct Blessed {
    pub(super) len: usize,
    /// Those without a TTL, once there has been one. The others have an expiry index apart.
    pub(super) lasting: Option<Box<SlotCounts>>,
}

impl Blessed {
    pub(super) fn lasting_len(&self) -> usize {
        self.lasting.as_deref().map_or(0, SlotCounts::total)
    }

    #[inline]
    pub(super) fn add(&mut self, slot: u16, entry: &Entry) {
        if entry.is_blessed() {
            self.len += 1;
            if entry.expires_at_ms().is_none() {
                self.lasting.get_or_insert_default().increase(slot);
            }
        }
    }

    #[inline]
    pub(super) fn subtract(&mut self, slot: u16, entry: &Entry) {
        if entry.is_blessed() {
            self.len -= 1;
            if entry.expires_at_ms().is_none() {
                self.lasting.get_or_insert_default().decrease(slot);
            }
        }
    }

    /// Notes that a blessed key has gained or lost a TTL.
    pub(super) fn note_ttl(&mut self, slot: u16, expires_at_ms: Option<i64>) {
        let lasting = self.lasting.get_or_insert_default();
        match expires_at_ms {
            Some(_) => lasting.decrease(slot),
            None => lasting.increase(slot),
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.len += other.len;
        if let Some(lasting) = other.lasting {
            self.lasting.get_or_insert_default().add(&lasting);
        }
    }
}

impl Keyspace {
    /// The number of blessed keys in a database.
    pub fn blessed_len(&self, index: DatabaseIndex) -> usize {
        self.database(index).blessed.len
    }

    /// Whether the key is stored and blessed.
    pub(crate) fn is_blessed(&self, index: DatabaseIndex, key: Key<'_>) -> bool {
        self.blessed_len(index) > 0 && self.stored(index, key).is_some_and(Entry::is_blessed)
    }

    /// Blesses a key, which must exist, or ends that. Returns whether this changes it.
    pub(crate) fn set_blessed(
        &mut self,
        index: DatabaseIndex,
        key: Key<'_>,
        is_blessed: bool,
    ) -> bool {
        let changes = self.is_blessed(index, key) != is_blessed;
        if changes {
            self.before_change(index, key, Part::Ttl);
            self.database_mut(index).toggle_blessing(key);
        }
        changes
    }
}
