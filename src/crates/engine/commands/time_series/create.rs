//! Creating and altering series: TS.CREATE, TS.ALTER.

use holdfast_resp::Reply;

use super::create_options::{
    CHUNK_SIZE, CreateOptions, DUPLICATE_POLICY, ENCODING, IGNORE, LABELS, RETENTION,
};
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::context::WriteContext;
use crate::error::{CommandError, TimeSeriesError};
use crate::execute::Handler;
use crate::keyspace::{Expiry, Key};
use crate::notify::NotifyClasses;
use crate::value::Collection;
use crate::values::time_series::TimeSeries;

pub(super) const CREATE: Command<Handler> = Command::write("ts.create", Group::Module, create)
    .arity(AtLeast(2))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::INSERT])
    .fast()
    .logs_arguments()
    .doc(
        "1.0.0",
        "O(1)",
        "Creates a time series.",
        &[
            Argument::key("key"),
            RETENTION,
            ENCODING,
            CHUNK_SIZE,
            DUPLICATE_POLICY,
            IGNORE,
            LABELS,
        ],
    );

pub(super) const ALTER: Command<Handler> = Command::write("ts.alter", Group::Module, alter)
    .arity(AtLeast(2))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::CHANGE])
    .fast()
    .logs_arguments()
    .doc(
        "1.0.0",
        "O(N) where N is the number of labels",
        "Changes how a time series keeps its samples, or its labels.",
        &[
            Argument::key("key"),
            RETENTION,
            CHUNK_SIZE,
            DUPLICATE_POLICY,
            IGNORE,
            LABELS,
        ],
    );

fn create(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let options = CreateOptions::read(args.take_rest())?;
    if context.exists(key) {
        return Err(TimeSeriesError::Exists.into());
    }
    put_new(context, key, options);
    context.changed(key, NotifyClasses::MODULE, "ts.create");
    context.log_as_given();
    reply.ok();
    Ok(())
}

/// Creates an empty series.
pub(super) fn put_new(context: &mut WriteContext<'_>, key: Key<'_>, mut options: CreateOptions) {
    let labels = options.take_labels().unwrap_or_default();
    let series = TimeSeries::new(options.settings(), labels);
    context.put(key, series.into_value(), Expiry::Never);
}

/// Looks up a series for writing. Fails if the key is missing.
pub(super) fn series_mut<'c>(
    context: &'c mut WriteContext<'_>,
    key: Key<'_>,
) -> Result<&'c mut TimeSeries, CommandError> {
    let series = context.get_mut::<TimeSeries>(key)?;
    series.ok_or(TimeSeriesError::NoKey.into())
}

fn alter(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let mut options = CreateOptions::read(args.take_rest())?;
    let series = series_mut(context, key)?;
    options.apply(&mut series.settings);
    if let Some(labels) = options.take_labels() {
        series.labels = labels;
    }
    context.labels_changed(key);
    context.changed(key, NotifyClasses::MODULE, "ts.alter");
    context.log_as_given();
    reply.ok();
    Ok(())
}
