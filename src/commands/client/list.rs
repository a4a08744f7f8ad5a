//! CLIENT LIST and CLIENT INFO: one line of `name=value` pairs per connection.

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags};
use holdfast_engine::{Args, CommandError, number};

use super::command;
use crate::client::describe::describe;
use crate::client::session::{Closing, Session};
use crate::commands::ServerHandler;
use crate::node::core::Core;

pub(super) const LIST: Command<ServerHandler> = command("list", list)
    .tips(&["nondeterministic_output"])
    .arity(AtLeast(2))
    .flags(Flags::ADMIN)
    .doc(
        "2.4.0",
        "O(N) in the connections",
        "Lists the connections, one per line.",
        &[
            Argument::one_of("normal_master_replica_pubsub", TYPES)
                .token("TYPE")
                .optional(),
            Argument::block("id", &[Argument::integer("client-id").multiple()])
                .token("ID")
                .optional(),
        ],
    );

pub(super) const INFO: Command<ServerHandler> = command("info", info)
    .tips(&["nondeterministic_output"])
    .arity(Exactly(2))
    .doc("6.2.0", "O(1)", "Describes this connection.", &[]);

pub(super) const TYPES: &[Argument] = &[
    Argument::word("normal", "NORMAL"),
    Argument::word("master", "MASTER"),
    Argument::word("replica", "REPLICA"),
    Argument::word("pubsub", "PUBSUB"),
];

/// The connection types of the TYPE filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientType {
    Normal,
    PubSub,
    /// A Redis server that replicates from this node.
    Replica,
    /// A link to this node's primary. No session has this type.
    Master,
}

impl ClientType {
    /// Parses the name of a type.
    pub(super) fn read(name: &[u8]) -> Result<Self, CommandError> {
        match name.to_ascii_lowercase().as_slice() {
            b"normal" => Ok(Self::Normal),
            b"pubsub" => Ok(Self::PubSub),
            b"slave" | b"replica" => Ok(Self::Replica),
            b"master" => Ok(Self::Master),
            _ => Err(CommandError::UnknownClientType(
                String::from_utf8_lossy(name).into(),
            )),
        }
    }

    /// Returns the type of a connection.
    pub(super) fn of(session: &Session) -> Self {
        if session.is_replica() {
            Self::Replica
        } else if session.subscriptions.is_empty() {
            Self::Normal
        } else {
            Self::PubSub
        }
    }
}

fn list(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let mut kind = None;
    let mut ids: Option<Vec<u64>> = None;
    if args.remaining() == 2 && args.accept("TYPE") {
        kind = Some(ClientType::read(args.next()?)?);
    } else if args.remaining() > 1 && args.accept("ID") {
        let id = |word: &&[u8]| {
            let id = number::parse_i64(word).and_then(|id| u64::try_from(id).ok());
            id.ok_or(CommandError::InvalidClientId)
        };
        ids = Some(args.take_rest().iter().map(id).collect::<Result<_, _>>()?);
    }
    args.finish()?;
    let is_wanted = |one: &&Session| {
        kind.is_none_or(|kind| ClientType::of(one) == kind)
            && ids.as_ref().is_none_or(|ids| ids.contains(&one.id.0))
            && one.closing != Closing::Now
    };
    let mut all: Vec<&Session> = core.clients.sessions().iter().chain([&*session]).collect();
    all.sort_unstable_by_key(|one| one.id);
    let lines: String = all.into_iter().filter(is_wanted).map(describe).collect();
    session.out.reply.verbatim(*b"txt", lines.as_bytes());
    Ok(())
}

fn info(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let line = describe(session);
    session.out.reply.verbatim(*b"txt", line.as_bytes());
    Ok(())
}
