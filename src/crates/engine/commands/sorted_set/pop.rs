//! ZPOPMIN, ZPOPMAX, ZMPOP and their blocking variants.
//!
//! All are logged as ZPOPMIN or ZPOPMAX with the number of members actually popped.

use holdfast_formats::{DecimalBuffer, Element};
use holdfast_resp::Reply;

use super::{write_header, write_member};
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::commands::numbered_keys;
use crate::commands::waiting::{keys_to_try, parse_timeout, wait_or_answer};
use crate::context::{OnTimeout, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::{Key, Part};
use crate::notify::NotifyClasses;
use crate::values::direction::Direction;
use crate::values::sorted_set::SortedSet;

const KEY_AND_COUNT: &[Argument] = &[Argument::key("key"), Argument::integer("count").optional()];
const KEYS_AND_TIMEOUT: &[Argument] =
    &[Argument::key("key").multiple(), Argument::double("timeout")];
pub(super) const ENDS: &[Argument] = &[Argument::word("min", "MIN"), Argument::word("max", "MAX")];
const COST: &str = "O(M*log(N)) with M members returned";
const SEVERAL_COST: &str = "O(K)+O(M*log(N)) with K keys and M members returned";

pub(super) const ZPOPMIN: Command<Handler> = Command::write("zpopmin", Group::SortedSet, zpopmin)
    .arity(AtLeast(2))
    .keys(&[KeySpec::TAKE])
    .fast()
    .logs_arguments()
    .doc(
        "5.0.0",
        COST,
        "Pops the members with the lowest scores.",
        KEY_AND_COUNT,
    );

pub(super) const ZPOPMAX: Command<Handler> = Command::write("zpopmax", Group::SortedSet, zpopmax)
    .arity(AtLeast(2))
    .keys(&[KeySpec::TAKE])
    .fast()
    .logs_arguments()
    .doc(
        "5.0.0",
        COST,
        "Pops the members with the highest scores.",
        KEY_AND_COUNT,
    );

pub(super) const ZMPOP: Command<Handler> = Command::write("zmpop", Group::SortedSet, zmpop)
    .arity(AtLeast(4))
    .keys(&[KeySpec::TAKE.counted()])
    .logs_arguments()
    .doc(
        "7.0.0",
        SEVERAL_COST,
        "Pops members from the first non-empty set.",
        &[
            Argument::integer("numkeys"),
            Argument::key("key").multiple(),
            Argument::one_of("where", ENDS),
            Argument::integer("count").token("COUNT").optional(),
        ],
    );

pub(super) const BZPOPMIN: Command<Handler> = Command::write(
    "bzpopmin",
    Group::SortedSet,
    bzpopmin,
)
.arity(AtLeast(3))
.flags(Flags::NO_SCRIPT.with(Flags::BLOCKING))
.keys(&[KeySpec::TAKE.range(-2, 1)])
.fast()
    .logs_arguments()
.doc(
    "5.0.0",
    "O(log(N))",
    "Pops the member with the lowest score of the first non-empty set, or blocks until there is one.",
    KEYS_AND_TIMEOUT,
);

pub(super) const BZPOPMAX: Command<Handler> = Command::write(
    "bzpopmax",
    Group::SortedSet,
    bzpopmax,
)
.arity(AtLeast(3))
.flags(Flags::NO_SCRIPT.with(Flags::BLOCKING))
.keys(&[KeySpec::TAKE.range(-2, 1)])
.fast()
    .logs_arguments()
.doc(
    "5.0.0",
    "O(log(N))",
    "Pops the member with the highest score of the first non-empty set, or blocks until there is one.",
    KEYS_AND_TIMEOUT,
);

pub(super) const BZMPOP: Command<Handler> = Command::write("bzmpop", Group::SortedSet, bzmpop)
    .arity(AtLeast(5))
    .flags(Flags::BLOCKING)
    .keys(&[KeySpec::TAKE.index(2).counted()])
    .logs_arguments()
    .doc(
        "7.0.0",
        SEVERAL_COST,
        "Pops members from the first non-empty set, or blocks until there are any.",
        &[
            Argument::double("timeout"),
            Argument::integer("numkeys"),
            Argument::key("key").multiple(),
            Argument::one_of("where", ENDS),
            Argument::integer("count").token("COUNT").optional(),
        ],
    );

/// Pops up to `count` members, emits the keyspace event and logs the effect.
fn take(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    direction: Direction,
    count: usize,
) -> Result<Vec<(Vec<u8>, f64)>, CommandError> {
    let ranks = Part::Ranks(&|set| set.first_ranks(count, direction));
    let set = context.part_mut::<SortedSet>(key, ranks)?;
    let popped = set.map_or_else(Vec::new, |mut set| set.pop(count, direction));
    if popped.is_empty() {
        return Ok(popped);
    }
    let (event, name): (_, &[u8]) = match direction {
        Direction::Forward => ("zpopmin", b"ZPOPMIN"),
        Direction::Backward => ("zpopmax", b"ZPOPMAX"),
    };
    context.changed(key, NotifyClasses::SORTED_SET, event);
    context.remove_if_empty::<SortedSet>(key);
    let mut text = DecimalBuffer::new();
    let count = text.format(i64::try_from(popped.len()).unwrap_or(i64::MAX));
    context.log(&[name, key.bytes, count]);
    Ok(popped)
}

fn pop(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    direction: Direction,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let has_count = !args.is_done();
    if args.remaining() > 1 {
        return Err(CommandError::Syntax);
    }
    let count = if has_count {
        let count = args.next_i64().ok();
        let count = count.and_then(|count| usize::try_from(count).ok());
        count.ok_or(CommandError::NotPositive)?
    } else {
        1
    };
    let popped = take(context, key, direction, count)?;
    if has_count {
        write_header(reply, popped.len(), true);
        for (member, score) in &popped {
            write_member(reply, Element::Text(member), *score, true);
        }
        return Ok(());
    }
    // Without a count, the reply is a flat array in both protocols.
    reply.array(popped.len() * 2);
    for (member, score) in &popped {
        reply.bulk(member);
        reply.double(*score);
    }
    Ok(())
}

fn zpopmin(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    pop(context, args, reply, Direction::Forward)
}

fn zpopmax(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    pop(context, args, reply, Direction::Backward)
}

/// The first of the keys that holds a sorted set.
fn first_set<'k>(
    context: &mut WriteContext<'_>,
    keys: &[&'k [u8]],
) -> Result<Option<Key<'k>>, CommandError> {
    for name in keys_to_try::<SortedSet>(context, keys) {
        let key = context.key(name);
        if context.get::<SortedSet>(key)?.is_some() {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

fn blocking_pop(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    direction: Direction,
) -> Result<(), CommandError> {
    let keys = args.take(args.remaining().saturating_sub(1))?;
    let timeout_ms = parse_timeout(args.next()?)?;
    let Some(key) = first_set(context, keys)? else {
        wait_or_answer(context, reply, keys, timeout_ms, OnTimeout::NullArray);
        return Ok(());
    };
    for (member, score) in take(context, key, direction, 1)? {
        reply.array(3);
        reply.bulk(key.bytes);
        reply.bulk(&member);
        reply.double(score);
    }
    Ok(())
}

fn bzpopmin(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    blocking_pop(context, args, reply, Direction::Forward)
}

fn bzpopmax(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    blocking_pop(context, args, reply, Direction::Backward)
}

/// Reads MIN or MAX.
pub(super) fn read_end(args: &mut Args<'_>) -> Result<Direction, CommandError> {
    if args.accept("MIN") {
        Ok(Direction::Forward)
    } else if args.accept("MAX") {
        Ok(Direction::Backward)
    } else {
        Err(CommandError::Syntax)
    }
}

/// Writes members with their scores, as nested pairs in both protocols.
pub(super) fn write_pairs(reply: &mut Reply, elements: &[(Vec<u8>, f64)]) {
    reply.array(elements.len());
    for (member, score) in elements {
        reply.array(2);
        reply.bulk(member);
        reply.double(*score);
    }
}

/// The arguments of ZMPOP and BZMPOP.
struct Wanted<'a> {
    keys: &'a [&'a [u8]],
    direction: Direction,
    count: usize,
}

impl<'a> Wanted<'a> {
    fn read(args: &mut Args<'a>) -> Result<Self, CommandError> {
        let keys = numbered_keys::read_before_where(args)?;
        let direction = read_end(args)?;
        let count = numbered_keys::read_pop_count(args)?;
        Ok(Self {
            keys,
            direction,
            count,
        })
    }

    /// Pops from the first non-empty sorted set and replies. Returns false if there is none.
    fn take(
        &self,
        context: &mut WriteContext<'_>,
        reply: &mut Reply,
    ) -> Result<bool, CommandError> {
        let Some(key) = first_set(context, self.keys)? else {
            return Ok(false);
        };
        let popped = take(context, key, self.direction, self.count)?;
        reply.array(2);
        reply.bulk(key.bytes);
        write_pairs(reply, &popped);
        Ok(true)
    }
}

fn zmpop(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    if !Wanted::read(args)?.take(context, reply)? {
        reply.null_array();
    }
    Ok(())
}

fn bzmpop(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let timeout = args.next()?;
    let wanted = Wanted::read(args)?;
    let timeout_ms = parse_timeout(timeout)?;
    if !wanted.take(context, reply)? {
        wait_or_answer(
            context,
            reply,
            wanted.keys,
            timeout_ms,
            OnTimeout::NullArray,
        );
    }
    Ok(())
}
