//! The TTLs of set members: SADDEX, and SEXPIRE, STTL, SPERSIST and their variants, whose handlers are
//! in `subkeys`.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, ArgumentKind, Command, Flags, Group, KeySpec};
use crate::commands::expiry::CONDITION;
use crate::commands::subkeys::{self, Expiration, Form, MEMBER_TTLS, is_past};
use crate::commands::time_unit::{EX, EXAT, PX, PXAT};
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::number::DecimalBuffer;
use crate::subkey::Subkey;
use crate::values::set::SetValue;
use crate::values::ttls::Expiring as _;

type Write = fn(&mut WriteContext<'_>, &mut Args<'_>, &mut Reply) -> Result<(), CommandError>;
type Read = fn(&ReadContext<'_>, &mut Args<'_>, &mut Reply) -> Result<(), CommandError>;

const KEY: Argument = Argument::key("key");
const MEMBERS: Argument = Argument::block(
    "members",
    &[
        Argument::integer("nummembers"),
        Argument::string("member").multiple(),
    ],
)
.token("MEMBERS");
const COST: &str = "O(N) in the number of members named";

pub(super) const SADDEX: Command<Handler> = writer(
    ("saddex", saddex),
    "Adds members with a TTL.",
    &[
        KEY,
        Argument::one_of(
            "condition",
            &[Argument::word("mnx", "MNX"), Argument::word("mxx", "MXX")],
        )
        .optional(),
        Argument::one_of(
            "expiration",
            &[EX, PX, EXAT, PXAT, Argument::word("keepttl", "KEEPTTL")],
        )
        .optional(),
        MEMBERS,
    ],
)
.arity(AtLeast(5))
.flags(Flags::DENY_OOM);

pub(super) const SEXPIRE: Command<Handler> = writer(
    ("sexpire", subkeys::expire::<SetValue>),
    "Sets the TTL of members in seconds.",
    &[KEY, Argument::integer("seconds"), CONDITION, MEMBERS],
);

pub(super) const SPEXPIRE: Command<Handler> = writer(
    ("spexpire", subkeys::pexpire::<SetValue>),
    "Sets the TTL of members in milliseconds.",
    &[KEY, Argument::integer("milliseconds"), CONDITION, MEMBERS],
);

pub(super) const SEXPIREAT: Command<Handler> = writer(
    ("sexpireat", subkeys::expire_at::<SetValue>),
    "Sets the expiry of members as a Unix time in seconds.",
    &[
        KEY,
        Argument::new("unix-time-seconds", ArgumentKind::UnixTime),
        CONDITION,
        MEMBERS,
    ],
);

pub(super) const SPEXPIREAT: Command<Handler> = writer(
    ("spexpireat", subkeys::pexpire_at::<SetValue>),
    "Sets the expiry of members as a Unix time in milliseconds.",
    &[
        KEY,
        Argument::new("unix-time-milliseconds", ArgumentKind::UnixTime),
        CONDITION,
        MEMBERS,
    ],
);

pub(super) const SPERSIST: Command<Handler> = writer(
    ("spersist", subkeys::persist::<SetValue>),
    "Removes the TTLs of members.",
    &[KEY, MEMBERS],
)
.arity(AtLeast(5))
.accumulates();

pub(super) const STTL: Command<Handler> = reader(
    ("sttl", subkeys::ttl::<SetValue>),
    "Returns the remaining TTL of members in seconds.",
)
.tips(&["nondeterministic_output"]);

pub(super) const SPTTL: Command<Handler> = reader(
    ("spttl", subkeys::pttl::<SetValue>),
    "Returns the remaining TTL of members in milliseconds.",
)
.tips(&["nondeterministic_output"]);

pub(super) const SEXPIRETIME: Command<Handler> = reader(
    ("sexpiretime", subkeys::expire_time::<SetValue>),
    "Returns the Unix time in seconds at which members expire.",
);

pub(super) const SPEXPIRETIME: Command<Handler> = reader(
    ("spexpiretime", subkeys::pexpire_time::<SetValue>),
    "Returns the Unix time in milliseconds at which members expire.",
);

const fn writer(
    (name, run): (&'static str, Write),
    summary: &'static str,
    arguments: &'static [Argument],
) -> Command<Handler> {
    Command::write(name, Group::Set, run)
        .arity(AtLeast(6))
        .keys(&[KeySpec::CHANGE])
        .fast()
        .logs_arguments()
        .doc("8.12.0", COST, summary, arguments)
}

const fn reader((name, run): (&'static str, Read), summary: &'static str) -> Command<Handler> {
    Command::read(name, Group::Set, run)
        .arity(AtLeast(5))
        .keys(&[KeySpec::READ])
        .flags(Flags::REPORTS_TIME)
        .fast()
        .doc("8.12.0", COST, summary, &[KEY, MEMBERS])
}

fn saddex(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    context.keyspace.require_level_ten(MEMBER_TTLS)?;
    let key = context.key(args.next()?);
    let (mut must_exist, mut expiration) = (None, Expiration::Unsaid);
    let members = Form::Add.read(args, context.keyspace.compatibility(), |args| {
        let wanted = args.accept("MXX");
        if !wanted && !args.accept("MNX") {
            return expiration.read(context, args, "saddex", "KEEPTTL");
        }
        match must_exist.replace(wanted) {
            None => Ok(true),
            Some(_) => Err(CommandError::FieldConditions(Subkey::Member)),
        }
    })?;
    let set = context.get::<SetValue>(key)?;
    let exists = |member| set.is_some_and(|set| set.contains(member));
    let is_met = must_exist.is_none_or(|wanted| members.iter().all(|it| exists(it) == wanted));
    let changed = match expiration {
        _ if !is_met => Vec::new(),
        Expiration::At(at_ms) if is_past(context, at_ms) => {
            let removed = subkeys::change(context, key, members, SetValue::remove)?;
            subkeys::removed::<SetValue>(context, key, &removed);
            removed
        }
        _ => add(context, key, members, expiration)?,
    };
    reply.integer(i64::from(!changed.is_empty()));
    Ok(())
}

/// Returns the members that are new or have another TTL now. The effect names only those.
fn add<'a>(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    members: &[&'a [u8]],
    expiration: Expiration,
) -> Result<Vec<&'a [u8]>, CommandError> {
    let (encodings, mut time) = (context.encodings(), DecimalBuffer::new());
    let (at_ms, words): (_, &[&[u8]]) = match expiration {
        Expiration::At(at_ms) => (
            Some(at_ms),
            &[b"SADDEX", key.bytes, b"PXAT", time.format(at_ms)],
        ),
        Expiration::Unsaid | Expiration::Word => (None, &[b"SADDEX", key.bytes]),
    };
    let mut set = context.elements_or_create::<SetValue>(key, members.iter().copied())?;
    let mut changed = members.to_vec();
    changed.retain(|member| {
        let changes = set.add(member, &encodings)
            || expiration != Expiration::Word && set.as_ref().deadline(member) != at_ms;
        changes && set.set_deadline(member, at_ms, encodings.seed)
    });
    drop(set);
    subkeys::ttls_changed::<SetValue>(context, key, "sadd", words, &changed);
    if at_ms.is_some() && !changed.is_empty() {
        subkeys::announce::<SetValue>(context, key, "sexpire", &changed);
    }
    Ok(changed)
}

#[cfg(test)]
mod tests;
