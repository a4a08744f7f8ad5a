//! XREAD and XREADGROUP: read from several streams, optionally blocking until entries arrive.
//!
//! As in Redis 7.0, a woken command reads only the stream that woke it. In mode 8, or with CLAIM,
//! it rereads all of its streams.

use std::collections::BTreeSet;

use holdfast_formats::rdb::StreamId;
use holdfast_resp::{Protocol, Reply};

use super::delivery::{From, Reader, Room};
use super::effects::PendingBudget;
use super::{idempotence, ids, no_key_or_group, write_entry};
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, Group, KeyAccess, KeySpec};
use crate::commands::output_budget::Repeats;
use crate::commands::waiting::keeps_waiting;
use crate::context::{Block, OnTimeout, WriteContext};
use crate::error::{CommandError, StreamError};
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::values::direction::Direction;
use crate::values::stream::StreamValue;

const COUNT: Argument = Argument::integer("count").token("COUNT").optional();
const MAXCOUNT: Argument = Argument::integer("maxcount").token("MAXCOUNT").optional();
const MAXSIZE: Argument = Argument::integer("maxsize").token("MAXSIZE").optional();
const BLOCK: Argument = Argument::integer("milliseconds").token("BLOCK").optional();
const STREAMS: Argument = Argument::block(
    "streams",
    &[
        Argument::key("key").multiple(),
        Argument::string("id").multiple(),
    ],
)
.token("STREAMS");

// XREAD changes nothing, but needs a write context in order to block.
pub(super) const XREAD: Command<Handler> =
    Command::new("xread", Group::Stream, Handler::Write(xread))
        .arity(AtLeast(4))
        .flags(Flags::READONLY.with(Flags::BLOCKING))
        .keys(&[KeySpec::READ.after("STREAMS", 1).share(2)])
        .key_finder(stream_keys)
        .doc(
            "5.0.0",
            "O(M) with M entries returned",
            "Returns entries of streams after ids, or blocks until there are any.",
            &[COUNT, MAXCOUNT, MAXSIZE, BLOCK, STREAMS],
        );

pub(super) const XREADGROUP: Command<Handler> =
    Command::write("xreadgroup", Group::Stream, xreadgroup)
        .arity(AtLeast(7))
        .flags(Flags::BLOCKING)
        .keys(&[KeySpec::READ.after("STREAMS", 4).share(2)])
        .key_finder(stream_keys)
        .flags(Flags::ALLOW_CHANGE_STREAM.with(Flags::ALLOW_JOURNAL))
        .doc(
            "5.0.0",
            "O(M) with M entries returned",
            "Returns entries of streams for a consumer of a group, or blocks until there are any.",
            &[
                Argument::block(
                    "group_consumer",
                    &[Argument::string("group"), Argument::string("consumer")],
                )
                .token("GROUP"),
                COUNT,
                MAXCOUNT,
                MAXSIZE,
                BLOCK,
                Argument::integer("min-idle-time").token("CLAIM").optional(),
                Argument::word("noack", "NOACK").optional(),
                STREAMS,
            ],
        );

/// The arguments that XREAD and XREADGROUP share.
struct Wanted<'a> {
    count: usize,
    /// MAXCOUNT and MAXSIZE.
    total_count: usize,
    total_bytes: usize,
    /// The BLOCK timeout in milliseconds. `Some(None)` blocks indefinitely.
    wait: Option<Option<u64>>,
    keys: &'a [&'a [u8]],
    after: &'a [&'a [u8]],
    /// A woken command reads only the stream that woke it.
    reads_one_after_wait: bool,
}

fn read<'a>(
    args: &mut Args<'a>,
    context: &WriteContext<'_>,
    is_of_group: bool,
) -> Result<(Wanted<'a>, Option<Reader<'a>>), CommandError> {
    let is_eight = context.keyspace.options.compatibility.is_eight();
    let mut wanted = Wanted {
        count: usize::MAX,
        total_count: usize::MAX,
        total_bytes: usize::MAX,
        wait: None,
        keys: &[],
        after: &[],
        reads_one_after_wait: !is_eight,
    };
    let (mut names, mut no_ack, mut claim_idle_ms) = (None, false, None);
    let only_of_group = |word| (!is_of_group).then_some(CommandError::OnlyWithGroup(word));
    while wanted.keys.is_empty() {
        let has_value = args.remaining() > 1;
        if has_value && args.accept("BLOCK") {
            if context.caller.in_script && !is_eight {
                let name = String::from_utf8_lossy(args.name()).into();
                return Err(CommandError::WaitInScript(name));
            }
            wanted.wait = Some(read_timeout(args.next()?)?);
        } else if has_value && args.accept("CLAIM") {
            only_of_group("CLAIM").map_or(Ok(()), Err)?;
            claim_idle_ms = Some(read_idle_time(args.next()?)?);
            wanted.reads_one_after_wait = false;
        } else if has_value && args.accept("COUNT") {
            let count = usize::try_from(args.next_i64()?).unwrap_or(0);
            wanted.count = if count == 0 { usize::MAX } else { count };
        } else if has_value && args.accept("MAXCOUNT") {
            wanted.total_count = read_limit(args, "MAXCOUNT")?;
        } else if has_value && args.accept("MAXSIZE") {
            wanted.total_bytes = read_limit(args, "MAXSIZE")?;
        } else if has_value && args.accept("STREAMS") {
            let count = args.remaining();
            if !count.is_multiple_of(2) {
                return Err(match (is_eight, is_of_group) {
                    (false, _) => CommandError::StreamsUnbalanced,
                    (true, false) => StreamError::Unbalanced("xread", "ID, '+', or '$'").into(),
                    (true, true) => StreamError::Unbalanced("xreadgroup", "ID or '>'").into(),
                });
            }
            wanted.keys = args.take(count / 2)?;
            wanted.after = args.take_rest();
        } else if args.remaining() > 2 && args.accept("GROUP") {
            only_of_group("GROUP").map_or(Ok(()), Err)?;
            names = Some((args.next()?, args.next()?));
        } else if args.accept("NOACK") {
            only_of_group("NOACK").map_or(Ok(()), Err)?;
            no_ack = true;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if is_of_group && names.is_none() {
        return Err(CommandError::GroupMissing);
    }
    if wanted.count != usize::MAX && wanted.total_count < wanted.count {
        return Err(StreamError::MaxcountBelowCount.into());
    }
    let reader = names.map(|(group, consumer)| Reader {
        group,
        consumer,
        no_ack,
        claim_idle_ms,
        count_max: wanted.count.min(wanted.total_count),
    });
    Ok((wanted, reader))
}

/// The first half of the words after STREAMS. Values of other options are skipped, because a group
/// or a consumer may be called "streams".
fn stream_keys(words: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let mut at = 1;
    while let Some(word) = words.get(at) {
        at += match word.to_ascii_lowercase().as_slice() {
            b"streams" => break,
            b"group" => 3,
            b"count" | b"maxcount" | b"maxsize" | b"block" | b"claim" => 2,
            _ => 1,
        };
    }
    let first = at + 1;
    let keys = first..first + words.len().saturating_sub(first) / 2;
    keys.map(|at| (at, KeySpec::READ.access)).collect()
}

fn read_limit(args: &mut Args<'_>, option: &'static str) -> Result<usize, CommandError> {
    let limit = usize::try_from(args.next_i64()?).ok().filter(|&it| it > 0);
    Ok(limit.ok_or(StreamError::LimitNotPositive(option))?)
}

fn read_idle_time(text: &[u8]) -> Result<i64, StreamError> {
    let ms = crate::number::parse_i64(text).ok_or(StreamError::ClaimTimeNotAnInteger)?;
    (ms >= 0)
        .then_some(ms)
        .ok_or(StreamError::ClaimTimeNegative)
}

fn read_timeout(text: &[u8]) -> Result<Option<u64>, CommandError> {
    let ms = crate::number::parse_i64(text).ok_or(CommandError::TimeoutNotAnInteger)?;
    let ms = u64::try_from(ms).map_err(|_| CommandError::NegativeTimeout)?;
    Ok((ms > 0).then_some(ms))
}

impl<'a> Wanted<'a> {
    /// The streams to read, each with its id argument: all of them, or the one that woke the
    /// command.
    fn streams(&self, context: &WriteContext<'_>) -> Vec<(Key<'a>, &'a [u8])> {
        let (skipped, taken) = if context.caller.has_waited && self.reads_one_after_wait {
            (context.caller.woken_by, 1)
        } else {
            (0, usize::MAX)
        };
        let both = self.keys.iter().zip(self.after).skip(skipped).take(taken);
        both.map(|(key, after)| (context.key(key), *after))
            .collect()
    }

    /// Blocks, or replies with null, after an empty read. The blocked command has `$` and `+`
    /// replaced by `last_ids`.
    fn wait(&self, context: &mut WriteContext<'_>, reply: &mut Reply, last_ids: &[StreamId]) {
        let Some(timeout_ms) = self.wait.filter(|_| context.caller.may_block) else {
            reply.null_array();
            return;
        };
        let given = context.given().all();
        let mut command: Vec<Box<[u8]>> = given.iter().map(|&word| word.into()).collect();
        let first_id = command.len() - self.after.len();
        for (word, id) in command.iter_mut().skip(first_id).zip(last_ids) {
            if matches!(&**word, b"$" | b"+") {
                *word = id.text().into_boxed_slice();
            }
        }
        context.block(Block {
            command: Some(command),
            keys: self.keys.iter().map(|&key| key.into()).collect(),
            timeout_ms,
            on_timeout: OnTimeout::NullArray,
        });
    }
}

/// Wraps the streams that `body` writes and counts. Returns false and writes nothing if there are
/// none.
fn write_streams(reply: &mut Reply, body: impl FnOnce(&mut Reply) -> usize) -> bool {
    let before = reply.len();
    let count = match reply.protocol() {
        Protocol::Resp2 => reply.array_of(body),
        Protocol::Resp3 => reply.map_of(body),
    };
    if count == 0 {
        reply.truncate(before);
    }
    count > 0
}

/// Writes the key of a stream, whose entries follow.
pub(super) fn write_key(reply: &mut Reply, key: Key<'_>) {
    if reply.protocol() == Protocol::Resp2 {
        reply.array(2);
    }
    reply.bulk(key.bytes);
}

fn xread(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (wanted, _) = read(args, context, false)?;
    if keeps_waiting::<StreamValue>(context, wanted.keys) {
        wanted.wait(context, reply, &[]);
        return Ok(());
    }
    let mut streams = Vec::new();
    for (key, after) in wanted.streams(context) {
        let found = context.looking().get::<StreamValue>(key)?;
        let found = found.map(|stream| (stream.last_id(), before_last(stream)));
        let (last_id, before_last) = found.unwrap_or((StreamId::MIN, StreamId::MIN));
        let after = match after {
            b"$" => last_id,
            b"+" => before_last,
            b">" => return Err(CommandError::NewIdWithoutGroup),
            text => ids::parse(text, 0)?,
        };
        streams.push((key, after, last_id));
    }
    let room = &mut Room::new(wanted.total_count, wanted.total_bytes, reply);
    let (mut repeats, mut fits) = (Repeats::among(context.keyspace, wanted.keys), Ok(()));
    let found_any = write_streams(reply, |reply| {
        let written = streams.iter().map_while(|&(key, after, _)| {
            let before = reply.len();
            let has_entries = !room.is_full(reply)
                && write_after(context, key, after, (wanted.count, room), reply);
            fits = repeats.note(&key.bytes, reply.len() - before);
            fits.is_ok().then_some(usize::from(has_entries))
        });
        written.sum()
    });
    fits?;
    if !found_any {
        let last_ids: Vec<StreamId> = streams.iter().map(|&(_, _, last_id)| last_id).collect();
        wanted.wait(context, reply, &last_ids);
    }
    Ok(())
}

/// Resolves `+` to the id just before the last entry. On an empty stream, `+` acts like `$`.
fn before_last(stream: &StreamValue) -> StreamId {
    let last = stream.last().and_then(|last| last.id.previous());
    last.unwrap_or_else(|| stream.last_id())
}

/// Writes a stream with its entries after an id. Returns whether there are any.
fn write_after(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    after: StreamId,
    (count_max, room): (usize, &mut Room),
    reply: &mut Reply,
) -> bool {
    // The caller has already refused keys of other types.
    let Ok(Some(stream)) = context.looking().get::<StreamValue>(key) else {
        return false;
    };
    let has_more = stream.last().is_some_and(|last| last.id > after);
    let Some(first) = after.next().filter(|_| has_more) else {
        return false;
    };
    write_key(reply, key);
    let entries = stream.range(first, StreamId::MAX, Direction::Forward);
    // One stream can be named thousands of times. A reply that has overflowed is discarded anyway.
    let entries = entries.take(if reply.has_overflowed() { 0 } else { count_max });
    reply.array_of(|reply| room.fill(reply, entries, |reply, entry| write_entry(reply, &entry)));
    true
}

fn xreadgroup(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (wanted, reader) = read(args, context, true)?;
    let mut reader = reader.ok_or(CommandError::GroupMissing)?;
    let mut streams = Vec::new();
    for (key, after) in wanted.streams(context) {
        check_group(context, key, reader.group)?;
        let from = match after {
            b"$" => return Err(CommandError::LastIdWithGroup("$")),
            b"+" => return Err(CommandError::LastIdWithGroup("+")),
            b">" => From::New,
            text => match ids::parse(text, 0)? {
                StreamId::MAX => From::New,
                id => From::Id(id),
            },
        };
        streams.push((key, from));
    }
    let mut repeats = Repeats::among(context.keyspace, wanted.keys);
    let mut named = BTreeSet::new();
    for (key, _) in &streams {
        context.check_not_rewound(key.bytes, reader.group)?;
        // A delivery cannot be taken back, so a stream that is named again counts with its whole size.
        if streams.len() > 1
            && !named.insert(key.bytes)
            && let Some(stream) = context.looking().get::<StreamValue>(*key)?
        {
            repeats.note(&key.bytes, stream.allocated_bytes())?;
        }
    }
    if let Some(budget) = PendingBudget::of(context.caller, reply) {
        reader.check_effects(context, budget, &streams)?;
    }
    let room = &mut Room::new(wanted.total_count, wanted.total_bytes, reply);
    let found_any = write_streams(reply, |reply| {
        let written = streams.iter().filter(|&&(key, from)| match from {
            _ if room.is_full(reply) => false,
            From::New => reader.deliver(context, key, room, reply),
            From::Id(after) => {
                // As in Redis, this also ends CLAIM for the streams that follow.
                reader.claim_idle_ms = None;
                reader.deliver_again(context, key, after, room, reply)
            }
        });
        written.count()
    });
    for &(key, _) in &streams {
        idempotence::expire_if_due(context, key);
    }
    if found_any {
        return Ok(());
    }
    if wanted.wait.is_some() && context.caller.may_block {
        for &(key, _) in &streams {
            reader.wake_when_claimable(context, key);
        }
    }
    wanted.wait(context, reply, &[]);
    Ok(())
}

/// Checks that the group exists. In mode 7, a woken command gets different errors.
fn check_group(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    group: &[u8],
) -> Result<(), CommandError> {
    let has_waited =
        context.caller.has_waited && !context.keyspace.options.compatibility.is_eight();
    let found = match context.looking().get::<StreamValue>(key) {
        Ok(None) | Err(CommandError::WrongType) if has_waited => {
            return Err(CommandError::AwaitedStreamGone);
        }
        found => found?,
    };
    if found.is_some_and(|stream| stream.group(group).is_some()) {
        return Ok(());
    }
    Err(if has_waited {
        CommandError::AwaitedGroupGone
    } else {
        no_key_or_group(key.bytes, group, " in XREADGROUP with GROUP option")
    })
}
