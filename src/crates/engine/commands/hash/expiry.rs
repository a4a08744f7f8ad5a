//! Hash field expiry: HEXPIRE, HTTL, HPERSIST and their variants.
//!
//! Effects carry absolute expiry times, never relative TTLs. An expiry time in the past deletes the
//! field immediately.

use holdfast_resp::Reply;

use super::field_list::Form;
use crate::args::Args;
use crate::clock::Now;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, ArgumentKind, Command, Flags, Group, KeySpec};
use crate::commands::expiry::CONDITION;
use crate::commands::time_unit::{GivenTime, TimeUnit};
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, DataError};
use crate::execute::Handler;
use crate::keyspace::{Key, Mode};
use crate::number::{DecimalBuffer, parse_i64};
use crate::options::Compatibility;
use crate::values::hash::HashValue;

/// The maximum expiry time of a field, as in Redis.
const DEADLINE_MS_MAX: i64 = (1 << 46) - 1;

/// The reply of HEXPIRE, HTTL and HPERSIST for a missing field.
const NO_FIELD: i64 = -2;

pub(super) const FIELDS: Argument = Argument::block(
    "fields",
    &[
        Argument::integer("numfields"),
        Argument::string("field").multiple(),
    ],
)
.token("FIELDS");

const ONLY_FIELDS: &[Argument] = &[Argument::key("key"), FIELDS];
const COMPLEXITY: &str = "O(N) in the number of fields named";

pub(super) const HEXPIRE: Command<Handler> = Command::write("hexpire", Group::Hash, hexpire)
    .arity(AtLeast(6))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::CHANGE])
    .fast()
    .logs_arguments()
    .doc(
        "7.4.0",
        COMPLEXITY,
        "Sets the TTL of hash fields in seconds.",
        &[
            Argument::key("key"),
            Argument::integer("seconds"),
            CONDITION,
            FIELDS,
        ],
    );

pub(super) const HPEXPIRE: Command<Handler> = Command::write("hpexpire", Group::Hash, hpexpire)
    .arity(AtLeast(6))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::CHANGE])
    .fast()
    .logs_arguments()
    .doc(
        "7.4.0",
        COMPLEXITY,
        "Sets the TTL of hash fields in milliseconds.",
        &[
            Argument::key("key"),
            Argument::integer("milliseconds"),
            CONDITION,
            FIELDS,
        ],
    );

pub(super) const HEXPIREAT: Command<Handler> = Command::write("hexpireat", Group::Hash, hexpireat)
    .arity(AtLeast(6))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::CHANGE])
    .fast()
    .logs_arguments()
    .doc(
        "7.4.0",
        COMPLEXITY,
        "Sets the expiry of hash fields as a Unix time in seconds.",
        &[
            Argument::key("key"),
            Argument::new("unix-time-seconds", ArgumentKind::UnixTime),
            CONDITION,
            FIELDS,
        ],
    );

pub(super) const HPEXPIREAT: Command<Handler> =
    Command::write("hpexpireat", Group::Hash, hpexpireat)
        .arity(AtLeast(6))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::CHANGE])
        .fast()
        .logs_arguments()
        .doc(
            "7.4.0",
            COMPLEXITY,
            "Sets the expiry of hash fields as a Unix time in milliseconds.",
            &[
                Argument::key("key"),
                Argument::new("unix-time-milliseconds", ArgumentKind::UnixTime),
                CONDITION,
                FIELDS,
            ],
        );

pub(super) const HTTL: Command<Handler> = Command::read("httl", Group::Hash, httl)
    .arity(AtLeast(5))
    .keys(&[KeySpec::READ])
    .flags(Flags::REPORTS_TIME)
    .fast()
    .doc(
        "7.4.0",
        COMPLEXITY,
        "Returns the remaining TTL of hash fields in seconds.",
        ONLY_FIELDS,
    );

pub(super) const HPTTL: Command<Handler> = Command::read("hpttl", Group::Hash, hpttl)
    .arity(AtLeast(5))
    .keys(&[KeySpec::READ])
    .flags(Flags::REPORTS_TIME)
    .fast()
    .doc(
        "7.4.0",
        COMPLEXITY,
        "Returns the remaining TTL of hash fields in milliseconds.",
        ONLY_FIELDS,
    );

pub(super) const HEXPIRETIME: Command<Handler> =
    Command::read("hexpiretime", Group::Hash, hexpiretime)
        .arity(AtLeast(5))
        .keys(&[KeySpec::READ])
        .flags(Flags::REPORTS_TIME)
        .fast()
        .doc(
            "7.4.0",
            COMPLEXITY,
            "Returns the Unix time in seconds at which fields expire.",
            ONLY_FIELDS,
        );

pub(super) const HPEXPIRETIME: Command<Handler> =
    Command::read("hpexpiretime", Group::Hash, hpexpiretime)
        .arity(AtLeast(5))
        .keys(&[KeySpec::READ])
        .flags(Flags::REPORTS_TIME)
        .fast()
        .doc(
            "7.4.0",
            COMPLEXITY,
            "Returns the Unix time in milliseconds at which fields expire.",
            ONLY_FIELDS,
        );

pub(super) const HPERSIST: Command<Handler> = Command::write("hpersist", Group::Hash, hpersist)
    .arity(AtLeast(5))
    .keys(&[KeySpec::CHANGE])
    .fast()
    .logs_arguments()
    .accumulates()
    .doc(
        "7.4.0",
        COMPLEXITY,
        "Removes the TTLs of fields.",
        ONLY_FIELDS,
    );

/// Converts a time argument to a stored expiry time. `command` is named in errors.
fn deadline_of(
    (unit, time): GivenTime<'_>,
    now: Now,
    command: &'static str,
) -> Result<i64, CommandError> {
    let time = parse_i64(time).ok_or(CommandError::NotAnInteger)?;
    if time < 0 {
        return Err(CommandError::ExpireTimeNegative);
    }
    let deadline = unit.deadline_ms(time, now);
    let deadline = deadline.filter(|&ms| ms <= DEADLINE_MS_MAX);
    deadline.ok_or(CommandError::InvalidExpireTime(command))
}

/// Parses `FIELDS numfields field …`, which must end the command.
pub(super) fn read_fields<'a>(args: &mut Args<'a>) -> Result<&'a [&'a [u8]], CommandError> {
    if !args.accept("FIELDS") {
        return Err(CommandError::FieldsMissing);
    }
    let count = args.peek().and_then(parse_i64);
    let count = count.and_then(|count| usize::try_from(count).ok());
    let count = count
        .filter(|&count| count > 0)
        .ok_or(CommandError::FieldsCount)?;
    args.next()?;
    let fields = args.take_rest();
    if fields.len() == count {
        Ok(fields)
    } else {
        Err(CommandError::FieldsMismatch)
    }
}

/// Logs `words` followed by `FIELDS numfields field …`.
pub(super) fn log_of_fields(context: &mut WriteContext<'_>, words: &[&[u8]], fields: &[&[u8]]) {
    let mut count = DecimalBuffer::new();
    let mut command = words.to_vec();
    command.push(b"FIELDS");
    command.push(count.format(i64::try_from(fields.len()).unwrap_or(i64::MAX)));
    command.extend_from_slice(fields);
    context.log(&command);
}

/// Notifies and logs the deletion of fields, and deletes the hash if it is now empty.
pub(super) fn removed_fields(context: &mut WriteContext<'_>, key: Key<'_>, fields: &[&[u8]]) {
    context.changed_fields(key, "hdel", fields);
    log_removed(context, key, fields);
}

/// Logs that fields were removed, and removes the hash if that left it empty.
pub(super) fn log_removed(context: &mut WriteContext<'_>, key: Key<'_>, fields: &[&[u8]]) {
    context.field_deadlines_changed(key);
    context.remove_if_empty::<HashValue>(key);
    let mut command: Vec<&[u8]> = vec![b"HDEL", key.bytes];
    command.extend_from_slice(fields);
    context.log(&command);
}

/// Notifies and logs a new expiry time for the fields.
pub(super) fn deadlines_set(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    deadline: i64,
    fields: &[&[u8]],
) {
    context.field_deadlines_changed(key);
    context.changed_fields(key, "hexpire", fields);
    let mut text = DecimalBuffer::new();
    let words: [&[u8]; 3] = [b"HPEXPIREAT", key.bytes, text.format(deadline)];
    log_of_fields(context, &words, fields);
}

/// Notifies and logs the removal of the fields' TTLs.
pub(super) fn deadlines_removed(context: &mut WriteContext<'_>, key: Key<'_>, fields: &[&[u8]]) {
    context.field_deadlines_changed(key);
    context.changed_fields(key, "hpersist", fields);
    log_of_fields(context, &[b"HPERSIST", key.bytes], fields);
}

/// Parses a command's expiry time. A TTL of zero has passed even while expiry is paused.
pub(super) fn read_deadline(
    context: &WriteContext<'_>,
    (unit, time): GivenTime<'_>,
    command: &'static str,
) -> Result<i64, CommandError> {
    let deadline = deadline_of((unit, time), context.keyspace.now(), command)?;
    Ok(match !unit.is_absolute() && deadline == context.now_ms() {
        true => context.keyspace.expiry_ms(),
        false => deadline,
    })
}

/// Whether the expiry time has passed. Always false in replay, because the leader logs deletions
/// explicitly.
pub(super) fn is_past(context: &WriteContext<'_>, deadline: i64) -> bool {
    context.keyspace.mode() == Mode::Execute && deadline <= context.keyspace.expiry_ms()
}

/// The NX, XX, GT or LT option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Always,
    IfNone,
    IfAny,
    IfLater,
    IfEarlier,
}

impl Condition {
    /// Reads the fields, and a condition before or after them. A condition may be repeated.
    fn read_with_fields<'a>(
        args: &mut Args<'a>,
        mode: Compatibility,
    ) -> Result<(Self, &'a [&'a [u8]]), CommandError> {
        let (mut condition, mut has_conflict) = (None, false);
        let fields = Form::Expire.read(args, mode, |args| {
            let Some(new) = Self::read(args) else {
                return Ok(false);
            };
            has_conflict |= condition.replace(new).is_some_and(|old| old != new);
            Ok(true)
        })?;
        match (has_conflict, mode) {
            (false, _) => Ok((condition.unwrap_or(Self::Always), fields)),
            (true, Compatibility::Seven) => Err(CommandError::FieldsMissing),
            (true, Compatibility::Eight) => Err(DataError::SeveralConditions.into()),
        }
    }

    fn read(args: &mut Args<'_>) -> Option<Self> {
        let words = [
            ("NX", Self::IfNone),
            ("XX", Self::IfAny),
            ("GT", Self::IfLater),
            ("LT", Self::IfEarlier),
        ];
        let found = words.into_iter().find(|(word, _)| args.accept(word));
        found.map(|(_, condition)| condition)
    }

    /// Whether the expiry time may change from `old` to `new`. No TTL counts as infinite.
    fn allows(self, old: Option<i64>, new: i64) -> bool {
        match self {
            Self::Always => true,
            Self::IfNone => old.is_none(),
            Self::IfAny => old.is_some(),
            Self::IfLater => old.is_some_and(|old| new > old),
            Self::IfEarlier => old.is_none_or(|old| new < old),
        }
    }
}

fn hexpire(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    set_deadlines(context, args, reply, TimeUnit::Seconds, "hexpire")
}

fn hpexpire(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    set_deadlines(context, args, reply, TimeUnit::Milliseconds, "hpexpire")
}

fn hexpireat(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    set_deadlines(
        context,
        args,
        reply,
        TimeUnit::SecondsSinceEpoch,
        "hexpireat",
    )
}

fn hpexpireat(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    set_deadlines(
        context,
        args,
        reply,
        TimeUnit::MillisecondsSinceEpoch,
        "hpexpireat",
    )
}

fn set_deadlines(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    unit: TimeUnit,
    command: &'static str,
) -> Result<(), CommandError> {
    const NOT_MET: i64 = 0;
    const SET: i64 = 1;
    const REMOVED: i64 = 2;
    let key = context.key(args.next()?);
    context.get::<HashValue>(key)?;
    let deadline = read_deadline(context, (unit, args.next()?), command)?;
    let (condition, fields) = Condition::read_with_fields(args, context.keyspace.compatibility())?;
    let is_past = is_past(context, deadline);
    let seed = context.encodings().seed;
    reply.array(fields.len());
    let Some(mut hash) = context.elements_mut::<HashValue>(key, fields.iter().copied())? else {
        fields.iter().for_each(|_| reply.integer(NO_FIELD));
        return Ok(());
    };
    let mut changed = Vec::new();
    for &field in fields {
        let is_refused = condition != Condition::Always
            && (hash.as_ref().get_timed(field))
                .is_some_and(|(_, old)| !condition.allows(old, deadline));
        let answer = match is_past {
            _ if is_refused => NOT_MET,
            true if hash.remove(field) => REMOVED,
            false if hash.set_deadline(field, Some(deadline), seed) => SET,
            _ => NO_FIELD,
        };
        if matches!(answer, SET | REMOVED) {
            changed.push(field);
        }
        reply.integer(answer);
    }
    drop(hash);
    match (changed.is_empty(), is_past) {
        (true, _) => {}
        (false, true) => {
            context
                .keyspace
                .count_fields_expired_on_write(changed.len());
            removed_fields(context, key, &changed);
        }
        (false, false) => deadlines_set(context, key, deadline, &changed),
    }
    Ok(())
}

fn hpersist(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    context.get::<HashValue>(key)?;
    let fields = read_fields(args)?;
    let seed = context.encodings().seed;
    reply.array(fields.len());
    let Some(mut hash) = context.elements_mut::<HashValue>(key, fields.iter().copied())? else {
        fields.iter().for_each(|_| reply.integer(NO_FIELD));
        return Ok(());
    };
    let mut changed = Vec::new();
    for &field in fields {
        reply.integer(match hash.as_ref().get_timed(field) {
            None => NO_FIELD,
            Some((_, None)) => -1,
            Some((_, Some(_))) => {
                hash.set_deadline(field, None, seed);
                changed.push(field);
                1
            }
        });
    }
    drop(hash);
    if !changed.is_empty() {
        deadlines_removed(context, key, &changed);
    }
    Ok(())
}

fn httl(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let now = context.keyspace.now();
    reply_deadlines(context, args, reply, |at| to_seconds(now.ttl_ms(at)))
}

fn hpttl(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let now = context.keyspace.now();
    reply_deadlines(context, args, reply, |at| now.ttl_ms(at))
}

fn hexpiretime(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let clock = context.keyspace.now().clock;
    reply_deadlines(context, args, reply, |at| {
        to_seconds(clock.shown_deadline(at))
    })
}

fn hpexpiretime(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let clock = context.keyspace.now().clock;
    reply_deadlines(context, args, reply, |at| clock.shown_deadline(at))
}

/// Rounds up to whole seconds.
fn to_seconds(ms: i64) -> i64 {
    ms.saturating_add(999) / 1000
}

/// Replies for each field with `of(expiry time)`, -1 if it has no TTL, or -2 if it does not exist.
fn reply_deadlines(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    of: impl Fn(i64) -> i64,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let hash = context.fields(key)?;
    let fields = read_fields(args)?;
    reply.array(fields.len());
    for field in fields {
        reply.integer(match hash.and_then(|hash| hash.get_timed(field)) {
            None => NO_FIELD,
            Some((_, None)) => -1,
            Some((_, Some(at))) => of(at),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
