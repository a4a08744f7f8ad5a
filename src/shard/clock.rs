//! The leader's time, which is the only time that commands see. See "Leader clock" in
//! `docs/internals/invariants.md`.
//!
//! The time is monotonic and is slewed towards the wall clock by at most 5 %, so a step of the wall
//! clock expires nothing at once. A wall clock that is far ahead of the log at the start of a term
//! is trusted only if a peer's clock agrees, because a wrong one would expire every key with a TTL.

use std::time::{Duration, Instant};

use holdfast_raft::PeerClocks;
use tracing::{error, info, warn};

use crate::platform::clock::{self, wall_us};
use crate::shard::Shard;

/// An offset from the wall clock above this is logged as a step.
const STEP_ALARM_US: i64 = 1_000_000;
const US_PER_MS: i64 = 1_000;
/// The clock runs at most this much faster or slower than the monotonic one.
const SLEW_PERCENT: i64 = 5;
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
    has_reported_step: bool,
    /// The clocks of the other nodes, in a cluster.
    peers: Option<PeerClocks>,
    /// Time continues from the log's until a peer's clock confirms the wall clock.
    is_distrusted: bool,
}

impl LeaderClock {
    /// Starts at the wall clock's time. Later changes of the wall clock are slewed whether or not
    /// this node leads, so a term that starts after a step expires nothing early.
    pub fn start() -> Self {
        // Read the wall clock first: a stall between the two readings then leaves this clock
        // behind, which expires nothing early.
        let anchor_us = wall_us();
        Self {
            anchor: clock::now(),
            anchor_us,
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
        let now = clock::now();
        self.anchor_us = self.us_at(now).max(floor_ms.saturating_mul(US_PER_MS));
        self.anchor = now;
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
        self.anchor = clock::now();
        self.anchor_us = log_time_ms.saturating_mul(US_PER_MS);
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
            self.anchor_us = self.now_us().max(wall_us);
            self.anchor = clock::now();
            self.is_distrusted = false;
            info!("another node's clock agrees; the leader's time follows the system clock again");
        }
    }

    /// The time in milliseconds since the Unix epoch.
    pub fn now_ms(&mut self) -> i64 {
        self.now_us() / US_PER_MS
    }

    fn now_us(&mut self) -> i64 {
        self.us_at(clock::now())
    }

    /// The time at `now`. This must not read the monotonic clock again: the time between two
    /// readings, which can be minutes if the machine stalls, would be lost.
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
        let offset_us = wall_us - now_us;
        if offset_us.abs() > STEP_ALARM_US && !self.has_reported_step {
            warn!(
                offset_ms = offset_us / US_PER_MS,
                "the system clock stepped; the leader's time is slewed towards it"
            );
        }
        self.has_reported_step = offset_us.abs() > STEP_ALARM_US;
        let allowed = (now_us - self.anchor_us) * SLEW_PERCENT / 100;
        now_us + offset_us.clamp(-allowed, allowed)
    }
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
pub(crate) fn start_term(shard: &mut Shard, ahead_max: Duration) -> Result<(), ClockTooFarAhead> {
    let log_time_ms = shard.replication.log_time_ms();
    shard.clock.advance_to(log_time_ms);
    let is_single_node = !shard.has_other_members();
    let plausible = if is_single_node || ahead_max == Duration::MAX {
        ahead_max
    } else {
        PEER_TOLERANCE
    };
    // In a cluster the next leader's time continues from this one's, so a wrong time would stay.
    let may_harm = log_time_ms > 0 && (!is_single_node || shard.keyspace.has_deadlines());
    let ahead = shard.clock.unconfirmed_lead(log_time_ms, plausible);
    let Some(ahead) = ahead.filter(|_| may_harm) else {
        return Ok(());
    };
    shard.clock.continue_from(log_time_ms);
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
        // Each reading is used long after it was taken.
        for seconds in 1..=600 {
            clock.us_at(began + Duration::from_secs(seconds));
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
    fn a_term_does_not_start_at_a_stepped_wall_clock() {
        let mut clock = LeaderClock::start();
        clock.anchor_us -= 3_600_000_000; // the wall clock is an hour ahead of where it was
        let before = clock.now_ms();
        clock.advance_to(before - 5);
        let gained = clock.now_ms() - before;
        assert!((0..60_000).contains(&gained), "{gained} ms at once");
    }
}
