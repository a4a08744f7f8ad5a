//! Compaction rules: TS.CREATERULE, TS.DELETERULE, and propagation from a source series to its
//! destinations.
//!
//! A rule is live only while its source and destination refer to each other. Replaying a command
//! repeats its changes to the destinations, so those changes are not logged.

use holdfast_resp::Reply;

use super::create::series_mut;
use super::range_options::{read_aggregation, timestamp};
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, ArgumentKind, Command, Flags, Group, KeySpec, Reach};
use crate::context::WriteContext;
use crate::error::{CommandError, TimeSeriesError};
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::values::time_series::{Buckets, Compacted, DuplicatePolicy, Rule, Sample, TimeSeries};

pub(super) const CREATERULE: Command<Handler> =
    Command::write("ts.createrule", Group::Module, createrule)
        .arity(AtLeast(6))
        .flags(Flags::DENY_OOM)
        // The rule copies samples out of the source, so it needs read permission there.
        .keys(&[KeySpec::UPDATE, KeySpec::CHANGE.index(2)])
        .fast()
        .logs_arguments()
        .reach(Reach::RuleEnds)
        .doc(
            "1.0.0",
            "O(1)",
            "Creates a compaction rule from one time series to another.",
            &[
                Argument::key("sourceKey"),
                Argument::new("destKey", ArgumentKind::Key(1)),
                Argument::block(
                    "aggregation",
                    &[
                        Argument::string("aggregator"),
                        Argument::integer("bucketDuration"),
                    ],
                )
                .token("AGGREGATION"),
                Argument::integer("alignTimestamp").optional(),
            ],
        );

pub(super) const DELETERULE: Command<Handler> =
    Command::write("ts.deleterule", Group::Module, deleterule)
        .arity(Exactly(3))
        .keys(&[KeySpec::CHANGE.range(1, 1)])
        .fast()
        .logs_arguments()
        .reach(Reach::RuleEnds)
        .doc(
            "1.0.0",
            "O(1)",
            "Deletes a compaction rule.",
            &[Argument::key("sourceKey"), Argument::key("destKey")],
        );

fn createrule(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (source, destination) = (context.key(args.next()?), context.key(args.next()?));
    let wrong_arity = || CommandError::WrongArity("ts.createrule".into());
    if !args.accept("AGGREGATION") {
        return Err(wrong_arity());
    }
    let (aggregator, duration_ms) = read_aggregation(args)?;
    let align_ms = match args.next() {
        Ok(time) => timestamp(time).ok_or(TimeSeriesError::RuleAlign)?,
        Err(_) => 0,
    };
    args.finish().map_err(|_| wrong_arity())?;
    if source.bytes == destination.bytes {
        return Err(TimeSeriesError::RuleToItself.into());
    }
    let of_source = Ties::of(context, source)?;
    if of_source.has_source {
        return Err(TimeSeriesError::SourceHasSource.into());
    }
    let of_destination = Ties::of(context, destination)?;
    if of_destination.has_rules {
        return Err(TimeSeriesError::DestinationHasRule.into());
    }
    if of_destination.has_source {
        return Err(TimeSeriesError::DestinationHasSource.into());
    }
    of_source.forget_lost(series_mut(context, source)?);
    let made = series_mut(context, destination)?;
    of_destination.forget_lost(made);
    made.source = Some(source.bytes.into());
    let buckets = Buckets {
        duration_ms,
        align_ms,
    };
    let rule = Rule::new(destination.bytes.into(), aggregator, buckets);
    series_mut(context, source)?.add_rule(rule);
    context.changed(source, NotifyClasses::MODULE, "ts.createrule:src");
    context.changed(destination, NotifyClasses::MODULE, "ts.createrule:dest");
    context.log_as_given();
    reply.ok();
    Ok(())
}

fn deleterule(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (source, destination) = (context.key(args.next()?), context.key(args.next()?));
    let mut rules = live_rules(context, source)?.into_iter();
    if !rules.any(|rule| *rule.destination == *destination.bytes) {
        return Err(TimeSeriesError::NoRule.into());
    }
    series_mut(context, source)?.remove_rule(destination.bytes);
    series_mut(context, destination)?.source = None;
    context.changed(destination, NotifyClasses::MODULE, "ts.deleterule:dest");
    context.changed(source, NotifyClasses::MODULE, "ts.deleterule:src");
    context.log_as_given();
    reply.ok();
    Ok(())
}

/// Whether `other` is a series whose source is `key`.
fn is_made_of(context: &mut WriteContext<'_>, other: &[u8], key: &[u8]) -> bool {
    let other = context.key(other);
    let found = context.get::<TimeSeries>(other).ok().flatten();
    found.is_some_and(|series| series.source.as_deref() == Some(key))
}

/// Whether `other` is a series with a rule whose destination is `key`.
fn makes(context: &mut WriteContext<'_>, other: &[u8], key: &[u8]) -> bool {
    let other = context.key(other);
    let found = context.get::<TimeSeries>(other).ok().flatten();
    found.is_some_and(|series| series.makes(key))
}

/// The series' rules whose destinations still refer back to it.
pub(super) fn live_rules(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
) -> Result<Vec<Rule>, CommandError> {
    let series = context.get::<TimeSeries>(key)?;
    let mut rules = series.ok_or(TimeSeriesError::NoKey)?.rules().to_vec();
    rules.retain(|rule| is_made_of(context, &rule.destination, key.bytes));
    Ok(rules)
}

/// The state of a series' compaction links.
struct Ties {
    has_source: bool,
    has_rules: bool,
    /// Destinations that were deleted or no longer have this series as their source.
    lost: Vec<Box<[u8]>>,
}

impl Ties {
    fn of(context: &mut WriteContext<'_>, key: Key<'_>) -> Result<Self, CommandError> {
        let series = context.get::<TimeSeries>(key)?;
        let series = series.ok_or(TimeSeriesError::NoKey)?;
        let source = series.source.clone();
        let destinations = destinations(series);
        let count = destinations.len();
        let lost: Vec<Box<[u8]>> = destinations
            .into_iter()
            .filter(|destination| !is_made_of(context, destination, key.bytes))
            .collect();
        Ok(Self {
            has_source: source.is_some_and(|source| makes(context, &source, key.bytes)),
            has_rules: lost.len() < count,
            lost,
        })
    }

    fn forget_lost(&self, series: &mut TimeSeries) {
        for destination in &self.lost {
            series.remove_rule(destination);
        }
        if !self.has_source {
            series.source = None;
        }
    }
}

fn destinations(series: &TimeSeries) -> Vec<Box<[u8]>> {
    let rules = series.rules().iter();
    rules.map(|rule| rule.destination.clone()).collect()
}

/// Writes the compacted buckets of `source` to its destination series.
pub(super) fn put_compacted(
    context: &mut WriteContext<'_>,
    source: Key<'_>,
    compacted: Vec<Compacted>,
) {
    for bucket in compacted {
        let key = context.key(&bucket.destination);
        let Ok(Some(series)) = context.get_mut::<TimeSeries>(key) else {
            continue;
        };
        if series.source.as_deref() != Some(source.bytes) {
            continue;
        }
        match bucket.value {
            Some(value) => {
                let sample = Sample {
                    ms: bucket.ms,
                    value,
                };
                series.upsert(sample, DuplicatePolicy::Last);
            }
            None => {
                series.remove(bucket.ms, bucket.ms);
            }
        }
        context.changed(key, NotifyClasses::MODULE, "ts.add:dest");
    }
}

/// Updates linked series after a rename. Drops stale links, which the new name could otherwise
/// revive by making both ends refer to each other.
pub(crate) fn renamed(context: &mut WriteContext<'_>, from: &[u8], to: Key<'_>) {
    let Ok(Some(series)) = context.get::<TimeSeries>(to) else {
        return;
    };
    let source = series.source.clone();
    let destinations = destinations(series);
    let has_source = source.is_some_and(|it| source_follows(context, &it, from, to.bytes));
    let lost = destinations.iter();
    let lost = lost.filter(|it| !destination_follows(context, it, from, to.bytes));
    let lost: Vec<Box<[u8]>> = lost.cloned().collect();
    let ties = Ties {
        has_source,
        has_rules: lost.len() < destinations.len(),
        lost,
    };
    if let Ok(Some(series)) = context.get_mut::<TimeSeries>(to) {
        ties.forget_lost(series);
    }
}

/// Points the source's rule at the renamed destination. Returns whether there was such a rule.
fn source_follows(context: &mut WriteContext<'_>, source: &[u8], from: &[u8], to: &[u8]) -> bool {
    let source = context.key(source);
    let found = context.get_mut::<TimeSeries>(source).ok().flatten();
    let Some(series) = found.filter(|series| series.makes(from)) else {
        return false;
    };
    // The rename overwrote any earlier destination with the new name.
    series.remove_rule(to);
    series.rename_destination(from, to);
    context.changed_quietly(source);
    true
}

/// Points a destination at its renamed source. Returns whether its source was `from`.
fn destination_follows(
    context: &mut WriteContext<'_>,
    destination: &[u8],
    from: &[u8],
    to: &[u8],
) -> bool {
    let destination = context.key(destination);
    let found = context.get_mut::<TimeSeries>(destination).ok().flatten();
    let Some(series) = found.filter(|series| series.source.as_deref() == Some(from)) else {
        return false;
    };
    series.source = Some(to.into());
    context.changed_quietly(destination);
    true
}
