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
    /// Its value changed: watchers and waiters are concerned.
    Changed,
    /// The same, and nothing was alive under its name just then: no news for who has never seen it alive.
    Gone,
    /// Only those who wait for it are to look again.
    Wake,
}

impl Touch {
    /// A change of a key that stands so at this time.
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
    /// When the commands that wait for a key are to look again although it has not changed.
    timers: HashMap<Place, i64, Hashing>,
}

impl Interest {
    /// Registers a key once more.
    pub fn register(&mut self, database: DatabaseIndex, key: &[u8]) {
        *self.registered.entry((database, key.into())).or_insert(0) += 1;
    }

    /// Takes one registration back.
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

    /// Has those who wait for a key look again at this time, or at an earlier one that is already set.
    /// Each of them that goes on waiting must then ask again.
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

    /// Notes what happened to a key; `touch` is asked only if that is registered.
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

    /// Notes what `touch_of` says of each key of a database.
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
