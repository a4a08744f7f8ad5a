//! XGROUP: manages consumer groups and their consumers.

use holdfast_formats::rdb::StreamId;
use holdfast_resp::Reply;

use super::effects::{Clock, Place};
use super::{count, counter, idempotence, ids};
use crate::args::Args;
use crate::changes::GroupEvent;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Flags, Group as CommandGroup, KeySpec};
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Mode;
use crate::notify::NotifyClasses;
use crate::number::DecimalBuffer;
use crate::value::Value;
use crate::values::stream::{Group, StreamValue};

const KEY: Argument = Argument::key("key");
const GROUP: Argument = Argument::string("groupname");
const CONSUMER: Argument = Argument::string("consumername");
const ID: Argument = Argument::one_of(
    "id",
    &[Argument::string("id"), Argument::word("new_id", "$")],
);
const ENTRIES_READ: Argument = Argument::integer("entries_read")
    .token("ENTRIESREAD")
    .optional();

pub(super) const XGROUP: Command<Handler> = Command::container("xgroup", CommandGroup::Stream)
    .doc(
        "5.0.0",
        "Depends on the subcommand.",
        "Manages consumer groups of streams.",
        &[],
    )
    .subcommands(&[CREATE, SETID, DESTROY, CREATECONSUMER, DELCONSUMER, HELP]);

const CREATE: Command<Handler> = Command::write("create", CommandGroup::Stream, expiring!(create))
    .arity(AtLeast(5))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::INSERT.index(2)])
    .flags(Flags::ALLOW_CHANGE_STREAM.with(Flags::ALLOW_JOURNAL))
    .doc(
        "5.0.0",
        "O(1)",
        "Creates a consumer group.",
        &[
            KEY,
            GROUP,
            ID,
            Argument::word("mkstream", "MKSTREAM").optional(),
            ENTRIES_READ,
        ],
    );

const SETID: Command<Handler> = Command::write("setid", CommandGroup::Stream, expiring!(setid))
    .arity(AtLeast(5))
    .keys(&[KeySpec::CHANGE.index(2)])
    .flags(Flags::ALLOW_CHANGE_STREAM.with(Flags::ALLOW_JOURNAL))
    .doc(
        "5.0.0",
        "O(1)",
        "Sets the last id that a consumer group has delivered.",
        &[KEY, GROUP, ID, ENTRIES_READ],
    );

const DESTROY: Command<Handler> =
    Command::write("destroy", CommandGroup::Stream, expiring!(destroy))
        .arity(Exactly(4))
        .keys(&[KeySpec::DELETE.index(2)])
        .flags(Flags::ALLOW_CHANGE_STREAM.with(Flags::ALLOW_JOURNAL))
        .doc(
            "5.0.0",
            "O(N) with N entries pending",
            "Removes a consumer group.",
            &[KEY, GROUP],
        );

const CREATECONSUMER: Command<Handler> = Command::write(
    "createconsumer",
    CommandGroup::Stream,
    expiring!(createconsumer),
)
.arity(Exactly(5))
.flags(Flags::DENY_OOM)
.keys(&[KeySpec::INSERT.index(2)])
.flags(Flags::ALLOW_CHANGE_STREAM.with(Flags::ALLOW_JOURNAL))
.doc(
    "6.2.0",
    "O(1)",
    "Creates a consumer in a group.",
    &[KEY, GROUP, CONSUMER],
);

const DELCONSUMER: Command<Handler> =
    Command::write("delconsumer", CommandGroup::Stream, expiring!(delconsumer))
        .arity(Exactly(5))
        .keys(&[KeySpec::DELETE.index(2)])
        .flags(Flags::ALLOW_CHANGE_STREAM.with(Flags::ALLOW_JOURNAL))
        .doc(
            "5.0.0",
            "O(N) with N entries pending",
            "Removes a consumer from a group, with its pending entries.",
            &[KEY, GROUP, CONSUMER],
        );

const HELP: Command<Handler> = Command::new("help", CommandGroup::Stream, Handler::Read(help))
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE))
    .doc("5.0.0", "O(1)", "Lists the subcommands.", &[]);

/// The arguments of CREATE and SETID.
struct Options<'a> {
    place: Place<'a>,
    id: &'a [u8],
    may_create_stream: bool,
    entries_read: Option<u64>,
    /// `entries_read` is lower than the client's value.
    is_capped: bool,
}

impl<'a> Options<'a> {
    fn read(
        context: &WriteContext<'_>,
        args: &mut Args<'a>,
        creates: bool,
    ) -> Result<Self, CommandError> {
        let mut options = Self {
            place: read_place(context, args)?,
            id: args.next()?,
            may_create_stream: false,
            entries_read: None,
            is_capped: false,
        };
        while !args.is_done() {
            if creates && args.accept("MKSTREAM") {
                options.may_create_stream = true;
            } else if args.remaining() > 1 && args.accept("ENTRIESREAD") {
                options.entries_read = match args.next_i64()? {
                    -1 => None,
                    read => {
                        Some(u64::try_from(read).map_err(|_| CommandError::EntriesReadNegative)?)
                    }
                };
            } else {
                return Err(args.wrong_arguments("XGROUP"));
            }
        }
        Ok(options)
    }

    /// Lowers ENTRIESREAD to the number of entries ever added. Replay takes the logged value as it
    /// is: logs of version 0.1.0 hold uncapped values, and the digests in them cover the counter.
    fn cap_entries_read(&mut self, mode: Mode, entries_added: u64) {
        if mode == Mode::Execute && self.entries_read > Some(entries_added) {
            self.entries_read = Some(entries_added);
            self.is_capped = true;
        }
    }

    /// Logs the command with the counter that was stored.
    fn log(&self, context: &mut WriteContext<'_>, subcommand: &[u8]) {
        let Some(read) = self.entries_read.filter(|_| self.is_capped) else {
            return context.log_as_given();
        };
        let mut text = DecimalBuffer::new();
        let Place { key, group } = self.place;
        let mut command: Vec<&[u8]> = vec![b"XGROUP", subcommand, key.bytes, group, self.id];
        if self.may_create_stream {
            command.push(b"MKSTREAM");
        }
        command.extend_from_slice(&[b"ENTRIESREAD", text.format(counter(read))]);
        context.log(&command);
    }
}

fn read_place<'a>(
    context: &WriteContext<'_>,
    args: &mut Args<'a>,
) -> Result<Place<'a>, CommandError> {
    Ok(Place {
        key: context.key(args.next()?),
        group: args.next()?,
    })
}

/// Looks up the stream, which must exist.
fn stream<'c>(
    context: &'c mut WriteContext<'_>,
    place: Place<'_>,
) -> Result<&'c mut StreamValue, CommandError> {
    let found = context.get_mut::<StreamValue>(place.key)?;
    found.ok_or(CommandError::GroupNeedsKey)
}

/// Looks up the group, which must exist.
fn group<'c>(
    context: &'c mut WriteContext<'_>,
    place: Place<'_>,
) -> Result<&'c mut Group, CommandError> {
    let found = stream(context, place)?.group_mut(place.group);
    found.ok_or_else(|| no_group(place.key.bytes, place.group))
}

pub(super) fn no_group(key: &[u8], group: &[u8]) -> CommandError {
    CommandError::NoGroup {
        key: String::from_utf8_lossy(key).into(),
        group: String::from_utf8_lossy(group).into(),
    }
}

/// Announces a change of a group, and logs the command as given.
fn changed(context: &mut WriteContext<'_>, place: Place<'_>, event: &'static str) {
    announce(context, place, event);
    context.log_as_given();
}

/// Marks the key dirty and notifies subscribers.
fn announce(context: &mut WriteContext<'_>, place: Place<'_>, event: &'static str) {
    context.changed_beside(place.key);
    context.notify(place.key, NotifyClasses::STREAM, event);
}

fn create(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let mut options = Options::read(context, args, true)?;
    let place = options.place;
    let found = context.get::<StreamValue>(place.key)?;
    let is_new = found.is_none();
    if is_new && !options.may_create_stream {
        return Err(CommandError::GroupNeedsKey);
    }
    let last_id = match options.id {
        b"$" => found.map_or(StreamId::MIN, StreamValue::last_id),
        text => ids::parse(text, 0)?,
    };
    if found.is_some_and(|stream| stream.group(place.group).is_some()) {
        return Err(CommandError::GroupExists);
    }
    let entries_added = found.map_or(0, StreamValue::entries_added);
    options.cap_entries_read(context.keyspace.mode(), entries_added);
    let stream = context.get_or_create::<StreamValue>(place.key)?;
    stream.put_group(place.group, Group::new(last_id, options.entries_read));
    if is_new {
        context.changed(place.key, NotifyClasses::STREAM, "xgroup-create");
    } else {
        announce(context, place, "xgroup-create");
    }
    options.log(context, b"CREATE");
    context.note_group(place.key.bytes, place.group, GroupEvent::Created);
    if is_new {
        idempotence::adopt_options(context, place.key);
    }
    reply.ok();
    Ok(())
}

fn setid(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let mut options = Options::read(context, args, false)?;
    let stream = stream(context, options.place)?;
    let (last, entries_added) = (stream.last_id(), stream.entries_added());
    options.cap_entries_read(context.keyspace.mode(), entries_added);
    let group = group(context, options.place)?;
    // As in Redis, SETID accepts `-` and `+`, but CREATE does not.
    group.last_id = match options.id {
        b"$" => last,
        text => ids::parse_or_edge(text, 0)?,
    };
    group.entries_read = options.entries_read;
    announce(context, options.place, "xgroup-setid");
    options.log(context, b"SETID");
    reply.ok();
    Ok(())
}

fn destroy(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let place = read_place(context, args)?;
    let is_awaited = context
        .awaited_groups(place.key.bytes)
        .any(|it| it == place.group);
    let removed = stream(context, place)?.remove_group(place.group);
    let existed = removed.is_some() || is_awaited;
    reply.integer(existed.into());
    if existed {
        changed(context, place, "xgroup-destroy");
        context.note_group(place.key.bytes, place.group, GroupEvent::Destroyed);
    }
    if let Some(group) = removed {
        // Wake blocked readers so that they get the error for the missing group.
        context.wake_waiting(place.key);
        // The pending entries list may be large. Wrap the group in a stream to free it lazily.
        let mut remains = StreamValue::new();
        remains.put_group(place.group, group);
        context.keyspace.discard(Value::Stream(remains));
    }
    Ok(())
}

fn createconsumer(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (place, consumer) = (read_place(context, args)?, args.next()?);
    let clock = Clock::of(context);
    let group = group(context, place)?;
    let is_new = group.find_consumer(consumer).is_none();
    if is_new {
        clock.visit(group, consumer);
        changed(context, place, "xgroup-createconsumer");
    }
    reply.integer(is_new.into());
    Ok(())
}

fn delconsumer(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (place, consumer) = (read_place(context, args)?, args.next()?);
    let removed = group(context, place)?.remove_consumer(consumer);
    if removed.is_some() {
        changed(context, place, "xgroup-delconsumer");
    }
    reply.integer(count(removed.unwrap_or(0)));
    Ok(())
}

fn help(
    _context: &ReadContext<'_>,
    _args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    const LINES: &[&str] = &[
        "XGROUP <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "CREATE <key> <groupname> <id|$> [MKSTREAM] [ENTRIESREAD <entries_read>]",
        "    A new group, which delivers what comes after the id; with MKSTREAM also",
        "    its stream, if there is none.",
        "SETID <key> <groupname> <id|$> [ENTRIESREAD <entries_read>]",
        "    From now on the group delivers what comes after the id.",
        "DESTROY <key> <groupname>",
        "    The end of a group.",
        "CREATECONSUMER <key> <groupname> <consumername>",
        "    A new consumer in the group.",
        "DELCONSUMER <key> <groupname> <consumername>",
        "    The end of a consumer, and of what it has not acknowledged.",
        "HELP",
        "    This text.",
    ];
    reply.array(LINES.len());
    LINES.iter().for_each(|line| reply.simple(line));
    Ok(())
}
