//! Keys that are watched (WATCH) or that blocked commands wait for.
//!
//! Registrations are reference-counted. Every change to a registered key is recorded, so that the
//! server can fail transactions and wake sessions after the command. When no key is registered, a
//! change costs one comparison.

use hashbrown::HashMap;
use siphasher::sip::SipHasher13;

use super::{DatabaseIndex, Entry};

type Place = (DatabaseIndex, Box<[u8]>);
type Hashing = std::hash::BuildHasherDefault<SipHasher13>;

/// What happened to a registered key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Touch {
    /// The key changed. This affects both WATCH and blocked commands.
    Changed,
    /// The key changed and is now missing or expired. This does not affect a watcher that never saw
    /// it exist.
    Gone,
    /// Blocked commands must run again. WATCH is not affected.
    Wake,
}

impl Touch {
    /// Classifies a change by whether any entry in `found` is unexpired at `now_ms`.
    pub(super) fn of_change<'e>(found: impl IntoIterator<Item = &'e Entry>, now_ms: i64) -> Self {
        match found.into_iter().any(|entry| !entry.is_expired(now_ms)) {
            true => Self::Changed,
            false => Self::Gone,
        }
    }
}

/// The registered keys, and those of them that changed.
#[derive(Debug, Default)]
pub struct Interest {
    registered: HashMap<Place, usize, Hashing>,
    touched: Vec<(Place, Touch)>,
    /// The times at which to wake a key's blocked commands even if the key has not changed.
    timers: HashMap<Place, i64, Hashing>,
}

impl Interest {
    /// Increments a key's reference count.
    pub fn register(&mut self, database: DatabaseIndex, key: &[u8]) {
        *self.registered.entry((database, key.into())).or_insert(0) += 1;
    }

    /// Decrements a key's reference count, and unregisters the key at zero.
    pub fn release(&mut self, database: DatabaseIndex, key: &[u8]) {
        let place = (database, Box::from(key));
        if let Some(count) = self.registered.get_mut(&place) {
            *count -= 1;
            if *count == 0 {
                self.registered.remove(&place);
                self.timers.remove(&place);
            }
        }
    }

    /// Schedules a wake-up of the commands blocked on a key. Only the earliest timer is kept, so a
    /// command that stays blocked must schedule its own again.
    pub(crate) fn wake_at(&mut self, database: DatabaseIndex, key: &[u8], at_ms: i64) {
        let timer = self.timers.entry((database, key.into())).or_insert(at_ms);
        *timer = at_ms.min(*timer);
    }

    /// Touches the keys whose timers are due.
    pub fn wake_due(&mut self, now_ms: i64) {
        let due = self.timers.extract_if(|_, at_ms| *at_ms <= now_ms);
        self.touched
            .extend(due.map(|(place, _)| (place, Touch::Wake)));
    }

    /// Records an event for a key. Calls `touch` only if the key is registered.
    #[inline]
    pub(super) fn touch(
        &mut self,
        database: DatabaseIndex,
        key: &[u8],
        touch: impl FnOnce() -> Touch,
    ) {
        if self.registered.is_empty() {
            return;
        }
        let place = (database, Box::from(key));
        if self.registered.contains_key(&place) {
            self.touched.push((place, touch()));
        }
    }

    /// Records the event that `touch_of` returns for each registered key of a database.
    pub(super) fn touch_database(
        &mut self,
        database: DatabaseIndex,
        touch_of: impl Fn(&[u8]) -> Option<Touch>,
    ) {
        let places = self.registered.keys().filter(|place| place.0 == database);
        let touched =
            places.filter_map(|place| touch_of(&place.1).map(|touch| (place.clone(), touch)));
        self.touched.extend(touched);
    }

    /// Whether a registered key changed since the last `take_touched`.
    pub fn any_touched(&self) -> bool {
        !self.touched.is_empty()
    }

    pub(super) const fn touched_count(&self) -> usize {
        self.touched.len()
    }

    /// Forgets all but the first `count` changes.
    pub(super) fn truncate_touched(&mut self, count: usize) {
        self.touched.truncate(count);
    }

    /// What happened to registered keys, in order.
    pub fn take_touched(&mut self) -> Vec<(Place, Touch)> {
        std::mem::take(&mut self.touched)
    }
}
