//! The leader's time, which is the only time that commands see. See "Leader clock" in
//! `docs/internals/invariants.md`.
//!
//! The time is monotonic and is slewed towards the wall clock by at most 5 %, so a step of the wall
//! clock expires nothing at once. A wall clock that is far ahead of the log at the start of a term
//! is trusted only if a peer's clock agrees, because a wrong one would expire every key with a TTL.
//! While the two clocks differ, a clock record in the log says by how much.

use std::time::{Duration, Instant};

use holdfast_engine::clock::{self as records, ClockRecord, SLEW_PERCENT};
use holdfast_engine::level::FormatLevel;
use holdfast_raft::PeerClocks;
use tracing::{error, info, warn};

use crate::platform::clock::{self, wall_us};
use crate::raft_group::RaftGroup;

/// An offset from the wall clock above this is logged as a step.
const STEP_ALARM_US: i64 = 1_000_000;
const US_PER_MS: i64 = 1_000;
/// The log's clock records predict the wall clock this closely.
const RECORD_TOLERANCE_MS: i64 = 20;
/// A reading of both clocks that takes longer is repeated, because the stall would look like a step.
const READING_TIME_MAX: Duration = Duration::from_millis(1);
const READINGS_MAX: usize = 8;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// In a cluster, a clock that is further ahead of the log than this needs a peer's clock that
/// agrees within the same tolerance.
const PEER_TOLERANCE: Duration = Duration::from_secs(600);

/// The clock of a leader.
#[derive(Debug)]
pub struct LeaderClock {
    anchor: Instant,
    /// In microseconds. Truncating to milliseconds would leave this clock behind, and an expiry
    /// time that a client computes from its own clock would look too far away.
    anchor_us: i64,
    /// The wall clock at `anchor`.
    anchor_wall_us: i64,
    /// The sum of the wall clock's steps that no clock record has yet.
    unrecorded_step_us: i64,
    has_reported_step: bool,
    /// The clocks of the other nodes, in a cluster.
    peers: Option<PeerClocks>,
    /// Time continues from the log's until a peer's clock confirms the wall clock.
    is_distrusted: bool,
}

impl LeaderClock {
    /// Starts at the wall clock's time. A term continues from this clock if the wall clock is
    /// ahead of it, so one that starts after a step expires nothing early.
    pub fn start() -> Self {
        let (anchor, anchor_us) = read_clocks();
        Self {
            anchor,
            anchor_us,
            anchor_wall_us: anchor_us,
            unrecorded_step_us: 0,
            has_reported_step: false,
            peers: None,
            is_distrusted: false,
        }
    }

    /// Sets the peer clocks that can confirm this one.
    pub fn set_peer_clocks(&mut self, peers: PeerClocks) {
        self.peers = Some(peers);
    }

    /// Advances the clock to `floor_ms`, the latest time in the log, if it is behind.
    pub fn advance_to(&mut self, floor_ms: i64) {
        self.set_anchor(read_clocks());
        self.anchor_us = self.anchor_us.max(floor_ms.saturating_mul(US_PER_MS));
    }

    /// Sets the clock back to the wall clock if it is ahead, but not below `floor_ms`. A follower
    /// does not read its wall clock, so it may have missed a correction.
    fn restart(&mut self, floor_ms: i64) {
        self.set_anchor(read_clocks());
        self.anchor_us = self.anchor_us.min(self.anchor_wall_us);
        self.advance_to(floor_ms);
    }

    /// How far the clock is ahead of the log, if that exceeds `ahead_max` and no peer's clock
    /// agrees.
    fn unconfirmed_lead(&mut self, log_time_ms: i64, ahead_max: Duration) -> Option<Duration> {
        let now_ms = self.now_ms();
        let ahead_ms = u64::try_from(now_ms.saturating_sub(log_time_ms)).unwrap_or(0);
        let ahead = Duration::from_millis(ahead_ms);
        let agrees = |peers| agrees(peers, now_ms);
        let is_confirmed = ahead <= ahead_max || self.peers.as_ref().is_some_and(agrees);
        (!is_confirmed).then_some(ahead)
    }

    /// Distrusts the wall clock, and continues from `log_time_ms`.
    fn continue_from(&mut self, log_time_ms: i64) {
        self.set_anchor(read_clocks());
        self.anchor_us = log_time_ms.saturating_mul(US_PER_MS);
        self.unrecorded_step_us = self.anchor_wall_us - self.anchor_us;
        self.is_distrusted = true;
    }

    /// Returns to a distrusted wall clock once a peer's clock agrees with it. Called by the cron
    /// task.
    pub(crate) fn resync_if_confirmed(&mut self) {
        if !self.is_distrusted {
            return;
        }
        let wall_us = wall_us();
        let agrees = |peers| agrees(peers, wall_us / US_PER_MS);
        if self.peers.as_ref().is_some_and(agrees) {
            self.advance_to(wall_us / US_PER_MS);
            self.is_distrusted = false;
            info!("another node's clock agrees; the leader's time follows the system clock again");
        }
    }

    /// The time in milliseconds since the Unix epoch.
    pub fn now_ms(&mut self) -> i64 {
        self.now_us() / US_PER_MS
    }

    fn now_us(&mut self) -> i64 {
        let now = clock::now();
        if now.saturating_duration_since(self.anchor) >= CHECK_INTERVAL {
            self.set_anchor(read_clocks());
        }
        self.us_at(now)
    }

    /// The time at `now`. It approaches the wall clock at the steady rate that clock records assume.
    fn us_at(&self, now: Instant) -> i64 {
        let elapsed_us = self.elapsed_us(now);
        let allowed_us = elapsed_us.saturating_mul(SLEW_PERCENT) / 100;
        let offset_us = self.anchor_wall_us - self.anchor_us;
        self.anchor_us + elapsed_us + offset_us.clamp(-allowed_us, allowed_us)
    }

    fn elapsed_us(&self, now: Instant) -> i64 {
        let elapsed = now.saturating_duration_since(self.anchor);
        i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX / 2)
    }

    /// Continues from a reading of both clocks. This must not read the monotonic clock again: the
    /// time between two readings, which can be minutes if the machine stalls, would be lost.
    fn set_anchor(&mut self, (now, wall_us): (Instant, i64)) {
        let step_us = wall_us - self.anchor_wall_us - self.elapsed_us(now);
        if step_us.abs() > RECORD_TOLERANCE_MS * US_PER_MS {
            self.unrecorded_step_us += step_us;
        }
        (self.anchor_us, self.anchor_wall_us, self.anchor) = (self.us_at(now), wall_us, now);
        let offset_us = wall_us - self.anchor_us;
        if offset_us.abs() > STEP_ALARM_US && !self.has_reported_step {
            warn!(
                offset_ms = offset_us / US_PER_MS,
                "the system clock stepped; the leader's time is slewed towards it"
            );
        }
        self.has_reported_step = offset_us.abs() > STEP_ALARM_US;
    }
}

/// The monotonic clock and the wall clock at the same instant.
fn read_clocks() -> (Instant, i64) {
    let mut reading = (clock::now(), 0);
    for _ in 0..READINGS_MAX {
        // The wall clock is read first, so a stall leaves the time behind and expires nothing early.
        let (before, wall_us) = (reading.0, wall_us());
        reading = (clock::now(), wall_us);
        if reading.0.saturating_duration_since(before) <= READING_TIME_MAX {
            break;
        }
    }
    reading
}

/// Adds a clock record to the open batch if the last one no longer predicts the wall clock.
/// Returns whether it did.
pub(crate) fn log_record_if_due(group: &mut RaftGroup) -> bool {
    if !group.may_log_control()
        || group.keyspace.format_level() < FormatLevel::FOUR
        || group.replication.is_quorum_out_of_space()
    {
        return false;
    }
    let clock = &mut group.clock;
    clock.set_anchor(read_clocks());
    let record = ClockRecord {
        log_ms: clock.anchor_us / US_PER_MS,
        wall_ms: clock.anchor_wall_us / US_PER_MS,
        step_ms: clock.unrecorded_step_us / US_PER_MS,
    };
    let predicted_ms = group.keyspace.clock_records.wall_ms_at(record.log_ms);
    if (predicted_ms - record.wall_ms).abs() <= RECORD_TOLERANCE_MS {
        return false;
    }
    clock.unrecorded_step_us = 0;
    group.update_time();
    records::log(&mut group.keyspace, &mut group.replication.effects, record);
    true
}

/// Whether some peer's clock is within the tolerance of `now_ms`.
fn agrees(peers: &PeerClocks, now_ms: i64) -> bool {
    let is_near = |other: &i64| u128::from(other.abs_diff(now_ms)) <= PEER_TOLERANCE.as_millis();
    peers.others_ms().iter().any(is_near)
}

/// The system clock of a single node is so far ahead of its log that the node must not serve.
#[derive(Debug)]
pub(crate) struct ClockTooFarAhead;

/// Starts the time of a new leader: from the system clock if that is plausible, else from the log.
///
/// # Errors
/// The clock of a single node is more than `ahead_max` ahead of the log, and keys would expire.
pub(crate) fn start_term(
    group: &mut RaftGroup,
    ahead_max: Duration,
) -> Result<(), ClockTooFarAhead> {
    let log_time_ms = group.replication.log_time_ms();
    // This leader's clock record must not apply to the last batch of the previous one. If that was
    // this node, its commands may have seen a later time than the log has.
    let first_ms = log_time_ms.max(group.keyspace.now_ms()).saturating_add(1);
    group.clock.restart(first_ms);
    // A wall clock that is ahead of the previous leader's cannot be told from time without writes.
    let previous_ms = group.keyspace.clock_records.wall_ms_at(first_ms);
    let step_us = group.clock.anchor_wall_us - previous_ms.saturating_mul(US_PER_MS);
    group.clock.unrecorded_step_us = step_us.min(0);
    let is_single_node = !group.has_other_members();
    let plausible = if is_single_node || ahead_max == Duration::MAX {
        ahead_max
    } else {
        PEER_TOLERANCE
    };
    // In a cluster the next leader's time continues from this one's, so a wrong time would stay.
    let may_harm = log_time_ms > 0 && (!is_single_node || group.keyspace.has_deadlines());
    let ahead = group.clock.unconfirmed_lead(log_time_ms, plausible);
    let Some(ahead) = ahead.filter(|_| may_harm) else {
        return Ok(());
    };
    group.clock.continue_from(first_ms);
    let ahead_seconds = ahead.as_secs();
    if is_single_node {
        error!(
            ahead_seconds,
            "the system clock is so far ahead of the log that keys could expire early; correct it, or, if it is \
             right, start with --holdfast-clock-ahead-max 0"
        );
        return Err(ClockTooFarAhead);
    }
    error!(
        ahead_seconds,
        "ALARM: the system clock is far ahead of the log, and no other node's clock agrees; time continues from \
         the log, so that nothing expires early; correct this machine's clock"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::clock::wall_ms;

    #[test]
    fn a_stepped_wall_clock_is_followed_slowly_and_never_backwards() {
        let mut clock = LeaderClock::start();
        clock.anchor_us = 1_000_000;
        let later = clock.anchor + Duration::from_millis(1);
        for (wall_us, want) in [
            (9_999_999, 1_001_050),
            (0, 1_000_950),
            (1_000_010, 1_001_010),
        ] {
            clock.anchor_wall_us = wall_us;
            assert_eq!(clock.us_at(later), want);
        }
    }

    #[test]
    fn one_record_predicts_the_wall_clock_throughout_a_slew() {
        for step_ms in [120_000, -120_000] {
            let mut clock = LeaderClock::start();
            let (began, log_ms) = (clock.anchor, clock.anchor_us / US_PER_MS);
            let wall_ms = log_ms + step_ms;
            let record = ClockRecord {
                log_ms,
                wall_ms,
                step_ms,
            };
            for ms in (0..3_000_000_u32).step_by(103) {
                let (now, wall_ms) = (
                    began + Duration::from_millis(ms.into()),
                    wall_ms + i64::from(ms),
                );
                clock.set_anchor((now, wall_ms * US_PER_MS));
                let error_ms = record.wall_ms_at(clock.anchor_us / US_PER_MS) - wall_ms;
                assert!(error_ms.abs() <= 2, "{error_ms} ms after {ms} ms");
            }
            assert_eq!(clock.anchor_us, clock.anchor_wall_us);
        }
    }

    #[test]
    fn time_in_which_the_machine_stalls_is_not_lost() {
        let mut clock = LeaderClock::start();
        let (began, began_us) = (clock.anchor, clock.anchor_us);
        // Each reading is used long after it was taken.
        for seconds in 1..=600 {
            clock.set_anchor((began + Duration::from_secs(seconds), wall_us()));
        }
        let passed_us = clock.anchor_us - began_us;
        // The wall clock has barely moved, so slewing towards it may cost 5 %.
        assert!(passed_us >= 570_000_000, "{passed_us} µs of 600 s");
    }

    #[test]
    fn the_clock_keeps_up_with_a_steady_wall_clock() {
        let is_behind = |_: &i32| {
            std::thread::sleep(Duration::from_micros(137));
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

    #[test]
    fn a_clock_far_ahead_of_the_log_needs_another_that_agrees() {
        let day = Duration::from_secs(86_400);
        let log_time_ms = wall_ms() - 3_600_000;
        let mut clock = LeaderClock::start();
        assert_eq!(
            clock.unconfirmed_lead(log_time_ms, day),
            None,
            "a single node"
        );
        let ahead = clock.unconfirmed_lead(log_time_ms, day / 48);
        assert_eq!(ahead.map(|ahead| ahead.as_secs() / 60), Some(60));

        let peers = PeerClocks::new(wall_ms);
        clock.set_peer_clocks(peers.clone());
        assert!(
            clock
                .unconfirmed_lead(log_time_ms, PEER_TOLERANCE)
                .is_some()
        );
        assert_eq!(
            clock.unconfirmed_lead(wall_ms() - 1000, PEER_TOLERANCE),
            None
        );
        clock.continue_from(log_time_ms);
        peers.heard(2, log_time_ms);
        clock.resync_if_confirmed();
        assert!(clock.now_ms() < log_time_ms + 60_000, "nobody agrees");
        peers.heard(3, wall_ms() + 1000);
        clock.resync_if_confirmed();
        assert!(clock.now_ms() >= wall_ms() - 10);
        assert_eq!(clock.unconfirmed_lead(log_time_ms, PEER_TOLERANCE), None);
    }

    #[test]
    fn a_term_starts_ahead_of_a_corrected_wall_clock_only_if_the_log_is() {
        for (log_minutes, want_minutes) in [(-3, 0), (2, 2)] {
            let began_ms = wall_ms();
            let mut clock = LeaderClock::start();
            // The wall clock was five minutes ahead.
            clock.anchor_us += 300_000_000;
            clock.anchor_wall_us += 300_000_000;
            clock.restart(began_ms + log_minutes * 60_000);
            assert_eq!((clock.now_ms() - began_ms) / 60_000, want_minutes);
        }
    }

    #[test]
    fn a_term_does_not_start_at_a_stepped_wall_clock() {
        let mut clock = LeaderClock::start();
        clock.anchor_us -= 3_600_000_000; // the wall clock is an hour ahead of where it was
        let before = clock.now_ms();
        clock.restart(before - 5);
        let gained = clock.now_ms() - before;
        assert!((0..60_000).contains(&gained), "{gained} ms at once");
    }
}
