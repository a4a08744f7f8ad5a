//! The leader's time: monotone, anchored to the wall clock, and never stepped (RULES.md 14).
//!
//! Commands see this time only. It follows the wall clock by running at most 5 % faster or slower,
//! so a step of the wall clock expires nothing at once. A clock that is far ahead of the log when a leadership begins is
//! believed only with somebody who agrees: a wrong one would expire every session that there is.

use std::time::{Duration, Instant};

use holdfast_raft::PeerClocks;
use tracing::{error, info, warn};

use crate::platform::clock::wall_us;
use crate::shard::Shard;

/// A difference from the wall clock that is worth an alarm.
const STEP_ALARM_US: i64 = 1_000_000;
const US_PER_MS: i64 = 1_000;
/// The clock runs at most this much faster or slower than the monotonic one.
const SLEW_PERCENT: i64 = 5;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Among several nodes, a clock that is further ahead of the log needs another node's that agrees this closely.
const AGREEMENT: Duration = Duration::from_secs(600);

/// The clock of a leader.
#[derive(Debug)]
pub struct LeaderClock {
    anchor: Instant,
    /// In microseconds: whole milliseconds would leave the clock behind by what was cut off, and a deadline that a client
    /// reckons from its own clock would look further away than it is.
    anchor_us: i64,
    alarmed: bool,
    /// The clocks of other nodes, where there may be any.
    others: Option<PeerClocks>,
    /// Time goes on from the log's until another node's clock agrees with this one's.
    is_doubted: bool,
}

impl LeaderClock {
    /// Starts at the wall clock. The only time that it is believed: whatever it does later is followed slowly, whether this
    /// node leads or not, so that a leadership which begins behind a step of the wall clock expires nothing early.
    pub fn start() -> Self {
        // Read first: a stall between the two leaves the clock behind, which expires nothing early.
        let anchor_us = wall_us();
        Self {
            anchor: Instant::now(),
            anchor_us,
            alarmed: false,
            others: None,
            is_doubted: false,
        }
    }

    /// From here on this clock is compared with those of other nodes.
    pub fn set_peer_clocks(&mut self, others: PeerClocks) {
        self.others = Some(others);
    }

    /// Goes on from `floor_ms`, the newest time in the log, if it is behind that.
    pub fn advance_to(&mut self, floor_ms: i64) {
        let now = Instant::now();
        self.anchor_us = self.us_at(now).max(floor_ms.saturating_mul(US_PER_MS));
        self.anchor = now;
    }

    /// How far the clock is ahead of the log, if that is more than `believed` and no other node's clock agrees.
    fn unconfirmed(&mut self, log_time_ms: i64, believed: Duration) -> Option<Duration> {
        let now_ms = self.now_ms();
        let ahead_ms = u64::try_from(now_ms.saturating_sub(log_time_ms)).unwrap_or(0);
        let ahead = Duration::from_millis(ahead_ms);
        let agrees = |others| agrees(others, now_ms);
        let is_confirmed = ahead <= believed || self.others.as_ref().is_some_and(agrees);
        (!is_confirmed).then_some(ahead)
    }

    /// Lets time go on from `log_time_ms`, as the clock cannot be believed.
    fn hold_at(&mut self, log_time_ms: i64) {
        self.anchor = Instant::now();
        self.anchor_us = log_time_ms.saturating_mul(US_PER_MS);
        self.is_doubted = true;
    }

    /// Believes the wall clock once another node agrees with it. To be called about every second.
    pub(crate) fn resync_if_confirmed(&mut self) {
        if !self.is_doubted {
            return;
        }
        let wall_us = wall_us();
        let agrees = |others| agrees(others, wall_us / US_PER_MS);
        if self.others.as_ref().is_some_and(agrees) {
            self.anchor_us = self.now_us().max(wall_us);
            self.anchor = Instant::now();
            self.is_doubted = false;
            info!("another node's clock agrees with this one's; time goes on from there");
        }
    }

    /// The time in milliseconds since 1970.
    pub fn now_ms(&mut self) -> i64 {
        self.now_us() / US_PER_MS
    }

    fn now_us(&mut self) -> i64 {
        self.us_at(Instant::now())
    }

    /// The time at `now`, which must be the only reading of the monotonic clock: what passes between two of them, which is
    /// minutes where the machine stalls, would be lost.
    fn us_at(&mut self, now: Instant) -> i64 {
        let elapsed = now.saturating_duration_since(self.anchor);
        let now_us = self.anchor_us + i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX / 2);
        if elapsed < CHECK_INTERVAL {
            return now_us;
        }
        self.anchor_us = self.slew(now_us, wall_us());
        self.anchor = now;
        self.anchor_us
    }

    /// Moves `now_us` towards the wall clock by as much as the time since the anchor allows.
    fn slew(&mut self, now_us: i64, wall_us: i64) -> i64 {
        let away = wall_us - now_us;
        if away.abs() > STEP_ALARM_US && !self.alarmed {
            warn!(
                away_ms = away / US_PER_MS,
                "the wall clock stepped; the leader's time follows it slowly"
            );
        }
        self.alarmed = away.abs() > STEP_ALARM_US;
        let allowed = (now_us - self.anchor_us) * SLEW_PERCENT / 100;
        now_us + away.clamp(-allowed, allowed)
    }
}

/// Whether another node's clock shows about the same.
fn agrees(others: &PeerClocks, now_ms: i64) -> bool {
    let is_near = |other: &i64| u128::from(other.abs_diff(now_ms)) <= AGREEMENT.as_millis();
    others.others_ms().iter().any(is_near)
}

/// The system clock of a single node is so far ahead of its log that the node must not serve.
#[derive(Debug)]
pub(crate) struct ClockTooFarAhead;

/// Starts the time of a new leader: from the system clock if that is plausible, else from the log.
///
/// # Errors
/// The clock of a single node is more than `ahead_max` ahead of the log, and keys would expire.
pub(crate) fn start_term(shard: &mut Shard, ahead_max: Duration) -> Result<(), ClockTooFarAhead> {
    let log_time_ms = shard.replication.log_time_ms();
    shard.clock.advance_to(log_time_ms);
    let is_single_node = !shard.has_other_members();
    let plausible = if is_single_node || ahead_max == Duration::MAX {
        ahead_max
    } else {
        AGREEMENT
    };
    // In a cluster the next leader's time continues from this one's, so a wrong time would stay.
    let may_harm = log_time_ms > 0 && (!is_single_node || shard.keyspace.has_deadlines());
    let ahead = shard.clock.unconfirmed(log_time_ms, plausible);
    let Some(ahead) = ahead.filter(|_| may_harm) else {
        return Ok(());
    };
    shard.clock.hold_at(log_time_ms);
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
        assert_eq!(clock.slew(1_001_000, 9_999_999), 1_001_050);
        assert_eq!(clock.slew(1_001_000, 0), 1_000_950);
        assert_eq!(clock.slew(1_001_000, 1_001_010), 1_001_010);
    }

    #[test]
    fn time_in_which_the_machine_stalls_is_not_lost() {
        let mut clock = LeaderClock::start();
        let (began, began_us) = (clock.anchor, clock.anchor_us);
        // Each reading was taken long before it is looked at.
        for seconds in 1..=600 {
            clock.us_at(began + Duration::from_secs(seconds));
        }
        let passed_us = clock.anchor_us - began_us;
        // The wall clock has stood still: 5 % is what following it may cost.
        assert!(passed_us >= 570_000_000, "{passed_us} µs of 600 s");
    }

    #[test]
    fn it_is_not_behind_a_wall_clock_that_runs_evenly() {
        let is_behind = |_: &i32| {
            std::thread::sleep(Duration::from_micros(137));
            let mut clock = LeaderClock::start();
            let wall = wall_us();
            clock.now_us() < wall - 10
        };
        // A stall between the two readings of its start leaves a clock behind: that happens to few.
        let behind_count = (0..200).filter(is_behind).count();
        assert!(behind_count < 50, "{behind_count} of 200");
    }

    #[test]
    fn the_log_is_never_behind() {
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
        assert_eq!(clock.unconfirmed(log_time_ms, day), None, "a node alone");
        let ahead = clock.unconfirmed(log_time_ms, day / 48);
        assert_eq!(ahead.map(|ahead| ahead.as_secs() / 60), Some(60));

        let others = PeerClocks::new(wall_ms);
        clock.set_peer_clocks(others.clone());
        assert!(clock.unconfirmed(log_time_ms, AGREEMENT).is_some());
        assert_eq!(clock.unconfirmed(wall_ms() - 1000, AGREEMENT), None);
        clock.hold_at(log_time_ms);
        others.heard(2, log_time_ms);
        clock.resync_if_confirmed();
        assert!(clock.now_ms() < log_time_ms + 60_000, "nobody agrees");
        others.heard(3, wall_ms() + 1000);
        clock.resync_if_confirmed();
        assert!(clock.now_ms() >= wall_ms() - 10);
        assert_eq!(clock.unconfirmed(log_time_ms, AGREEMENT), None);
    }

    #[test]
    fn a_leadership_does_not_begin_at_a_wall_clock_that_stepped() {
        let mut clock = LeaderClock::start();
        clock.anchor_us -= 3_600_000_000; // the wall clock is an hour ahead of where it was
        let before = clock.now_ms();
        clock.advance_to(before - 5);
        let gained = clock.now_ms() - before;
        assert!((0..60_000).contains(&gained), "{gained} ms at once");
    }
}
