//! The pause before reconnecting to the primary. It doubles with each failure in a row.

use std::time::Duration;

/// The first pause.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest pause after a failure that cost the primary nothing, such as a refused connection.
const CHEAP_PAUSE_MAX: Duration = Duration::from_secs(4);

/// The failures since the link last worked.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    pause: Duration,
    /// The current attempt made the primary fork.
    is_full_sync: bool,
}

impl Backoff {
    pub(super) const fn note_full_sync(&mut self) {
        self.is_full_sync = true;
    }

    /// The pause after a failed attempt. It is at most `pause_max`.
    pub(super) fn next_pause(&mut self, pause_max: Duration) -> Duration {
        let pause_max = match std::mem::take(&mut self.is_full_sync) {
            true => pause_max,
            false => pause_max.min(CHEAP_PAUSE_MAX),
        };
        self.pause = (self.pause * 2).max(PAUSE_MIN).min(pause_max);
        self.pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_full_syncs_back_off_further_than_failed_connections() {
        let pauses = |fail: fn(&mut Backoff)| {
            let mut backoff = Backoff::default();
            [(); 8].map(|()| {
                fail(&mut backoff);
                backoff.next_pause(Duration::from_secs(60)).as_secs()
            })
        };
        assert_eq!(pauses(|_| {}), [1, 2, 4, 4, 4, 4, 4, 4]);
        assert_eq!(
            pauses(Backoff::note_full_sync),
            [1, 2, 4, 8, 16, 32, 60, 60]
        );
    }
}
