//! The samples of one series: TS.RANGE, TS.REVRANGE.

use holdfast_resp::Reply;

use super::links;
use super::query::Named;
use super::range_options::{
    AGGREGATION, COUNT, FILTER_BY_TS, FILTER_BY_VALUE, FROM, LATEST, RangeOptions, TO,
};
use super::write_reply;
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Group, KeySpec, UnnamedKeys};
use crate::context::ReadContext;
use crate::error::{CommandError, TimeSeriesError};
use crate::execute::Handler;
use crate::values::direction::Direction;
use crate::values::time_series::TimeSeries;

const COMPLEXITY: &str = "O(n/m+k) where n is the number of samples, m that in a chunk and k that \
                          between the times";
const ARGUMENTS: &[Argument] = &[
    Argument::key("key"),
    FROM,
    TO,
    LATEST,
    FILTER_BY_TS,
    FILTER_BY_VALUE,
    COUNT,
    AGGREGATION,
];

pub(super) const RANGE: Command<Handler> = Command::read("ts.range", Group::Module, range)
    .arity(AtLeast(4))
    .keys(&[KeySpec::READ])
    .unnamed_keys(UnnamedKeys::Linked(links::of_read))
    .doc(
        "1.0.0",
        COMPLEXITY,
        "Returns the samples of a time series between two times.",
        ARGUMENTS,
    );

pub(super) const REVRANGE: Command<Handler> = Command::read("ts.revrange", Group::Module, revrange)
    .arity(AtLeast(4))
    .keys(&[KeySpec::READ])
    .unnamed_keys(UnnamedKeys::Linked(links::of_read))
    .doc(
        "1.4.0",
        COMPLEXITY,
        "Returns the samples of a time series between two times, the latest first.",
        ARGUMENTS,
    );

fn range(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    reply_range(context, args, reply, Direction::Forward)
}

fn revrange(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    reply_range(context, args, reply, Direction::Backward)
}

fn reply_range(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    direction: Direction,
) -> Result<(), CommandError> {
    links::check(context, args, links::of_read)?;
    let key = context.key(args.next()?);
    let series = context.get::<TimeSeries>(key)?;
    let series = series.ok_or(TimeSeriesError::NoKey)?;
    let options = RangeOptions::read(args)?;
    let named = Named {
        name: key.bytes,
        series,
    };
    let samples = named.select(context, &options, direction)?;
    write_reply::samples(reply, &samples);
    Ok(())
}
