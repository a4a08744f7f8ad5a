//! The wall clocks of other nodes, as reported in their latest handshakes.
//!
//! The server distrusts a large clock jump unless a peer agrees. See "Leader clock" in
//! `docs/internals/invariants.md`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// The wall clocks of this node and its peers. Clones share them.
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
    /// Starts with no peers. `own_ms` reads the local wall clock, in Unix milliseconds.
    #[must_use]
    pub fn new(own_ms: fn() -> i64) -> Self {
        Self {
            own_ms,
            readings: Arc::default(),
        }
    }

    /// The estimated current time on each peer's clock, in Unix milliseconds.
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

    /// Records that the clock of node `id` shows `wall_ms` now.
    pub fn heard(&self, id: u64, wall_ms: i64) {
        let at = Instant::now();
        self.lock().insert(id, Reading { wall_ms, at });
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Reading>> {
        self.readings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
