//! Idempotent producers: IDMP and IDMPAUTO of XADD, XCFGSET and XIDMPRECORD.
//!
//! XADD logs its idempotent id as XIDMPRECORD. XCFGSET has three Holdfast-specific options for use
//! in effects: `IDMP-EXPIRE time` removes expired ids, `IDMP-FORGET producer id` removes one id,
//! and `IDMP-DUPLICATES count` sets the duplicate counter.

use std::ops::RangeInclusive;

use holdfast_formats::rdb::{ProducerState, StreamId};
use holdfast_resp::Reply;
use twox_hash::XxHash3_128;

use super::{counter, ids};
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::context::WriteContext;
use crate::error::{CommandError, StreamError};
use crate::execute::Handler;
use crate::keyspace::{Key, Keyspace, Mode};
use crate::value::Collection;
use crate::values::stream::{COUNTER_MAX, Idempotence, StreamValue, Window};

/// Expired ids are removed once the oldest is overdue by this much, to batch removals into few
/// effects.
const EXPIRY_DELAY_MS: i64 = 1000;

/// How the option of XADD is documented.
pub(super) const ARGUMENT: Argument = Argument::one_of(
    "idmp",
    &[
        Argument::string("pid").token("IDMPAUTO"),
        Argument::block("idmp", &[Argument::string("pid"), Argument::string("iid")]).token("IDMP"),
    ],
)
.optional();

pub(super) const XCFGSET: Command<Handler> =
    Command::write("xcfgset", Group::Stream, expiring!(xcfgset))
        .arity(AtLeast(2))
        .keys(&[KeySpec::CHANGE])
        .fast()
        .doc(
            "8.6.0",
            "O(1)",
            "Sets for how long and in what number a stream remembers idempotent ids.",
            &[
                Argument::key("key"),
                Argument::integer("idmp-duration")
                    .token("IDMP-DURATION")
                    .optional(),
                Argument::integer("idmp-maxsize")
                    .token("IDMP-MAXSIZE")
                    .optional(),
            ],
        );

pub(super) const XIDMPRECORD: Command<Handler> =
    Command::write("xidmprecord", Group::Stream, xidmprecord)
        .arity(Exactly(5))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::CHANGE])
        .fast()
        .doc(
            "8.6.2",
            "O(1)",
            "Records a producer's idempotent id for an entry of a stream.",
            &[
                Argument::key("key"),
                Argument::string("pid"),
                Argument::string("iid"),
                Argument::string("stream-id"),
            ],
        );

/// IDMP or IDMPAUTO.
#[derive(Clone, Copy, Debug)]
pub(super) struct Producer<'a> {
    pub(super) name: &'a [u8],
    /// `None` for IDMPAUTO, which derives the id from the entry's content.
    pub(super) id: Option<&'a [u8]>,
}

impl<'a> Producer<'a> {
    /// Parses IDMP or IDMPAUTO into `place`. Returns whether one was next.
    pub(super) fn read(
        place: &mut Option<Self>,
        args: &mut Args<'a>,
    ) -> Result<bool, CommandError> {
        let (option, name, id) = if args.remaining() > 1 && args.accept("IDMPAUTO") {
            ("IDMPAUTO", args.next()?, None)
        } else if args.remaining() > 2 && args.accept("IDMP") {
            ("IDMP", args.next()?, Some(args.next()?))
        } else {
            return Ok(false);
        };
        let error = match (place.replace(Self { name, id }), name, id) {
            (Some(_), ..) => StreamError::ProducerTwice,
            (_, [], _) => StreamError::EmptyOption(option, "producer"),
            (.., Some([])) => StreamError::EmptyOption(option, "idempotent"),
            _ => return Ok(true),
        };
        Err(error.into())
    }
}

/// The idempotent id of IDMPAUTO. It does not depend on the order of the fields. It is computed as
/// in Redis, so that the ids of an imported stream still match.
pub(crate) fn content_id(fields: &[&[u8]]) -> [u8; 16] {
    let (mut sums, mut xors, mut text) = ([0u64; 2], [0u64; 2], Vec::new());
    for [field, value] in fields.as_chunks().0 {
        text.clear();
        text.extend_from_slice(field);
        text.extend_from_slice(&(field.len() as u64).to_le_bytes());
        text.extend_from_slice(value);
        let hash = XxHash3_128::oneshot(&text).to_le_bytes();
        for ((half, sum), xor) in hash.as_chunks().0.iter().zip(&mut sums).zip(&mut xors) {
            *sum = sum.wrapping_add(u64::from_le_bytes(*half));
            *xor ^= u64::from_le_bytes(*half);
        }
    }
    let (low, high) = (
        sums[0] ^ xors[1].rotate_left(1),
        sums[1] ^ xors[0].rotate_left(1),
    );
    (u128::from(high) << 64 | u128::from(low)).to_le_bytes()
}

/// The window of a stream that has none of its own yet. Replay does not depend on this node's
/// configuration.
fn default_window(keyspace: &Keyspace) -> Window {
    match keyspace.mode() {
        Mode::Execute => keyspace.options.idempotence,
        Mode::Replay => Window::default(),
    }
}

/// The window that applies to a stream.
pub(super) fn window_of(keyspace: &Keyspace, stream: &StreamValue) -> Window {
    let own = stream.idempotence().map(Idempotence::window);
    own.unwrap_or_else(|| default_window(keyspace))
}

/// The stream that the command has found or created.
fn stream<'c>(context: &'c mut WriteContext<'_>, key: Key<'_>) -> &'c mut StreamValue {
    let found = context.get_mut::<StreamValue>(key).ok().flatten();
    found.expect("the caller has looked the stream up")
}

/// Stores the configured window in a stream that has none, unless it is the built-in default.
pub(super) fn adopt_options(context: &mut WriteContext<'_>, key: Key<'_>) {
    let window = default_window(context.keyspace);
    if window != Window::default() && stream(context, key).idempotence().is_none() {
        set_window(context, key, window);
    }
}

fn set_window(context: &mut WriteContext<'_>, key: Key<'_>, window: Window) {
    stream(context, key).idempotence_mut().set_window(window);
    let (duration, size) = (
        window.duration_seconds.to_string(),
        window.ids_max.to_string(),
    );
    let (duration, size) = (duration.as_bytes(), size.as_bytes());
    log_setting(
        context,
        key,
        &[b"IDMP-DURATION", duration, b"IDMP-MAXSIZE", size],
    );
}

fn log_setting(context: &mut WriteContext<'_>, key: Key<'_>, options: &[&[u8]]) {
    context.changed_beside(key);
    context.log(&[&[b"XCFGSET", key.bytes], options].concat());
}

/// The time by which idempotent ids expire. Their age comes from their entries' ids, which have wall
/// time. A step of the wall clock must not end their window early, so it counts only a window later.
pub(super) fn window_time_ms(keyspace: &Keyspace, window: Window) -> i64 {
    let (now, duration_ms) = (keyspace.now(), counter(window.duration_seconds * 1000));
    let start_log_ms = now.clock.log_ms_at(now.wall_ms() - duration_ms);
    let start_wall_ms = keyspace.clock_records.wall_ms_at(start_log_ms);
    now.wall_ms().min(start_wall_ms + duration_ms)
}

/// The entry that an unexpired idempotent id has added.
pub(super) fn find(
    context: &WriteContext<'_>,
    key: Key<'_>,
    (producer, id): (&[u8], &[u8]),
) -> Option<StreamId> {
    let state = peek(context, key)?.idempotence()?;
    state.find(
        producer,
        id,
        window_time_ms(context.keyspace, state.window()),
    )
}

/// The stream at a key. This does not count as an access.
fn peek<'c>(context: &'c WriteContext<'_>, key: Key<'_>) -> Option<&'c StreamValue> {
    let entry = context.keyspace.stored(context.database, key);
    let entry = entry.filter(|entry| !entry.is_expired(context.keyspace.expiry_ms()))?;
    <StreamValue as Collection>::of(entry.value())
}

/// The cutoff time for removing a stream's expired ids, if a removal is due.
pub(crate) fn due_expiry(keyspace: &Keyspace, stream: &StreamValue) -> Option<u64> {
    let state = stream.idempotence()?;
    let now_ms = window_time_ms(keyspace, state.window());
    state.expired_through_ms(now_ms.saturating_sub(EXPIRY_DELAY_MS))?;
    state.expired_through_ms(now_ms)
}

/// Runs a write whose first argument is a stream and, if it succeeds, [`expire_if_due`].
pub(super) fn run_and_expire(
    handler: fn(&mut WriteContext<'_>, &mut Args<'_>, &mut Reply) -> Result<(), CommandError>,
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = args.peek().map(|name| context.key(name));
    handler(context, args, reply)?;
    if let Some(key) = key {
        expire_if_due(context, key);
    }
    Ok(())
}

/// Removes a stream's expired ids and logs that. Only the leader's clock decides when.
pub(super) fn expire_if_due(context: &mut WriteContext<'_>, key: Key<'_>) {
    if context.keyspace.mode() != Mode::Execute || context.keyspace.is_expiry_paused() {
        return;
    }
    let through_ms = peek(context, key).and_then(|stream| due_expiry(context.keyspace, stream));
    if let Some(through_ms) = through_ms {
        expire(context, key, through_ms);
    }
}

fn expire(context: &mut WriteContext<'_>, key: Key<'_>, through_ms: u64) {
    stream(context, key).idempotence_mut().expire(through_ms);
    log_setting(
        context,
        key,
        &[b"IDMP-EXPIRE", through_ms.to_string().as_bytes()],
    );
}

/// Counts a repeated XADD.
pub(super) fn count_duplicate(context: &mut WriteContext<'_>, key: Key<'_>) {
    let count = stream(context, key).idempotence_mut().duplicates_count;
    set_duplicates(context, key, count.saturating_add(1).min(COUNTER_MAX));
}

fn set_duplicates(context: &mut WriteContext<'_>, key: Key<'_>, count: u64) {
    stream(context, key).idempotence_mut().duplicates_count = count;
    log_setting(
        context,
        key,
        &[b"IDMP-DUPLICATES", count.to_string().as_bytes()],
    );
}

/// Records the idempotent id of an entry, in place of an expired one.
pub(super) fn record(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    (producer, id): (&[u8], &[u8]),
    entry: StreamId,
) {
    adopt_options(context, key);
    stream(context, key)
        .idempotence_mut()
        .record(producer, id, entry);
    context.changed_beside(key);
    context.log(&[b"XIDMPRECORD", key.bytes, producer, id, &entry.text()]);
}

fn xidmprecord(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, producer, id) = (context.key(args.next()?), args.next()?, args.next()?);
    let entry = ids::parse(args.next()?, 0)?;
    if producer.is_empty() || id.is_empty() {
        let which = if producer.is_empty() {
            "producer"
        } else {
            "idempotent"
        };
        return Err(StreamError::EmptyArgument(which).into());
    }
    let is_replay = context.keyspace.mode() == Mode::Replay;
    let stream = context.get::<StreamValue>(key)?;
    let stream = stream.ok_or(CommandError::NoSuchKey)?;
    stream.get(entry).ok_or(StreamError::NoSuchEntry)?;
    // Replay skips the conflict check, because the leader's clock decided which ids had expired.
    let state = stream.idempotence().filter(|_| !is_replay);
    let stored = state.and_then(|state| state.stored(producer, id));
    if stored != Some(entry) {
        let is_live =
            context.keyspace.is_expiry_paused() || find(context, key, (producer, id)).is_some();
        if stored.is_some() && is_live {
            return Err(StreamError::RecordedOtherwise.into());
        }
        expire_if_due(context, key);
        record(context, key, (producer, id), entry);
    }
    reply.ok();
    Ok(())
}

/// The options of XCFGSET.
#[derive(Default)]
struct Settings<'a> {
    duration_seconds: Option<u64>,
    ids_max: Option<u64>,
    expired_through_ms: Option<u64>,
    duplicates_count: Option<u64>,
    forgotten: Option<(&'a [u8], &'a [u8])>,
}

impl<'a> Settings<'a> {
    fn read(args: &mut Args<'a>) -> Result<Self, CommandError> {
        if args.is_done() {
            return Err(StreamError::NoSetting.into());
        }
        let mut settings = Self::default();
        while !args.is_done() {
            if args.remaining() > 2 && settings.forgotten.is_none() && args.accept("IDMP-FORGET") {
                settings.forgotten = Some((args.next()?, args.next()?));
                continue;
            }
            let any = 0..=COUNTER_MAX;
            let numbers = [
                (
                    "IDMP-DURATION",
                    &mut settings.duration_seconds,
                    ProducerState::DURATIONS,
                    "seconds",
                ),
                (
                    "IDMP-MAXSIZE",
                    &mut settings.ids_max,
                    ProducerState::SIZES,
                    "entries",
                ),
                (
                    "IDMP-EXPIRE",
                    &mut settings.expired_through_ms,
                    any.clone(),
                    "milliseconds",
                ),
                (
                    "IDMP-DUPLICATES",
                    &mut settings.duplicates_count,
                    any,
                    "entries",
                ),
            ];
            let mut numbers = numbers.into_iter();
            let found = numbers.find(|(name, ..)| args.remaining() > 1 && args.accept(name));
            let (name, place, range, unit) = found.ok_or(CommandError::Syntax)?;
            if place.is_some() {
                return Err(StreamError::SettingTwice(name).into());
            }
            *place = Some(read_within(args, name, &range, unit)?);
        }
        Ok(settings)
    }
}

fn read_within(
    args: &mut Args<'_>,
    name: &'static str,
    range: &RangeInclusive<u64>,
    unit: &'static str,
) -> Result<u64, CommandError> {
    let number = u64::try_from(args.next_i64()?).ok();
    let (min, max) = (*range.start(), *range.end());
    let error = StreamError::SettingRange {
        name,
        min,
        max,
        unit,
    };
    Ok(number
        .filter(|number| range.contains(number))
        .ok_or(error)?)
}

fn xcfgset(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let found = context.get::<StreamValue>(key)?;
    let own = found.ok_or(CommandError::NoSuchKey)?.idempotence();
    let own = own.map(Idempotence::window);
    let settings = Settings::read(args)?;
    let before = own.unwrap_or_else(|| default_window(context.keyspace));
    let window = Window {
        duration_seconds: settings.duration_seconds.unwrap_or(before.duration_seconds),
        ids_max: settings.ids_max.unwrap_or(before.ids_max),
    };
    if own != Some(window) {
        set_window(context, key, window);
    }
    if let Some(through_ms) = settings.expired_through_ms {
        expire(context, key, through_ms);
    }
    if let Some(count) = settings.duplicates_count {
        set_duplicates(context, key, count);
    }
    if let Some((producer, id)) = settings.forgotten {
        stream(context, key).idempotence_mut().forget(producer, id);
        log_setting(context, key, &[b"IDMP-FORGET", producer, id]);
    }
    reply.ok();
    Ok(())
}
