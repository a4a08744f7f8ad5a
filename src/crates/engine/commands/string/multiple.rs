//! MSETEX: sets several strings under one condition and with one TTL. It logs a SET for each key.

use holdfast_resp::Reply;

use super::options::{Condition, SetOptions};
use super::set::{EXPIRATION, NX, XX, log_set};
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Find, Flags, Group, KeySpec};
use crate::context::WriteContext;
use crate::error::{CommandError, DataError};
use crate::execute::Handler;
use crate::keyspace::Expiry;
use crate::notify::NotifyClasses;
use crate::number::parse_i64;

pub(super) const MSETEX: Command<Handler> = Command::write("msetex", Group::String, msetex)
    .tips(&[
        "request_policy:multi_shard",
        "response_policy:all_succeeded",
    ])
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec {
        find: Find::Count {
            at: 0,
            first: 1,
            step: 2,
        },
        ..KeySpec::OVERWRITE
    }])
    .logs_arguments()
    .doc(
        "8.4.0",
        "O(N) where N is the number of keys",
        "Atomically sets several keys to strings with one TTL, optionally only if all or none of them exist.",
        &[
            Argument::integer("numkeys"),
            Argument::block("data", &[Argument::key("key"), Argument::string("value")]).multiple(),
            Argument::one_of("condition", &[NX, XX]).optional(),
            EXPIRATION,
        ],
    );

fn msetex(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let pairs = read_pairs(args)?;
    let options = SetOptions::read_msetex(args)?;
    let expiry = options.lifetime.expiry(context.keyspace.now(), "msetex")?;
    let is_met = options.condition == Condition::Always
        || pairs
            .iter()
            .all(|[key, _]| options.condition.allows(context.exists(context.key(key))));
    reply.integer(i64::from(is_met));
    if !is_met {
        return Ok(());
    }
    // All keys expire first, so that a repeated key with a past expiry time is not expired midway.
    for [key, _] in pairs {
        context.expire_if_due(context.key(key));
    }
    for [key, value] in pairs {
        let key = context.key(key);
        context.put_string(key, value, expiry);
        // Redis sends these two events in the opposite order to SET.
        if let Expiry::At(_) = expiry {
            context.notify(key, NotifyClasses::GENERIC, "expire");
        }
        context.changed(key, NotifyClasses::STRING, "set");
        log_set(context, key, value, expiry);
    }
    Ok(())
}

/// Reads `numkeys key value ...`.
fn read_pairs<'a>(args: &mut Args<'a>) -> Result<&'a [[&'a [u8]; 2]], CommandError> {
    let count = parse_i64(args.next()?).filter(|count| (1..=i32::MAX.into()).contains(count));
    let count = count.and_then(|count| usize::try_from(count).ok());
    let words = args.take(2 * count.ok_or(DataError::PairsCount)?);
    Ok(words.map_err(|_| DataError::PairsMissing)?.as_chunks().0)
}
