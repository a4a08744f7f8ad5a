//! Evaluates a range query on one series.

use super::buckets::{Span, Wanted};
use super::range_options::RangeOptions;
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::values::direction::Direction;
use crate::values::time_series::{Aggregator, Rule, Sample, TimeSeries};

/// A series with its name.
#[derive(Clone, Copy, Debug)]
pub(super) struct Named<'a> {
    pub(super) name: &'a [u8],
    pub(super) series: &'a TimeSeries,
}

impl<'a> Named<'a> {
    /// The compaction source, if it still has a rule for this series.
    pub(super) fn source(&self, context: &ReadContext<'a>) -> Option<Named<'a>> {
        let name = self.series.source.as_deref()?;
        let series = context.get::<TimeSeries>(context.key(name)).ok()??;
        series.makes(self.name).then_some(Named { name, series })
    }

    /// The compaction rules whose destinations still refer back to this series.
    pub(super) fn rules(&self, context: &ReadContext<'_>) -> Vec<&'a Rule> {
        let is_live = |rule: &&Rule| {
            let made = context.get::<TimeSeries>(context.key(&rule.destination));
            let made = made.ok().flatten();
            made.is_some_and(|made| made.source.as_deref() == Some(self.name))
        };
        self.series.rules().iter().filter(is_live).collect()
    }

    /// The open bucket of the compaction rule that writes to this series.
    pub(super) fn unfinished(&self, context: &ReadContext<'a>) -> Option<Sample> {
        self.source(context)?.series.unfinished(self.name)
    }

    /// Returns the samples in the range, after filters, aggregation and COUNT.
    pub(super) fn select(
        &self,
        context: &ReadContext<'a>,
        options: &RangeOptions,
        direction: Direction,
    ) -> Result<Vec<Sample>, CommandError> {
        let count = options.count.unwrap_or(usize::MAX);
        let unfinished = if options.latest {
            self.unfinished(context)
        } else {
            None
        };
        let is_wanted = |sample: &Sample| {
            let (is_time, is_value) = (
                options
                    .times
                    .as_ref()
                    .is_none_or(|times| times.contains(&sample.ms)),
                options
                    .values
                    .is_none_or(|(min, max)| (min..=max).contains(&sample.value)),
            );
            is_time && is_value
        };
        let retained_from = self.series.retained_from();
        let from = options.from.max(retained_from);
        let unfinished = unfinished
            .into_iter()
            .filter(|sample| (from..=options.to).contains(&sample.ms));
        let Some(aggregation) = &options.aggregation else {
            return Ok(match direction {
                Direction::Forward => {
                    let samples = self.series.range(from, options.to).chain(unfinished);
                    samples.filter(is_wanted).take(count).collect()
                }
                Direction::Backward => {
                    let samples = self.series.range_backwards(from, options.to);
                    let samples = unfinished.chain(samples);
                    samples.filter(is_wanted).take(count).collect()
                }
            });
        };
        let samples = self.series.range(from, options.to).chain(unfinished);
        let samples: Vec<Sample> = samples.filter(is_wanted).collect();
        let mut span = Span {
            from,
            to: options.to,
            samples: &samples,
            before: None,
            after: None,
        };
        if aggregation.aggregator == Aggregator::Twa && from <= options.to {
            let mut before = self.series.range_backwards(retained_from, from);
            let mut after = self.series.range(options.to, u64::MAX);
            span.before = before.find(|sample| sample.ms < from && is_wanted(sample));
            span.after = after.find(|sample| sample.ms > options.to && is_wanted(sample));
        }
        let mut shown = span.aggregate(aggregation, Wanted { count, direction })?;
        if direction == Direction::Backward {
            shown.reverse();
        }
        shown.truncate(count);
        Ok(shown)
    }
}
