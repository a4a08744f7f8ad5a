//! What the wall clocks of other nodes say, as each told it in its last greeting: a clock that no other node shares is not
//! believed (RULES.md 14).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// The clocks of this node and of those that it has met. Clones share them.
#[derive(Clone, Debug)]
pub struct PeerClocks {
    own_ms: fn() -> i64,
    readings: Arc<Mutex<BTreeMap<u64, Reading>>>,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    wall_ms: i64,
    at: Instant,
}

impl PeerClocks {
    /// Nobody has been met. `own_ms` reads this node's own wall clock, in milliseconds since 1970.
    #[must_use]
    pub fn new(own_ms: fn() -> i64) -> Self {
        Self {
            own_ms,
            readings: Arc::default(),
        }
    }

    /// What the clocks of the others say now, in milliseconds since 1970.
    #[must_use]
    pub fn others_ms(&self) -> Vec<i64> {
        let now_of = |reading: &Reading| {
            let since = i64::try_from(reading.at.elapsed().as_millis()).unwrap_or(i64::MAX);
            reading.wall_ms.saturating_add(since)
        };
        self.lock().values().map(now_of).collect()
    }

    pub(crate) fn own_ms(&self) -> i64 {
        (self.own_ms)()
    }

    /// Node `id` has just said that its clock shows `wall_ms`.
    pub fn heard(&self, id: u64, wall_ms: i64) {
        let at = Instant::now();
        self.lock().insert(id, Reading { wall_ms, at });
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Reading>> {
        self.readings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
