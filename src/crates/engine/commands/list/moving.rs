//! LMOVE, LMOVEM, RPOPLPUSH and their blocking variants.

use holdfast_resp::Reply;

use super::pop::pop_name;
use super::{ENDS, pop_event, push_event, read_end};
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, ArgumentKind, Command, Flags, Group, KeySpec};
use crate::commands::numbered_keys::read_positive;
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
const BATCH: Argument = Argument::block(
    "how-many",
    &[
        Argument::one_of(
            "selector",
            &[
                Argument::integer("count").token("COUNT"),
                Argument::integer("exactly").token("EXACTLY"),
            ],
        ),
        Argument::one_of(
            "ordering",
            &[Argument::word("obo", "OBO"), Argument::word("bulk", "BULK")],
        ),
    ],
)
.optional();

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

pub(super) const LMOVEM: Command<Handler> = Command::write("lmovem", Group::List, lmovem)
    .arity(AtLeast(5))
    .flags(Flags::DENY_OOM)
    .keys(KEYS)
    .doc(
        "8.10.0",
        "O(N) in the elements moved",
        "Moves elements from an end of a list to an end of another.",
        &[SOURCE, DESTINATION, FROM, TO, BATCH],
    );

pub(super) const BLMOVEM: Command<Handler> = Command::write("blmovem", Group::List, blmovem)
    .arity(AtLeast(6))
    .flags(Flags::DENY_OOM.with(Flags::BLOCKING))
    .keys(KEYS)
    .doc(
        "8.10.0",
        "O(N) in the elements moved",
        "Moves elements from an end of a list to an end of another, or blocks until there are enough.",
        &[SOURCE, DESTINATION, FROM, TO, Argument::double("timeout"), BATCH],
    );

/// How many elements LMOVEM moves, and in which order.
struct Batch {
    count_min: usize,
    count_max: usize,
    /// BULK: they keep their order. Otherwise they move one by one.
    keeps_order: bool,
}

impl Batch {
    fn read(args: &mut Args<'_>) -> Result<Self, CommandError> {
        let (mut is_exact, mut count_max, mut keeps_order) = (false, 1, false);
        if args.remaining() == 3 {
            is_exact = args.accept("EXACTLY");
            (is_exact || args.accept("COUNT")).ok_or(CommandError::Syntax)?;
            count_max = read_positive(args).ok_or(CommandError::CountNotPositive)?;
            keeps_order = !args.accept("OBO") && args.accept("BULK");
        }
        args.finish()?;
        let count_min = if is_exact { count_max } else { 1 };
        Ok(Self {
            count_min,
            count_max,
            keeps_order,
        })
    }
}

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

    /// Moves elements and replies with them, in the order that they have then. Returns whether there
    /// were enough.
    fn run_batch(
        &self,
        batch: &Batch,
        context: &mut WriteContext<'_>,
        reply: &mut Reply,
    ) -> Result<bool, CommandError> {
        let (source, destination) = (context.key(self.source), context.key(self.destination));
        let source_len = context.get::<ListValue>(source)?.map_or(0, ListValue::len);
        if source_len < batch.count_min {
            return Ok(false);
        }
        context.get::<ListValue>(destination)?;
        let (encodings, list) = (
            context.encodings(),
            context.get_or_create::<ListValue>(source)?,
        );
        let popped = std::iter::from_fn(|| list.pop(self.from, &encodings));
        let mut pushed: Vec<_> = popped.take(batch.count_max).collect();
        if batch.keeps_order && self.from == self.to {
            pushed.reverse();
        }
        let list = context.get_or_create::<ListValue>(destination)?;
        for element in &pushed {
            list.push(self.to, element, &encodings);
        }
        context.changed(destination, NotifyClasses::LIST, push_event(self.to));
        context.changed(source, NotifyClasses::LIST, pop_event(self.from));
        context.remove_if_empty::<ListValue>(source);
        self.log_batch(context, &pushed, source_len);
        if self.to == End::Front {
            pushed.reverse();
        }
        reply.array(pushed.len());
        pushed.iter().for_each(|element| reply.bulk(element));
        Ok(true)
    }

    /// Logs a pop and a push, which every release and every Redis replica can replay.
    fn log_batch(&self, context: &mut WriteContext<'_>, pushed: &[Vec<u8>], source_len: usize) {
        let (name, other_end): (&[u8], _) = match self.to {
            End::Front => (b"LPUSH", End::Back),
            End::Back => (b"RPUSH", End::Front),
        };
        let mut push = vec![name, self.destination];
        push.extend(pushed.iter().map(Vec::as_slice));
        let count = pushed.len().to_string();
        let pop = |end| [pop_name(end), self.source, count.as_bytes()];
        // A list that was empty in between would lose its TTL.
        if self.source == self.destination && pushed.len() == source_len {
            context.log(&push);
            context.log(&pop(other_end));
        } else {
            context.log(&pop(self.from));
            context.log(&push);
        }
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

fn lmovem(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    if !Move::read(args)?.run_batch(&Batch::read(args)?, context, reply)? {
        reply.null_array();
    }
    Ok(())
}

fn blmovem(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (wanted, timeout_ms) = (Move::read(args)?, parse_timeout(args.next()?)?);
    let (batch, keys) = (Batch::read(args)?, [wanted.source]);
    if keeps_waiting::<ListValue>(context, &keys) || !wanted.run_batch(&batch, context, reply)? {
        wait_or_answer(context, reply, &keys, timeout_ms, OnTimeout::NullArray);
    }
    Ok(())
}
