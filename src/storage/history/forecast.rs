//! Predicts whether the history can keep its window at the current write rate. Nothing here touches a file.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::space::Layout;

/// The time between two samples of the log.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// The write rate is the mean over this time, or since the start.
const RATE_PERIOD: Duration = Duration::from_secs(15 * 60);

/// How the window compares with `holdfast-history-seconds`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Outlook {
    /// The history is off, or is `log-archive-dir`.
    #[default]
    NoTarget,
    /// The window has reached the target, and has the space to stay there.
    Met,
    /// The history is younger than the target, and has the space to reach it.
    Growing,
    /// The target needs more space than there is.
    WillBeShort,
    /// Moments within the target were removed for lack of space.
    Short,
}

impl Outlook {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::NoTarget => "no-target",
            Self::Met => "met",
            Self::Growing => "growing",
            Self::WillBeShort => "will-be-short",
            Self::Short => "short",
        }
    }
}

/// The history's future at the current write rate. All zero if there is no target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Forecast {
    pub(crate) target_seconds: u64,
    /// The growth of the compressed log.
    pub(crate) bytes_per_second: u64,
    /// The size that the target needs.
    pub(crate) needed_bytes: u64,
    /// The size that the history can keep.
    pub(crate) available_bytes: u64,
    /// The window that fits into that size, up to the target.
    pub(crate) seconds: u64,
}

impl Forecast {
    pub(super) fn new(
        target: Duration,
        rate: &WriteRate,
        layout: Layout,
        available_bytes: u64,
    ) -> Self {
        let (target_seconds, bytes_per_second) = (target.as_secs(), rate.bytes_per_second());
        let needed_bytes = layout.total_bytes(bytes_per_second.saturating_mul(target_seconds));
        let seconds = if needed_bytes <= available_bytes {
            target_seconds
        } else {
            layout.log_bytes(available_bytes) / bytes_per_second.max(1)
        };
        Self {
            target_seconds,
            bytes_per_second,
            needed_bytes,
            available_bytes,
            seconds,
        }
    }
}

/// How fast the compressed log grows.
#[derive(Debug, Default)]
pub(super) struct WriteRate {
    /// Times, each with the compressed bytes since the previous one. Oldest first.
    samples: VecDeque<(Instant, u64)>,
}

impl WriteRate {
    pub(super) fn is_sample_due(&self, now: Instant) -> bool {
        self.samples
            .back()
            .is_none_or(|&(at, _)| now - at >= SAMPLE_INTERVAL)
    }

    pub(super) fn add_sample(&mut self, now: Instant, bytes: u64) {
        self.samples.retain(|&(at, _)| now - at <= RATE_PERIOD);
        self.samples.push_back((now, bytes));
    }

    fn bytes_per_second(&self) -> u64 {
        let Some((first, last)) = self.samples.front().zip(self.samples.back()) else {
            return 0;
        };
        let bytes: u64 = self.samples.iter().skip(1).map(|(_, bytes)| bytes).sum();
        (bytes as f64 / (last.0 - first.0).max(SAMPLE_INTERVAL).as_secs_f64()) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A rate with one sample a minute.
    fn rate_of(bytes_per_second: &[u64]) -> WriteRate {
        let (mut rate, mut now) = (WriteRate::default(), Instant::now());
        for bytes in bytes_per_second {
            now += Duration::from_secs(60);
            rate.add_sample(now, bytes * 60);
        }
        rate
    }

    #[test]
    fn a_burst_counts_for_one_period() {
        for (quiet_minutes, want) in [(0, 1500), (14, 100), (15, 0)] {
            let samples = [vec![9999, 1500], vec![0; quiet_minutes]].concat();
            assert_eq!(rate_of(&samples).bytes_per_second(), want);
        }
    }

    #[test]
    fn the_forecast_is_the_target_only_if_that_fits() {
        let (target, layout) = (Duration::from_secs(1000), Layout { base_bytes: 100 });
        for (rate, available_bytes, want) in [
            (10, 12_400, (12_400, 1000)),
            (10, 3900, (12_400, 250)),
            (10, 50, (12_400, 0)),
            (0, 200, (200, 1000)),
            (0, 199, (200, 0)),
        ] {
            let forecast = Forecast::new(target, &rate_of(&[0, rate]), layout, available_bytes);
            assert_eq!((forecast.needed_bytes, forecast.seconds), want);
        }
    }
}
