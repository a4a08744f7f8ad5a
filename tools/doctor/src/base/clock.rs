//! The wall clock, against which TTLs in files are compared, and times as text.

use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use chrono::{DateTime, Local, SecondsFormat};

/// The current time in Unix milliseconds.
pub(crate) fn now_ms() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// The time at which append-only files are replayed. It is read once, so that all inputs, passes and
/// partitions give a relative TTL the same expiry time.
pub(crate) fn replay_ms() -> i64 {
    static REPLAY_MS: LazyLock<i64> = LazyLock::new(now_ms);
    *REPLAY_MS
}

/// Unix milliseconds as a UTC time that `--to-time` takes, such as `2026-11-25T03:30:00.250Z`.
pub(crate) fn utc_text(time_ms: i64) -> String {
    DateTime::from_timestamp_millis(time_ms).map_or_else(
        || time_ms.to_string(),
        |time| time.to_rfc3339_opts(SecondsFormat::Millis, true),
    )
}

/// Like `utc_text`, in the local time zone, such as `2026-11-25T04:30:00.250+01:00`.
pub(crate) fn local_text(time_ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(time_ms).map(|it| it.with_timezone(&Local));
    time.map_or_else(
        || time_ms.to_string(),
        |time| time.to_rfc3339_opts(SecondsFormat::Millis, false),
    )
}
