//! Compaction rules, which downsample one series into another.
//!
//! A rule tracks only which bucket is open. A bucket's value is computed from the stored samples
//! when it closes, so late and deleted samples are accounted for.

use super::{Aggregator, Bucket, Buckets, Sample, TimeSeries, time_weighted};

/// A compaction rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The key of the destination series.
    pub destination: Box<[u8]>,
    /// The aggregation applied to each bucket.
    pub aggregator: Aggregator,
    /// The duration and alignment of buckets.
    pub buckets: Buckets,
    /// The timestamps of the first and the latest sample since the rule was created.
    pub(super) seen: Option<(u64, u64)>,
}

/// An update for the destination series of a rule.
#[derive(Clone, Debug, PartialEq)]
pub struct Compacted {
    /// The key of the destination series.
    pub destination: Box<[u8]>,
    /// The bucket's time.
    pub ms: u64,
    /// Its value. `None` if no sample is left in it.
    pub value: Option<f64>,
}

impl Rule {
    /// A rule that has seen no sample.
    pub const fn new(destination: Box<[u8]>, aggregator: Aggregator, buckets: Buckets) -> Self {
        Self {
            destination,
            aggregator,
            buckets,
            seen: None,
        }
    }

    /// The bucket that is being filled.
    fn current(&self) -> Option<Bucket> {
        self.seen.map(|(_, latest)| self.buckets.of(latest))
    }

    pub(super) fn current_start(&self) -> Option<u64> {
        self.current().map(|bucket| bucket.start)
    }

    pub(super) const fn allocated_bytes(&self) -> usize {
        size_of::<Self>() + self.destination.len()
    }
}

impl TimeSeries {
    /// The compaction rules that have this series as their source.
    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }

    /// Whether it has a rule with this destination.
    pub fn makes(&self, destination: &[u8]) -> bool {
        let mut rules = self.rules.iter();
        rules.any(|rule| *rule.destination == *destination)
    }

    /// Adds a rule.
    pub fn add_rule(&mut self, rule: Rule) {
        self.rules.push(rule);
    }

    /// Removes the rule for a series. Returns whether there was one.
    pub fn remove_rule(&mut self, destination: &[u8]) -> bool {
        let before = self.rules.len();
        self.rules.retain(|rule| *rule.destination != *destination);
        self.rules.len() < before
    }

    /// Updates the rules after their destination key was renamed.
    pub fn rename_destination(&mut self, from: &[u8], to: &[u8]) {
        for rule in &mut self.rules {
            if *rule.destination == *from {
                rule.destination = to.into();
            }
        }
    }

    /// Removes the rules and the source link, which a copy must not inherit.
    pub fn untie(&mut self) {
        self.rules.clear();
        self.source = None;
    }

    /// The value of the samples of a bucket from `from` on. `None` if there are none.
    fn aggregate(&self, aggregator: Aggregator, bucket: Bucket, from: u64) -> Option<f64> {
        let samples = self.range(bucket.start.max(from), bucket.end - 1);
        if aggregator != Aggregator::Twa {
            return aggregator.of(samples.map(|sample| sample.value));
        }
        let samples: Vec<Sample> = samples.collect();
        let first = samples.first()?;
        let before = self.before(first.ms).filter(|before| before.ms >= from);
        let after = self.from(bucket.end);
        Some(time_weighted(bucket, &samples, before, after))
    }

    /// Advances the rules to a newly appended sample. Returns the buckets that it closes.
    pub fn compact_appended(&mut self, sample: Sample) -> Vec<Compacted> {
        let mut rules = std::mem::take(&mut self.rules);
        let mut full = Vec::new();
        for rule in &mut rules {
            let (first, before) = (
                rule.seen.map_or(sample.ms, |(first, _)| first),
                rule.current(),
            );
            rule.seen = Some((first, sample.ms));
            if let Some(before) = before
                && before != rule.buckets.of(sample.ms)
                && let Some(value) = self.aggregate(rule.aggregator, before, first)
            {
                full.push(Compacted {
                    destination: rule.destination.clone(),
                    ms: before.start,
                    value: Some(value),
                });
            }
        }
        self.rules = rules;
        self.let_go();
        full
    }

    /// Recomputes the closed buckets after samples changed at `times`, which must be ascending. As
    /// in `RedisTimeSeries`, a change in the open bucket makes all of its samples count, even those
    /// from before the rule.
    pub fn compact_changed(&mut self, times: &[u64]) -> Vec<Compacted> {
        for rule in &mut self.rules {
            if let Some(current) = rule.current()
                && let Some((first, _)) = &mut rule.seen
                && times.last().is_some_and(|&ms| ms >= current.start)
            {
                *first = current.start.min(*first);
            }
        }
        let mut changed = Vec::new();
        for rule in &self.rules {
            let Some(current) = rule.current() else {
                continue;
            };
            let full = times.iter().take_while(|&&ms| ms < current.start);
            let mut buckets: Vec<Bucket> = full.map(|&ms| rule.buckets.of(ms)).collect();
            buckets.dedup();
            changed.extend(buckets.into_iter().map(|bucket| Compacted {
                destination: rule.destination.clone(),
                ms: bucket.start,
                value: self.aggregate(rule.aggregator, bucket, 0),
            }));
        }
        changed
    }

    /// The current aggregate of a rule's open bucket.
    pub fn unfinished(&self, destination: &[u8]) -> Option<Sample> {
        let mut rules = self.rules.iter();
        let rule = rules.find(|rule| *rule.destination == *destination)?;
        let (first, _) = rule.seen?;
        let bucket = rule.current()?;
        let value = self.aggregate(rule.aggregator, bucket, first)?;
        Some(Sample {
            ms: bucket.start,
            value,
        })
    }
}
