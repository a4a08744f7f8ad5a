//! The wall clock, against which TTLs in files are compared.

use std::time::{SystemTime, UNIX_EPOCH};

/// The time, as servers see it that drop keys whose time is over.
pub(crate) fn now_ms() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
