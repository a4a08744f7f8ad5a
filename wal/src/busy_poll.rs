//! Decides whether a thread busy-polls before it sleeps.
//!
//! A wake-up takes longer than a short spin, but a spin that finds nothing wastes CPU time. So a thread spins only
//! while recent spins succeeded.

/// Spinning stops after this many consecutive misses.
const FAILED_COUNT_MAX: u32 = 4;
/// It is then retried once in this many waits.
const TRIED_EVERY: u32 = 64;

/// The adaptive spin policy of one thread.
#[derive(Clone, Copy, Debug, Default)]
pub struct BusyPoll {
    failed_count: u32,
    skipped_count: u32,
}

impl BusyPoll {
    /// Whether to spin before this wait.
    pub const fn is_due(&mut self) -> bool {
        if self.failed_count < FAILED_COUNT_MAX {
            return true;
        }
        self.skipped_count = (self.skipped_count + 1) % TRIED_EVERY;
        self.skipped_count == 0
    }

    /// Records whether the awaited work arrived during the spin.
    pub const fn note(&mut self, has_come: bool) {
        self.failed_count = match has_come {
            true => 0,
            false => self.failed_count.saturating_add(1),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_backs_off_after_misses_and_resumes_after_a_hit() {
        let mut busy_poll = BusyPoll::default();
        let mut looks = |comes: bool| {
            let due = (0..1000).filter(|_| {
                let is_due = busy_poll.is_due();
                if is_due {
                    busy_poll.note(comes);
                }
                is_due
            });
            due.count()
        };
        assert_eq!(looks(true), 1000);
        assert!((10..30).contains(&looks(false)));
        assert!(looks(true) > 900);
    }
}
