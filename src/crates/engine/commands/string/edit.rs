//! APPEND, SETRANGE, GETEX and GETDEL.

use holdfast_resp::Reply;

use super::options::{self, Lifetime};
use super::read::wire_len;
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::commands::time_unit::{EX, EXAT, PX, PXAT};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::{Expiry, Key, Mode};
use crate::notify::NotifyClasses;
use crate::number::DecimalBuffer;
use crate::values::string::{IntegerText, StringRef};

pub(super) const GETDEL: Command<Handler> = Command::write("getdel", Group::String, getdel)
    .arity(Exactly(2))
    .keys(&[KeySpec::TAKE])
    .fast()
    .logs_arguments()
    .doc(
        "6.2.0",
        "O(1)",
        "Returns the string at a key and removes the key.",
        &[Argument::key("key")],
    );

pub(super) const GETEX: Command<Handler> = Command::write("getex", Group::String, getex)
    .arity(AtLeast(2))
    .keys(&[KeySpec::UPDATE])
    .fast()
    .logs_arguments()
    .doc(
        "6.2.0",
        "O(1)",
        "Returns the string at a key and sets or removes the key's time to live.",
        &[
            Argument::key("key"),
            Argument::one_of(
                "expiration",
                &[EX, PX, EXAT, PXAT, Argument::word("persist", "PERSIST")],
            )
            .optional(),
        ],
    );

pub(super) const APPEND: Command<Handler> = Command::write("append", Group::String, append)
    .arity(Exactly(3))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::INSERT])
    .fast()
    .logs_arguments()
    .accumulates()
    .doc(
        "2.0.0",
        "O(1) on average, as room is reserved ahead",
        "Appends to a string, creating it if needed; returns its length.",
        &[Argument::key("key"), Argument::string("value")],
    );

pub(super) const SETRANGE: Command<Handler> = Command::write("setrange", Group::String, setrange)
    .arity(Exactly(4))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::CHANGE])
    .logs_arguments()
    .doc(
        "2.2.0",
        "O(M) where M is the number of bytes written",
        "Overwrites a part of a string from an offset on, padding with zero bytes; returns its length.",
        &[
            Argument::key("key"),
            Argument::integer("offset"),
            Argument::string("value"),
        ],
    );

fn getdel(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    if reply_string(context, key, reply)? {
        remove(context, key);
    }
    Ok(())
}

fn getex(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let lifetime = options::read_getex(args)?;
    if !reply_string(context, key, reply)? {
        // Redis validates the time only if the key exists.
        return Ok(());
    }
    match lifetime {
        Lifetime::Unsaid | Lifetime::Keep => {}
        Lifetime::Persist => {
            if context
                .entry(key)
                .is_some_and(|entry| entry.expires_at_ms().is_some())
            {
                context.set_deadline(key, None);
                context.changed(key, NotifyClasses::GENERIC, "persist");
                context.log(&[b"PERSIST", key.bytes]);
            }
        }
        Lifetime::Given(time) => {
            let deadline = options::deadline_of(time, context.keyspace.now(), "getex")?;
            if time.0.is_absolute() && deadline <= context.keyspace.expiry_ms() {
                remove(context, key);
            } else {
                context.set_deadline(key, Some(deadline));
                context.changed(key, NotifyClasses::GENERIC, "expire");
                let mut text = DecimalBuffer::new();
                context.log(&[b"PEXPIREAT", key.bytes, text.format(deadline)]);
            }
        }
    }
    Ok(())
}

/// Replies with the string at a key, or null. Returns whether the key exists.
fn reply_string(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    reply: &mut Reply,
) -> Result<bool, CommandError> {
    let found = context.reading(&[key]).string(key)?;
    let mut text = IntegerText::default();
    reply.bulk_or_null(found.map(|string| string.bytes(&mut text)));
    Ok(found.is_some())
}

fn remove(context: &mut WriteContext<'_>, key: Key<'_>) {
    context.remove(key);
    context.changed(key, NotifyClasses::GENERIC, "del");
    context.log(&[b"DEL", key.bytes]);
}

fn append(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, value) = (context.key(args.next()?), args.next()?);
    let old_len = context.string(key)?.map(StringRef::len);
    let new_len = old_len.unwrap_or(0).saturating_add(value.len());
    match old_len {
        None => context.put_string(key, value, Expiry::Never),
        Some(_) => {
            check_len(context, new_len)?;
            context.edit_string(key, [], |bytes| bytes.extend_from_slice(value))?;
        }
    }
    context.changed(key, NotifyClasses::STRING, "append");
    context.log_as_given();
    reply.integer(wire_len(new_len));
    Ok(())
}

fn setrange(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let offset = args.next_i64()?;
    let value = args.next()?;
    let offset = usize::try_from(offset).map_err(|_| CommandError::OffsetOutOfRange)?;
    let old_len = context.string(key)?.map_or(0, StringRef::len);
    if value.is_empty() {
        reply.integer(wire_len(old_len));
        return Ok(());
    }
    let end = offset.saturating_add(value.len());
    check_len(context, end)?;
    let new_len = context.edit_string(key, Some(offset..end), |bytes| {
        if bytes.len() < end {
            bytes.resize(end, 0);
        }
        bytes[offset..end].copy_from_slice(value);
        bytes.len()
    })?;
    context.changed(key, NotifyClasses::STRING, "setrange");
    context.log_as_given();
    reply.integer(wire_len(new_len));
    Ok(())
}

/// Enforces the maximum string length. The limit is a per-node setting, so replay ignores it.
fn check_len(context: &WriteContext<'_>, len: usize) -> Result<(), CommandError> {
    let is_too_long = u64::try_from(len).is_ok_and(|len| len > context.keyspace.string_bytes_max);
    if is_too_long && context.keyspace.mode() == Mode::Execute {
        return Err(CommandError::StringTooLong);
    }
    Ok(())
}
