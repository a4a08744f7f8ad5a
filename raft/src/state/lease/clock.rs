//! The lease clock. It uses `CLOCK_BOOTTIME`, which keeps counting while the host is suspended,
//! because the other nodes keep running too.
//!
//! openraft's clock stops during a suspension, so an old acknowledgement looks recent afterwards.
//! [`Awake`] detects that case.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// Shorter suspensions fit into the lease's safety margin.
const SUSPENSION_MIN: Duration = Duration::from_millis(10);

/// Measures time both with and without suspensions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: Instant,
    booted_for: Duration,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self {
            origin: Instant::now(),
            booted_for: since_boot(),
        }
    }

    /// The time since the start, including suspensions.
    pub(crate) fn now(&self) -> Duration {
        #[cfg(feature = "simulation")]
        if crate::types::runtime::seeded::is_running() {
            return self.origin.elapsed();
        }
        since_boot().saturating_sub(self.booted_for)
    }

    /// The time since the start, excluding suspensions.
    pub(super) fn running(&self) -> Duration {
        self.origin.elapsed()
    }
}

fn since_boot() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    Duration::try_from(now).expect("the host has booted")
}

/// Tracks the end of the host's latest suspension.
#[derive(Debug, Default)]
pub(crate) struct Awake {
    suspended_for: Duration,
    /// Measured by [`Clock::running`]. `None` if there was no suspension.
    since: Option<Duration>,
}

impl Awake {
    /// The time since the latest suspension, given both readings of the [`Clock`].
    pub(super) fn duration(&mut self, now: Duration, running: Duration) -> Duration {
        let suspended_for = now.saturating_sub(running);
        if suspended_for > self.suspended_for + SUSPENSION_MIN {
            self.suspended_for = suspended_for;
            self.since = Some(running);
        }
        self.since
            .map_or(Duration::MAX, |since| running.saturating_sub(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_awake_restarts_after_each_suspension() {
        let mut awake = Awake::default();
        let ms = Duration::from_millis;
        assert_eq!(awake.duration(ms(101), ms(100)), Duration::MAX);
        assert_eq!(awake.duration(ms(5200), ms(200)), ms(0));
        assert_eq!(awake.duration(ms(5251), ms(250)), ms(50));
        assert_eq!(awake.duration(ms(9000), ms(300)), ms(0));
    }
}
