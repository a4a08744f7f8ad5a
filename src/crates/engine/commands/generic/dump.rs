//! DUMP and RESTORE: one value in Redis's serialization format, whole or in [`crate::pieces`].

use holdfast_formats::rdb::{
    self, Compression, DumpWriter, Part, Refused, ReleasedEntry, RestoreError, ValueSink,
};
use holdfast_resp::Reply;

use crate::args::Args;
use crate::clock::{Now, translate_payload};
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Categories, Command, Docs, Flags, Group, KeySpec, Spec};
use crate::commands::json;
use crate::commands::subkeys::MEMBER_TTLS;
use crate::context::{ReadContext, WriteContext};
use crate::error::{AtomicError, CommandError};
use crate::execute::Handler;
use crate::keyspace::{Expiry, Key, Mode};
use crate::notify::NotifyClasses;
use crate::number::{self, DecimalBuffer};
use crate::old_data::{self, STREAM_OF_8_6};
use crate::pieces::{Step, Upload, VERSION_OF_MEMBER_TTLS};
use crate::saved::{self, ValueBuilder};
use crate::value::Value;

pub(super) const DUMP: Command<Handler> = Command::read("dump", Group::Generic, dump)
    .tips(&["nondeterministic_output"])
    .arity(Exactly(2))
    .keys(&[KeySpec::READ])
    .flags(Flags::REPORTS_TIME)
    .doc(
        "2.6.0",
        "O(N) where N is the size of the value",
        "Returns a value in the form that RESTORE takes.",
        &[Argument::key("key")],
    );

pub(super) const RESTORE: Command<Handler> = Command::write("restore", Group::Generic, restore)
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .categories(Categories::DANGEROUS)
    .keys(&[KeySpec::OVERWRITE])
    .logs_arguments()
    .doc(
        "2.6.0",
        "O(N) where N is the size of the value, O(N*log(N)) for sorted sets",
        "Creates a key from a DUMP payload.",
        &[
            Argument::key("key"),
            Argument::integer("ttl"),
            Argument::string("serialized-value"),
            Argument::word("replace", "REPLACE").optional(),
            Argument::word("absttl", "ABSTTL").optional(),
            Argument::integer("seconds").token("IDLETIME").optional(),
            Argument::integer("frequency").token("FREQ").optional(),
        ],
    );

/// RESTORE as nodes of a Redis cluster send it while a slot moves.
pub(super) const RESTORE_ASKING: Command<Handler> = Command {
    spec: Spec {
        name: "restore-asking",
        group: Group::Server,
        flags: RESTORE.spec.flags.with(Flags::ASKING),
        categories: RESTORE.spec.categories.with(Categories::KEYSPACE),
        docs: Docs {
            since: "3.0.0",
            is_of_the_system: true,
            ..RESTORE.spec.docs
        },
        ..RESTORE.spec
    },
    ..RESTORE
};

fn dump(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let now_ms = context.keyspace.expiry_ms();
    match context
        .value(key)
        .filter(|it| !it.ttls().are_all_due(now_ms))
    {
        None => reply.null(),
        Some(value) => {
            let trimmed = value.without_due(now_ms);
            let value = trimmed.as_ref().map_or(value, Value::as_ref);
            let now = context.keyspace.now();
            let shown = now
                .clock
                .differs_at(now.log_ms)
                .then(|| value.with_deadlines(|at| now.clock.shown_deadline(at)))
                .flatten();
            let value = shown.as_ref().map_or(value, Value::as_ref);
            let mut writer = DumpWriter::new(Compression::Lzf);
            let mode = context.keyspace.options.compatibility;
            let format = context.keyspace.options.dump_format;
            let written =
                saved::write_dumped_value_as(mode, format, key.bytes, value, writer.value());
            written.expect("writing to memory does not fail");
            reply.bulk(&writer.finish());
        }
    }
    Ok(())
}

/// The access statistics given by IDLETIME or FREQ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Use {
    Unsaid,
    IdleSeconds(u32),
    Frequency(u8),
}

#[derive(Clone, Copy, Debug)]
struct Options {
    replaces: bool,
    is_absolute: bool,
    usage: Use,
}

impl Options {
    fn read(args: &mut Args<'_>) -> Result<Self, CommandError> {
        let mut options = Self {
            replaces: false,
            is_absolute: false,
            usage: Use::Unsaid,
        };
        while !args.is_done() {
            if args.accept("REPLACE") {
                options.replaces = true;
            } else if args.accept("ABSTTL") {
                options.is_absolute = true;
            } else if !matches!(options.usage, Use::Frequency(_)) && args.accept("IDLETIME") {
                let seconds = args.next_i64()?;
                let seconds = u64::try_from(seconds).map_err(|_| CommandError::InvalidIdleTime)?;
                options.usage = Use::IdleSeconds(u32::try_from(seconds).unwrap_or(u32::MAX));
            } else if !matches!(options.usage, Use::IdleSeconds(_)) && args.accept("FREQ") {
                let frequency = u8::try_from(args.next_i64()?);
                options.usage =
                    Use::Frequency(frequency.map_err(|_| CommandError::InvalidFrequency)?);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }
}

fn restore(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, ttl, payload) = (context.key(args.next()?), args.next()?, args.next()?);
    let now = context.keyspace.now();
    let translated = in_log_time(context, payload);
    let payload = translated.as_deref().unwrap_or(payload);
    let upload = match read_upload(context, args)? {
        Some((upload, Step::End)) => Some(upload),
        Some(step) if args.is_done() => return stage(context, step, payload).map(|()| reply.ok()),
        Some(_) => return Err(CommandError::Syntax),
        None => None,
    };
    let options = Options::read(args)?;
    let is_there = context.exists(key);
    if is_there && !options.replaces {
        return Err(CommandError::BusyKey);
    }
    let ttl = number::parse_i64(ttl).ok_or(CommandError::NotAnInteger)?;
    let deadline = match u64::try_from(ttl) {
        Err(_) => return Err(CommandError::InvalidTtl),
        Ok(0) => None,
        Ok(_) if options.is_absolute => Some(now.clock.stored_deadline(ttl)),
        Ok(_) => Some(now.deadline_in(ttl).unwrap_or(i64::MAX)),
    };
    let (value, is_newer) = match &upload {
        Some(upload) => (context.keyspace.end_upload(upload, payload)?, false),
        None => read_payload(context, payload)?,
    };
    if let Value::Json(document) = &value {
        json::admit(context.keyspace, document)?;
    } else if matches!(&value, Value::Set(set) if set.as_ref().ttls().any()) {
        context.keyspace.require_level_ten(MEMBER_TTLS)?;
    }
    let is_past = deadline.is_some_and(|deadline| deadline <= context.keyspace.expiry_ms());
    if is_past && context.keyspace.mode() == Mode::Execute {
        context.keyspace.count_key_expired_on_write();
        context.keyspace.discard(value);
        if let Some(upload) = &upload {
            context.keyspace.dirty.mark_batch();
            context.log(&upload.command(Step::Drop, b""));
        }
        if is_there {
            context.remove(key);
            context.changed(key, NotifyClasses::GENERIC, "del");
            context.log(&[b"DEL", key.bytes]);
        }
    } else {
        let older_form = is_newer.then(|| older_payload(&value));
        put(context, key, value, deadline, options.usage);
        let (deadline, other_payload) = (
            deadline.unwrap_or(0),
            older_form.as_ref().or(translated.as_ref()),
        );
        if options.is_absolute && deadline == ttl && other_payload.is_none() {
            context.log_as_given();
        } else {
            let mut text = DecimalBuffer::new();
            let mut command = context.given_words().to_vec();
            command[2] = text.format(deadline);
            command[3] = other_payload.map_or(payload, Vec::as_slice);
            if !options.is_absolute {
                command.push(b"ABSTTL");
            }
            context.log(&command);
        }
    }
    reply.ok();
    Ok(())
}

/// The payload with its field TTLs in the log's time, if that differs.
fn in_log_time(context: &WriteContext<'_>, payload: &[u8]) -> Option<Vec<u8>> {
    let Now { log_ms, clock } = context.keyspace.now();
    if !clock.differs_at(log_ms) {
        return None;
    }
    translate_payload(payload, &context.keyspace.encodings, |at| {
        clock.stored_deadline(at)
    })
}

/// Reads `PIECES step id`.
fn read_upload(
    context: &WriteContext<'_>,
    args: &mut Args<'_>,
) -> Result<Option<(Upload, Step)>, CommandError> {
    let found = Upload::of(context.database, context.given_words());
    if found.is_some() {
        let _words = [args.next()?, args.next()?, args.next()?];
    }
    Ok(found)
}

/// Runs a step of an upload that leaves its key as it is.
fn stage(
    context: &mut WriteContext<'_>,
    (upload, step): (Upload, Step),
    piece: &[u8],
) -> Result<(), CommandError> {
    let keyspace = &mut *context.keyspace;
    if rdb::payload_version(piece) == Some(VERSION_OF_MEMBER_TTLS) {
        keyspace.require_level_ten(MEMBER_TTLS)?;
    }
    match step {
        Step::Begin => keyspace.begin_upload(upload, piece)?,
        Step::Add => keyspace.add_piece(upload, piece)?,
        _ if keyspace.has_undo_log() => return Err(AtomicError::Irreversible("PIECES DROP").into()),
        _ => keyspace.drop_upload(&upload),
    }
    keyspace.changes_count += 1;
    if keyspace.mode() == Mode::Execute {
        keyspace.dirty.mark_batch();
    }
    let mut command = context.given_words().to_vec();
    command[3] = piece;
    context.log(&command);
    Ok(())
}

/// Also returns whether the payload must be re-encoded, so that its replay gives the same value.
fn read_payload(context: &WriteContext<'_>, payload: &[u8]) -> Result<(Value, bool), CommandError> {
    let mut builder = ValueBuilder::new(&context.keyspace.encodings);
    if !old_data::restores_stream_state(context.keyspace, payload) {
        builder.drop_stream_state();
    }
    let mut sink = PayloadSink {
        builder,
        absent: None,
        string_bytes_max: match context.keyspace.mode() == Mode::Replay {
            true => u64::MAX,
            false => context.keyspace.string_bytes_max,
        },
        is_newer: !matches!(rdb::payload_version(payload), Some(..=13 | 80))
            || is_new_type(payload),
    };
    let restored = rdb::restore(payload, &mut sink);
    restored.map_err(|error| match (error, sink.absent) {
        (RestoreError::VersionOrChecksum, _) => CommandError::DumpTrailer,
        (RestoreError::BadData(_), Some(what)) => CommandError::DumpUnsupported(what),
        (RestoreError::BadData(_), None) => CommandError::DumpData,
    })?;
    let value = sink.builder.finish().ok_or(CommandError::DumpData)?;
    Ok((value, sink.is_newer))
}

/// Builds a value from a payload, and records the name of any unsupported feature.
struct PayloadSink<'e> {
    builder: ValueBuilder<'e>,
    absent: Option<&'static str>,
    /// A few bytes of a Roaring bitmap can stand for a string of any length.
    string_bytes_max: u64,
    is_newer: bool,
}

impl ValueSink for PayloadSink<'_> {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        self.absent = match &part {
            Part::Module { id, payload }
                if *id == rdb::BITMAP_ID
                    && rdb::bitmap_bytes(payload) > Some(self.string_bytes_max) =>
            {
                Some("a Roaring bitmap that is longer than proto-max-bulk-len")
            }
            Part::Module { id, .. } => saved::absent_module(*id),
            _ => None,
        };
        match self.absent {
            Some(what) => Err(Refused(what)),
            None => self.builder.part(part),
        }
    }

    fn short_back_length(&mut self) {
        self.is_newer = true;
    }

    fn released(&mut self, entries: &[ReleasedEntry]) -> bool {
        self.builder.released(entries)
    }
}

/// Re-encodes the value for the log, in the oldest form that holds it.
fn older_payload(value: &Value) -> Vec<u8> {
    let mut writer = DumpWriter::new(Compression::Lzf);
    let written = saved::write_value(value.as_ref(), writer.value());
    written.expect("writing to memory does not fail");
    writer.finish()
}

/// Whether a payload starts with a type code from Redis 8.6 on, or with key metadata that may
/// precede one. Readers do not tie type codes to the version in the trailer.
fn is_new_type(payload: &[u8]) -> bool {
    matches!(payload.first(), Some(STREAM_OF_8_6..))
}

fn put(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    value: Value,
    deadline: Option<i64>,
    usage: Use,
) {
    let old_type = context.type_before_overwrite(key);
    context.put_anew(key, value, deadline.map_or(Expiry::Never, Expiry::At));
    // Under an LRM policy this resets the idle time, so IDLETIME is applied after it.
    context.changed(key, NotifyClasses::GENERIC, "restore");
    context.notify_overwritten(key, old_type);
    let clock = &context.keyspace.access;
    let access = match usage {
        Use::IdleSeconds(seconds) if !clock.policy.counts_uses() => Some(clock.idle_since(seconds)),
        Use::Frequency(counter) if clock.policy.counts_uses() => Some(clock.with_counter(counter)),
        _ => None,
    };
    if let Some(access) = access {
        context.set_access(key, access);
    }
}
