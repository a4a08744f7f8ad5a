//! XDELEX and XACKDEL, which are logged as XACK and XDEL.

use holdfast_formats::rdb::StreamId;
use holdfast_resp::Reply;

use super::effects::{self, Place};
use super::ids;
use super::references::{self, Dropped, References};
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::context::WriteContext;
use crate::error::{CommandError, StreamError};
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::number::parse_i64;
use crate::values::stream::StreamValue;

pub(super) const XDELEX: Command<Handler> =
    Command::write("xdelex", Group::Stream, expiring!(xdelex))
        .arity(AtLeast(5))
        .keys(&[KeySpec::DELETE])
        .fast()
        .flags(Flags::ALLOW_CHANGE_STREAM)
        .doc(
            "8.2.0",
            "O(1) for each entry",
            "Deletes entries of a stream, with regard to its consumer groups.",
            &[Argument::key("key"), references::ARGUMENT, ids::COUNTED],
        );

pub(super) const XACKDEL: Command<Handler> =
    Command::write("xackdel", Group::Stream, expiring!(xackdel))
        .arity(AtLeast(6))
        .keys(&[KeySpec::CHANGE_AND_DELETE])
        .fast()
        .flags(Flags::ALLOW_CHANGE_STREAM)
        .doc(
            "8.2.0",
            "O(1) for each entry",
            "Acknowledges entries for a consumer group, and deletes them.",
            &[
                Argument::key("key"),
                Argument::string("group"),
                references::ARGUMENT,
                ids::COUNTED,
            ],
        );

/// The reply codes for one id.
const NOT_FOUND: i64 = -1;
const DELETED: i64 = 1;
const STILL_REFERENCED: i64 = 2;

/// Reads `[KEEPREF|DELREF|ACKED] IDS count id ...`, in any order.
fn read<'a>(args: &mut Args<'a>) -> Result<(References, &'a [&'a [u8]]), CommandError> {
    let (mut references, mut texts) = (None, None);
    while !args.is_done() {
        if References::read(&mut references, args) {
            continue;
        }
        if args.remaining() < 2 || !args.accept("IDS") {
            return Err(CommandError::Syntax);
        }
        let count = parse_i64(args.next()?).and_then(|count| usize::try_from(count).ok());
        let count = count.filter(|count| *count > 0);
        let taken = args.take(count.ok_or(StreamError::DeleteCount)?);
        texts = Some(taken.map_err(|_| StreamError::DeleteTooFewIds)?);
    }
    let texts = texts.ok_or(StreamError::DeleteWithoutIds)?;
    Ok((references.unwrap_or_default(), texts))
}

fn write_not_found(count: usize, reply: &mut Reply) {
    reply.array(count);
    (0..count).for_each(|_| reply.integer(NOT_FOUND));
}

/// What a command has removed.
#[derive(Default)]
struct Deletion {
    references: References,
    /// A group that a change stream waits for refers to every entry.
    awaits_group: bool,
    /// The ids that no group may refer to any more.
    unreferenced: Vec<StreamId>,
    deleted: Vec<StreamId>,
}

impl Deletion {
    /// Deletes an entry unless ACKED prevents it, and returns its reply code.
    fn delete(&mut self, stream: &mut StreamValue, id: StreamId) -> i64 {
        match self.references {
            References::Acknowledged if self.awaits_group || stream.is_referenced(id) => {
                return STILL_REFERENCED;
            }
            References::Deleted => self.unreferenced.push(id),
            _ => {}
        }
        if !stream.remove(id) {
            return NOT_FOUND;
        }
        self.deleted.push(id);
        DELETED
    }

    fn log(&self, context: &mut WriteContext<'_>, key: Key<'_>, dropped: &Dropped) {
        dropped.log(context, key);
        if !self.deleted.is_empty() {
            context.changed(key, NotifyClasses::STREAM, "xdel");
            effects::log_deleted(context, key, &self.deleted);
        }
    }
}

fn xdelex(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    if args.accept(effects::TRIMMED) {
        return take_trimmed(context, key, args, reply);
    }
    let awaits_group = context.awaits_group(key.bytes);
    let found = context.get_mut::<StreamValue>(key)?;
    let (references, texts) = read(args)?;
    let Some(stream) = found else {
        write_not_found(texts.len(), reply);
        return Ok(());
    };
    let ids = ids::parse_all(texts)?;
    let mut deletion = Deletion {
        references,
        awaits_group,
        ..Deletion::default()
    };
    reply.array(ids.len());
    for id in ids {
        reply.integer(deletion.delete(stream, id));
    }
    let dropped = Dropped::from_all_groups(stream, &deletion.unreferenced);
    deletion.log(context, key, &dropped);
    Ok(())
}

/// `XDELEX key TRIMMED IDS count id ...` is the effect of a trim with ACKED that has skipped
/// entries. Unlike XDEL it leaves the largest deleted id as it is.
fn take_trimmed(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (References::Kept, texts) = read(args)? else {
        return Err(CommandError::Syntax);
    };
    let mut ids = ids::parse_all(texts)?;
    let mut found = context.get_mut::<StreamValue>(key)?;
    reply.array(ids.len());
    ids.retain(|&id| {
        let is_taken = found.as_mut().is_some_and(|stream| stream.trim_entry(id));
        reply.integer(if is_taken { DELETED } else { NOT_FOUND });
        is_taken
    });
    if !ids.is_empty() {
        context.changed(key, NotifyClasses::STREAM, "xtrim");
        effects::log_trimmed(context, key, &ids);
    }
    Ok(())
}

fn xackdel(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, group) = (context.key(args.next()?), args.next()?);
    let awaits_group = context.awaits_group(key.bytes);
    let found = context.read_mut::<StreamValue>(key)?;
    let (references, texts) = read(args)?;
    let Some(stream) = found.filter(|stream| stream.group(group).is_some()) else {
        write_not_found(texts.len(), reply);
        return Ok(());
    };
    let mut ids = ids::parse_all(texts)?;
    let mut deletion = Deletion {
        references,
        awaits_group,
        ..Deletion::default()
    };
    reply.array(ids.len());
    ids.retain(|&id| {
        let was_pending = stream.group_mut(group).is_some_and(|it| it.acknowledge(id));
        reply.integer(match was_pending.then(|| deletion.delete(stream, id)) {
            None => NOT_FOUND,
            Some(STILL_REFERENCED) => STILL_REFERENCED,
            // This includes an entry that was already deleted from the stream.
            Some(_) => DELETED,
        });
        was_pending
    });
    let dropped = Dropped::from_all_groups(stream, &deletion.unreferenced);
    if !ids.is_empty() {
        context.changed_beside(key);
        effects::log_acknowledged(context, Place { key, group }, &ids);
    }
    deletion.log(context, key, &dropped);
    Ok(())
}
