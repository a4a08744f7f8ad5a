//! The latency monitor behind LATENCY LATEST, HISTORY and DOCTOR: events that took at least
//! `latency-monitor-threshold`. A threshold of 0 disables it. `histogram` has the per-command
//! distributions.
//!
//! Dispatch records commands. `node::timed` records background work under any name, and the
//! cron task the Raft log's slowest fsync.

pub(crate) mod histogram;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The number of samples kept per event.
const SAMPLES_MAX: usize = 160;

/// The monitored events, in the order in which they are reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    /// A command.
    Command,
    /// A command that runs in constant or logarithmic time.
    FastCommand,
    /// One cycle of active expiry.
    ExpireCycle,
    /// One cycle of eviction.
    EvictionCycle,
    /// An fsync of the Raft log.
    Fsync,
}

impl Event {
    const ALL: [Self; 5] = [
        Self::Command,
        Self::FastCommand,
        Self::ExpireCycle,
        Self::EvictionCycle,
        Self::Fsync,
    ];

    /// The name in replies: that of the closest Redis event.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::FastCommand => "fast-command",
            Self::ExpireCycle => "expire-cycle",
            Self::EvictionCycle => "eviction-cycle",
            Self::Fsync => "aof-fsync-always",
        }
    }

    /// Finds an event by name, ignoring case.
    pub(crate) fn from_name(name: &[u8]) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|event| name.eq_ignore_ascii_case(event.name().as_bytes()))
    }
}

/// The longest duration of an event within one second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sample {
    /// The time in Unix seconds.
    pub(crate) at_seconds: i64,
    /// The duration in milliseconds.
    pub(crate) ms: u64,
}

/// The recent samples of one event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// Oldest first.
    pub(crate) samples: VecDeque<Sample>,
    /// The longest duration since the last reset.
    pub(crate) max_ms: u64,
}

/// Statistics of one event, for LATENCY DOCTOR.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// The number of samples.
    pub(crate) count: u64,
    /// The shortest sample.
    pub(crate) min_ms: u64,
    /// The longest duration since the last reset.
    pub(crate) max_ms: u64,
    /// The mean of the samples.
    pub(crate) mean_ms: u64,
    /// The mean absolute deviation of the samples.
    pub(crate) deviation_ms: u64,
    /// Seconds between the first and the last sample.
    pub(crate) period_seconds: u64,
}

/// The history of each event.
#[derive(Debug, Default)]
pub(crate) struct LatencyMonitor {
    events: BTreeMap<Event, History>,
    /// The background work that Redis has no event for.
    others: BTreeMap<&'static str, History>,
    background_time: Duration,
    /// The Raft log's longest fsync as of the previous check, in microseconds.
    fsync_max_micros: Option<u64>,
}

impl LatencyMonitor {
    /// Records an event that reached the threshold. A threshold of 0 disables the monitor.
    #[inline]
    pub(crate) fn note(&mut self, event: Event, micros: u64, threshold_ms: u64) {
        if threshold_ms > 0 && micros >= threshold_ms.saturating_mul(1000) {
            self.add(
                event,
                micros / 1000,
                crate::platform::clock::wall_ms() / 1000,
            );
        }
    }

    /// Like [`Self::note`], for background work of any name.
    pub(crate) fn note_background(
        &mut self,
        name: &'static str,
        took: Duration,
        threshold_ms: u64,
    ) {
        self.background_time += took;
        let ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        if (1..=ms).contains(&threshold_ms) {
            let history = match Event::from_name(name.as_bytes()) {
                Some(event) => self.events.entry(event).or_default(),
                None => self.others.entry(name).or_default(),
            };
            history.add(ms, crate::platform::clock::wall_ms() / 1000);
        }
    }

    /// The total of all background work so far.
    pub(crate) const fn background_time(&self) -> Duration {
        self.background_time
    }

    /// Records the Raft log's longest fsync if it has grown since the previous check.
    pub(crate) fn note_longest_fsync(&mut self, micros: u64, threshold_ms: u64) {
        let before = self.fsync_max_micros.replace(micros);
        if before.is_some_and(|before| micros > before) {
            self.note(Event::Fsync, micros, threshold_ms);
        }
    }

    fn add(&mut self, event: Event, ms: u64, at_seconds: i64) {
        self.events.entry(event).or_default().add(ms, at_seconds);
    }

    /// All histories by name: the events first, then other background work.
    pub(crate) fn named(&self) -> impl Iterator<Item = (&'static str, &History)> {
        let events = self.iter().map(|(event, history)| (event.name(), history));
        events.chain(self.others.iter().map(|(name, history)| (*name, history)))
    }

    /// Finds a history by name, ignoring case.
    pub(crate) fn find(&self, name: &[u8]) -> Option<(&'static str, &History)> {
        self.named()
            .find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()))
    }

    /// Like [`Self::reset`], by name.
    pub(crate) fn reset_named(&mut self, name: &[u8]) -> bool {
        match (Event::from_name(name), self.find(name)) {
            (Some(event), _) => self.reset(event),
            (None, Some((name, _))) => self.others.remove(name).is_some(),
            (None, None) => false,
        }
    }

    /// The events that have samples.
    fn iter(&self) -> impl ExactSizeIterator<Item = (Event, &History)> {
        self.events.iter().map(|(event, history)| (*event, history))
    }

    /// The history of an event, if it has samples.
    #[cfg(test)]
    fn history(&self, event: Event) -> Option<&History> {
        self.events.get(&event)
    }

    /// Clears an event's history. Returns whether it had any.
    fn reset(&mut self, event: Event) -> bool {
        self.events.remove(&event).is_some()
    }

    /// Clears all histories. Returns how many there were.
    pub(crate) fn reset_all(&mut self) -> usize {
        let count = self.events.len() + self.others.len();
        self.events.clear();
        self.others.clear();
        count
    }
}

impl History {
    fn add(&mut self, ms: u64, at_seconds: i64) {
        self.max_ms = self.max_ms.max(ms);
        // Keep only the longest sample of each second.
        if let Some(last) = self.samples.back_mut()
            && last.at_seconds == at_seconds
        {
            last.ms = last.ms.max(ms);
            return;
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(Sample { at_seconds, ms });
    }

    /// Computes the statistics of the samples.
    pub(crate) fn summary(&self) -> Summary {
        let count = self.samples.len() as u64;
        let all = || self.samples.iter().map(|sample| sample.ms);
        let mean_ms = all().sum::<u64>().checked_div(count).unwrap_or(0);
        let total_deviation = all().map(|ms| ms.abs_diff(mean_ms)).sum::<u64>();
        let (first, last) = (self.samples.front(), self.samples.back());
        let period = first.zip(last);
        Summary {
            count,
            min_ms: all().min().unwrap_or(0),
            max_ms: self.max_ms,
            mean_ms,
            deviation_ms: total_deviation.checked_div(count).unwrap_or(0),
            period_seconds: period.map_or(0, |(first, last)| {
                last.at_seconds.abs_diff(first.at_seconds)
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_longest_sample_of_a_second_is_kept() {
        let mut monitor = LatencyMonitor::default();
        for (ms, at_seconds) in [(5, 1), (9, 1), (7, 1), (3, 2)] {
            monitor.add(Event::Command, ms, at_seconds);
        }
        let history = monitor.history(Event::Command).expect("was recorded");
        let kept: Vec<_> = history
            .samples
            .iter()
            .map(|sample| (sample.at_seconds, sample.ms))
            .collect();
        assert_eq!(kept, [(1, 9), (2, 3)]);
        assert_eq!(history.max_ms, 9);
        let summary = history.summary();
        assert_eq!((summary.mean_ms, summary.deviation_ms), (6, 3));
        assert!(monitor.reset(Event::Command));
        assert!(!monitor.reset(Event::Command));
    }

    #[test]
    fn only_events_that_reach_a_nonzero_threshold_are_recorded() {
        let mut monitor = LatencyMonitor::default();
        monitor.note(Event::Command, 5_000_000, 0);
        monitor.note(Event::Command, 4_999, 5);
        assert_eq!(monitor.iter().len(), 0);
        monitor.note(Event::Command, 5_000, 5);
        assert_eq!(monitor.iter().len(), 1);
    }

    #[test]
    fn an_fsync_from_before_the_first_check_is_ignored() {
        let mut monitor = LatencyMonitor::default();
        monitor.note_longest_fsync(90_000, 5);
        monitor.note_longest_fsync(90_000, 5);
        assert_eq!(monitor.iter().len(), 0);
        monitor.note_longest_fsync(91_000, 5);
        let history = monitor.history(Event::Fsync).expect("was recorded");
        assert_eq!(history.max_ms, 91);
    }

    #[test]
    fn event_names_round_trip() {
        for event in Event::ALL {
            let name = event.name().to_ascii_uppercase();
            assert_eq!(Event::from_name(name.as_bytes()), Some(event));
        }
    }
}
