//! What a node takes the log's time to be, so that it can continue it as the next leader.
//!
//! The time is *known* if it comes from a leader and has been carried on monotonic clocks since,
//! by this node or by its peers. No step of a wall clock affects it. Only if no node knows it, as
//! after a restart of all, is it *guessed* from the wall clocks and their saved distances.

use std::path::Path;
use std::time::Duration;

use holdfast_engine::clock::ClockRecord;
use holdfast_raft::{LogTime, PeerClocks};

use super::distance::{self, SavedDistance};
use super::{RECORD_TOLERANCE_MS, Reading, US_PER_MS};

/// A peer's time replaces this node's only if it is better by more than rounding.
const ROUNDING_MS: u64 = 2;
/// An error bound grows far faster than real clocks drift. A wall clock that is further than this
/// from a known time counts as different, however old that time is.
const AGREEMENT_MS_MAX: u64 = 100;
/// A guess that is further ahead of the log needs another that is as near.
const CONFIRMATION_MS: u64 = 600_000;

/// What the applied log says about time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Logged {
    /// The time of the last batch.
    pub(super) time_ms: i64,
    /// The newest clock record.
    pub(super) record: ClockRecord,
}

/// Whose guesses count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Guessers {
    /// This node and those that it has heard.
    Cluster,
    /// The same, but their directories are of an old release, which saved no distance.
    OlderCluster,
    /// This node alone, whose wall clock the log's clock records describe.
    SingleNode,
    /// This node's wall clock as it is, because the operator vouches for it.
    WallClock,
}

/// This node's view of the log's time.
#[derive(Debug)]
pub(super) struct Estimate {
    /// A time that comes from a leader, and the monotonic clock at that time.
    known: Option<(LogTime, i64)>,
    started: Reading,
    saved: SavedDistance,
    peers: Option<PeerClocks>,
}

impl Estimate {
    pub(super) fn new(started: Reading) -> Self {
        Self {
            known: None,
            started,
            saved: SavedDistance::default(),
            peers: None,
        }
    }

    pub(super) fn keep_distance_in(&mut self, dir: &Path) {
        self.saved = SavedDistance::open(dir);
    }

    pub(super) fn set_peers(&mut self, peers: PeerClocks) {
        self.peers = Some(peers);
    }

    pub(super) fn peers_wall_ms(&self) -> Vec<i64> {
        self.peers.iter().flat_map(PeerClocks::others_ms).collect()
    }

    fn peers_times(&self) -> Vec<LogTime> {
        self.peers.iter().flat_map(PeerClocks::log_times).collect()
    }

    /// This node leads, and its time is `log_ms`.
    pub(super) fn lead(&mut self, now: Reading, log_ms: i64) {
        let time = LogTime {
            ms: log_ms,
            error_ms: Some(0),
        };
        self.known = Some((time, now.monotonic_us));
    }

    /// Takes over a peer's time if it has a smaller error.
    pub(super) fn follow(&mut self, now: Reading, logged: Logged) {
        let error_of = |time: &LogTime| time.error_ms.unwrap_or(u64::MAX);
        let own_error_ms = error_of(&self.own(now, logged));
        if let Some(best) = self.peers_times().into_iter().min_by_key(error_of)
            && error_of(&best).saturating_add(ROUNDING_MS) < own_error_ms
        {
            self.known = Some((best, now.monotonic_us));
        }
    }

    /// Tells the peers this node's time, and saves its distance from the wall clock.
    pub(super) fn share(&self, now: Reading, logged: Logged) {
        let time = self.own(now, logged);
        if let Some(peers) = &self.peers {
            peers.announce(time);
        }
        if let Some(error_ms) = time.error_ms {
            let reading = ClockRecord {
                log_ms: time.ms,
                wall_ms: now.wall_ms(),
                step_ms: 0,
            };
            self.saved.save_if_due(reading, tolerance_ms(error_ms));
        }
    }

    /// The known time, or else this node's own guess.
    pub(super) fn own(&self, now: Reading, logged: Logged) -> LogTime {
        let time = match self.known {
            Some((time, at_us)) => {
                let elapsed_ms = (now.monotonic_us - at_us).max(0) / US_PER_MS;
                // The leader may be slewing.
                let ms = logged.record.log_ms_after(time.ms, elapsed_ms);
                LogTime {
                    ms: ms.unwrap_or(time.ms),
                    ..time.after(Duration::from_millis(elapsed_ms.unsigned_abs()))
                }
            }
            None => {
                // If the wall clock has stepped since the start, either side may be the wrong one.
                let unstepped_us =
                    self.started.wall_us + now.monotonic_us - self.started.monotonic_us;
                let by = |wall_us| self.saved.log_ms_at(wall_us / US_PER_MS);
                LogTime {
                    ms: by(now.wall_us).min(by(unstepped_us)),
                    error_ms: None,
                }
            }
        };
        LogTime {
            ms: time.ms.max(logged.time_ms),
            ..time
        }
    }

    /// This node's time, once it has taken over any better one.
    pub(super) fn best(&mut self, now: Reading, logged: Logged) -> LogTime {
        self.follow(now, logged);
        self.own(now, logged)
    }

    /// The time at which this node's term starts. `own` is its best time, and `now` has the wall
    /// clock that it will use.
    pub(super) fn for_term(
        &self,
        own: LogTime,
        now: Reading,
        logged: Logged,
        guessers: Guessers,
    ) -> LogTime {
        // Clocks that agree need no new record, and so every expiry time reads back unchanged.
        let by_record_ms = logged.record.log_ms_at(now.wall_ms());
        let (ms, below_ms, above_ms) = match (own.error_ms, guessers) {
            // A known time is a lower bound.
            (Some(error_ms), _) => (own.ms, 0, tolerance_ms(error_ms)),
            (None, Guessers::WallClock) => (now.wall_ms(), 0, 0),
            (None, _) => {
                let ms = match guessers {
                    // The record commits with the first write after a step, and the file may lag.
                    Guessers::SingleNode => own.ms.min(by_record_ms),
                    // Unless that is before the log's end, all clocks may be like the last leader's.
                    Guessers::OlderCluster if by_record_ms >= logged.time_ms => {
                        agreed_ms(own.ms, &self.peers_times(), logged.time_ms).min(by_record_ms)
                    }
                    _ => agreed_ms(own.ms, &self.peers_times(), logged.time_ms),
                };
                // The record's slew has gone on meanwhile, and a saved distance has stood still.
                let distance_at = |log_ms| logged.record.wall_ms_at(log_ms).saturating_sub(log_ms);
                let slewed_ms =
                    distance_at(logged.time_ms).abs_diff(distance_at(ms.max(logged.time_ms)));
                let error_ms = slewed_ms + slewed_ms / 10 + distance::TOLERANCE_MS;
                (ms, error_ms, error_ms)
            }
        };
        let near = ms.saturating_sub_unsigned(below_ms)..=ms.saturating_add_unsigned(above_ms);
        LogTime {
            ms: if near.contains(&by_record_ms) {
                by_record_ms
            } else {
                ms
            },
            ..own
        }
    }
}

/// How far a wall clock may be from a known time with this error, and still agree with it.
pub(super) fn tolerance_ms(error_ms: u64) -> u64 {
    error_ms.min(AGREEMENT_MS_MAX) + RECORD_TOLERANCE_MS.unsigned_abs()
}

/// The latest guess that a majority has reached, and that is near the log's time or another guess.
/// Clocks that are wrong in different ways so expire nothing early.
fn agreed_ms(own_ms: i64, others: &[LogTime], log_ms: i64) -> i64 {
    let mut all: Vec<i64> = others.iter().map(|it| it.ms).chain([own_ms]).collect();
    all.sort_unstable();
    let reached = &all[..all.len().div_ceil(2)];
    let is_confirmed = |ms: &&i64| {
        let near_count = all.iter().filter(|other| are_near(**other, **ms)).count();
        near_count > 1
            || **ms <= log_ms
            || are_near(**ms, log_ms)
            || log_ms == 0
            || others.is_empty()
    };
    reached
        .iter()
        .rfind(is_confirmed)
        .copied()
        .unwrap_or(log_ms)
}

/// Whether two clocks are close enough to confirm each other.
pub(super) const fn are_near(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= CONFIRMATION_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    const T: i64 = 1_700_000_000_000;
    const HOUR_MS: i64 = 3_600_000;

    const fn at(monotonic_ms: i64, wall_ms: i64) -> Reading {
        Reading {
            monotonic_us: monotonic_ms * US_PER_MS,
            wall_us: wall_ms * US_PER_MS,
        }
    }

    const fn logged(time_ms: i64, distance_ms: i64) -> Logged {
        let record = ClockRecord {
            log_ms: time_ms,
            wall_ms: time_ms + distance_ms,
            step_ms: 0,
        };
        Logged { time_ms, record }
    }

    impl Estimate {
        fn start(&mut self, now: Reading, logged: Logged, guessers: Guessers) -> LogTime {
            let own = self.best(now, logged);
            self.for_term(own, now, logged, guessers)
        }
    }

    #[test]
    fn a_known_time_continues_whatever_the_wall_clock_does() {
        for step_ms in [-HOUR_MS, -500, 500, HOUR_MS] {
            let mut estimate = Estimate::new(at(0, T));
            estimate.lead(at(0, T), T);
            let now = at(2000, T + 2000 + step_ms);
            let start = estimate.start(now, logged(T, 0), Guessers::WallClock);
            assert_eq!(start.ms, T + 2000, "{step_ms}");
        }
    }

    #[test]
    fn an_old_known_time_does_not_yield_to_a_fast_wall_clock() {
        let mut estimate = Estimate::new(at(0, T));
        estimate.lead(at(0, T), T);
        let now = at(HOUR_MS, T + HOUR_MS + 3000);
        let start = estimate.start(now, logged(T, 0), Guessers::Cluster);
        assert_eq!(start.ms, T + HOUR_MS);
    }

    #[test]
    fn a_slew_that_an_older_release_began_is_continued_by_clocks_like_its_own() {
        for (wall_ms, want) in [(T + HOUR_MS + 2000, T + 2100), (T + 2000, T + 2000)] {
            let (now, logged) = (at(0, wall_ms), logged(T, HOUR_MS));
            let start = Estimate::new(now).start(now, logged, Guessers::OlderCluster);
            assert_eq!(start.ms, want);
        }
    }

    #[test]
    fn a_known_time_keeps_the_leaders_slew() {
        let mut estimate = Estimate::new(at(0, T));
        estimate.lead(at(0, T), T);
        let time = estimate.own(at(2000, 0), logged(T, -HOUR_MS));
        assert_eq!((time.ms, time.error_ms), (T + 1900, Some(100)));
    }

    #[test]
    fn a_restarted_node_inherits_no_other_nodes_distance() {
        for leaders_distance_ms in [-HOUR_MS, HOUR_MS] {
            let now = at(0, T + 5000);
            let logged = logged(T, leaders_distance_ms);
            let start = Estimate::new(now).start(now, logged, Guessers::Cluster);
            assert_eq!(start.ms, T + 5000);
        }
    }

    #[test]
    fn a_single_node_that_has_not_saved_a_step_finds_it_in_its_log() {
        let now = at(0, T + HOUR_MS + 2000);
        let start = Estimate::new(now).start(now, logged(T, HOUR_MS), Guessers::SingleNode);
        assert_eq!(start.ms, T + 2100);
        let start = Estimate::new(now).start(now, logged(T, HOUR_MS), Guessers::WallClock);
        assert_eq!(start.ms, now.wall_ms());
    }

    #[test]
    fn a_guess_follows_a_step_back_and_no_step_forward() {
        let estimate = Estimate::new(at(0, T));
        for (wall_ms, want) in [(T + HOUR_MS, T + 1000), (T - 500, T - 500)] {
            assert_eq!(estimate.own(at(1000, wall_ms), logged(0, 0)).ms, want);
        }
    }

    #[test]
    fn wrong_clocks_are_outvoted_unless_a_majority_has_the_same_error() {
        let guess = |hours: &i64| LogTime {
            ms: T + hours * HOUR_MS,
            error_ms: None,
        };
        for (own, others, want) in [
            (9, &[][..], 9),
            (9, &[0], 0),
            (9, &[5], 0),
            (9, &[9], 9),
            (9, &[5, 5], 5),
            (-9, &[5, 5], 5),
            (9, &[9, 0], 9),
            (5, &[0, 9], 0),
            (5, &[1, 9], 0),
            (9, &[9, 5, 5], 5),
        ] {
            let guesses: Vec<_> = others.iter().map(guess).collect();
            let found_ms = agreed_ms(guess(&own).ms, &guesses, T);
            assert_eq!(found_ms, guess(&want).ms, "{own} and {others:?}");
        }
    }
}
