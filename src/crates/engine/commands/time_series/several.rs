//! Several series, found by their labels: TS.MRANGE, TS.MREVRANGE, TS.MGET, TS.QUERYINDEX.
//!
//! Series are sorted by name, and groups by label value. The reply depends on every earlier effect,
//! because any of them may have created a series.

use std::collections::BTreeMap;

use holdfast_resp::{Protocol, Reply};

use super::labels::Filters;
use super::query::Named;
use super::range_options::{
    AGGREGATION, COUNT, FILTER, FILTER_BY_TS, FILTER_BY_VALUE, FROM, GROUP, LATEST, SHOWN,
    SeveralOptions, TO, read_mget,
};
use super::write_reply::{self, Shown};
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, Group, KeySpec, Reach, UnnamedKeys};
use crate::context::ReadContext;
use crate::error::{CommandError, TimeSeriesError};
use crate::execute::Handler;
use crate::values::direction::Direction;
use crate::values::time_series::{Aggregator, Label, Sample, TimeSeries};

const RANGE_ARGUMENTS: &[Argument] = &[
    FROM,
    TO,
    LATEST,
    FILTER_BY_TS,
    FILTER_BY_VALUE,
    SHOWN,
    COUNT,
    AGGREGATION,
    FILTER,
    GROUP,
];
const COMPLEXITY: &str = "O(s+n/m+k) where s is the number of series, n that of samples, m that in a \
                          chunk and k that between the times";
const NO_KEYS: &[KeySpec] = &[];

pub(super) const MRANGE: Command<Handler> = Command::read("ts.mrange", Group::Module, mrange)
    .arity(AtLeast(5))
    .flags(Flags::TOUCHES_ARBITRARY_KEYS)
    .keys(NO_KEYS)
    .unnamed_keys(UnnamedKeys::ReadsAny)
    .reach(Reach::Labels)
    .doc(
        "1.0.0",
        COMPLEXITY,
        "Returns the samples of the time series that match label filters, within a time range.",
        RANGE_ARGUMENTS,
    );

pub(super) const MREVRANGE: Command<Handler> =
    Command::read("ts.mrevrange", Group::Module, mrevrange)
        .arity(AtLeast(5))
        .flags(Flags::TOUCHES_ARBITRARY_KEYS)
        .keys(NO_KEYS)
        .unnamed_keys(UnnamedKeys::ReadsAny)
        .reach(Reach::Labels)
        .doc(
            "1.4.0",
            COMPLEXITY,
            "Returns the samples of the time series that match label filters, the latest first.",
            RANGE_ARGUMENTS,
        );

pub(super) const MGET: Command<Handler> = Command::read("ts.mget", Group::Module, mget)
    .arity(AtLeast(3))
    .flags(Flags::TOUCHES_ARBITRARY_KEYS)
    .keys(NO_KEYS)
    .unnamed_keys(UnnamedKeys::ReadsAny)
    .reach(Reach::Labels)
    .doc(
        "1.0.0",
        "O(s) where s is the number of series",
        "Returns the latest samples of the time series that match label filters.",
        &[LATEST, SHOWN, FILTER],
    );

pub(super) const QUERYINDEX: Command<Handler> =
    Command::read("ts.queryindex", Group::Module, queryindex)
        .arity(AtLeast(2))
        .flags(Flags::TOUCHES_ARBITRARY_KEYS)
        .keys(NO_KEYS)
        .unnamed_keys(UnnamedKeys::ReadsAny)
        .reach(Reach::Labels)
        .doc(
            "1.0.0",
            "O(s) where s is the number of series",
            "Returns the names of the time series that match label filters.",
            &[Argument::string("filterExpr").multiple()],
        );

/// The matching series, sorted by name. The most selective equality filter supplies the candidates.
fn find<'a>(context: &ReadContext<'a>, filters: &Filters<'_>) -> Vec<Named<'a>> {
    context.keyspace.observe_all();
    let (keyspace, database) = (context.keyspace, context.database);
    let count = |(label, values): &(&[u8], &[&[u8]])| -> usize {
        let counts = values
            .iter()
            .map(|value| keyspace.series_count(database, label, value));
        counts.sum()
    };
    let Some((label, values)) = filters.naming_values().min_by_key(count) else {
        return Vec::new();
    };
    let names = keyspace.series_with(database, label, values);
    let named = names.into_iter().filter_map(|name| {
        let series = context.get::<TimeSeries>(context.key(name)).ok()??;
        Some(Named { name, series })
    });
    named.filter(|it| filters.accept(it.series)).collect()
}

/// Like `find`, for commands that return samples. Fails if a series matches and the user may not
/// read all keys.
fn find_readable<'a>(
    context: &ReadContext<'a>,
    filters: &Filters<'_>,
) -> Result<Vec<Named<'a>>, CommandError> {
    let found = find(context, filters);
    if context.caller.is_confined && !found.is_empty() {
        return Err(TimeSeriesError::NotAllowed.into());
    }
    Ok(found)
}

fn queryindex(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let filters = Filters::parse(args.take_rest())?;
    let found = find(context, &filters);
    reply.set(found.len());
    found.iter().for_each(|it| reply.bulk(it.name));
    Ok(())
}

fn mget(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (is_latest, shown, filters) = read_mget(args)?;
    let found = find_readable(context, &filters)?;
    shown.check_size(context.keyspace, found.iter().map(|it| it.series))?;
    write_reply::map_of_pairs(reply, found.len());
    for named in found {
        begin_series(reply, named.name, 3);
        shown.write(reply, named.series);
        let unfinished = if is_latest {
            named.unfinished(context)
        } else {
            None
        };
        write_reply::sample_or_empty(reply, unfinished.or(named.series.last()));
    }
    Ok(())
}

/// Starts one series' reply of `len` elements, including its name. In RESP3 the name is a map key.
fn begin_series(reply: &mut Reply, name: &[u8], len: usize) {
    if reply.protocol() == Protocol::Resp2 {
        reply.array(len);
    }
    reply.bulk(name);
    if reply.protocol() == Protocol::Resp3 {
        reply.array(len - 1);
    }
}

fn mrange(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    reply_ranges(context, args, reply, Direction::Forward)
}

fn mrevrange(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    reply_ranges(context, args, reply, Direction::Backward)
}

fn reply_ranges(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    direction: Direction,
) -> Result<(), CommandError> {
    let options = SeveralOptions::read(args)?;
    let found = find_readable(context, &options.filters)?;
    options
        .shown
        .check_size(context.keyspace, found.iter().map(|it| it.series))?;
    if let Some((label, reducer)) = options.group {
        let grouped = Grouped {
            context,
            options: &options,
            label,
            reducer,
        };
        return grouped.reply(&found, direction, reply);
    }
    write_reply::map_of_pairs(reply, found.len());
    for named in found {
        let samples = named.select(context, &options.range, direction)?;
        let is_map = reply.protocol() == Protocol::Resp3;
        begin_series(reply, named.name, if is_map { 4 } else { 3 });
        options.shown.write(reply, named.series);
        if is_map {
            let aggregation = options.range.aggregation;
            reply.map(1);
            reply.bulk(b"aggregators");
            reply.array(usize::from(aggregation.is_some()));
            if let Some(aggregation) = aggregation {
                reply.bulk(aggregation.aggregator.name().as_bytes());
            }
        }
        write_reply::samples(reply, &samples);
    }
    Ok(())
}

/// A GROUPBY query, which merges the series that share a label value.
struct Grouped<'g> {
    context: &'g ReadContext<'g>,
    options: &'g SeveralOptions<'g>,
    label: &'g [u8],
    reducer: Aggregator,
}

impl Grouped<'_> {
    fn reply(
        &self,
        found: &[Named<'_>],
        direction: Direction,
        reply: &mut Reply,
    ) -> Result<(), CommandError> {
        let mut groups: BTreeMap<&[u8], Vec<&Named<'_>>> = BTreeMap::new();
        for named in found {
            if let Some(value) = named.series.label(self.label) {
                groups.entry(value).or_default().push(named);
            }
        }
        write_reply::map_of_pairs(reply, groups.len());
        for (value, members) in groups {
            let samples = self.reduce(&members, direction)?;
            self.reply_group(value, &members, &samples, reply);
        }
        Ok(())
    }

    /// Merges the members' samples, reducing those with the same timestamp to one.
    fn reduce(
        &self,
        members: &[&Named<'_>],
        direction: Direction,
    ) -> Result<Vec<Sample>, CommandError> {
        let mut range = self.options.range.clone();
        let count = range.count.take().unwrap_or(usize::MAX);
        let mut values: BTreeMap<u64, Vec<f64>> = BTreeMap::new();
        for member in members {
            for sample in member.select(self.context, &range, Direction::Forward)? {
                values.entry(sample.ms).or_default().push(sample.value);
            }
        }
        // Skip NaN, so that one series' empty bucket does not mask the values of the others.
        let reduced = values.into_iter().map(|(ms, values)| {
            let known = values.into_iter().filter(|value| !value.is_nan());
            let value = self.reducer.of(known).unwrap_or(f64::NAN);
            Sample { ms, value }
        });
        let mut samples: Vec<Sample> = reduced.collect();
        if direction == Direction::Backward {
            samples.reverse();
        }
        samples.truncate(count);
        Ok(samples)
    }

    fn reply_group(
        &self,
        value: &[u8],
        members: &[&Named<'_>],
        samples: &[Sample],
        reply: &mut Reply,
    ) {
        let names = members.iter().map(|member| member.name);
        let name = [self.label, value].join(&b'=');
        let reducer = self.reducer.name().as_bytes();
        let of_group = |name: &[u8], value: &[u8]| (Box::from(name), Box::from(value));
        let mut labels = vec![of_group(self.label, value)];
        match reply.protocol() {
            Protocol::Resp2 => {
                begin_series(reply, &name, 3);
                let sources: Vec<&[u8]> = names.collect();
                labels.push(of_group(b"__reducer__", reducer));
                labels.push(of_group(b"__source__", &sources.join(&b',')));
                self.write_labels(labels, reply);
            }
            Protocol::Resp3 => {
                begin_series(reply, &name, 5);
                self.write_labels(labels, reply);
                reply.map(1);
                reply.bulk(b"reducers");
                reply.array(1);
                reply.bulk(reducer);
                reply.map(1);
                reply.bulk(b"sources");
                reply.array(members.len());
                names.for_each(|name| reply.bulk(name));
            }
        }
        write_reply::samples(reply, samples);
    }

    fn write_labels(&self, labels: Vec<Label>, reply: &mut Reply) {
        let mut group = TimeSeries::default();
        group.labels = labels;
        match &self.options.shown {
            Shown::None => write_reply::map_of_pairs(reply, 0),
            shown => shown.write(reply, &group),
        }
    }
}
