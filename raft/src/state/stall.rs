//! A leader whose entries are not committed though a majority answers: that one's disks are full, or this one's hangs and is needed.
//!
//! Its clients would wait without end. So its lease is not renewed, and it tells them what a leader tells that is cut off.

use std::time::Duration;

use tokio::time::Instant;

/// For how long nothing may be committed of what waits: longer than a hand-over takes, which is tried first.
const STALL_MAX: Duration = Duration::from_secs(3);

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// What was committed when entries were first seen waiting behind it, and when that was.
    waiting: Option<(Option<u64>, Instant)>,
}

impl Stall {
    /// Whether the log stands still, now that it ends at `last`.
    pub(crate) fn has_lasted(
        &mut self,
        committed: Option<u64>,
        last: Option<u64>,
        now: Instant,
    ) -> bool {
        self.waiting
            .take_if(|(at, _)| *at != committed || last <= committed);
        if last <= committed {
            return false;
        }
        let (_, since) = self.waiting.get_or_insert((committed, now));
        now.duration_since(*since) >= STALL_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_an_idle_log_nor_a_slow_one_is_stalled() {
        let (mut stall, began) = (Stall::default(), Instant::now());
        let steps = [
            (5, 5, false),
            (5, 5, false),
            (5, 9, false),
            (6, 9, false),
            (6, 9, true),
            (7, 9, false),
        ];
        for (step, (committed, last, expected)) in (0..).zip(steps) {
            let found = stall.has_lasted(Some(committed), Some(last), began + STALL_MAX * step);
            assert_eq!(found, expected, "step {step}");
        }
    }
}
