//! Read-only set commands.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly, WithOption};
use crate::command::{Argument, ArgumentKind, Command, Group, KeySpec};
use crate::commands::cursors::Scanned;
use crate::commands::element::write_element;
use crate::commands::scan_options::{self, ScanOptions};
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::table::POSITION_BITS;
use crate::values::set::UnexpiredMembers;

pub(super) const SISMEMBER: Command<Handler> = Command::read("sismember", Group::Set, sismember)
    .arity(WithOption(3, "XX"))
    .keys(&[KeySpec::PEEK])
    .fast()
    .doc(
        "1.0.0",
        "O(1)",
        "Checks whether a value is a member of a set.",
        &[
            Argument::key("key"),
            Argument::string("member"),
            Argument::word("xx", "XX").optional(),
        ],
    );

pub(super) const SMISMEMBER: Command<Handler> = Command::read("smismember", Group::Set, smismember)
    .arity(AtLeast(3))
    .keys(&[KeySpec::READ])
    .fast()
    .doc(
        "6.2.0",
        "O(N) in the members asked for",
        "Checks which of several values are members of a set.",
        &[Argument::key("key"), Argument::string("member").multiple()],
    );

pub(super) const SCARD: Command<Handler> = Command::read("scard", Group::Set, scard)
    .arity(Exactly(2))
    .keys(&[KeySpec::PEEK])
    .fast()
    .doc(
        "1.0.0",
        "O(1)",
        "Returns the number of members.",
        &[Argument::key("key")],
    );

pub(super) const SMEMBERS: Command<Handler> = Command::read("smembers", Group::Set, smembers)
    .tips(&["nondeterministic_output_order"])
    .arity(Exactly(2))
    .keys(&[KeySpec::READ])
    .doc(
        "1.0.0",
        "O(N) in the size of the set",
        "Returns all members.",
        &[Argument::key("key")],
    );

pub(super) const SSCAN: Command<Handler> = Command::read("sscan", Group::Set, sscan)
    .tips(&["nondeterministic_output"])
    .arity(AtLeast(3))
    .keys(&[KeySpec::READ])
    .doc(
        "2.8.0",
        "O(1) for each call, O(N) for all of them",
        "Iterates over the members with a cursor.",
        &[
            Argument::key("key"),
            Argument::integer("cursor"),
            Argument::new("pattern", ArgumentKind::Pattern)
                .token("MATCH")
                .optional(),
            Argument::integer("count").token("COUNT").optional(),
        ],
    );

fn sismember(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, member) = (context.key(args.next()?), args.next()?);
    let without_key = if args.accept("XX") { -1 } else { 0 };
    args.finish()?;
    let set = context.members(key)?;
    reply.integer(set.map_or(without_key, |set| set.contains(member).into()));
    Ok(())
}

fn smismember(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, members) = (context.key(args.next()?), args.take_rest());
    let set = context.members(key)?;
    reply.array(members.len());
    for member in members {
        reply.integer(i64::from(set.is_some_and(|set| set.contains(member))));
    }
    Ok(())
}

fn scard(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let count = context.members(key)?.map_or(0, UnexpiredMembers::len);
    reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    Ok(())
}

fn smembers(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let set = context.members(key)?;
    reply.set(set.map_or(0, UnexpiredMembers::len));
    // A `for` loop would descend through the iterator's layers for each member.
    let members = set.into_iter().flat_map(UnexpiredMembers::in_order);
    members.for_each(|member| write_element(reply, member));
    Ok(())
}

fn sscan(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let options = ScanOptions::cursor(context.keyspace, args)?;
    let mut found = Vec::new();
    let mut next = None;
    if let Some(set) = context.members(key)? {
        let options = options.rest(context, args)?;
        // Redis returns a listpack at once, whatever the cursor and the count are. A set that has
        // shrunk to that size during a scan continues at the cursor.
        let (from, count) = match set.stored.fits_listpack(&context.keyspace.options) {
            true if options.from >> POSITION_BITS == 0 => (options.from, usize::MAX),
            true => (0, usize::MAX),
            false => (options.from, options.count),
        };
        next = Scanned::Elements.page(
            context.keyspace,
            (from, count),
            &mut |from, count, admit| {
                set.stored.scan(from, count, &mut |element| {
                    let member = element.to_vec();
                    if admit(&member) && options.shows(&member) && set.shows(element) {
                        found.push(member);
                    }
                })
            },
        );
    }
    scan_options::write(reply, next, &found);
    Ok(())
}
