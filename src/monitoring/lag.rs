//! Decides whether a follower has caught up with its leader.
//!
//! Under load a follower always lacks the newest entries, so the lag is a time: how long ago the
//! leader had committed no more than this node has applied now.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// A node that is behind must get this many times closer than the limit, so that it does not flap.
const CATCH_UP_FACTOR: u32 = 5;

/// The lag of this node. It starts as not caught up.
#[derive(Debug, Default)]
pub(super) struct Lag {
    /// The leader's commit positions that this node has yet to reach, oldest first. None is older
    /// than the limit.
    pending: VecDeque<(u64, Instant)>,
    /// The time of the newest position that it has reached.
    current_at: Option<Instant>,
    is_caught_up: bool,
    was_ever_caught_up: bool,
}

/// The number of entries that the leader has committed, and that this node has applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct Positions {
    pub(super) committed_end: u64,
    pub(super) applied_end: u64,
}

impl Lag {
    /// Takes a sample. Without log positions the lag is unknown, and must catch up again.
    pub(super) fn update(&mut self, positions: Option<Positions>, lag_max: Duration, now: Instant) {
        let Some(positions) = positions else {
            *self = Self {
                was_ever_caught_up: self.was_ever_caught_up,
                ..Self::default()
            };
            return;
        };
        self.pending.push_back((positions.committed_end, now));
        while let Some(&(end, at)) = self.pending.front() {
            if end <= positions.applied_end {
                self.current_at = Some(at);
            } else if now - at <= lag_max {
                break;
            }
            self.pending.pop_front();
        }
        let limit = match self.is_caught_up {
            true => lag_max,
            false => lag_max / CATCH_UP_FACTOR,
        };
        self.is_caught_up = self.current_at.is_some_and(|at| now - at <= limit);
        self.was_ever_caught_up |= self.is_caught_up;
    }

    /// Whether this node may still be applying what was committed before it loaded its data.
    pub(super) const fn is_starting(&self) -> bool {
        !self.was_ever_caught_up
    }

    pub(super) const fn is_caught_up(&self) -> bool {
        self.is_caught_up
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One sample a second, with a limit of five. A commit position of 0 stands for no leader.
    fn verdicts(committed: &[u64], applied: &[u64]) -> String {
        let (mut lag, mut now) = (Lag::default(), Instant::now());
        let sample = |(&committed_end, &applied_end): (&u64, &u64)| {
            let positions = (committed_end > 0).then_some(Positions {
                committed_end,
                applied_end,
            });
            now += Duration::from_secs(1);
            lag.update(positions, Duration::from_secs(5), now);
            if lag.is_caught_up() { '+' } else { '-' }
        };
        committed.iter().zip(applied).map(sample).collect()
    }

    #[test]
    fn a_restarted_node_must_reach_an_idle_leader() {
        assert_eq!(verdicts(&[9; 9], &[1, 2, 3, 4, 5, 6, 7, 8, 9]), "--------+");
    }

    #[test]
    fn a_follower_that_always_trails_a_busy_leader_stays_caught_up() {
        let applied = [0, 1, 1, 1, 2, 2, 5, 7];
        assert_eq!(verdicts(&[1, 2, 3, 4, 5, 6, 7, 8], &applied), "-+++++++");
    }

    #[test]
    fn a_follower_that_fell_behind_must_get_close_again() {
        let committed = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];
        let applied = [1, 1, 1, 1, 1, 1, 1, 4, 7, 9];
        assert_eq!(verdicts(&committed, &applied), "++++++---+");
    }

    #[test]
    fn a_node_that_lost_its_leader_must_catch_up_again() {
        assert_eq!(verdicts(&[1, 0, 9, 9], &[1, 1, 1, 9]), "+--+");
    }
}
