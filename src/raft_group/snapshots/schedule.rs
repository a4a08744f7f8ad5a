//! The schedule of routine snapshots, for `triggers`: the thresholds of the configuration, and the
//! staggering that keeps a group's nodes from saving at the same time.

use holdfast_config::{Config, SavePoint};

/// Above this size, a default threshold also waits until the log is as large as the snapshot. The
/// log is durable, so an earlier snapshot would write more than it saves a restart from reading.
const SMALL_SNAPSHOT_BYTES_MAX: u64 = 16 << 20;

/// The longest wait for that much log.
const AGE_SECONDS_MAX: i64 = 3600;

/// The wait also ends when the log has taken this fraction of its remaining room on the disk.
const ROOM_DIVISOR: u64 = 8;

/// The assumed rate of a snapshot. A measured one would give each node other time windows.
const MEMORY_BYTES_PER_SECOND: u64 = 50_000_000;

/// The longest time window of one node.
const WINDOW_SECONDS_MAX: u64 = 128;

/// A snapshot starts in this first fraction of a window, so that it can end before the next one.
const START_DIVISOR: u64 = 4;

/// What has happened since the last snapshot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    pub(super) changes_count: u64,
    pub(super) age_seconds: i64,
    pub(super) log_bytes: u64,
    /// The size of that snapshot, or of the data if it has since become smaller.
    pub(super) snapshot_bytes: u64,
    /// How much the log can still grow.
    pub(super) room_bytes: u64,
}

impl Backlog {
    /// Why a snapshot should start now. A node waits for its window until it is twice as far as a
    /// threshold, so that staggering cannot defeat a short one.
    pub(super) fn reason(self, config: &Config, stagger: Stagger) -> Option<&'static str> {
        let reason = self.reached_threshold(config, stagger)?;
        let half = Self {
            changes_count: self.changes_count.div_ceil(2),
            age_seconds: self.age_seconds / 2,
            log_bytes: self.log_bytes / 2,
            ..self
        };
        (stagger.may_start() || half.reached_threshold(config, stagger).is_some()).then_some(reason)
    }

    fn reached_threshold(self, config: &Config, stagger: Stagger) -> Option<&'static str> {
        let is_justified = self.snapshot_bytes <= self.log_bytes.max(SMALL_SNAPSHOT_BYTES_MAX)
            || self.log_bytes > self.room_bytes / ROOM_DIVISOR
            || self.age_seconds >= AGE_SECONDS_MAX.saturating_sub_unsigned(stagger.cycle_seconds());
        let applies = |option| is_justified || config.settings.given_text(option).is_some();
        let is_reached = |point: &SavePoint| {
            self.changes_count >= point.changes && self.age_seconds > point.seconds
        };
        if config.save_points.iter().any(is_reached) && applies("save") {
            return Some("a `save` point is reached");
        }
        let bytes_max = config.snapshot_log_bytes;
        if bytes_max > 0 && self.log_bytes >= bytes_max && applies("holdfast-snapshot-log-bytes") {
            return Some("the log has reached holdfast-snapshot-log-bytes");
        }
        let age_max = config.snapshot_log_seconds;
        (age_max > 0 && self.age_seconds >= age_max)
            .then_some("the log has reached holdfast-snapshot-log-seconds")
    }
}

/// Divides wall-clock time into windows, which go to the voters in rotation. They hold the same
/// data, so they agree without a message. If they do not, their snapshots merely overlap.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stagger {
    /// This node's position among the voters. No commit waits for a learner, so it needs none.
    pub(super) position: Option<u64>,
    pub(super) voters_count: u64,
    pub(super) memory_bytes: u64,
    pub(super) now_ms: u64,
}

impl Stagger {
    fn may_start(self) -> bool {
        let (Some(position), 1..) = (self.position, self.cycle_seconds()) else {
            return true;
        };
        let window_ms = self.window_seconds() * 1000;
        self.now_ms / window_ms % self.voters_count == position
            && self.now_ms % window_ms < window_ms / START_DIVISOR
    }

    /// The time from one window of a node to its next; zero if nothing is staggered.
    fn cycle_seconds(self) -> u64 {
        match self.voters_count > 1 && self.memory_bytes > MEMORY_BYTES_PER_SECOND {
            true => self.window_seconds() * self.voters_count,
            false => 0,
        }
    }

    /// A power of two, so that small differences between the nodes seldom matter.
    fn window_seconds(self) -> u64 {
        let seconds = self.memory_bytes.div_ceil(MEMORY_BYTES_PER_SECOND);
        seconds.next_power_of_two().min(WINDOW_SECONDS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_config::kind::Origin;

    use super::*;

    const MB: u64 = 1_000_000;

    /// The seconds at which each voter starts a snapshot, in four hours of 200 writes a second.
    fn starts<const VOTERS: usize>(
        options: &[(&str, &str)],
        data_bytes: u64,
        log_bytes_per_second: u64,
    ) -> [Vec<u64>; VOTERS] {
        let mut config = Config::default();
        for (name, value) in options {
            let set = config.set(name.as_bytes(), &[value.as_bytes()], Origin::Command);
            set.expect("a valid option");
        }
        std::array::from_fn(|position| {
            let mut starts = Vec::new();
            for now in 1..4 * 3600 {
                let age: u64 = now - starts.last().unwrap_or(&0);
                let backlog = Backlog {
                    changes_count: 200 * age,
                    age_seconds: age.cast_signed(),
                    log_bytes: log_bytes_per_second * age,
                    snapshot_bytes: data_bytes,
                    room_bytes: 200_000 * MB,
                };
                let stagger = Stagger {
                    position: Some(position as u64),
                    voters_count: VOTERS as u64,
                    memory_bytes: data_bytes + position as u64 * MB,
                    now_ms: now * 1000,
                };
                starts.extend(backlog.reason(&config, stagger).map(|_| now));
            }
            starts
        })
    }

    /// The shortest and the longest interval.
    fn intervals(starts: &[u64]) -> (u64, u64) {
        let mut all: Vec<_> = starts.windows(2).map(|pair| pair[1] - pair[0]).collect();
        all.sort_unstable();
        (all[0], all[all.len() - 1])
    }

    #[test]
    fn only_default_thresholds_wait_until_the_log_justifies_a_large_snapshot() {
        let save = [("save", "3600 1 300 100 60 10000")];
        let bytes = [("holdfast-snapshot-log-bytes", "1gb")];
        let seconds = [("holdfast-snapshot-log-seconds", "90")];
        for (options, data_bytes, log_rate, interval) in [
            (&[][..], 10 * MB, 70_000, 61),
            (&[], 1000 * MB, 70_000, 3600),
            (&[], 1000 * MB, MB, 1000),
            (&[], 20_000 * MB, 10 * MB, 2000),
            // An eighth of the room comes first.
            (&[], 90_000 * MB, 10 * MB, 2501),
            (&save, 1000 * MB, 70_000, 61),
            (&bytes, 20_000 * MB, 10 * MB, 108),
            (&seconds, 1000 * MB, 70_000, 90),
        ] {
            let [starts] = starts(options, data_bytes, log_rate);
            let case = format!("{options:?} {data_bytes} {log_rate}");
            assert_eq!(intervals(&starts), (interval, interval), "{case}");
        }
    }

    #[test]
    fn voters_start_apart_and_at_least_once_an_hour() {
        for options in [&[][..], &[("save", "300 1")]] {
            for log_rate in [70_000, MB, 10 * MB] {
                let by_voter = starts::<3>(options, 1000 * MB, log_rate);
                assert!(by_voter.iter().all(|starts| intervals(starts).1 <= 3600));
                let mut all = by_voter.concat();
                all.sort_unstable();
                assert!(intervals(&all).0 >= 24, "{options:?} {log_rate}: {all:?}");
            }
        }
    }

    #[test]
    fn staggering_at_most_doubles_a_threshold_and_spares_small_data() {
        for (data_bytes, longest) in [(1000 * MB, 22), (10 * MB, 11)] {
            for starts in starts::<3>(&[("save", "10 1")], data_bytes, MB) {
                assert_eq!(intervals(&starts).1, longest);
            }
        }
    }
}
