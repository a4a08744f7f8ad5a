//! The clock of leases. It goes on while the host is suspended, as the other nodes do (`CLOCK_BOOTTIME`, RULES.md 3).
//!
//! openraft's clock stands still then, so that an answer from before a suspension looks recent behind it: [`Awake`] tells them apart.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// Shorter suspensions are within the part of a lease that is not used.
const SUSPENSION_MIN: Duration = Duration::from_millis(10);

/// See the module.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    origin: Instant,
    booted_for: Duration,
}

impl Clock {
    pub(super) fn start() -> Self {
        Self {
            origin: Instant::now(),
            booted_for: since_boot(),
        }
    }

    /// The time since the start, suspensions included.
    pub(super) fn now(&self) -> Duration {
        #[cfg(feature = "simulation")]
        if crate::types::runtime::seeded::is_running() {
            return self.origin.elapsed();
        }
        since_boot().saturating_sub(self.booted_for)
    }

    /// The time since the start, suspensions left out.
    pub(super) fn running(&self) -> Duration {
        self.origin.elapsed()
    }
}

fn since_boot() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    Duration::try_from(now).expect("the host has booted")
}

/// Since when the host has been running without a suspension.
#[derive(Debug, Default)]
pub(crate) struct Awake {
    suspended_for: Duration,
    /// By [`Clock::running`]; `None` if there was no suspension.
    since: Option<Duration>,
}

impl Awake {
    /// For how long, given both times of the [`Clock`].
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
    fn time_awake_begins_anew_with_each_suspension() {
        let mut awake = Awake::default();
        let ms = Duration::from_millis;
        assert_eq!(awake.duration(ms(101), ms(100)), Duration::MAX);
        assert_eq!(awake.duration(ms(5200), ms(200)), ms(0));
        assert_eq!(awake.duration(ms(5251), ms(250)), ms(50));
        assert_eq!(awake.duration(ms(9000), ms(300)), ms(0));
    }
}
