//! BLESS: protects keys from eviction. See `keyspace/blessed.rs`.

use holdfast_resp::Reply;

use super::listing::reply_page;
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Categories, Command, Flags, Group, KeySpec, Reach};
use crate::commands::numbered_keys::read_positive;
use crate::commands::scan_options::ScanOptions;
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Entry;
use crate::notify::NotifyClasses;

const NO_EVICT: &str = "NO-EVICT";
const FLAG: Argument = Argument::word("no-evict", NO_EVICT);
const KEY_AND_FLAG: &[Argument] = &[Argument::key("key"), FLAG];
/// How many keys BLESS SCAN visits by default, blessed or not.
const SCAN_COUNT_DEFAULT: usize = 16_384;

pub(super) const BLESS: Command<Handler> = Command::container("bless", Group::Generic)
    .doc(
        "8.12.0",
        "Depends on the subcommand.",
        "Protects keys from eviction.",
        &[],
    )
    .subcommands(&[SET, CLEAR, GET, SCAN]);

const SET: Command<Handler> = changing(Command::write("set", Group::Generic, bless::<true>))
    .flags(Flags::DENY_OOM)
    .doc(
        "8.12.0",
        "O(1)",
        "Protects a key from eviction.",
        KEY_AND_FLAG,
    );

const CLEAR: Command<Handler> = changing(Command::write("clear", Group::Generic, bless::<false>))
    .doc(
        "8.12.0",
        "O(1)",
        "Lets a key be evicted again.",
        KEY_AND_FLAG,
    );

const GET: Command<Handler> = Command::read("get", Group::Generic, get)
    .arity(Exactly(3))
    .keys(&[KeySpec::PEEK.index(2)])
    .fast()
    .doc(
        "8.12.0",
        "O(1)",
        "Returns the protections of a key.",
        &[Argument::key("key")],
    );

const SCAN: Command<Handler> = Command::read("scan", Group::Generic, scan)
    .tips(&["nondeterministic_output", "request_policy:special"])
    .arity(AtLeast(4))
    .reach(Reach::Database)
    .doc(
        "8.12.0",
        "O(N) for a whole walk, where N is the number of keys in the database",
        "Iterates over the protected keys with a cursor.",
        &[
            Argument::integer("cursor"),
            FLAG,
            Argument::integer("count").token("COUNT").optional(),
        ],
    );

const fn changing(command: Command<Handler>) -> Command<Handler> {
    command
        .arity(Exactly(4))
        .keys(const { &[KeySpec::CHANGE.index(2)] })
        .categories(Categories::DANGEROUS)
        .not_among(Categories::KEYSPACE)
        .fast()
        .logs_arguments()
}

/// The command that blesses a key.
pub const fn effect(key: &[u8]) -> [&[u8]; 4] {
    [b"BLESS", b"SET", key, NO_EVICT.as_bytes()]
}

fn bless<const IS_BLESSED: bool>(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    args.accept(NO_EVICT).ok_or(CommandError::Syntax)?;
    context.keyspace.require_level_ten("blessed keys")?;
    context.exists(key).ok_or(CommandError::NoSuchKey)?;
    let changes = context
        .keyspace
        .set_blessed(context.database, key, IS_BLESSED);
    if changes {
        let event = if IS_BLESSED { "bless" } else { "unbless" };
        context.changed(key, NotifyClasses::GENERIC, event);
        context.log_as_given();
    }
    reply.integer(changes.into());
    Ok(())
}

fn get(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let entry = context
        .keyspace
        .look(context.database, context.key(args.next()?));
    let is_blessed = entry.ok_or(CommandError::NoSuchKey)?.is_blessed();
    reply.array(is_blessed.into());
    if is_blessed {
        reply.bulk(NO_EVICT.as_bytes());
    }
    Ok(())
}

fn scan(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let mut options = ScanOptions::cursor(context.keyspace, args)?;
    args.accept(NO_EVICT).ok_or(CommandError::Syntax)?;
    options.count = match args.remaining() == 2 && args.accept("COUNT") {
        true => read_positive(args).ok_or(CommandError::NotPositive)?,
        false => SCAN_COUNT_DEFAULT,
    };
    args.finish()?;
    reply_page(context, &options, Entry::is_blessed, reply);
    Ok(())
}

#[cfg(test)]
mod tests;
