//! The system clock. Commands see the leader clock of `shard::clock` instead.

use std::time::{SystemTime, UNIX_EPOCH};

/// The wall clock, in milliseconds since the Unix epoch.
pub fn wall_ms() -> i64 {
    wall_us() / 1000
}

/// The wall clock, in microseconds since the Unix epoch.
pub(crate) fn wall_us() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}
