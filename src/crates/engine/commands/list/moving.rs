//! LMOVE, RPOPLPUSH and their blocking variants.

use holdfast_resp::Reply;

use super::{ENDS, pop_event, push_event, read_end};
use crate::args::Args;
use crate::command::Arity::Exactly;
use crate::command::{Argument, ArgumentKind, Command, Flags, Group, KeySpec};
use crate::commands::waiting::{keeps_waiting, parse_timeout, wait_or_answer};
use crate::context::{OnTimeout, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::notify::NotifyClasses;
use crate::values::list::{End, ListValue};

const KEYS: &[KeySpec] = &[KeySpec::TAKE, KeySpec::INSERT.index(2)];
const SOURCE: Argument = Argument::key("source");
const DESTINATION: Argument = Argument::new("destination", ArgumentKind::Key(1));
const FROM: Argument = Argument::one_of("wherefrom", ENDS);
const TO: Argument = Argument::one_of("whereto", ENDS);

pub(super) const RPOPLPUSH: Command<Handler> = Command::write("rpoplpush", Group::List, rpoplpush)
    .arity(Exactly(3))
    .flags(Flags::DENY_OOM)
    .keys(KEYS)
    .logs_arguments()
    .doc(
        "1.2.0",
        "O(1)",
        "Moves the back element of a list to the front of another.",
        &[SOURCE, DESTINATION],
    )
    .deprecated("6.2.0", "`LMOVE` with the `RIGHT` and `LEFT` arguments");

pub(super) const LMOVE: Command<Handler> = Command::write("lmove", Group::List, lmove)
    .arity(Exactly(5))
    .flags(Flags::DENY_OOM)
    .keys(KEYS)
    .logs_arguments()
    .doc(
        "6.2.0",
        "O(1)",
        "Moves an element from an end of a list to an end of another.",
        &[SOURCE, DESTINATION, FROM, TO],
    );

pub(super) const BRPOPLPUSH: Command<Handler> = Command::write(
    "brpoplpush",
    Group::List,
    brpoplpush,
)
.arity(Exactly(4))
.flags(Flags::DENY_OOM.with(Flags::NO_SCRIPT).with(Flags::BLOCKING))
.keys(KEYS)
.logs_arguments()
.doc(
    "2.2.0",
    "O(1)",
    "Moves the back element of a list to the front of another, or blocks until there is one.",
    &[SOURCE, DESTINATION, Argument::double("timeout")],
)
.deprecated("6.2.0", "`BLMOVE` with the `RIGHT` and `LEFT` arguments");

pub(super) const BLMOVE: Command<Handler> = Command::write("blmove", Group::List, blmove)
    .arity(Exactly(6))
    .flags(Flags::DENY_OOM.with(Flags::NO_SCRIPT).with(Flags::BLOCKING))
    .keys(KEYS)
    .logs_arguments()
    .doc(
        "6.2.0",
        "O(1)",
        "Moves an element from an end of a list to an end of another, or blocks until there is one.",
        &[SOURCE, DESTINATION, FROM, TO, Argument::double("timeout")],
    );

struct Move<'a> {
    source: &'a [u8],
    destination: &'a [u8],
    from: End,
    to: End,
}

impl<'a> Move<'a> {
    /// Parses the keys of RPOPLPUSH and BRPOPLPUSH.
    fn back_to_front(args: &mut Args<'a>) -> Result<Self, CommandError> {
        Ok(Self {
            source: args.next()?,
            destination: args.next()?,
            from: End::Back,
            to: End::Front,
        })
    }

    /// Parses the keys and directions of LMOVE and BLMOVE.
    fn read(args: &mut Args<'a>) -> Result<Self, CommandError> {
        Ok(Self {
            source: args.next()?,
            destination: args.next()?,
            from: read_end(args)?,
            to: read_end(args)?,
        })
    }

    /// Moves an element and replies with it. Returns whether there was one.
    fn run(&self, context: &mut WriteContext<'_>, reply: &mut Reply) -> Result<bool, CommandError> {
        let (source, destination) = (context.key(self.source), context.key(self.destination));
        let Some(source_len) = context.get::<ListValue>(source)?.map(ListValue::len) else {
            return Ok(false);
        };
        context.get::<ListValue>(destination)?;
        let encodings = context.encodings();
        let list = context.get_mut::<ListValue>(source)?;
        let Some(element) = list.and_then(|list| list.pop(self.from, &encodings)) else {
            return Ok(false);
        };
        // The source may also be the destination, so it is not deleted while temporarily empty.
        let list = context.get_or_create::<ListValue>(destination)?;
        list.push(self.to, &element, &encodings);
        context.changed(destination, NotifyClasses::LIST, push_event(self.to));
        context.changed(source, NotifyClasses::LIST, pop_event(self.from));
        if source_len == 1 {
            context.remove_if_empty::<ListValue>(source);
        }
        let ends = [self.from, self.to].map(end_name);
        context.log(&[b"LMOVE", self.source, self.destination, ends[0], ends[1]]);
        reply.bulk(&element);
        Ok(true)
    }

    fn run_or_wait(
        &self,
        context: &mut WriteContext<'_>,
        reply: &mut Reply,
        timeout_ms: Option<u64>,
    ) -> Result<(), CommandError> {
        if keeps_waiting::<ListValue>(context, &[self.source]) || !self.run(context, reply)? {
            wait_or_answer(context, reply, &[self.source], timeout_ms, OnTimeout::Null);
        }
        Ok(())
    }
}

const fn end_name(end: End) -> &'static [u8] {
    match end {
        End::Front => b"LEFT",
        End::Back => b"RIGHT",
    }
}

fn rpoplpush(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    if !Move::back_to_front(args)?.run(context, reply)? {
        reply.null();
    }
    Ok(())
}

fn lmove(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    if !Move::read(args)?.run(context, reply)? {
        reply.null();
    }
    Ok(())
}

fn brpoplpush(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let wanted = Move::back_to_front(args)?;
    let timeout_ms = parse_timeout(args.next()?)?;
    wanted.run_or_wait(context, reply, timeout_ms)
}

fn blmove(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let wanted = Move::read(args)?;
    let timeout_ms = parse_timeout(args.next()?)?;
    wanted.run_or_wait(context, reply, timeout_ms)
}
