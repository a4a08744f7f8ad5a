//! Changing hashes.

use holdfast_formats::{DecimalBuffer, Element};
use holdfast_resp::Reply;
use smallvec::SmallVec;

use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::{Entry, Key};
use crate::number::{Amount, LongDouble, parse_i64};
use crate::value::Collection;
use crate::values::hash::{HashValue, SetField};

const PAIRS: &[Argument] = &[
    Argument::key("key"),
    Argument::block(
        "field_value",
        &[Argument::string("field"), Argument::string("value")],
    )
    .multiple(),
];

pub(super) const HSET: Command<Handler> = Command::write("hset", Group::Hash, hset)
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::CHANGE])
    .fast()
    .logs_arguments()
    .doc("2.0.0", "O(1) for each field", "Sets fields.", PAIRS);

pub(super) const HMSET: Command<Handler> = Command::write("hmset", Group::Hash, hmset)
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::CHANGE])
    .fast()
    .logs_arguments()
    .doc("2.0.0", "O(1) for each field", "Sets fields.", PAIRS)
    .deprecated("4.0.0", "`HSET` with multiple field-value pairs");

pub(super) const HSETNX: Command<Handler> = Command::write("hsetnx", Group::Hash, hsetnx)
    .arity(Exactly(4))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::INSERT])
    .fast()
    .logs_arguments()
    .doc(
        "2.0.0",
        "O(1)",
        "Sets a field only if it does not exist.",
        &[
            Argument::key("key"),
            Argument::string("field"),
            Argument::string("value"),
        ],
    );

pub(super) const HDEL: Command<Handler> = Command::write("hdel", Group::Hash, hdel)
    .arity(AtLeast(3))
    .keys(&[KeySpec::DELETE])
    .fast()
    .logs_arguments()
    .doc(
        "2.0.0",
        "O(N) in the number of fields to remove",
        "Removes fields. Deletes the hash if it becomes empty.",
        &[Argument::key("key"), Argument::string("field").multiple()],
    );

pub(super) const HINCRBY: Command<Handler> = Command::write("hincrby", Group::Hash, hincrby)
    .arity(Exactly(4))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::UPDATE])
    .fast()
    .logs_arguments()
    .accumulates()
    .doc(
        "2.0.0",
        "O(1)",
        "Adds to the integer in a field. A missing value counts as zero.",
        &[
            Argument::key("key"),
            Argument::string("field"),
            Argument::integer("increment"),
        ],
    );

pub(super) const HINCRBYFLOAT: Command<Handler> =
    Command::write("hincrbyfloat", Group::Hash, hincrbyfloat)
        .arity(Exactly(4))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::UPDATE])
        .fast()
        .logs_arguments()
        .doc(
            "2.6.0",
            "O(1)",
            "Adds to the floating point number in a field. A missing value counts as zero.",
            &[
                Argument::key("key"),
                Argument::string("field"),
                Argument::double("increment"),
            ],
        );

pub(super) const HINCRBYDECIMAL: Command<Handler> =
    Command::write("hincrbydecimal", Group::Hash, hincrbydecimal)
        .arity(Exactly(4))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::UPDATE])
        .fast()
        .logs_arguments()
        .accumulates()
        .doc(
            "0.4.0",
            "O(1)",
            "Adds exactly to the decimal number in a field. A missing value counts as zero.",
            &[
                Argument::key("key"),
                Argument::string("field"),
                Argument::double("amount"),
            ],
        );

/// Sets all pairs; returns how many fields are new.
fn set_pairs(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    command: &'static str,
) -> Result<i64, CommandError> {
    let (key, pairs) = (context.key(args.next()?), args.take_rest());
    if pairs.len() % 2 != 0 {
        return Err(CommandError::WrongArity(command.into()));
    }
    context.keeping_hash(key, |context| {
        let encodings = context.encodings();
        let fields = pairs.iter().step_by(2).copied();
        let mut hash = context.elements_or_create::<HashValue>(key, fields)?;
        let mut added = 0;
        for [field, value] in pairs.as_chunks().0 {
            if hash.set(field, value, &encodings) == SetField::Added {
                added += 1;
            }
        }
        let lost_ttls = hash.as_ref().ttls().are_lost();
        drop(hash);
        if lost_ttls {
            context.field_deadlines_changed(key);
        }
        context.changed_fields(key, "hset", pairs.iter().step_by(2));
        context.log_as_given();
        Ok(added)
    })
}

fn hset(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let added = set_pairs(context, args, "hset")?;
    reply.integer(added);
    Ok(())
}

fn hmset(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    set_pairs(context, args, "hmset")?;
    reply.ok();
    Ok(())
}

fn hsetnx(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, field, value) = (context.key(args.next()?), args.next()?, args.next()?);
    updating_field(context, key, field, |context| {
        if context
            .get::<HashValue>(key)?
            .is_some_and(|hash| hash.contains(field))
        {
            reply.integer(0);
            return Ok(());
        }
        set_one(context, key, field, value, "hset")?;
        context.log_as_given();
        reply.integer(1);
        Ok(())
    })
}

/// Runs `update`, which reads one field and then sets it. As in Redis, the read expires only that
/// field, so the key is deleted first only if the hash has no other field, expired or not.
fn updating_field(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    field: &[u8],
    update: impl FnOnce(&mut WriteContext<'_>) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let (keyspace, database) = (&*context.keyspace, context.database);
    let is_only_field = |entry: &Entry| {
        HashValue::of(entry.value()).is_some_and(|hash| hash.len() == 1 && hash.contains(field))
    };
    let may_keep = keyspace.may_have_due_fields(database)
        && !keyspace.stored(database, key).is_some_and(is_only_field);
    if may_keep {
        context.keeping_hash(key, update)
    } else {
        update(context)
    }
}

/// Sets one field, which keeps its TTL if it has one.
fn set_one(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    field: &[u8],
    value: &[u8],
    event: &'static str,
) -> Result<(), CommandError> {
    let encodings = context.encodings();
    context
        .elements_or_create::<HashValue>(key, [field])?
        .set_value(field, value, &encodings);
    context.changed_fields(key, event, [field]);
    Ok(())
}

fn hdel(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, fields) = (context.key(args.next()?), args.take_rest());
    let (mut removed, mut lost_ttls) = (SmallVec::<&[u8], 8>::new(), false);
    if let Some(mut hash) = context.elements_mut::<HashValue>(key, fields.iter().copied())? {
        removed.extend(fields.iter().copied().filter(|field| hash.remove(field)));
        lost_ttls = hash.as_ref().ttls().are_lost();
    }
    if lost_ttls {
        context.field_deadlines_changed(key);
    }
    if !removed.is_empty() {
        context.changed_fields(key, "hdel", &removed);
        context.remove_if_empty::<HashValue>(key);
        context.log_as_given();
    }
    reply.integer(i64::try_from(removed.len()).unwrap_or(i64::MAX));
    Ok(())
}

fn hincrby(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, field, increment) = (context.key(args.next()?), args.next()?, args.next_i64()?);
    updating_field(context, key, field, |context| {
        let hash = context.get::<HashValue>(key)?;
        let old = match hash.and_then(|hash| hash.get(field)) {
            None => 0,
            Some(Element::Integer(integer)) => integer,
            Some(Element::Text(text)) => {
                parse_i64(text).ok_or(CommandError::HashValueNotAnInteger)?
            }
        };
        let new = old
            .checked_add(increment)
            .ok_or(CommandError::IncrementOverflow)?;
        set_one(
            context,
            key,
            field,
            DecimalBuffer::new().format(new),
            "hincrby",
        )?;
        context.log_as_given();
        reply.integer(new);
        Ok(())
    })
}

fn hincrbyfloat(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, field) = (context.key(args.next()?), args.next()?);
    let increment = LongDouble::parse(args.next()?).ok_or(CommandError::NotAFloat)?;
    if !increment.is_finite() {
        return Err(CommandError::NotFinite);
    }
    updating_field(context, key, field, |context| {
        let hash = context.get::<HashValue>(key)?;
        let old = match hash.and_then(|hash| hash.get(field)) {
            None => LongDouble::ZERO,
            Some(value) => {
                let text = value.to_vec();
                LongDouble::parse(&text).ok_or(CommandError::HashValueNotAFloat)?
            }
        };
        let new = old
            .plus(increment)
            .ok_or(CommandError::IncrementNotFinite)?
            .to_text();
        set_one(context, key, field, &new, "hincrbyfloat")?;
        let effect = assignment(context, key, field, &new)?;
        context.log(&effect);
        reply.bulk(&new);
        Ok(())
    })
}

fn hincrbydecimal(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, field) = (context.key(args.next()?), args.next()?);
    let amount = Amount::increment(args.next()?)?;
    updating_field(context, key, field, |context| {
        let hash = context.get::<HashValue>(key)?;
        let sum = match hash.and_then(|hash| hash.get(field)) {
            Some(value) => amount.added_to(Some(value.to_bytes(&mut DecimalBuffer::new())))?,
            None => amount.added_to(None)?,
        };
        set_one(context, key, field, &sum, "hincrbydecimal")?;
        let substitute = assignment(context, key, field, &sum)?;
        context.log_with_substitute(&substitute);
        reply.bulk(&sum);
        Ok(())
    })
}

/// The command that sets a field and keeps its TTL.
fn assignment<'a>(
    context: &mut WriteContext<'_>,
    key: Key<'a>,
    field: &'a [u8],
    value: &'a [u8],
) -> Result<SmallVec<&'a [u8], 8>, CommandError> {
    let hash = context.get::<HashValue>(key)?;
    let words: &[&[u8]] = match hash.and_then(|hash| hash.deadline(field)) {
        Some(_) => &[
            b"HSETEX", key.bytes, b"KEEPTTL", b"FIELDS", b"1", field, value,
        ],
        None => &[b"HSET", key.bytes, field, value],
    };
    Ok(SmallVec::from(words))
}
