//! Removes expired keys, hash fields and set members. Lazy and active expiry both log each removal as a
//! DEL, HDEL or SREM, so followers never expire anything by their own clock. "Field" stands for both
//! kinds of [`Subkey`] here.

use super::budget::Budget;
use super::{DatabaseIndex, Entry, Expiry, Key, Keyspace, Mode, Part};
use crate::changes::Op;
use crate::effects::Effects;
use crate::notify::NotifyClasses;
use crate::subkey::Subkey;
use crate::value::{Value, ValueRef};
use crate::values::hash::HashValue;
use crate::values::unordered::Unordered;

/// The maximum number of fields in one effect.
const FIELDS_IN_ONE_EFFECT_MAX: usize = 256;
/// A step ends after keys of this size, which search indexes and change streams may have to read.
const STEP_BYTES: usize = 32 << 10;
/// If notifications name the fields, a longer hash expires in steps even when all of them are due.
const ANNOUNCED_FIELDS_MAX: usize = 16_384;

impl Keyspace {
    /// Treats overdue keys and hash fields as present, until [`Self::resume_expiry`]. Another server's
    /// commands run this way, because a later one may extend a TTL. Relative TTLs and generated ids
    /// still use the clock.
    pub const fn pause_expiry(&mut self) {
        self.is_expiry_paused = true;
    }

    /// Ends [`Self::pause_expiry`].
    pub const fn resume_expiry(&mut self) {
        self.is_expiry_paused = false;
    }

    pub(crate) const fn is_expiry_paused(&self) -> bool {
        self.is_expiry_paused
    }

    /// The time that expiry times are compared with: the clock, or 0 while expiry is paused.
    pub(crate) const fn expiry_ms(&self) -> i64 {
        if self.is_expiry_paused {
            0
        } else {
            self.now_ms
        }
    }

    /// Removes the key if it has expired, or else its expired fields, and logs the
    /// removal. Returns whether the key had expired.
    #[inline]
    pub(crate) fn expire_if_due(
        &mut self,
        effects: &mut Effects,
        index: DatabaseIndex,
        key: Key<'_>,
    ) -> bool {
        // A database without TTLs needs no lookup.
        let is_due = self.mode == Mode::Execute
            && self.volatile_len(index) > 0
            && self
                .stored(index, key)
                .is_some_and(|entry| entry.is_expired(self.expiry_ms()));
        if is_due {
            self.expire(effects, index, key);
        } else {
            self.expire_fields_if_due(effects, index, key);
        }
        is_due
    }

    /// Removes an expired key and logs a DEL.
    pub(crate) fn expire(&mut self, effects: &mut Effects, index: DatabaseIndex, key: Key<'_>) {
        if self.remove_as(Op::Expired, index, key) {
            effects.push_expiry(index, &[b"DEL", key.bytes]);
            self.notice(index, NotifyClasses::EXPIRED, "expired", key.bytes);
            self.stats.expired += 1;
        }
    }

    /// Counts a key that was written with an expiry time in the past, as Redis 8.8 does.
    pub(crate) fn count_key_expired_on_write(&mut self) {
        self.stats.expired += u64::from(self.counts_expiry_on_write());
    }

    /// Like [`Self::count_key_expired_on_write`], for hash fields.
    pub(crate) fn count_fields_expired_on_write(&mut self, count: usize) {
        if self.counts_expiry_on_write() {
            self.stats.expired_fields += count as u64;
        }
    }

    fn counts_expiry_on_write(&self) -> bool {
        self.mode == Mode::Execute && self.compatibility().is_eight()
    }

    /// Removes up to `count_max` expired fields, earliest first, and the key if no field remains. A
    /// large, fully expired value is deleted at once, regardless of `count_max`. Returns the number
    /// of fields removed.
    pub fn expire_fields(
        &mut self,
        effects: &mut Effects,
        index: DatabaseIndex,
        key: Key<'_>,
        count_max: usize,
    ) -> usize {
        self.capture_as(Op::Expired, (index, key), |keyspace| {
            let (count, is_last) = keyspace.log_expired_fields(effects, index, key, count_max);
            if count == 0 {
                return 0;
            }
            if is_last {
                keyspace.remove(index, key);
                keyspace.notice(index, NotifyClasses::GENERIC, "del", key.bytes);
            }
            keyspace.mark_changed(index, key);
            count
        })
    }

    /// If every field of the hash has expired, removes the fields but keeps the key and its TTL.
    /// Returns whether it did. The effects delete the key, so the caller must either remove the
    /// empty hash or log both its new fields and its TTL.
    pub(crate) fn empty_expired_hash(
        &mut self,
        effects: &mut Effects,
        index: DatabaseIndex,
        key: Key<'_>,
    ) -> bool {
        let is_all_due = |entry: &Entry| {
            !entry.is_expired(self.expiry_ms())
                && matches!(entry.value(), ValueRef::Hash(hash) if hash.ttls().are_all_due(self.expiry_ms()))
        };
        let applies = self.mode == Mode::Execute
            && self.may_have_due_fields(index)
            && self.stored(index, key).is_some_and(is_all_due);
        if applies {
            self.capture_as(Op::Expired, (index, key), |keyspace| {
                keyspace.log_expired_fields(effects, index, key, usize::MAX);
                let empty = Value::Hash(HashValue::new());
                keyspace.put(index, key, empty.into(), Expiry::Keep);
                keyspace.mark_changed(index, key);
            });
        }
        applies
    }

    /// Logs and announces the expiry of up to `count_max` fields. Returns their number and whether
    /// they were the last. If so, the caller discards the value; otherwise they are removed here.
    fn log_expired_fields(
        &mut self,
        effects: &mut Effects,
        index: DatabaseIndex,
        key: Key<'_>,
        count_max: usize,
    ) -> (usize, bool) {
        let value = self.stored(index, key).map(Entry::value);
        let Some((subkey, items)) = value.and_then(|it| Subkey::of(it).zip(Unordered::of(it)))
        else {
            return (0, false);
        };
        let (len, names_fields) = (items.len(), self.notices_fields(subkey));
        let goes_whole = len > FIELDS_IN_ONE_EFFECT_MAX
            && items.ttls().are_all_due(self.expiry_ms())
            && (!names_fields || len <= count_max.max(ANNOUNCED_FIELDS_MAX));
        let mut names = Vec::new();
        if goes_whole {
            effects.push_expiry(index, &[b"DEL", key.bytes]);
            if names_fields {
                items.for_each(&mut |item| names.push(Box::from(*item.name())));
            }
        } else {
            names = self.take_due_fields(index, key, count_max);
            for part in names.chunks(FIELDS_IN_ONE_EFFECT_MAX) {
                let mut command = vec![subkey.words().remove.0, key.bytes];
                command.extend(part.iter().map(|name| &**name));
                effects.push_expiry(index, &command);
            }
        }
        let count = if goes_whole { len } else { names.len() };
        if count > 0 {
            self.stats.expired_fields += count as u64;
            let event = (subkey, subkey.words().expired_event);
            self.notice_fields(index, event, key.bytes, names);
        }
        (count, count == len)
    }

    /// Removes expired fields, and returns their names.
    fn take_due_fields(
        &mut self,
        index: DatabaseIndex,
        key: Key<'_>,
        count_max: usize,
    ) -> Vec<Box<[u8]>> {
        let now_ms = self.expiry_ms();
        let entry = self.part_mut(index, key, Part::DueFields { now_ms, count_max });
        let names =
            entry.and_then(|entry| entry.edit_expiring(|it| it.take_due(now_ms, count_max)));
        self.note_field_deadlines(index, key);
        names.unwrap_or_default()
    }

    /// Whether any key in this database may have an expired field. Needs no key lookup.
    #[inline]
    #[must_use]
    pub fn may_have_due_fields(&self, index: DatabaseIndex) -> bool {
        self.database(index).may_have_due_fields(self.expiry_ms())
    }

    /// Whether the key has not expired, and has more than `count` expired fields.
    #[must_use]
    pub fn has_more_due_fields_than(
        &self,
        index: DatabaseIndex,
        key: Key<'_>,
        count: usize,
    ) -> bool {
        let entry = self.stored(index, key);
        let value = entry
            .filter(|entry| !entry.is_expired(self.expiry_ms()))
            .map(Entry::value);
        value.is_some_and(|it| it.ttls().due_count(self.expiry_ms(), count + 1) > count)
    }

    /// Removes all expired fields of a key.
    fn expire_fields_if_due(&mut self, effects: &mut Effects, index: DatabaseIndex, key: Key<'_>) {
        if self.mode == Mode::Execute
            && self.may_have_due_fields(index)
            && let Some(entry) = self.stored(index, key)
            && self.has_due_fields(entry)
        {
            self.expire_fields(effects, index, key, usize::MAX);
        }
    }

    /// Removes up to `count_max` expired keys and fields, and returns their number. A result below
    /// `count_max` means that none remain.
    ///
    /// Each database has a key queue and a field queue, ordered by expiry time. Calls visit the
    /// queues round-robin, so that a long queue cannot starve the others.
    pub fn expire_due(&mut self, effects: &mut Effects, count_max: usize) -> usize {
        let mut budget = Budget {
            count: count_max,
            bytes: usize::MAX,
        };
        self.expire_within(effects, &mut budget);
        count_max - budget.count
    }

    /// Like [`Self::expire_due`], but stops early after large keys. `None` if none remain.
    pub fn expire_step(&mut self, effects: &mut Effects, count_max: usize) -> Option<usize> {
        let mut budget = Budget {
            count: count_max,
            bytes: STEP_BYTES,
        };
        self.expire_within(effects, &mut budget);
        budget.is_spent().then(|| count_max - budget.count)
    }

    fn expire_within(&mut self, effects: &mut Effects, budget: &mut Budget) {
        let databases_count = self.served_databases_count();
        let (Queue::Keys(next) | Queue::Fields(next)) = self.next_to_expire;
        if next.0 >= databases_count {
            self.next_to_expire = Queue::FIRST;
        }
        for _ in 0..2 * u64::from(databases_count) {
            if budget.is_spent() {
                break;
            }
            let queue = self.next_to_expire;
            self.next_to_expire = queue.next(databases_count);
            match queue {
                Queue::Keys(index) => self.expire_due_keys(effects, index, budget),
                Queue::Fields(index) => self.expire_due_fields(effects, index, budget),
            }
        }
        if !budget.is_spent() {
            self.next_to_expire = Queue::FIRST;
        }
        self.update_indexes();
    }

    fn expire_due_keys(
        &mut self,
        effects: &mut Effects,
        index: DatabaseIndex,
        budget: &mut Budget,
    ) {
        while !budget.is_spent()
            && let Some(entry) = self.first_to_expire(index)
            && entry.is_expired(self.expiry_ms())
        {
            budget.spend(1, entry.budget_bytes());
            let name = Box::<[u8]>::from(entry.key());
            self.expire(effects, index, self.key(&name));
        }
    }

    fn expire_due_fields(
        &mut self,
        effects: &mut Effects,
        index: DatabaseIndex,
        budget: &mut Budget,
    ) {
        while !budget.is_spent()
            && let Some(entry) = self.database(index).first_with_due_fields(self.expiry_ms())
        {
            let (name, bytes) = (Box::<[u8]>::from(entry.key()), entry.budget_bytes());
            // This also reindexes a key whose indexed time was too early.
            let fields = self.expire_fields(effects, index, self.key(&name), budget.count);
            budget.spend(fields.max(1), bytes);
        }
    }
}

/// One of the two expiry queues of a database.
#[derive(Clone, Copy, Debug)]
pub(super) enum Queue {
    Keys(DatabaseIndex),
    Fields(DatabaseIndex),
}

impl Queue {
    pub(super) const FIRST: Self = Self::Keys(DatabaseIndex(0));

    const fn next(self, databases_count: u32) -> Self {
        match self {
            Self::Keys(index) => Self::Fields(index),
            Self::Fields(index) => Self::Keys(DatabaseIndex((index.0 + 1) % databases_count)),
        }
    }
}
