//! Members at random: SRANDMEMBER, SPOP.

use std::collections::BTreeSet;

use holdfast_formats::Element;
use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Group, KeySpec};
use crate::commands::choose::{self, Wanted};
use crate::commands::element::write_element;
use crate::commands::output_budget::OutputBudget;
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::value::{Collection as _, Value, ValueRef};
use crate::values::set::{SetRef, SetValue};

const KEY_AND_COUNT: &[Argument] = &[Argument::key("key"), Argument::integer("count").optional()];
/// The maximum number of members in one effect of SPOP.
const MEMBERS_PER_EFFECT: usize = 1024;

pub(super) const SRANDMEMBER: Command<Handler> =
    Command::read("srandmember", Group::Set, srandmember)
        .tips(&["nondeterministic_output"])
        .arity(AtLeast(2))
        .keys(&[KeySpec::READ])
        .doc(
            "1.0.0",
            "O(N) in the members returned",
            "Returns members at random.",
            KEY_AND_COUNT,
        );

pub(super) const SPOP: Command<Handler> = Command::write("spop", Group::Set, spop)
    .tips(&["nondeterministic_output"])
    .arity(AtLeast(2))
    .keys(&[KeySpec::TAKE])
    .fast()
    .doc(
        "1.0.0",
        "O(N) in the members returned",
        "Removes and returns random members.",
        KEY_AND_COUNT,
    );

fn srandmember(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let (random, mut copy) = (&mut || context.keyspace.random(), None);
    if args.is_done() {
        let set = unexpired(context, key, &mut copy)?;
        match set.and_then(|set| set.random(random)) {
            Some(member) => write_element(reply, member),
            None => reply.null(),
        }
        return Ok(());
    }
    let count = args.next_i64()?;
    args.finish()?;
    let wanted = Wanted::from_count(count)?;
    let Some(set) = unexpired(context, key, &mut copy)? else {
        reply.array(0);
        return Ok(());
    };
    match wanted {
        Wanted::Distinct(count) => {
            let members = distinct(set, count, random);
            reply.array(members.len());
            members
                .into_iter()
                .for_each(|member| write_element(reply, member));
        }
        Wanted::Draws(count) => {
            reply.array(count);
            OutputBudget::of(context.keyspace).repeat(count, reply, |reply| {
                if let Some(member) = set.random(random) {
                    write_element(reply, member);
                }
            })?;
        }
    }
    Ok(())
}

/// The set at a key. If it has expired members, this puts a set without them into `copy`.
fn unexpired<'a>(
    context: &ReadContext<'a>,
    key: Key<'_>,
    copy: &'a mut Option<Value>,
) -> Result<Option<SetRef<'a>>, CommandError> {
    let Some(set) = context.members(key)? else {
        return Ok(None);
    };
    // Otherwise they are removed, and the command runs again.
    let now_ms = set.hides_at_ms.filter(|_| context.keyspace.hides_only);
    *copy = now_ms.and_then(|now_ms| ValueRef::Set(set.stored).without_due(now_ms));
    Ok(copy
        .as_ref()
        .map_or(Some(set.stored), |it| SetValue::of(it.as_ref())))
}

/// Samples up to `count` distinct members.
fn distinct<'a>(
    set: SetRef<'a>,
    count: usize,
    random: &mut dyn FnMut() -> u64,
) -> Vec<Element<'a>> {
    /// For up to `1 / SHARE` of the members, rejection sampling is cheaper than listing them all.
    const SHARE: usize = 3;
    if count >= set.len() {
        return set.iter().collect();
    }
    if count.saturating_mul(SHARE) > set.len() || set.as_intset().is_some() {
        return choose::distinct(set.iter().collect(), count, random);
    }
    let mut chosen = Vec::with_capacity(count);
    let mut texts = BTreeSet::new();
    while chosen.len() < count {
        let Some(member) = set.random(random) else {
            break;
        };
        if texts.insert(member.to_vec()) {
            chosen.push(member);
        }
    }
    chosen
}

fn spop(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let count = if args.is_done() {
        None
    } else {
        Some(args.next_i64())
    };
    args.finish()?;
    // Non-integer and negative counts get the same error.
    let count = count
        .map(|count| {
            let count = count.ok().and_then(|count| usize::try_from(count).ok());
            count.ok_or(CommandError::NotPositive)
        })
        .transpose()?;
    let chosen = choose_members(context, key, count.unwrap_or(1))?;
    if !chosen.is_empty() {
        take(context, key, &chosen, count.is_some())?;
    }
    match (count, chosen.as_slice()) {
        (None, [member, ..]) => reply.bulk(member),
        (None, []) => reply.null(),
        (Some(_), members) => {
            reply.set(members.len());
            members.iter().for_each(|member| reply.bulk(member));
        }
    }
    Ok(())
}

fn choose_members(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    count: usize,
) -> Result<Vec<Vec<u8>>, CommandError> {
    context.expire_if_due(key);
    let keyspace = &*context.keyspace;
    let Some(entry) = keyspace.read_to_change(context.database, key) else {
        return Ok(Vec::new());
    };
    let set = SetValue::of(entry.value()).ok_or(CommandError::WrongType)?;
    let chosen = distinct(set, count, &mut || keyspace.random());
    Ok(chosen.into_iter().map(Element::to_vec).collect())
}

/// Removes the members and logs them by name, because the choice was random. If SPOP with a count
/// empties the set, the effect is a DEL, as Redis sends to its replicas.
fn take(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    members: &[Vec<u8>],
    is_counted: bool,
) -> Result<(), CommandError> {
    let mut is_emptied = false;
    if let Some(mut set) =
        context.elements_mut::<SetValue>(key, members.iter().map(Vec::as_slice))?
    {
        is_emptied = set.as_ref().len() == members.len();
        for member in members.iter().filter(|_| !is_emptied) {
            set.remove(member);
        }
    }
    if is_emptied {
        context.remove(key);
        context.changed(key, NotifyClasses::SET, "spop");
        context.changed(key, NotifyClasses::GENERIC, "del");
        match members {
            [member] if !is_counted => context.log(&[b"SREM", key.bytes, member]),
            _ => context.log(&[b"DEL", key.bytes]),
        }
        return Ok(());
    }
    context.changed(key, NotifyClasses::SET, "spop");
    for piece in members.chunks(MEMBERS_PER_EFFECT) {
        let mut effect: Vec<&[u8]> = vec![b"SREM", key.bytes];
        effect.extend(piece.iter().map(Vec::as_slice));
        context.log(&effect);
    }
    Ok(())
}
