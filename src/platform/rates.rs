//! Client network traffic, and the `instantaneous_*` rates of INFO.

use std::time::{Duration, Instant};

/// The number of samples in the moving average, and their minimum spacing. Both are as in Redis.
const SAMPLES_COUNT: usize = 16;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Network traffic of client connections.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    /// Bytes from clients.
    pub(crate) received_bytes: u64,
    /// Bytes to clients.
    pub(crate) sent_bytes: u64,
    /// Socket reads that returned data.
    pub(crate) reads_count: u64,
    /// Socket writes that sent data.
    pub(crate) writes_count: u64,
}

/// A counter's growth per second, averaged over the last [`SAMPLES_COUNT`] samples.
#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    samples: [u64; SAMPLES_COUNT],
    next: usize,
    last_count: u64,
}

impl Rate {
    fn sample(&mut self, count: u64, elapsed: Duration) {
        let micros = u64::try_from(elapsed.as_micros())
            .unwrap_or(u64::MAX)
            .max(1);
        let increase = count.saturating_sub(self.last_count);
        self.last_count = count;
        if let Some(sample) = self.samples.get_mut(self.next) {
            *sample = increase.saturating_mul(1_000_000) / micros;
        }
        self.next = (self.next + 1) % SAMPLES_COUNT;
    }

    fn per_second(&self) -> u64 {
        self.samples.iter().sum::<u64>() / SAMPLES_COUNT as u64
    }
}

/// The per-second rates that INFO reports.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rates {
    sampled_at: Option<Instant>,
    commands: Rate,
    received: Rate,
    sent: Rate,
}

impl Rates {
    /// Takes a sample if one is due. Called several times a second.
    pub(crate) fn sample(&mut self, now: Instant, commands_count: u64, traffic: &Traffic) {
        let elapsed = now.duration_since(*self.sampled_at.get_or_insert(now));
        if elapsed < SAMPLE_INTERVAL {
            return;
        }
        self.sampled_at = Some(now);
        self.commands.sample(commands_count, elapsed);
        self.received.sample(traffic.received_bytes, elapsed);
        self.sent.sample(traffic.sent_bytes, elapsed);
    }

    /// Commands per second.
    pub(crate) fn commands(&self) -> u64 {
        self.commands.per_second()
    }

    /// KiB per second received from clients.
    pub(crate) fn received_kib(&self) -> f64 {
        self.received.per_second() as f64 / 1024.0
    }

    /// KiB per second sent to clients.
    pub(crate) fn sent_kib(&self) -> f64 {
        self.sent.per_second() as f64 / 1024.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_decays_gradually_when_idle() {
        let (mut rates, mut now) = (Rates::default(), Instant::now());
        let mut traffic = Traffic::default();
        let mut commands_count = 0;
        rates.sample(now, commands_count, &traffic);
        let mut advance = |rates: &mut Rates, samples_count: u64, commands_each: u64| {
            for _ in 0..samples_count {
                now += SAMPLE_INTERVAL;
                commands_count += commands_each;
                traffic.sent_bytes += commands_each * 1024;
                // A call between two samples has no effect.
                rates.sample(now, commands_count, &traffic);
                rates.sample(now + SAMPLE_INTERVAL / 2, commands_count + 7, &traffic);
            }
        };
        advance(&mut rates, 17, 100);
        assert_eq!(rates.commands(), 1000);
        assert!((rates.sent_kib() - 1000.0).abs() < 1.0);
        advance(&mut rates, 8, 0);
        assert_eq!(rates.commands(), 500);
        advance(&mut rates, 8, 0);
        assert_eq!((rates.commands(), rates.received_kib() as u64), (0, 0));
    }
}
