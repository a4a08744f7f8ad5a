//! The monotonic clock and the system clock. Commands see the leader clock of `raft_group::clock`
//! instead.
//!
//! The command thread reads time here or from tokio, never from the standard library, so that the
//! simulation can control it.

use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The monotonic clock, as tokio's timers see it. Outside of tests that is [`Instant::now`].
#[inline]
pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// The time since a reading of [`now`].
#[inline]
pub(crate) fn elapsed(since: Instant) -> Duration {
    now().saturating_duration_since(since)
}

/// Sleeps until the next multiple of `period`, so that periodic tasks share their wake-ups. Those are
/// most of what an idle node costs. In a simulation they drift apart instead, and meet in more orders.
pub(crate) async fn tick(period: Duration) {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(now);
    let passed = match super::simulation::is_running() {
        true => Duration::ZERO,
        false => Duration::from_nanos_u128(elapsed(*ORIGIN).as_nanos() % period.as_nanos()),
    };
    tokio::time::sleep(period.saturating_sub(passed)).await;
}

/// A monotonic clock in microseconds. Unlike [`now`], it keeps counting while the host is suspended.
pub(crate) fn monotonic_us() -> i64 {
    #[cfg(feature = "simulation")]
    if let Some(now_us) = super::simulation::WallClock::running_us() {
        return now_us;
    }
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    now.tv_sec * 1_000_000 + now.tv_nsec / 1000
}

/// The wall clock, in milliseconds since the Unix epoch.
pub(crate) fn wall_ms() -> i64 {
    wall_us() / 1000
}

/// The wall clock, in microseconds since the Unix epoch.
pub(crate) fn wall_us() -> i64 {
    #[cfg(feature = "simulation")]
    if let Some(now_us) = super::simulation::WallClock::now_us() {
        return now_us;
    }
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}
