//! Learns how long a client pauses between its requests, so that its connection can be closed in the
//! middle of a pause. An event-loop client sees EOF only then, and a request may have several commands.

use std::time::{Duration, Instant};

/// A client that has sent nothing during the grace period is idle after this long. Neither this nor
/// [`MOMENT`] is a round number, so that a client on a timer does not send at the close.
pub(super) const IDLE_MIN: Duration = Duration::from_millis(350);
/// Any other client is idle after this long.
pub(super) const MOMENT: Duration = Duration::from_millis(65);
/// A shorter silence is part of a request.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// How many pauses are remembered. A single long one, as after a slow reply, is soon forgotten: half of
/// it may be more than the client ever pauses again.
const RECENT_COUNT: usize = 4;

/// The pauses of one client: the times from a reply to its next command.
pub(super) struct Pauses {
    observed_since: Instant,
    /// When it last sent anything.
    active: Instant,
    has_been_active: bool,
    /// When the current silence began. `None` while a command or a transaction is unfinished.
    silent_since: Option<Instant>,
    recent: [Duration; RECENT_COUNT],
    total: Duration,
}

impl Pauses {
    /// Starts to observe a client that last sent anything at `active`.
    pub(super) fn new(active: Instant, now: Instant) -> Self {
        let silent_since = active.max(now.checked_sub(IDLE_MIN).unwrap_or(now));
        Self {
            observed_since: silent_since,
            active,
            has_been_active: false,
            silent_since: Some(silent_since),
            recent: [Duration::ZERO; RECENT_COUNT],
            total: Duration::ZERO,
        }
    }

    /// The client last sent anything at `active`, and waits for nothing.
    pub(super) fn note_rest(&mut self, active: Instant, now: Instant) {
        if active != self.active {
            self.note_work(active);
        }
        self.silent_since.get_or_insert(now);
    }

    /// The reply that was seen at `seen` has left at `sent`. A stall of this node in between is no
    /// silence of the client.
    pub(super) fn note_delivery(&mut self, seen: Instant, sent: Instant) {
        if self.silent_since == Some(seen) {
            self.silent_since = Some(sent);
        }
    }

    /// The client last sent anything at `active`, and its command or transaction is unfinished.
    pub(super) fn note_work(&mut self, active: Instant) {
        self.has_been_active |= active != self.active;
        self.active = active;
        let since = self.silent_since.take().unwrap_or(active);
        let pause = active.saturating_duration_since(since);
        if pause >= PAUSE_MIN {
            self.recent.rotate_right(1);
            self.recent[0] = pause;
            self.total += pause;
        }
    }

    /// Whether it spends most of its time in pauses. The stalls of a busy client are none to rely on.
    pub(super) fn are_regular(&self) -> bool {
        let observed = self.active.saturating_duration_since(self.observed_since);
        !self.total.is_zero() && self.total * 2 >= observed
    }

    /// How long the client has waited for nothing and sent nothing.
    pub(super) fn silence(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.silent_since.unwrap_or(now))
    }

    /// The silence after which the client is between two requests.
    pub(super) fn idle_min(&self) -> Duration {
        if !self.has_been_active {
            IDLE_MIN
        } else if self.are_regular() {
            let longest = self.recent.into_iter().max().unwrap_or_default();
            MOMENT.min(longest / 2)
        } else {
            MOMENT
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client that sends a command after each of these silences, and gets its reply in 1 ms.
    fn after(silences_ms: &[u64]) -> Pauses {
        let mut now = Instant::now();
        let mut pauses = Pauses::new(now, now);
        for silence_ms in silences_ms {
            let active = now + Duration::from_millis(*silence_ms);
            now = active + Duration::from_millis(1);
            pauses.note_rest(active, now);
        }
        pauses
    }

    #[test]
    fn a_client_is_idle_in_the_middle_of_its_usual_pause() {
        let busy_with_a_stall = [[0; 50].as_slice(), &[20], &[0; 50]].concat();
        for (silences_ms, idle_min_ms, are_regular) in [
            (&[][..], 350, false),
            (&[150, 0], 65, true),
            (&[20, 0, 20, 0], 10, true),
            (&[12, 60, 12], 30, true),
            (&[120, 24, 24, 24, 24], 12, true),
            (&[2; 100], 65, false),
            (&busy_with_a_stall, 65, false),
        ] {
            let pauses = after(silences_ms);
            let found = (pauses.idle_min().as_millis(), pauses.are_regular());
            assert_eq!(found, (idle_min_ms, are_regular), "{silences_ms:?}");
        }
    }

    #[test]
    fn a_silence_begins_when_the_reply_has_left() {
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let mut pauses = Pauses::new(began, began);
        pauses.note_rest(at(1), at(2));
        pauses.note_delivery(at(2), at(100));
        assert_eq!(pauses.silence(at(101)), Duration::from_millis(1));
        // A later message to a subscriber does not end its silence.
        pauses.note_delivery(at(200), at(201));
        assert_eq!(pauses.silence(at(300)), Duration::from_millis(200));
    }

    #[test]
    fn waiting_for_a_reply_is_no_pause() {
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let mut pauses = Pauses::new(began, began);
        pauses.note_work(at(1));
        assert_eq!(pauses.silence(at(500)), Duration::ZERO);
        pauses.note_rest(at(1), at(500));
        assert_eq!(pauses.silence(at(503)), Duration::from_millis(3));
        pauses.note_work(at(503));
        assert!(!pauses.are_regular());
    }
}
