//! XADD and XTRIM.

use std::borrow::Cow;

use holdfast_formats::DecimalBuffer;
use holdfast_formats::rdb::StreamId;
use holdfast_resp::Reply;
use smallvec::SmallVec;

use super::idempotence::{self, Producer};
use super::ids::{self, AddedId};
use super::trimming::{self, TrimOptions, Trimming};
use super::{counter, references};
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::context::WriteContext;
use crate::error::{CommandError, StreamError};
use crate::execute::Handler;
use crate::keyspace::{Key, Part};
use crate::ledger::volumes;
use crate::notify::NotifyClasses;
use crate::values::encodings::Encodings;
use crate::values::stream::StreamValue;

pub(super) const XADD: Command<Handler> = Command::write("xadd", Group::Stream, expiring!(xadd))
    .tips(&["nondeterministic_output"])
    .arity(AtLeast(5))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::CHANGE])
    .fast()
    .accumulates()
    .doc(
        "5.0.0",
        "O(1), O(N) with N entries trimmed",
        "Adds an entry at the end of a stream.",
        &[
            Argument::key("key"),
            Argument::word("nomkstream", "NOMKSTREAM").optional(),
            references::ARGUMENT,
            idempotence::ARGUMENT,
            Argument::block("trim", trimming::ARGUMENTS).optional(),
            Argument::one_of(
                "id_or_auto",
                &[Argument::word("auto_id", "*"), Argument::string("id")],
            ),
            Argument::block(
                "field_value",
                &[Argument::string("field"), Argument::string("value")],
            )
            .multiple(),
        ],
    );

pub(super) const XTRIM: Command<Handler> = Command::write("xtrim", Group::Stream, expiring!(xtrim))
    .tips(&["nondeterministic_output"])
    .arity(AtLeast(4))
    .keys(&[KeySpec::DELETE])
    .flags(Flags::ALLOW_CHANGE_STREAM)
    .doc(
        "5.0.0",
        "O(N) with N entries trimmed",
        "Trims the oldest entries of a stream.",
        &[
            Argument::key("key"),
            Argument::block("trim", trimming::ARGUMENTS_OF_XTRIM),
        ],
    );

/// The id of the entry that XADD adds to a stream with this last id.
fn added_id(wanted: AddedId, last: StreamId, now_ms: i64) -> Result<StreamId, CommandError> {
    if last == StreamId::MAX {
        return Err(CommandError::StreamExhausted);
    }
    let id = match wanted {
        AddedId::Made => {
            return StreamValue::next_id(last, now_ms).ok_or(CommandError::StreamExhausted);
        }
        AddedId::Given(id) => id,
        AddedId::In(ms) if ms == last.ms => StreamId {
            ms,
            sequence: last
                .sequence
                .checked_add(1)
                .ok_or(CommandError::AddedIdTooSmall)?,
        },
        AddedId::In(ms) => StreamId { ms, sequence: 0 },
    };
    (id > last)
        .then_some(id)
        .ok_or(CommandError::AddedIdTooSmall)
}

/// The arguments of XADD after the key.
struct Addition<'a> {
    may_create: bool,
    producer: Option<Producer<'a>>,
    trimming: Option<Trimming>,
    id: AddedId,
    fields: &'a [&'a [u8]],
}

impl<'a> Addition<'a> {
    fn read(args: &mut Args<'a>, encodings: &Encodings) -> Result<Self, CommandError> {
        let wrong_arity = || CommandError::WrongArity("xadd".into());
        let (mut options, mut may_create, mut producer) = (TrimOptions::default(), true, None);
        while args.peek() != Some(b"*") {
            if args.accept("NOMKSTREAM") {
                may_create = false;
            } else if !options.read_next(args)? && !Producer::read(&mut producer, args)? {
                break;
            }
        }
        let id = args.peek().map(AddedId::parse).transpose()?;
        if producer.is_some() && id.is_some_and(|id| id != AddedId::Made) {
            return Err(StreamError::ProducerWithId.into());
        }
        let trimming = options.finish(encodings)?;
        if trimming.is_none() && options.has_limit() {
            return Err(CommandError::TrimLimitExact);
        }
        let id = id.ok_or_else(wrong_arity)?;
        args.next()?;
        let fields = args.take_rest();
        if fields.len() < 2 || !fields.len().is_multiple_of(2) {
            return Err(wrong_arity());
        }
        if id == AddedId::Given(StreamId::MIN) {
            return Err(CommandError::AddedIdZero);
        }
        Ok(Self {
            may_create,
            producer,
            trimming,
            id,
            fields,
        })
    }

    /// The producer and its idempotent id.
    fn idempotent_id(&self) -> Option<(&'a [u8], Cow<'a, [u8]>)> {
        let Producer { name, id } = self.producer?;
        let of_content = || Cow::Owned(idempotence::content_id(self.fields).to_vec());
        Some((name, id.map_or_else(of_content, Cow::Borrowed)))
    }
}

fn xadd(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (encodings, now_ms) = (context.encodings(), context.keyspace.now().wall_ms());
    let key = context.key(args.next()?);
    let addition = Addition::read(args, &encodings)?;
    let idempotent_id = addition.idempotent_id();
    let found = context.get::<StreamValue>(key)?;
    let (is_new, last) = (found.is_none(), found.map(StreamValue::last_id));
    if is_new && !addition.may_create {
        reply.null();
        return Ok(());
    }
    if let Some((producer, id)) = &idempotent_id
        && let Some(earlier) = idempotence::find(context, key, (producer, id))
    {
        idempotence::count_duplicate(context, key);
        ids::write(reply, earlier);
        return Ok(());
    }
    let id = added_id(addition.id, last.unwrap_or(StreamId::MIN), now_ms)?;
    if !StreamValue::can_hold(addition.fields) {
        return Err(CommandError::StreamElementsTooLarge);
    }
    let part = match addition.trimming {
        None => Part::StreamEnd,
        Some(_) => Part::All,
    };
    let stream = context.part_or_create::<StreamValue>(key, part)?;
    stream.append(id, addition.fields, &encodings);
    let trimming = addition.trimming.map(|it| it.apply(stream));
    let mut trimmed = trimming.unwrap_or_default();
    context.changed(key, NotifyClasses::STREAM, "xadd");
    if trimmed.count() > 0 {
        context.notify(key, NotifyClasses::STREAM, "xtrim");
    }
    // XIDMPRECORD needs its entry, which the trim may remove, so the trim is logged after it.
    let length = idempotent_id.is_none().then(|| trimmed.take_front());
    log(context, key, id, length.flatten(), addition.fields);
    if is_new {
        idempotence::adopt_options(context, key);
    }
    if let Some((producer, idempotent_id)) = &idempotent_id {
        idempotence::record(context, key, (producer, idempotent_id), id);
    }
    trimmed.log(context, key);
    ids::write(reply, id);
    Ok(())
}

/// Logs XADD with the resolved id, and with the remaining length if the stream was trimmed.
fn log(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    id: StreamId,
    length: Option<u64>,
    fields: &[&[u8]],
) {
    let (id, mut text) = (id.text(), DecimalBuffer::new());
    let mut command: SmallVec<&[u8], 16> = SmallVec::from([b"XADD", key.bytes]);
    if let Some(length) = length {
        command.extend_from_slice_copy(&[b"MAXLEN", b"=", text.format(counter(length))]);
    }
    command.push(&id);
    command.extend_from_slice_copy(fields);
    context.log(&command);
}

fn xtrim(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let mut options = TrimOptions::default();
    while !args.is_done() {
        if !options.read_next(args)? {
            return Err(CommandError::Syntax);
        }
    }
    let trimming = options.finish(&context.encodings())?;
    let trimming = trimming.ok_or(CommandError::TrimMissing)?;
    let is_held = trimming.heeds_groups() && context.awaits_group(key.bytes);
    // A journal with volumes keeps all that they lack. Only a copy of a ledger has other entries.
    let closed = volumes::closed_through(context.keyspace, context.database, key.bytes);
    let may_trim =
        |it: &&mut StreamValue| !is_held && closed.is_none_or(|last| it.first_id() <= last);
    let found = context.get_mut::<StreamValue>(key)?.filter(may_trim);
    let trimmed = found.map(|stream| trimming.apply(stream));
    let trimmed = trimmed.unwrap_or_default();
    reply.integer(counter(trimmed.count()));
    if trimmed.count() > 0 {
        context.changed(key, NotifyClasses::STREAM, "xtrim");
        trimmed.log(context, key);
    }
    Ok(())
}
