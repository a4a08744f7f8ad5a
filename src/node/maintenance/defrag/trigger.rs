//! Decides from the allocator's figures when a pass starts, and how much CPU time it gets.

use std::time::{Duration, Instant};

use holdfast_config::DefragOptions;

use crate::platform::allocator::Footprint;

/// Less waste than this is noise, whatever the options say.
const THRESHOLD_BYTES_MIN: usize = 1 << 20;
/// The longest backoff, as a multiple of the last pass's work.
const BACKOFF_FACTOR_MAX: u32 = 64;

/// What earlier passes have shown.
#[derive(Debug, Default)]
pub(super) struct Trigger {
    /// The waste that passes cannot recover. Only what exceeds it counts.
    unrecoverable_bytes: usize,
    /// The least waste since the last pass started. What came later may lie behind its cursor.
    waste_bytes_min: usize,
    /// Doubles with each futile pass in a row. Large buffers that come and go cause those.
    backoff_factor: u32,
    backoff_until: Option<Instant>,
}

impl Trigger {
    pub(super) fn observe(&mut self, memory: Footprint) {
        self.unrecoverable_bytes = self.unrecoverable_bytes.min(memory.waste_bytes);
        self.waste_bytes_min = self.waste_bytes_min.min(memory.waste_bytes);
    }

    /// Returns whether a pass starts now.
    pub(super) fn try_start(
        &mut self,
        options: &DefragOptions,
        memory: Footprint,
        now: Instant,
    ) -> bool {
        self.waste_bytes_min = memory.waste_bytes;
        self.excess_bytes(memory) >= threshold_bytes(options, memory)
            && self.backoff_until.is_none_or(|until| now >= until)
    }

    /// Rises linearly between the two thresholds.
    pub(super) fn cpu_percent(&self, options: &DefragOptions, memory: Footprint) -> usize {
        let percent = self.excess_bytes(memory) * 100 / memory.allocated_bytes.max(1);
        let above = percent.saturating_sub(options.lower_percent);
        let width = options.upper_percent.saturating_sub(options.lower_percent);
        let height = options
            .cpu_percent_max
            .saturating_sub(options.cpu_percent_min);
        let extra = (above * height).checked_div(width).unwrap_or(height);
        (options.cpu_percent_min + extra).min(options.cpu_percent_max)
    }

    /// Notes a pass that has recovered a good part of the threshold.
    pub(super) const fn note_useful_pass(&mut self) {
        self.backoff_factor = 0;
    }

    /// Notes a pass that has not.
    pub(super) fn note_futile_pass(&mut self, work: Duration, now: Instant) {
        self.unrecoverable_bytes = self.waste_bytes_min;
        self.backoff_until = Some(now + work * self.backoff_factor);
        self.backoff_factor = (self.backoff_factor * 2).clamp(1, BACKOFF_FACTOR_MAX);
    }

    const fn excess_bytes(&self, memory: Footprint) -> usize {
        memory.waste_bytes.saturating_sub(self.unrecoverable_bytes)
    }
}

/// The recoverable waste at which a pass starts.
pub(super) fn threshold_bytes(options: &DefragOptions, memory: Footprint) -> usize {
    let relative = memory.allocated_bytes / 100 * options.lower_percent;
    relative.max(options.ignored_bytes).max(THRESHOLD_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use holdfast_config::Config;

    use super::*;
    use crate::platform::clock;

    const fn wasting(megabytes: usize) -> Footprint {
        Footprint {
            allocated_bytes: 1000 << 20,
            waste_bytes: megabytes << 20,
        }
    }

    fn starts(trigger: &mut Trigger, megabytes: usize, now: Instant) -> bool {
        trigger.observe(wasting(megabytes));
        trigger.try_start(&Config::default().defrag, wasting(megabytes), now)
    }

    #[test]
    fn after_a_futile_pass_only_new_waste_counts() {
        let (mut trigger, now) = (Trigger::default(), clock::now());
        assert!(starts(&mut trigger, 300, now));
        trigger.observe(wasting(340));
        trigger.note_futile_pass(Duration::from_secs(1), now);
        let started = [300, 349, 350, 100, 150].map(|waste| starts(&mut trigger, waste, now));
        assert_eq!(started, [false, false, true, false, true]);
    }

    #[test]
    fn waste_that_comes_and_goes_causes_ever_fewer_passes() {
        let (mut trigger, began) = (Trigger::default(), clock::now());
        let mut seconds = Vec::new();
        for second in 0..200 {
            let now = began + Duration::from_secs(second);
            trigger.observe(wasting(0));
            if starts(&mut trigger, 300, now) {
                trigger.note_futile_pass(Duration::from_secs(1), now);
                seconds.push(second);
            }
        }
        assert_eq!(seconds, [0, 1, 2, 4, 8, 16, 32, 64, 128, 192]);
    }

    #[test]
    fn the_effort_rises_with_the_waste_and_never_exceeds_its_maximum() {
        let mut options = Config::default().defrag;
        let efforts = |options| {
            [0, 50, 100, 150, 900]
                .map(|waste| Trigger::default().cpu_percent(&options, wasting(waste)))
        };
        assert_eq!(efforts(options), [10, 10, 30, 50, 50]);
        (options.cpu_percent_max, options.upper_percent) = (3, 0);
        assert_eq!(efforts(options), [3; 5]);
    }
}
