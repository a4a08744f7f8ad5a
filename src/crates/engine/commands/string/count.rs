//! Strings as numbers: INCR and its variants.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::Exactly;
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::{Expiry, Key};
use crate::notify::NotifyClasses;
use crate::number::{Amount, LongDouble};
use crate::value::Value;
use crate::values::string::{IntegerText, StringValue};

pub(super) const INCR: Command<Handler> = Command::write("incr", Group::String, incr)
    .arity(Exactly(2))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::UPDATE])
    .fast()
    .logs_arguments()
    .accumulates()
    .doc(
        "1.0.0",
        "O(1)",
        "Increments the integer at a key by one. A missing value counts as zero.",
        &[Argument::key("key")],
    );

pub(super) const DECR: Command<Handler> = Command::write("decr", Group::String, decr)
    .arity(Exactly(2))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::UPDATE])
    .fast()
    .logs_arguments()
    .accumulates()
    .doc(
        "1.0.0",
        "O(1)",
        "Decrements the integer at a key by one. A missing value counts as zero.",
        &[Argument::key("key")],
    );

pub(super) const INCRBY: Command<Handler> = Command::write("incrby", Group::String, incrby)
    .arity(Exactly(3))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::UPDATE])
    .fast()
    .logs_arguments()
    .accumulates()
    .doc(
        "1.0.0",
        "O(1)",
        "Adds to the integer at a key. A missing value counts as zero.",
        &[Argument::key("key"), Argument::integer("increment")],
    );

pub(super) const DECRBY: Command<Handler> = Command::write("decrby", Group::String, decrby)
    .arity(Exactly(3))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::UPDATE])
    .fast()
    .logs_arguments()
    .accumulates()
    .doc(
        "1.0.0",
        "O(1)",
        "Subtracts from the integer at a key. A missing value counts as zero.",
        &[Argument::key("key"), Argument::integer("decrement")],
    );

pub(super) const INCRBYFLOAT: Command<Handler> =
    Command::write("incrbyfloat", Group::String, incrbyfloat)
        .arity(Exactly(3))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::UPDATE])
        .fast()
        .logs_arguments()
        .doc(
            "2.6.0",
            "O(1)",
            "Adds to the floating point number at a key. A missing value counts as zero.",
            &[Argument::key("key"), Argument::double("increment")],
        );

pub(super) const INCRBYDECIMAL: Command<Handler> =
    Command::write("incrbydecimal", Group::String, incrbydecimal)
        .arity(Exactly(3))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::UPDATE])
        .fast()
        .logs_arguments()
        .accumulates()
        .doc(
            "0.4.0",
            "O(1)",
            "Adds exactly to the decimal number at a key. A missing value counts as zero.",
            &[Argument::key("key"), Argument::double("amount")],
        );

fn incr(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    add(context, key, 1, reply)
}

fn decr(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    add(context, key, -1, reply)
}

fn incrby(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let increment = args.next_i64()?;
    add(context, key, increment, reply)
}

fn decrby(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let decrement = args.next_i64()?;
    let increment = decrement
        .checked_neg()
        .ok_or(CommandError::DecrementOverflow)?;
    add(context, key, increment, reply)
}

fn add(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    increment: i64,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let new = if let Some(entry) = context.entry_mut(key) {
        let Some(string) = entry.string() else {
            return Err(CommandError::WrongType);
        };
        let Some(old) = string.as_integer() else {
            return Err(CommandError::NotAnInteger);
        };
        let Some(new) = old.checked_add(increment) else {
            return Err(CommandError::IncrementOverflow);
        };
        entry.set_integer(new);
        new
    } else {
        let first = StringValue::Integer(increment);
        context.put(key, Value::String(first), Expiry::Never);
        increment
    };
    context.changed(key, NotifyClasses::STRING, "incrby");
    context.log_as_given();
    reply.integer(new);
    Ok(())
}

fn incrbyfloat(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let increment = args.next()?;
    let old = match context.string(key)? {
        Some(string) => LongDouble::parse(string.bytes(&mut IntegerText::default())),
        None => Some(LongDouble::ZERO),
    };
    let old = old.ok_or(CommandError::NotAFloat)?;
    let increment = LongDouble::parse(increment).ok_or(CommandError::NotAFloat)?;
    let new = old
        .plus(increment)
        .ok_or(CommandError::IncrementNotFinite)?;
    let text = new.to_text();
    context.put(
        key,
        Value::String(StringValue::Whole(text.clone())),
        Expiry::Keep,
    );
    context.changed(key, NotifyClasses::STRING, "incrbyfloat");
    // Another CPU may round differently, so log the result instead of the increment.
    context.log(&[b"SET", key.bytes, &text, b"KEEPTTL"]);
    reply.bulk(&text);
    Ok(())
}

fn incrbydecimal(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let amount = Amount::increment(args.next()?)?;
    let sum = match context.string(key)? {
        Some(string) => amount.added_to(Some(string.bytes(&mut IntegerText::default())))?,
        None => amount.added_to(None)?,
    };
    context.put(
        key,
        Value::String(StringValue::Whole(sum.clone())),
        Expiry::Keep,
    );
    context.changed(key, NotifyClasses::STRING, "incrbydecimal");
    context.log_with_substitute(&[b"SET", key.bytes, &sum, b"KEEPTTL"]);
    reply.bulk(&sum);
    Ok(())
}
