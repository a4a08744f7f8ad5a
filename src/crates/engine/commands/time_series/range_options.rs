//! Parses the filter and aggregation options of TS.RANGE and its variants.

use std::collections::BTreeSet;

use super::labels::Filters;
use super::write_reply::Shown;
use crate::args::Args;
use crate::command::{Argument, ArgumentKind};
use crate::error::{CommandError, TimeSeriesError};
use crate::number::{parse_f64, parse_i64};
use crate::values::time_series::{Aggregator, Bucket, Buckets};

pub(super) const FROM: Argument = Argument::string("fromTimestamp");
pub(super) const TO: Argument = Argument::string("toTimestamp");
pub(super) const LATEST: Argument = Argument::word("latest", "LATEST").optional();
pub(super) const FILTER_BY_TS: Argument = Argument::new("Timestamp", ArgumentKind::UnixTime)
    .token("FILTER_BY_TS")
    .optional()
    .multiple();
pub(super) const FILTER_BY_VALUE: Argument = Argument::block(
    "filterByValue",
    &[Argument::double("min"), Argument::double("max")],
)
.token("FILTER_BY_VALUE")
.optional();
pub(super) const COUNT: Argument = Argument::integer("count").token("COUNT").optional();
pub(super) const AGGREGATION: Argument = Argument::block(
    "aggregation",
    &[
        Argument::string("value").token("ALIGN").optional(),
        Argument::string("aggregator").token("AGGREGATION"),
        Argument::integer("bucketDuration"),
        Argument::string("bt").token("BUCKETTIMESTAMP").optional(),
        Argument::word("empty", "EMPTY").optional(),
    ],
)
.optional();
pub(super) const SHOWN: Argument = Argument::one_of(
    "labels",
    &[
        Argument::word("withlabels", "WITHLABELS"),
        Argument::string("label")
            .token("SELECTED_LABELS")
            .multiple(),
    ],
)
.optional();
pub(super) const FILTER: Argument = Argument::string("filterExpr").token("FILTER").multiple();
pub(super) const GROUP: Argument = Argument::block(
    "groupby",
    &[
        Argument::string("label").token("GROUPBY"),
        Argument::string("reducer").token("REDUCE"),
    ],
)
.optional();

/// Words that end a list of values.
const KEYWORDS: [&str; 12] = [
    "LATEST",
    "FILTER_BY_TS",
    "FILTER_BY_VALUE",
    "COUNT",
    "ALIGN",
    "AGGREGATION",
    "BUCKETTIMESTAMP",
    "EMPTY",
    "WITHLABELS",
    "SELECTED_LABELS",
    "FILTER",
    "GROUPBY",
];

/// A time in milliseconds.
pub(super) fn timestamp(text: &[u8]) -> Option<u64> {
    u64::try_from(parse_i64(text)?).ok()
}

/// Parses an aggregator and a bucket duration.
pub(super) fn read_aggregation(args: &mut Args<'_>) -> Result<(Aggregator, u64), TimeSeriesError> {
    let name = args.next().map_err(|_| TimeSeriesError::Aggregation)?;
    let duration = args.next().ok().and_then(parse_i64);
    let duration = duration.ok_or(TimeSeriesError::Aggregation)?;
    let aggregator = Aggregator::parse(name).ok_or(TimeSeriesError::Aggregator)?;
    let duration = u64::try_from(duration).ok().filter(|&ms| ms > 0);
    Ok((aggregator, duration.ok_or(TimeSeriesError::BucketDuration)?))
}

/// The ALIGN option: the reference time for bucket boundaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Align {
    Unsaid,
    Start,
    End,
    At(u64),
}

/// The BUCKETTIMESTAMP option: which timestamp is reported for a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BucketTime {
    Start,
    Middle,
    End,
}

/// The AGGREGATION option and its modifiers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Aggregation {
    pub(super) aggregator: Aggregator,
    pub(super) buckets: Buckets,
    /// Whether buckets without a sample are shown.
    pub(super) shows_empty: bool,
    time: BucketTime,
}

impl Aggregation {
    /// The timestamp to report for a bucket.
    pub(super) const fn time_of(&self, bucket: Bucket) -> u64 {
        let duration = self.buckets.duration_ms;
        match self.time {
            BucketTime::Start => bucket.start,
            BucketTime::Middle => bucket.start.saturating_add(duration / 2),
            BucketTime::End => bucket.start.saturating_add(duration),
        }
    }
}

/// The options of a range query.
#[derive(Clone, Debug)]
pub(super) struct RangeOptions {
    pub(super) from: u64,
    pub(super) to: u64,
    /// LATEST: include the open bucket of a compaction destination.
    pub(super) latest: bool,
    pub(super) times: Option<BTreeSet<u64>>,
    pub(super) values: Option<(f64, f64)>,
    pub(super) count: Option<usize>,
    pub(super) aggregation: Option<Aggregation>,
}

/// The options of TS.MRANGE and TS.MREVRANGE.
#[derive(Clone, Debug)]
pub(super) struct SeveralOptions<'a> {
    pub(super) range: RangeOptions,
    pub(super) shown: Shown<'a>,
    pub(super) filters: Filters<'a>,
    /// `GROUPBY label REDUCE reducer`.
    pub(super) group: Option<(&'a [u8], Aggregator)>,
}

/// The options parsed so far.
struct Reading<'a> {
    range: RangeOptions,
    from_is_open: bool,
    to_is_open: bool,
    align: Align,
    bucket: Option<(Aggregator, u64)>,
    time: BucketTime,
    shows_empty: bool,
    shown: Shown<'a>,
    filter: Option<&'a [&'a [u8]]>,
    group: Option<(&'a [u8], Aggregator)>,
}

impl RangeOptions {
    /// Parses the time range and options of a single-series query.
    pub(super) fn read(args: &mut Args<'_>) -> Result<Self, CommandError> {
        let mut reading = Reading::begin(args)?;
        while !args.is_done() {
            if !reading.option(args)? {
                pass_over(args)?;
            }
        }
        reading.range()
    }
}

impl<'a> SeveralOptions<'a> {
    /// Parses the time range and options of a multi-series query.
    pub(super) fn read(args: &mut Args<'a>) -> Result<Self, CommandError> {
        let mut reading = Reading::begin(args)?;
        while !args.is_done() {
            let is_known = reading.option(args)? || reading.several_option(args)?;
            if !is_known {
                pass_over(args)?;
            }
        }
        let filter = reading.filter.ok_or(TimeSeriesError::FilterMissing)?;
        Ok(Self {
            shown: reading.shown.clone(),
            group: reading.group,
            filters: Filters::parse(filter)?,
            range: reading.range()?,
        })
    }
}

/// The options of TS.MGET.
pub(super) fn read_mget<'a>(
    args: &mut Args<'a>,
) -> Result<(bool, Shown<'a>, Filters<'a>), CommandError> {
    let mut reading = Reading::empty();
    while !args.is_done() {
        if args.accept("LATEST") {
            reading.range.latest = true;
        } else if !reading.several_option(args)? {
            pass_over(args)?;
        }
    }
    let filter = reading.filter.ok_or(TimeSeriesError::FilterMissing)?;
    Ok((reading.range.latest, reading.shown, Filters::parse(filter)?))
}

impl<'a> Reading<'a> {
    fn empty() -> Self {
        Self {
            range: RangeOptions {
                from: 0,
                to: u64::MAX,
                latest: false,
                times: None,
                values: None,
                count: None,
                aggregation: None,
            },
            from_is_open: false,
            to_is_open: false,
            align: Align::Unsaid,
            bucket: None,
            time: BucketTime::Start,
            shows_empty: false,
            shown: Shown::None,
            filter: None,
            group: None,
        }
    }

    fn begin(args: &mut Args<'a>) -> Result<Self, CommandError> {
        let mut reading = Self::empty();
        let (from, to) = (args.next()?, args.next()?);
        reading.from_is_open = from == b"-";
        reading.to_is_open = to == b"+";
        if !reading.from_is_open {
            reading.range.from = timestamp(from).ok_or(TimeSeriesError::From)?;
        }
        if !reading.to_is_open {
            reading.range.to = timestamp(to).ok_or(TimeSeriesError::To)?;
        }
        Ok(reading)
    }

    /// Parses an option common to all range queries. Returns whether one matched.
    fn option(&mut self, args: &mut Args<'a>) -> Result<bool, CommandError> {
        if args.accept("LATEST") {
            self.range.latest = true;
        } else if args.accept("FILTER_BY_TS") {
            let mut times = BTreeSet::new();
            while let Some(time) = args.peek().and_then(timestamp) {
                times.insert(time);
                args.next()?;
            }
            if times.is_empty() {
                return Err(TimeSeriesError::FilterByTime.into());
            }
            self.range.times = Some(times);
        } else if args.accept("FILTER_BY_VALUE") {
            let (Ok(min), Ok(max)) = (args.next(), args.next()) else {
                return Err(TimeSeriesError::FilterByValue.into());
            };
            let min = parse_f64(min).ok_or(TimeSeriesError::FilterMin)?;
            let max = parse_f64(max).ok_or(TimeSeriesError::FilterMax)?;
            self.range.values = Some((min, max));
        } else if args.accept("COUNT") {
            let count = args.next().map_err(|_| TimeSeriesError::CountMissing)?;
            let count = parse_i64(count).ok_or(TimeSeriesError::Count)?;
            let count = usize::try_from(count).ok().filter(|&count| count > 0);
            self.range.count = Some(count.ok_or(TimeSeriesError::CountNotPositive)?);
        } else if args.accept("ALIGN") {
            self.align = read_align(args).ok_or(TimeSeriesError::Align)?;
        } else if args.accept("AGGREGATION") {
            self.bucket = Some(read_aggregation(args)?);
        } else if args.accept("BUCKETTIMESTAMP") {
            self.time = read_bucket_time(args).ok_or(TimeSeriesError::BucketTimestamp)?;
        } else if args.accept("EMPTY") {
            self.shows_empty = true;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Reads an option that commands on several series take.
    fn several_option(&mut self, args: &mut Args<'a>) -> Result<bool, CommandError> {
        if args.accept("WITHLABELS") {
            if matches!(self.shown, Shown::Selected(_)) {
                return Err(TimeSeriesError::LabelsTwice.into());
            }
            self.shown = Shown::All;
        } else if args.accept("SELECTED_LABELS") {
            if self.shown == Shown::All {
                return Err(TimeSeriesError::LabelsTwice.into());
            }
            let names = list(args);
            if names.is_empty() {
                return Err(TimeSeriesError::SelectedLabels.into());
            }
            self.shown = Shown::Selected(names);
        } else if args.accept("FILTER") {
            let words = list(args);
            if words.is_empty() {
                return Err(TimeSeriesError::FilterEmpty.into());
            }
            self.filter = Some(words);
        } else if args.accept("GROUPBY") {
            let label = args.next()?;
            if !args.accept("REDUCE") {
                return Err(CommandError::Syntax);
            }
            let reducer = Aggregator::parse(args.next()?).filter(|it| it.can_reduce());
            self.group = Some((label, reducer.ok_or(TimeSeriesError::Reducer)?));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn range(mut self) -> Result<RangeOptions, CommandError> {
        let align_ms = match self.align {
            Align::Unsaid => 0,
            _ if self.bucket.is_none() => return Err(TimeSeriesError::AlignAlone.into()),
            Align::Start if self.from_is_open => return Err(TimeSeriesError::AlignStart.into()),
            Align::End if self.to_is_open => return Err(TimeSeriesError::AlignEnd.into()),
            Align::Start => self.range.from,
            Align::End => self.range.to,
            Align::At(ms) => ms,
        };
        self.range.aggregation = self.bucket.map(|(aggregator, duration_ms)| Aggregation {
            aggregator,
            buckets: Buckets {
                duration_ms,
                align_ms,
            },
            shows_empty: self.shows_empty,
            time: self.time,
        });
        Ok(self.range)
    }
}

/// Skips an unknown argument. RedisTimeSeries ignores it too, as it searches only for known
/// keywords.
fn pass_over(args: &mut Args<'_>) -> Result<(), CommandError> {
    args.next().map(drop)
}

/// Consumes the arguments up to the next keyword.
fn list<'a>(args: &mut Args<'a>) -> &'a [&'a [u8]] {
    let is_keyword = |word: &[u8]| {
        let mut keywords = KEYWORDS.iter();
        keywords.any(|keyword| word.eq_ignore_ascii_case(keyword.as_bytes()))
    };
    let rest = args.rest();
    let len = rest
        .iter()
        .position(|word| is_keyword(word))
        .unwrap_or(rest.len());
    args.take(len).unwrap_or_default()
}

fn read_align(args: &mut Args<'_>) -> Option<Align> {
    let word = args.next().ok()?;
    match &word.to_ascii_lowercase()[..] {
        b"-" | b"start" => Some(Align::Start),
        b"+" | b"end" => Some(Align::End),
        _ => timestamp(word).map(Align::At),
    }
}

fn read_bucket_time(args: &mut Args<'_>) -> Option<BucketTime> {
    match &args.next().ok()?.to_ascii_lowercase()[..] {
        b"-" | b"start" => Some(BucketTime::Start),
        b"~" | b"mid" => Some(BucketTime::Middle),
        b"+" | b"end" => Some(BucketTime::End),
        _ => None,
    }
}
