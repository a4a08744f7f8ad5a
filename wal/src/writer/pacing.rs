//! Decides whether frames overlap, and when the next one may start beside those in flight.
//!
//! Only speed depends on this. It reads no clock: the caller passes the time.

use std::time::{Duration, Instant};

/// The most frames in flight.
pub(crate) const FRAMES_MAX: u8 = 4;

/// On a faster disk, waking another thread costs about as much as overlapping saves.
const SLOW_SYNC: Duration = Duration::from_micros(500);
/// Each decision rests on the median of this many writes.
const SAMPLES_COUNT: usize = 32;
/// A larger write measures the disk's bandwidth rather than its latency.
const SAMPLE_BYTES_MAX: u64 = 128 << 10;
/// The pause after overlapping has slowed the writes. It doubles with each failed attempt.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(64);

/// Cloud volumes count a write as one operation for each piece of this size.
const OPERATION_BYTES: u64 = 256 << 10;
/// Unused budget is kept for this long, because writes arrive in bursts.
const CREDIT_MAX: Duration = Duration::from_millis(10);
/// Serial writes may exceed the budget. That delays overlapping for at most this long.
const DEBT_MAX: Duration = Duration::from_secs(1);

/// Whether other frames were in flight when a write began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    Alone,
    Overlapped,
}

/// The measured behavior of the disk, and the use of the IOPS budget.
#[derive(Debug)]
pub(super) struct Pacing {
    /// The median time of a write that starts alone.
    sync_time: Duration,
    alone: Samples,
    overlapped: Samples,
    paused_until: Instant,
    next_pause: Duration,
    last_start: Instant,
    /// When the budget will have paid for all writes so far.
    paid_at: Instant,
}

impl Pacing {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            sync_time: Duration::ZERO,
            alone: Samples::default(),
            overlapped: Samples::default(),
            paused_until: now,
            next_pause: PAUSE_MIN,
            last_start: now,
            paid_at: now,
        }
    }

    /// Whether the disk is slow, and is not known to work on one write at a time.
    pub(super) fn should_overlap(&self, now: Instant) -> bool {
        self.sync_time >= SLOW_SYNC && now >= self.paused_until
    }

    /// How long a frame must wait to start beside others. Frames that started together would end together, and the
    /// next one would wait for a whole sync again.
    pub(super) fn delay(&self, now: Instant) -> Duration {
        let spaced = self.last_start + self.sync_time / u32::from(FRAMES_MAX);
        let for_budget = self.paid_at.saturating_duration_since(now + CREDIT_MAX);
        spaced.saturating_duration_since(now).max(for_budget)
    }

    /// Charges a write to a budget of `iops`.
    pub(super) fn note_start(&mut self, bytes: u64, iops: u32, now: Instant) {
        let operations_count = bytes.div_ceil(OPERATION_BYTES);
        let cost = Duration::from_secs(operations_count).checked_div(iops);
        self.paid_at = (self.paid_at.max(now) + cost.unwrap_or_default()).min(now + DEBT_MAX);
        self.last_start = now;
    }

    /// Learns from a write that has returned.
    pub(super) fn note_end(&mut self, start: Start, bytes: u64, took: Duration, now: Instant) {
        if bytes > SAMPLE_BYTES_MAX {
            return;
        }
        match start {
            Start::Alone => self.sync_time = self.alone.add(took).unwrap_or(self.sync_time),
            Start::Overlapped => match self.overlapped.add(took) {
                // The writes only queue in the disk, where they can no longer share a frame.
                Some(median) if median > self.sync_time * 4 / 3 => {
                    self.paused_until = now + self.next_pause;
                    self.next_pause = (self.next_pause * 2).min(PAUSE_MAX);
                }
                Some(_) => self.next_pause = PAUSE_MIN,
                None => {}
            },
        }
    }
}

#[derive(Debug, Default)]
struct Samples(Vec<Duration>);

impl Samples {
    /// Once there are enough samples, returns their median and starts again.
    fn add(&mut self, took: Duration) -> Option<Duration> {
        self.0.push(took);
        if self.0.len() < SAMPLES_COUNT {
            return None;
        }
        let median = *self.0.select_nth_unstable(SAMPLES_COUNT / 2).1;
        self.0.clear();
        Some(median)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measure(pacing: &mut Pacing, start: Start, bytes: u64, micros: u64, now: Instant) {
        for _ in 0..SAMPLES_COUNT {
            pacing.note_end(start, bytes, Duration::from_micros(micros), now);
        }
    }

    #[test]
    fn neither_a_stall_nor_large_writes_make_a_disk_slow() {
        let now = Instant::now();
        let mut pacing = Pacing::new(now);
        pacing.note_end(Start::Alone, 4096, Duration::from_secs(5), now);
        for (bytes, micros, want) in [
            (4096, 100, false),
            (1 << 20, 1000, false),
            (4096, 1000, true),
            (4096, 100, false),
        ] {
            measure(&mut pacing, Start::Alone, bytes, micros, now);
            assert_eq!(pacing.should_overlap(now), want, "{bytes} {micros}");
        }
    }

    #[test]
    fn a_disk_that_queues_writes_is_tried_less_and_less_often() {
        let mut now = Instant::now();
        let mut pacing = Pacing::new(now);
        measure(&mut pacing, Start::Alone, 4096, 1000, now);
        for (micros, want) in [(2000, 1), (2000, 2), (2000, 4), (1200, 0), (2000, 1)] {
            measure(&mut pacing, Start::Overlapped, 4096, micros, now);
            let began = now;
            while !pacing.should_overlap(now) {
                now += PAUSE_MIN;
            }
            assert_eq!(now - began, PAUSE_MIN * want);
        }
    }

    #[test]
    fn the_spacing_and_the_budget_limit_the_writes_of_a_second() {
        for (iops, bytes, want) in [
            (100_000, 4096, 4000),
            (2500, 4096, 2525),
            (2500, 1 << 20, 632),
        ] {
            let began = Instant::now();
            let (mut pacing, mut now, mut count) = (Pacing::new(began), began, 0);
            measure(&mut pacing, Start::Alone, 4096, 1000, now);
            while now - began < Duration::from_secs(1) {
                pacing.note_start(bytes, iops, now);
                now += pacing.delay(now);
                count += 1;
            }
            assert_eq!(count, want, "{iops} {bytes}");
        }
    }
}
