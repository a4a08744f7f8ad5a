//! Adding, removing and moving members.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, ArgumentKind, Command, Flags, Group, KeySpec};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::notify::NotifyClasses;
use crate::values::set::SetValue;
use crate::values::ttls::Expiring as _;

const KEY_AND_MEMBERS: &[Argument] = &[Argument::key("key"), Argument::string("member").multiple()];

pub(super) const SADD: Command<Handler> = Command::write("sadd", Group::Set, sadd)
    .arity(AtLeast(3))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::INSERT])
    .fast()
    .logs_arguments()
    .accumulates()
    .doc(
        "1.0.0",
        "O(1) for each member",
        "Adds members.",
        KEY_AND_MEMBERS,
    );

pub(super) const SREM: Command<Handler> = Command::write("srem", Group::Set, srem)
    .arity(AtLeast(3))
    .keys(&[KeySpec::DELETE])
    .fast()
    .logs_arguments()
    .accumulates()
    .doc(
        "1.0.0",
        "O(N) in the members to remove",
        "Removes members. Deletes the set if it becomes empty.",
        KEY_AND_MEMBERS,
    );

pub(super) const SMOVE: Command<Handler> = Command::write("smove", Group::Set, smove)
    .arity(Exactly(4))
    .keys(&[KeySpec::TAKE, KeySpec::INSERT.index(2)])
    .fast()
    .logs_arguments()
    .doc(
        "1.0.0",
        "O(1)",
        "Moves a member from one set to another.",
        &[
            Argument::key("source"),
            Argument::new("destination", ArgumentKind::Key(1)),
            Argument::string("member"),
        ],
    );

fn sadd(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, members) = (context.key(args.next()?), args.take_rest());
    let encodings = context.encodings();
    let mut set = context.elements_or_create::<SetValue>(key, members.iter().copied())?;
    let added = members
        .iter()
        .filter(|member| set.add(member, &encodings))
        .count();
    drop(set);
    if added > 0 {
        context.changed(key, NotifyClasses::SET, "sadd");
        context.log_as_given();
    }
    reply.integer(i64::try_from(added).unwrap_or(i64::MAX));
    Ok(())
}

fn srem(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, members) = (context.key(args.next()?), args.take_rest());
    let (mut removed, mut lost_ttls) = (0, false);
    let may_have_ttls = context.keyspace.expiring_hashes_len(context.database) > 0;
    if let Some(mut set) = context.elements_mut::<SetValue>(key, members.iter().copied())? {
        removed = members.iter().filter(|member| set.remove(member)).count();
        lost_ttls = may_have_ttls && set.as_ref().ttls().are_lost();
    }
    if lost_ttls {
        context.field_deadlines_changed(key);
    }
    if removed > 0 {
        context.changed(key, NotifyClasses::SET, "srem");
        context.remove_if_empty::<SetValue>(key);
        context.log_as_given();
    }
    reply.integer(i64::try_from(removed).unwrap_or(i64::MAX));
    Ok(())
}

fn smove(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (source, destination) = (context.key(args.next()?), context.key(args.next()?));
    let member = args.next()?;
    let found = context
        .get::<SetValue>(source)?
        .map(|set| set.get_timed(member));
    if found.is_some() {
        context.get::<SetValue>(destination)?;
    }
    let Some(at_ms) = found
        .flatten()
        .filter(|_| source.bytes != destination.bytes)
    else {
        reply.integer(i64::from(found.flatten().is_some()));
        return Ok(());
    };
    if let Some(mut set) = context.elements_mut::<SetValue>(source, [member])? {
        set.remove(member);
    }
    context.changed(source, NotifyClasses::SET, "srem");
    context.remove_if_empty::<SetValue>(source);
    let encodings = context.encodings();
    let mut set = context.elements_or_create::<SetValue>(destination, [member])?;
    let is_new = set.add(member, &encodings);
    // The member brings its TTL, or its lack of one.
    let changes_ttl = at_ms.is_some() || !is_new && set.as_ref().deadline(member).is_some();
    if changes_ttl {
        set.set_deadline(member, at_ms, encodings.seed);
    }
    drop(set);
    if is_new {
        context.changed(destination, NotifyClasses::SET, "sadd");
    }
    if changes_ttl {
        context.field_deadlines_changed(source);
        context.field_deadlines_changed(destination);
        context.changed(
            destination,
            NotifyClasses::SET,
            at_ms.map_or("spersist", |_| "sexpire"),
        );
    }
    context.log_as_given();
    reply.integer(1);
    Ok(())
}
