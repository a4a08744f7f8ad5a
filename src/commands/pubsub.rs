//! Pub/sub commands for channels, patterns and shard channels.

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{
    Argument, ArgumentKind, Categories, ChannelUse, Channels, Command, Flags, Group, KeySpec,
};
use holdfast_engine::{Args, CommandError, pattern};
use indexmap::IndexSet;

use crate::client::pubsub::{ChannelKind, PubSub};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};
use crate::node::push::publish;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[
    SUBSCRIBE,
    UNSUBSCRIBE,
    PSUBSCRIBE,
    PUNSUBSCRIBE,
    SSUBSCRIBE,
    SUNSUBSCRIBE,
    PUBLISH,
    SPUBLISH,
    PUBSUB,
];

const SUBSCRIBER: Flags = Flags::PUBSUB
    .with(Flags::NO_SCRIPT)
    .with(Flags::LOADING)
    .with(Flags::STALE);
const INSPECTOR: Flags = Flags::PUBSUB.with(Flags::LOADING).with(Flags::STALE);
const PUBLISHER: Flags = INSPECTOR.with(Flags::FAST).with(Flags::MAY_REPLICATE);

const CHANNELS: &[Argument] = &[Argument::string("channel").multiple()];
const SHARD_CHANNELS: &[Argument] = &[Argument::string("shardchannel").multiple()];
const ANY_CHANNELS: &[Argument] = &[Argument::string("channel").optional().multiple()];
const ANY_SHARD_CHANNELS: &[Argument] = &[Argument::string("shardchannel").optional().multiple()];
const PATTERNS: &[Argument] = &[Argument::block(
    "pattern",
    &[Argument::new("pattern", ArgumentKind::Pattern)],
)
.multiple()];
const ANY_PATTERNS: &[Argument] = &[Argument::new("pattern", ArgumentKind::Pattern)
    .optional()
    .multiple()];
const OPTIONAL_PATTERN: &[Argument] = &[Argument::new("pattern", ArgumentKind::Pattern).optional()];
const SHARD_KEYS: &[KeySpec] = &[KeySpec::PEEK.range(-1, 1).not_key()];

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::PubSub, run)
}

const SUBSCRIBE: Command<ServerHandler> = command("subscribe", subscribe)
    .arity(AtLeast(2))
    .flags(SUBSCRIBER)
    .flags(Flags::CHANGES_SUBSCRIPTIONS)
    .channels(ChannelUse::Subscribes, Channels::Plain)
    .doc(
        "2.0.0",
        "O(N) in the channels",
        "Subscribes to channels.",
        CHANNELS,
    );

const UNSUBSCRIBE: Command<ServerHandler> = command("unsubscribe", unsubscribe)
    .arity(AtLeast(1))
    .flags(SUBSCRIBER)
    .flags(Flags::CHANGES_SUBSCRIPTIONS)
    .channels(ChannelUse::Unsubscribes, Channels::Plain)
    .doc(
        "2.0.0",
        "O(N) in the channels",
        "Unsubscribes from the given channels, or from all.",
        ANY_CHANNELS,
    );

const PSUBSCRIBE: Command<ServerHandler> = command("psubscribe", psubscribe)
    .arity(AtLeast(2))
    .flags(SUBSCRIBER)
    .flags(Flags::CHANGES_SUBSCRIPTIONS)
    .channels(ChannelUse::Subscribes, Channels::Pattern)
    .doc(
        "2.0.0",
        "O(N) in the patterns",
        "Subscribes to all channels that match the patterns.",
        PATTERNS,
    );

const PUNSUBSCRIBE: Command<ServerHandler> = command("punsubscribe", punsubscribe)
    .arity(AtLeast(1))
    .flags(SUBSCRIBER)
    .flags(Flags::CHANGES_SUBSCRIPTIONS)
    .channels(ChannelUse::Unsubscribes, Channels::Pattern)
    .doc(
        "2.0.0",
        "O(N) in the patterns",
        "Unsubscribes from the given patterns, or from all.",
        ANY_PATTERNS,
    );

const SSUBSCRIBE: Command<ServerHandler> = command("ssubscribe", ssubscribe)
    .arity(AtLeast(2))
    .flags(SUBSCRIBER)
    .keys(SHARD_KEYS)
    .flags(Flags::CHANGES_SUBSCRIPTIONS)
    .channels(ChannelUse::Subscribes, Channels::Shard)
    .doc(
        "7.0.0",
        "O(N) in the channels",
        "Subscribes to shard channels.",
        SHARD_CHANNELS,
    );

const SUNSUBSCRIBE: Command<ServerHandler> = command("sunsubscribe", sunsubscribe)
    .arity(AtLeast(1))
    .flags(SUBSCRIBER)
    .keys(SHARD_KEYS)
    .flags(Flags::CHANGES_SUBSCRIPTIONS)
    .channels(ChannelUse::Unsubscribes, Channels::Shard)
    .doc(
        "7.0.0",
        "O(N) in the channels",
        "Unsubscribes from the given shard channels, or from all.",
        ANY_SHARD_CHANNELS,
    );

const PUBLISH: Command<ServerHandler> = command("publish", publish)
    .arity(Exactly(3))
    .flags(PUBLISHER)
    .flags(Flags::ALLOW_FROM_PRIMARY)
    .channels(ChannelUse::Publishes, Channels::Plain)
    .doc(
        "2.0.0",
        "O(N+M) in the subscribers and patterns",
        "Sends a message to a channel.",
        &[Argument::string("channel"), Argument::string("message")],
    );

const SPUBLISH: Command<ServerHandler> = command("spublish", spublish)
    .arity(Exactly(3))
    .flags(PUBLISHER)
    .keys(&[KeySpec::PEEK.not_key()])
    .flags(Flags::ALLOW_FROM_PRIMARY)
    .channels(ChannelUse::Publishes, Channels::Shard)
    .doc(
        "7.0.0",
        "O(N) in the subscribers",
        "Sends a message to a shard channel.",
        &[
            Argument::string("shardchannel"),
            Argument::string("message"),
        ],
    );

const PUBSUB: Command<ServerHandler> = command("pubsub", no_subcommand)
    .arity(AtLeast(2))
    .doc(
        "2.8.0",
        "Depends on the subcommand",
        "Reports on channels, patterns and their subscribers.",
        &[],
    )
    .subcommands(&[
        command("channels", channels)
            .arity(AtLeast(2))
            .flags(INSPECTOR)
            .doc(
                "2.8.0",
                "O(N) in the channels",
                "Lists the channels with subscribers.",
                OPTIONAL_PATTERN,
            ),
        command("numsub", numsub)
            .arity(AtLeast(2))
            .flags(INSPECTOR)
            .doc(
                "2.8.0",
                "O(N) in the channels asked for",
                "Counts the subscribers of channels.",
                ANY_CHANNELS,
            ),
        command("numpat", numpat)
            .arity(Exactly(2))
            .flags(INSPECTOR)
            .doc(
                "2.8.0",
                "O(1)",
                "Counts the patterns with subscribers.",
                &[],
            ),
        command("shardchannels", shardchannels)
            .arity(AtLeast(2))
            .flags(INSPECTOR)
            .doc(
                "7.0.0",
                "O(N) in the channels",
                "Lists the shard channels with subscribers.",
                OPTIONAL_PATTERN,
            ),
        command("shardnumsub", shardnumsub)
            .arity(AtLeast(2))
            .flags(INSPECTOR)
            .doc(
                "7.0.0",
                "O(N) in the channels asked for",
                "Counts the subscribers of shard channels.",
                ANY_SHARD_CHANNELS,
            ),
        command("help", help)
            .arity(Exactly(2))
            .flags(Flags::LOADING.with(Flags::STALE))
            .not_among(Categories::PUBSUB)
            .doc("6.2.0", "O(1)", "Lists the subcommands.", &[]),
    ]);

/// The kind of a subscription.
#[derive(Clone, Copy)]
enum Topic {
    Channel,
    Pattern,
    Shard,
}

impl Topic {
    const fn reply_kinds(self) -> (&'static str, &'static str) {
        match self {
            Self::Channel => ("subscribe", "unsubscribe"),
            Self::Pattern => ("psubscribe", "punsubscribe"),
            Self::Shard => ("ssubscribe", "sunsubscribe"),
        }
    }

    const fn names(self, session: &mut Session) -> &mut IndexSet<Box<[u8]>> {
        match self {
            Self::Channel => &mut session.subscriptions.channels,
            Self::Pattern => &mut session.subscriptions.patterns,
            Self::Shard => &mut session.subscriptions.shard_channels,
        }
    }

    /// The subscription count in a confirmation. Shard channels are counted separately.
    fn count(self, session: &Session) -> usize {
        match self {
            Self::Channel | Self::Pattern => session.subscriptions.count(),
            Self::Shard => session.subscriptions.shard_channels.len(),
        }
    }

    fn add(self, pubsub: &mut PubSub, session: &mut Session, name: &[u8]) {
        if !self.names(session).insert(name.into()) {
            return;
        }
        match self {
            Self::Channel => pubsub.subscribe(ChannelKind::Plain, name, session.id),
            Self::Shard => pubsub.subscribe(ChannelKind::Shard, name, session.id),
            Self::Pattern => pubsub.subscribe_pattern(name, session.id),
        }
    }

    fn remove(self, pubsub: &mut PubSub, session: &mut Session, name: &[u8]) {
        self.names(session).swap_remove(name);
        match self {
            Self::Channel => pubsub.unsubscribe(ChannelKind::Plain, name, session.id),
            Self::Shard => pubsub.unsubscribe(ChannelKind::Shard, name, session.id),
            Self::Pattern => pubsub.unsubscribe_pattern(name, session.id),
        }
    }

    /// Writes one subscribe or unsubscribe confirmation.
    fn confirm(self, session: &mut Session, kind: &str, name: Option<&[u8]>) {
        let count = self.count(session);
        let reply = &mut session.out.reply;
        reply.push(3);
        reply.bulk(kind.as_bytes());
        reply.bulk_or_null(name);
        reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    }

    fn subscribe(self, pubsub: &mut PubSub, session: &mut Session, args: &mut Args<'_>) {
        for &name in args.take_rest() {
            self.add(pubsub, session, name);
            self.confirm(session, self.reply_kinds().0, Some(name));
        }
    }

    fn unsubscribe(self, pubsub: &mut PubSub, session: &mut Session, args: &mut Args<'_>) {
        let names: Vec<Box<[u8]>> = match args.take_rest() {
            [] => self.names(session).iter().cloned().collect(),
            named => named.iter().map(|&name| name.into()).collect(),
        };
        for name in &names {
            self.remove(pubsub, session, name);
            self.confirm(session, self.reply_kinds().1, Some(name));
        }
        if names.is_empty() {
            self.confirm(session, self.reply_kinds().1, None);
        }
    }
}

fn subscribe(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    Topic::Channel.subscribe(core.clients.pubsub_mut(), session, args);
    Ok(())
}

fn psubscribe(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    Topic::Pattern.subscribe(core.clients.pubsub_mut(), session, args);
    Ok(())
}

fn ssubscribe(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    // As in Redis, a transaction may subscribe only to channels and patterns.
    if !session.may_block {
        return Err(CommandError::ShardChannelInTransaction);
    }
    Topic::Shard.subscribe(core.clients.pubsub_mut(), session, args);
    Ok(())
}

fn unsubscribe(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    Topic::Channel.unsubscribe(core.clients.pubsub_mut(), session, args);
    Ok(())
}

fn punsubscribe(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    Topic::Pattern.unsubscribe(core.clients.pubsub_mut(), session, args);
    Ok(())
}

fn sunsubscribe(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    Topic::Shard.unsubscribe(core.clients.pubsub_mut(), session, args);
    Ok(())
}

fn write_count(session: &mut Session, count: usize) {
    session
        .out
        .reply
        .integer(i64::try_from(count).unwrap_or(i64::MAX));
}

fn publish(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let message = (args.next()?, args.next()?);
    let count = publish::message(core, session, ChannelKind::Plain, message);
    write_count(session, count);
    Ok(())
}

fn spublish(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let message = (args.next()?, args.next()?);
    let count = publish::message(core, session, ChannelKind::Shard, message);
    write_count(session, count);
    Ok(())
}

fn list_channels(
    pubsub: &PubSub,
    session: &mut Session,
    args: &mut Args<'_>,
    kind: ChannelKind,
) -> Result<(), CommandError> {
    if args.remaining() > 1 {
        return Err(args.wrong_arguments("PUBSUB"));
    }
    let wanted = args.take_rest().first().copied();
    session.out.reply.array_of(|reply| {
        let all = pubsub.channels(kind).map(|(channel, _)| channel);
        let matching =
            all.filter(|channel| wanted.is_none_or(|wanted| pattern::matches(wanted, channel)));
        matching.map(|channel| reply.bulk(channel)).count()
    });
    Ok(())
}

fn channels(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    list_channels(core.clients.pubsub(), session, args, ChannelKind::Plain)
}

fn shardchannels(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    list_channels(core.clients.pubsub(), session, args, ChannelKind::Shard)
}

fn count_subscribers(
    pubsub: &PubSub,
    session: &mut Session,
    args: &mut Args<'_>,
    kind: ChannelKind,
) {
    let channels = args.take_rest();
    session.out.reply.array(channels.len() * 2);
    for channel in channels {
        session.out.reply.bulk(channel);
        write_count(session, pubsub.subscribers(kind, channel));
    }
}

fn numsub(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    count_subscribers(core.clients.pubsub(), session, args, ChannelKind::Plain);
    Ok(())
}

fn shardnumsub(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    count_subscribers(core.clients.pubsub(), session, args, ChannelKind::Shard);
    Ok(())
}

fn numpat(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    write_count(session, core.clients.pubsub().patterns_count());
    Ok(())
}

fn help(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let lines = [
        "CHANNELS [<pattern>]",
        "    Lists the channels with subscribers, all or those that match.",
        "NUMPAT",
        "    Counts the patterns with subscribers.",
        "NUMSUB [<channel> ...]",
        "    Counts the subscribers of each channel.",
        "SHARDCHANNELS [<pattern>]",
        "    Lists the shard channels with subscribers, all or those that match.",
        "SHARDNUMSUB [<shardchannel> ...]",
        "    Counts the subscribers of each shard channel.",
    ];
    write_help(session, "PUBSUB", &lines);
    Ok(())
}
