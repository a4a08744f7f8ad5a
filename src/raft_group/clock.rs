//! The log's time, by which keys expire. See "Leader clock" in `docs/internals/invariants.md`.
//!
//! It follows the monotonic clock, and each leader continues it from the last. The leader slews it
//! towards its wall clock by 5 %, so a step of that clock expires nothing. While the two differ, a
//! clock record says by how much, and commands translate absolute times with it.
//!
//! - here: the leader's clock
//! - `estimate`: how other nodes keep up with it
//! - `distance`: what a node remembers across a restart
//! - `term`: where a new leader starts
//! - `vote`: whether the leader's wall clock is its system clock, or that of the other nodes

mod distance;
mod estimate;
pub(crate) mod term;
mod vote;

use std::path::Path;

use holdfast_engine::clock::{self as records, ClockRecord, SLEW_PERCENT};
use holdfast_engine::level::FormatLevel;
use holdfast_raft::PeerClocks;
use holdfast_wal::mutants::{Mutant, has};
use tracing::warn;

use self::estimate::{Estimate, Logged};
use self::vote::Vote;
use crate::platform::clock::{monotonic_us, wall_us};
use crate::raft_group::RaftGroup;
use crate::raft_group::replication::Phase;

/// A distance from the wall clock above this is reported as a step.
const STEP_ALARM_MS: u64 = 1_000;
const US_PER_MS: i64 = 1_000;
/// The log's clock records predict the wall clock this closely.
const RECORD_TOLERANCE_MS: i64 = 20;
/// A reading of both clocks that takes longer is repeated, because the stall would look like a step.
const READING_US_MAX: i64 = 1_000;
const READINGS_MAX: usize = 8;
const CHECK_INTERVAL_US: i64 = 1_000_000;

/// The clock of a leader.
#[derive(Debug)]
pub(crate) struct LeaderClock {
    /// Its wall clock is the one that has won the vote.
    anchor: Reading,
    /// The log's time at `anchor`, in microseconds. Truncating to milliseconds would leave this clock
    /// behind, and an expiry time that a client computes from its own clock would look too far away.
    anchor_us: i64,
    /// Predicts the wall clock. `None` while this node has no term of its own.
    record: Option<ClockRecord>,
    has_reported_step: bool,
    estimate: Estimate,
    vote: Vote,
}

impl LeaderClock {
    /// Starts at the wall clock's time.
    pub(crate) fn start() -> Self {
        let anchor = Reading::now();
        Self {
            anchor,
            anchor_us: anchor.wall_us,
            record: None,
            has_reported_step: false,
            estimate: Estimate::new(anchor),
            vote: Vote::default(),
        }
    }

    /// Sets the clocks of the other nodes, from which this one learns the log's time.
    pub(crate) fn set_peer_clocks(&mut self, peers: PeerClocks) {
        self.vote.set_peers(peers.clone());
        self.estimate.set_peers(peers);
    }

    /// Reads the wall clock's distance from the log's time in a data directory, and keeps it there.
    pub(crate) fn keep_distance_in(&mut self, dir: &Path) {
        self.estimate.keep_distance_in(dir);
    }

    fn start_term(&mut self, now: Reading, start_ms: i64, logged: ClockRecord) {
        (self.anchor, self.record) = (now, Some(logged));
        self.anchor_us = start_ms.saturating_mul(US_PER_MS) + now.wall_us % US_PER_MS;
        self.set_anchor(now);
        self.estimate.lead(now, start_ms);
    }

    /// Advances the clock to `floor_ms`, the latest time in the log, if it is behind.
    pub(crate) fn advance_to(&mut self, floor_ms: i64) {
        self.read_clocks();
        self.anchor_us = self.anchor_us.max(floor_ms.saturating_mul(US_PER_MS));
        self.set_anchor(self.anchor);
    }

    /// The time in milliseconds since the Unix epoch.
    fn now_ms(&mut self) -> i64 {
        self.now_us() / US_PER_MS
    }

    /// The time, and its relation to the wall clock. `None` while this node has no term of its own.
    fn in_term(&mut self) -> Option<(i64, ClockRecord)> {
        self.record?;
        Some((self.now_ms(), self.record?))
    }

    fn now_us(&mut self) -> i64 {
        let (wall_us, now_us) = (wall_us(), monotonic_us());
        let elapsed_us = now_us - self.anchor.monotonic_us;
        // The very next command must see a step, because it may carry a time that TIME has shown.
        let correction_us = self.vote.correction_us().unwrap_or(0);
        let step_us = wall_us + correction_us - self.anchor.wall_us - elapsed_us;
        if elapsed_us >= CHECK_INTERVAL_US || step_us.abs() > RECORD_TOLERANCE_MS * US_PER_MS {
            self.read_clocks();
        }
        self.us_at(now_us)
    }

    /// Continues from the wall clock that wins the vote now. Only a leader holds one.
    fn read_clocks(&mut self) {
        if self.record.is_none() {
            return self.set_anchor(Reading::now());
        }
        let clocks = self.vote.read();
        let used_us = self.anchor.wall_us_at(clocks.system.monotonic_us);
        let now = self.vote.count(&clocks, used_us);
        self.set_anchor(now);
    }

    /// The time at a reading of the monotonic clock. It approaches the wall clock at the steady rate
    /// that clock records assume.
    fn us_at(&self, monotonic_us: i64) -> i64 {
        let elapsed_us = (monotonic_us - self.anchor.monotonic_us).max(0);
        let allowed_us = elapsed_us.saturating_mul(SLEW_PERCENT) / 100;
        let offset_us = self.anchor.wall_us - self.anchor_us;
        self.anchor_us + elapsed_us + offset_us.clamp(-allowed_us, allowed_us)
    }

    /// Continues from a reading of both clocks. This must not read the monotonic clock again: the
    /// time between two readings, which can be minutes if the machine stalls, would be lost.
    fn set_anchor(&mut self, now: Reading) {
        (self.anchor_us, self.anchor) = (self.us_at(now.monotonic_us), now);
        let (log_ms, wall_ms) = (self.anchor_us / US_PER_MS, now.wall_ms());
        if let Some(record) = &mut self.record
            && (record.wall_ms_at(log_ms) - wall_ms).abs() > RECORD_TOLERANCE_MS
        {
            (record.log_ms, record.wall_ms) = (log_ms, wall_ms);
        }
        let is_far = wall_ms.abs_diff(log_ms) > STEP_ALARM_MS;
        if is_far && !self.has_reported_step {
            warn!(
                offset_ms = wall_ms - log_ms,
                "the system clock stepped; the leader's time is slewed towards it"
            );
        }
        self.has_reported_step = is_far;
    }
}

/// The monotonic clock and the wall clock at the same instant.
#[derive(Clone, Copy, Debug)]
struct Reading {
    monotonic_us: i64,
    wall_us: i64,
}

impl Reading {
    fn now() -> Self {
        let mut reading = Self {
            monotonic_us: monotonic_us(),
            wall_us: 0,
        };
        for _ in 0..READINGS_MAX {
            // The wall clock is read first, so a stall leaves the time behind and expires nothing early.
            let before_us = reading.monotonic_us;
            reading.wall_us = wall_us();
            reading.monotonic_us = monotonic_us();
            if reading.monotonic_us - before_us <= READING_US_MAX {
                break;
            }
        }
        reading
    }

    const fn wall_ms(self) -> i64 {
        self.wall_us / US_PER_MS
    }

    /// The wall clock at a later time, if it does not step.
    const fn wall_us_at(self, monotonic_us: i64) -> i64 {
        self.wall_us + (monotonic_us - self.monotonic_us)
    }
}

fn logged(group: &RaftGroup) -> Logged {
    Logged {
        time_ms: group.replication.log_time_ms(),
        record: group.keyspace.clock_records.last(),
    }
}

/// Sets the time that commands see. A follower uses the log's time and never its own clock, so that
/// it hides exactly the keys that the leader has seen expire. So does a node that loads: this time
/// never falls, and the clock is not checked before a term starts.
pub(super) fn update_keyspace(group: &mut RaftGroup) {
    let own = match group.phase() {
        Phase::Following | Phase::Loading => None,
        Phase::Leading | Phase::Frozen => group.clock.in_term(),
    };
    let logged = || {
        (
            group.replication.log_time_ms(),
            group.keyspace.clock_records.last(),
        )
    };
    let (now_ms, record) = own.unwrap_or_else(logged);
    group.keyspace.set_now_ms(now_ms);
    if has(Mutant::DeadlinesInLogTime) {
        return;
    }
    group.keyspace.wall_clock = record;
}

/// Keeps this node ready to continue the log's time. Called by the cron task.
pub(crate) fn keep_up(group: &mut RaftGroup) {
    let (now, logged) = (Reading::now(), logged(group));
    if group.is_following() {
        group.clock.record = None;
        group.clock.vote.end();
    }
    let clock = &mut group.clock;
    // Without its lease, a leader may have a successor whose time counts.
    if group.replication.may_serve() && clock.record.is_some() {
        let raft = group.replication.raft();
        clock.vote.update_voters(raft);
        clock.read_clocks();
        clock.vote.confirm(raft, now.monotonic_us);
        clock
            .estimate
            .lead(clock.anchor, clock.anchor_us / US_PER_MS);
    } else {
        clock.estimate.follow(now, logged);
    }
    clock.estimate.share(now, logged);
}

/// Adds a clock record to the open batch if the last one no longer predicts the wall clock.
/// Returns whether it did.
pub(crate) fn log_record_if_due(group: &mut RaftGroup) -> bool {
    if !group.may_log_control() || group.replication.is_quorum_out_of_space() {
        return false;
    }
    group.update_time();
    records::log_if_new(&mut group.keyspace, &mut group.replication.effects)
}

/// Whether two records give expiry times that are a step apart at this log time.
pub(crate) fn is_step(one: ClockRecord, other: ClockRecord, log_ms: i64) -> bool {
    one.wall_ms_at(log_ms).abs_diff(other.wall_ms_at(log_ms)) > STEP_ALARM_MS
}

/// How far this node's system clock is ahead of the log's time. Negative if it is behind.
pub(crate) fn distance_ms(group: &RaftGroup) -> i64 {
    let now = Reading::now();
    now.wall_ms() - group.clock.estimate.own(now, logged(group)).ms
}

/// The leader's wall clock, which absolute expiry times mean, in Unix microseconds.
pub(crate) fn leader_wall_us(group: &RaftGroup) -> i64 {
    match group.clock.vote.correction_us() {
        Some(_) => group.clock.anchor.wall_us_at(monotonic_us()),
        None => wall_us().saturating_add(correction_ms(group).saturating_mul(US_PER_MS)),
    }
}

/// The same in milliseconds.
pub(crate) fn leader_wall_ms(group: &RaftGroup) -> i64 {
    leader_wall_us(group) / US_PER_MS
}

/// What a follower adds to its system clock to get the leader's wall clock. It is 0 unless the two
/// certainly differ.
fn correction_ms(group: &RaftGroup) -> i64 {
    if !group.is_following() || group.keyspace.format_level() < FormatLevel::OLDEST_WRITTEN {
        return 0;
    }
    let (now, logged) = (Reading::now(), logged(group));
    let time = group.clock.estimate.own(now, logged);
    let correction_ms = logged.record.wall_ms_at(time.ms) - now.wall_ms();
    let error_ms = time.error_ms.map_or(u64::MAX, estimate::tolerance_ms);
    match correction_ms.unsigned_abs() > error_ms.saturating_add(distance::TOLERANCE_MS) {
        true => correction_ms,
        false => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::clock::wall_ms;

    #[test]
    fn a_stepped_wall_clock_is_followed_slowly_and_never_backwards() {
        let mut clock = LeaderClock::start();
        clock.anchor_us = 1_000_000;
        let later_us = clock.anchor.monotonic_us + 1000;
        for (wall_us, want) in [
            (9_999_999, 1_001_050),
            (0, 1_000_950),
            (1_000_010, 1_001_010),
        ] {
            clock.anchor.wall_us = wall_us;
            assert_eq!(clock.us_at(later_us), want);
        }
    }

    #[test]
    fn one_record_predicts_the_wall_clock_throughout_a_slew() {
        for step_ms in [120_000, -120_000] {
            let mut clock = LeaderClock::start();
            let began = clock.anchor;
            clock.start_term(began, began.wall_ms(), ClockRecord::default());
            let record = ClockRecord {
                log_ms: began.wall_ms(),
                wall_ms: began.wall_ms() + step_ms,
                step_ms: 0,
            };
            for ms in (0..3_000_000).step_by(103) {
                let now = Reading {
                    monotonic_us: began.monotonic_us + ms * US_PER_MS,
                    wall_us: began.wall_us + (step_ms + ms) * US_PER_MS,
                };
                clock.set_anchor(now);
                assert_eq!(clock.record, Some(record));
                let error_ms = record.wall_ms_at(clock.anchor_us / US_PER_MS) - now.wall_ms();
                assert!(error_ms.abs() <= 2, "{error_ms} ms after {ms} ms");
            }
            assert_eq!(clock.anchor_us, clock.anchor.wall_us);
        }
    }

    #[test]
    fn time_in_which_the_machine_stalls_is_not_lost() {
        let mut clock = LeaderClock::start();
        let (began, began_us) = (clock.anchor, clock.anchor_us);
        // Each reading is used long after it was taken.
        for seconds in 1..=600 {
            let monotonic_us = began.monotonic_us + seconds * 1_000_000;
            clock.set_anchor(Reading {
                monotonic_us,
                ..began
            });
        }
        let passed_us = clock.anchor_us - began_us;
        // The wall clock has not moved, so slewing towards it may cost 5 %.
        assert!(passed_us >= 570_000_000, "{passed_us} µs of 600 s");
    }

    #[test]
    fn the_clock_keeps_up_with_a_steady_wall_clock() {
        let is_behind = |_: &i32| {
            std::thread::sleep(std::time::Duration::from_micros(137));
            let mut clock = LeaderClock::start();
            let wall = wall_us();
            clock.now_us() < wall - 10
        };
        // A stall between the two readings in `start` leaves a clock behind, but that is rare.
        let behind_count = (0..200).filter(is_behind).count();
        assert!(behind_count < 50, "{behind_count} of 200");
    }

    #[test]
    fn the_clock_is_never_behind_the_log() {
        let far = wall_ms() + 1_000_000;
        let mut clock = LeaderClock::start();
        clock.advance_to(far);
        assert!(clock.now_ms() >= far);
    }
}
