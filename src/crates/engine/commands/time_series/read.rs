//! The latest sample and the metadata of one series: TS.GET, TS.INFO.

use holdfast_resp::{Protocol, Reply};

use super::links;
use super::query::Named;
use super::write_reply;
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Group, KeySpec, Reach, UnnamedKeys};
use crate::context::ReadContext;
use crate::error::{CommandError, TimeSeriesError};
use crate::execute::Handler;
use crate::values::time_series::{Packing, TimeSeries};

pub(super) const GET: Command<Handler> = Command::read("ts.get", Group::Module, get)
    .arity(AtLeast(2))
    .keys(&[KeySpec::READ])
    .unnamed_keys(UnnamedKeys::Linked(links::of_read))
    .fast()
    .doc(
        "1.0.0",
        "O(1)",
        "Returns the latest sample of a time series.",
        &[
            Argument::key("key"),
            Argument::word("latest", "LATEST").optional(),
        ],
    );

pub(super) const INFO: Command<Handler> = Command::read("ts.info", Group::Module, info)
    .arity(AtLeast(2))
    .keys(&[KeySpec::READ])
    .fast()
    .reach(Reach::RuleEnds)
    .doc(
        "1.0.0",
        "O(1)",
        "Returns information about a time series.",
        &[
            Argument::key("key"),
            Argument::word("debug", "DEBUG").optional(),
        ],
    );

fn named<'a>(context: &ReadContext<'a>, name: &'a [u8]) -> Result<Named<'a>, CommandError> {
    let series = context.get::<TimeSeries>(context.key(name))?;
    let series = series.ok_or(TimeSeriesError::NoKey)?;
    Ok(Named { name, series })
}

fn get(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    links::check(context, args, links::of_read)?;
    let named = named(context, args.next()?)?;
    let is_latest = args.accept("LATEST");
    if !args.is_done() {
        return Err(TimeSeriesError::Latest.into());
    }
    let unfinished = if is_latest {
        named.unfinished(context)
    } else {
        None
    };
    write_reply::sample_or_empty(reply, unfinished.or(named.series.last()));
    Ok(())
}

fn integer(reply: &mut Reply, number: u64) {
    reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
}

fn info(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    /// The number of reply fields. DEBUG adds `FACTS_MORE`.
    const FACTS: usize = 14;
    const FACTS_MORE: usize = 2;
    let named = named(context, args.next()?)?;
    let is_debug = args.accept("DEBUG");
    args.finish()
        .map_err(|_| CommandError::WrongArity("ts.info".into()))?;
    reply.map(if is_debug { FACTS + FACTS_MORE } else { FACTS });
    write_counts(named.series, reply);
    write_settings(named.series, reply);
    write_ties(named, context, reply);
    let settings = &named.series.settings;
    reply.simple("ignoreMaxTimeDiff");
    integer(reply, settings.ignored_ms);
    reply.simple("ignoreMaxValDiff");
    reply.double(settings.ignored_difference);
    if is_debug {
        reply.simple("keySelfName");
        reply.bulk(named.name);
        write_chunks(named.series, reply);
    }
    Ok(())
}

fn write_counts(series: &TimeSeries, reply: &mut Reply) {
    let numbers = [
        ("totalSamples", series.samples_count()),
        ("memoryUsage", series.allocated_bytes() as u64),
        ("firstTimestamp", series.first_ms().unwrap_or(0)),
        ("lastTimestamp", series.last().map_or(0, |last| last.ms)),
        ("retentionTime", series.settings.retention_ms),
        ("chunkCount", series.chunks_count().max(1) as u64),
        ("chunkSize", series.settings.chunk_bytes.into()),
    ];
    for (name, number) in numbers {
        reply.simple(name);
        integer(reply, number);
    }
}

fn write_settings(series: &TimeSeries, reply: &mut Reply) {
    reply.simple("chunkType");
    reply.simple(match series.settings.packing {
        Packing::Plain => "uncompressed",
        Packing::Compressed => "compressed",
    });
    reply.simple("duplicatePolicy");
    reply.simple(series.settings.duplicates.name());
    reply.simple("labels");
    write_reply::labels(reply, &series.labels);
}

fn write_ties<'a>(named: Named<'a>, context: &ReadContext<'a>, reply: &mut Reply) {
    reply.simple("sourceKey");
    reply.bulk_or_null(named.source(context).map(|source| source.name));
    let rules = named.rules(context);
    reply.simple("rules");
    write_reply::map_of_pairs(reply, rules.len());
    for rule in rules {
        if reply.protocol() == Protocol::Resp2 {
            reply.array(4);
        }
        reply.bulk(&rule.destination);
        if reply.protocol() == Protocol::Resp3 {
            reply.array(3);
        }
        integer(reply, rule.buckets.duration_ms);
        reply.simple(rule.aggregator.upper_name());
        integer(reply, rule.buckets.align_ms);
    }
}

fn write_chunks(series: &TimeSeries, reply: &mut Reply) {
    reply.simple("Chunks");
    reply.array(series.chunks_count());
    for (first_ms, last_ms, count, bytes) in series.chunks() {
        reply.map(5);
        let numbers = [
            ("startTimestamp", first_ms),
            ("endTimestamp", last_ms),
            ("samples", count),
            ("size", bytes as u64),
        ];
        for (name, number) in numbers {
            reply.simple(name);
            integer(reply, number);
        }
        reply.simple("bytesPerSample");
        reply.double(bytes as f64 / count.max(1) as f64);
    }
}
