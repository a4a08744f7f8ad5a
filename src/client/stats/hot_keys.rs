//! [`HotKeys`]: one collection of HOTKEYS, which finds the keys that cost the most execution time
//! or traffic. Only commands with keys count, and their cost is divided equally among the keys.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use holdfast_config::Metrics;

use super::Cost;
use super::top_keys::TopKeys;
use crate::platform::{clock, process_info, random};

/// The arguments of HOTKEYS START.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) metrics: Metrics,
    /// How many keys are reported for each metric.
    pub(crate) count: usize,
    pub(crate) duration: Option<Duration>,
    /// One command in so many is charged to its keys.
    pub(crate) sample_ratio: u32,
    /// The only slots whose keys are tracked.
    pub(crate) slots: Option<BTreeSet<u16>>,
}

/// A collection that is running or has stopped.
#[derive(Debug)]
pub(crate) struct HotKeys {
    pub(crate) plan: Plan,
    pub(crate) started_unix_ms: i64,
    /// The cost of all commands, of those in the selected slots, and of the sampled ones there.
    pub(crate) all: Cost,
    pub(crate) selected: Cost,
    pub(crate) sampled: Cost,
    /// The bytes that were charged to keys.
    pub(crate) charged_bytes: u64,
    /// The time that the tracking itself has taken.
    pub(crate) overhead: Duration,
    by_nanos: TopKeys,
    by_bytes: TopKeys,
    start: Clocks,
    end: Option<Clocks>,
    random_state: u64,
}

/// The time, and the CPU time of the process in seconds.
#[derive(Clone, Copy, Debug)]
struct Clocks {
    at: Instant,
    user: f64,
    system: f64,
}

impl Clocks {
    fn now() -> Self {
        let [process, ..] = process_info::cpu_times();
        Self {
            at: clock::now(),
            user: process.user,
            system: process.system,
        }
    }
}

impl HotKeys {
    pub(crate) fn start(plan: Plan) -> Self {
        Self {
            plan,
            started_unix_ms: clock::wall_ms(),
            all: Cost::default(),
            selected: Cost::default(),
            sampled: Cost::default(),
            charged_bytes: 0,
            overhead: Duration::ZERO,
            by_nanos: TopKeys::default(),
            by_bytes: TopKeys::default(),
            start: Clocks::now(),
            end: None,
            random_state: random::random_u64() | 1,
        }
    }

    /// Whether the end has been recorded. Unlike [`Self::is_active`], this reads no clock.
    #[inline]
    pub(crate) const fn is_stopped(&self) -> bool {
        self.end.is_some()
    }

    /// Whether it has neither been stopped nor run for its duration.
    pub(crate) fn is_active(&self) -> bool {
        !self.is_stopped() && !self.is_due(clock::now())
    }

    fn is_due(&self, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.start.at);
        self.plan
            .duration
            .is_some_and(|duration| elapsed >= duration)
    }

    pub(crate) fn stop(&mut self) {
        self.end.get_or_insert_with(Clocks::now);
    }

    /// Charges a command. `slot` is that of its keys in cluster mode. The first command after the
    /// duration stops the collection.
    pub(crate) fn add(&mut self, keys: &[&[u8]], slot: Option<u16>, cost: Cost) {
        let began = clock::now();
        if self.is_due(began) {
            self.stop();
        }
        if self.is_stopped() || keys.is_empty() {
            return;
        }
        self.all.add(cost);
        let selection = self.plan.slots.as_ref();
        if !selection.is_none_or(|slots| slot.is_some_and(|slot| slots.contains(&slot))) {
            return;
        }
        self.selected.add(cost);
        if !self
            .next_random()
            .is_multiple_of(self.plan.sample_ratio.into())
        {
            return;
        }
        self.sampled.add(cost);
        let count = keys.len() as u64;
        let (nanos, bytes) = (cost.nanos / count, cost.network_bytes() / count);
        self.charged_bytes += bytes * count;
        for key in keys {
            if self.plan.metrics.cpu {
                self.by_nanos.add(key, nanos);
            }
            if self.plan.metrics.network {
                self.by_bytes.add(key, bytes);
            }
        }
        self.overhead += clock::elapsed(began);
    }

    /// Xorshift. Taking every n-th command could miss a key of a periodic workload altogether.
    const fn next_random(&mut self) -> u64 {
        self.random_state ^= self.random_state << 13;
        self.random_state ^= self.random_state >> 7;
        self.random_state ^= self.random_state << 17;
        self.random_state
    }

    /// How long it has run, and the user and system CPU time of the process meanwhile.
    pub(crate) fn times(&self) -> [Duration; 3] {
        let end = self.end.unwrap_or_else(Clocks::now);
        let elapsed = end.at.saturating_duration_since(self.start.at);
        let seconds = |seconds| Duration::try_from_secs_f64(seconds).unwrap_or_default();
        [
            elapsed.min(self.plan.duration.unwrap_or(Duration::MAX)),
            seconds(end.user - self.start.user),
            seconds(end.system - self.start.system),
        ]
    }

    /// The keys with the most execution time, in microseconds rounded up.
    pub(crate) fn by_micros(&self) -> Vec<(&[u8], u64)> {
        let top = self.by_nanos.top(self.plan.count).into_iter();
        top.map(|(key, nanos)| (key, nanos.div_ceil(1000)))
            .collect()
    }

    /// The keys with the most traffic, in bytes.
    pub(crate) fn by_bytes(&self) -> Vec<(&[u8], u64)> {
        self.by_bytes.top(self.plan.count)
    }
}
