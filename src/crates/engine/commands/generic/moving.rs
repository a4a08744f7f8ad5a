//! RENAME, RENAMENX, COPY and MOVE.
//!
//! Expired keys are deleted first, with their own effects, so that the command replays with the
//! same result on every node.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly, WithOption};
use crate::command::{Argument, Command, Databases, Flags, Group, KeyAccess, KeySpec, UnnamedKeys};
use crate::commands::time_series::{self, links};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::{DatabaseIndex, Expiry, Key};
use crate::notify::NotifyClasses;
use crate::value::Value;

const SOURCE: KeySpec = KeySpec::TAKE;
const TARGET: KeySpec = KeySpec::OVERWRITE.index(2);
const NEW_TARGET: KeySpec = KeySpec {
    access: KeyAccess {
        mode: "OW",
        access: false,
        change: Some("insert"),
    },
    ..TARGET
};
const NEW_KEY: Argument = Argument::new("newkey", crate::command::ArgumentKind::Key(1));

pub(super) const RENAME: Command<Handler> = Command::write("rename", Group::Generic, rename)
    .arity(Exactly(3))
    .keys(&[SOURCE, TARGET])
    .unnamed_keys(UnnamedKeys::Linked(links::of_rename))
    .logs_arguments()
    .doc(
        "1.0.0",
        "O(1)",
        "Renames a key, overwriting the destination.",
        &[Argument::key("key"), NEW_KEY],
    );

pub(super) const RENAMENX: Command<Handler> = Command::write("renamenx", Group::Generic, renamenx)
    .arity(Exactly(3))
    .keys(&[SOURCE, NEW_TARGET])
    .unnamed_keys(UnnamedKeys::Linked(links::of_rename))
    .fast()
    .logs_arguments()
    .doc(
        "1.0.0",
        "O(1)",
        "Renames a key unless the destination exists.",
        &[Argument::key("key"), NEW_KEY],
    );

pub(super) const COPY: Command<Handler> = Command::write("copy", Group::Generic, copy)
    .arity(AtLeast(3))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::READ, TARGET])
    .logs_arguments()
    .databases(Databases::Copies)
    .doc(
        "6.2.0",
        "O(N) where N is the number of elements; O(1) for strings",
        "Copies a value, with its TTL, to another key.",
        &[
            Argument::key("source"),
            Argument::new("destination", crate::command::ArgumentKind::Key(1)),
            Argument::integer("destination-db").token("DB").optional(),
            Argument::word("replace", "REPLACE").optional(),
        ],
    );

pub(super) const MOVE: Command<Handler> = Command::write("move", Group::Generic, move_key)
    .arity(WithOption(3, "REPLACE"))
    .keys(&[KeySpec::UPDATE])
    .fast()
    .logs_arguments()
    .databases(Databases::Moves)
    .doc(
        "1.0.0",
        "O(1)",
        "Moves a key to another database.",
        &[
            Argument::key("key"),
            Argument::integer("db"),
            Argument::word("replace", "REPLACE").optional(),
        ],
    );

fn rename(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    links::check(&context.looking(), args, links::of_rename)?;
    let (from, to) = (context.key(args.next()?), context.key(args.next()?));
    if !context.exists(from) {
        return Err(CommandError::NoSuchKey);
    }
    if from.bytes != to.bytes {
        give_name(context, from, to);
    }
    reply.ok();
    Ok(())
}

fn renamenx(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    links::check(&context.looking(), args, links::of_rename)?;
    let (from, to) = (context.key(args.next()?), context.key(args.next()?));
    if !context.exists(from) {
        return Err(CommandError::NoSuchKey);
    }
    let is_free = from.bytes != to.bytes && !context.exists(to);
    if is_free {
        give_name(context, from, to);
    }
    reply.integer(i64::from(is_free));
    Ok(())
}

fn give_name(context: &mut WriteContext<'_>, from: Key<'_>, to: Key<'_>) {
    context.expire_if_due(to);
    let old_type = context.type_before_overwrite(to);
    relocate(context, from, to, context.database);
    time_series::renamed(context, from.bytes, to);
    context.changed(from, NotifyClasses::GENERIC, "rename_from");
    context.changed(to, NotifyClasses::GENERIC, "rename_to");
    context.notify_overwritten(to, old_type);
    context.log_as_given();
}

/// Moves the value at `from` to `to` in `database`, replacing any existing value.
fn relocate(context: &mut WriteContext<'_>, from: Key<'_>, to: Key<'_>, database: DatabaseIndex) {
    let Some((access, is_blessed)) = context.entry(from).map(|it| (it.access(), it.is_blessed()))
    else {
        return;
    };
    if let Some((mut value, deadline)) = context.take(from) {
        if database != context.database {
            untie(&mut value);
        }
        context.in_database(database, |context| {
            context.put_anew(to, value, deadline.map_or(Expiry::Never, Expiry::At));
            // Moving a key does not count as an access.
            context.set_access(to, access);
            context.keyspace.set_blessed(database, to, is_blessed);
        });
    }
}

/// Detaches a time series from its compaction rules when it is copied or changes database.
fn untie(value: &mut Value) {
    if let Value::TimeSeries(series) = value {
        series.untie();
    }
}

fn copy(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (from, to) = (context.key(args.next()?), context.key(args.next()?));
    let (mut database, mut replaces) = (context.database, false);
    while !args.is_done() {
        if args.accept("REPLACE") {
            replaces = true;
        } else if args.accept("DB") {
            database = context
                .keyspace
                .destination(DatabaseIndex::parse(args.next()?)?)?;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if database == context.database && from.bytes == to.bytes {
        return Err(CommandError::SameObject);
    }
    let found = context.reading(&[from]).entry(from).map(|entry| {
        (
            entry.value().to_value(),
            entry.expires_at_ms(),
            entry.is_blessed(),
        )
    });
    let is_free = context.in_database(database, |context| !context.exists(to));
    let copied = found.filter(|_| is_free || replaces);
    reply.integer(i64::from(copied.is_some()));
    if let Some((mut value, deadline, is_blessed)) = copied {
        value.unshare();
        untie(&mut value);
        context.in_database(database, |context| {
            let old_type = context.type_before_overwrite(to);
            context.put_anew(to, value, deadline.map_or(Expiry::Never, Expiry::At));
            context.keyspace.set_blessed(database, to, is_blessed);
            context.changed(to, NotifyClasses::GENERIC, "copy_to");
            context.notify_overwritten(to, old_type);
        });
        context.log_as_given();
    }
    Ok(())
}

fn move_key(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, number) = (context.key(args.next()?), args.next()?);
    let replaces = args.accept("REPLACE");
    args.finish()?;
    let database = context
        .keyspace
        .destination(DatabaseIndex::parse(number)?)?;
    if database == context.database {
        return Err(CommandError::SameObject);
    }
    let is_there = context.exists(key);
    let is_taken = is_there && context.in_database(database, |context| context.exists(key));
    let moves = is_there && (replaces || !is_taken);
    if moves {
        if is_taken {
            // Redis and release 0.8.0 have no REPLACE here.
            context.in_database(database, |context| context.log(&[b"DEL", key.bytes]));
        }
        relocate(context, key, key, database);
        context.changed(key, NotifyClasses::GENERIC, "move_from");
        context.in_database(database, |context| {
            context.changed(key, NotifyClasses::GENERIC, "move_to");
        });
        context.log(&context.given_words()[..3]);
    }
    reply.integer(i64::from(moves));
    Ok(())
}
