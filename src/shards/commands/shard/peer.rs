//! SHARD PEER: the requests that shards send to each other's leaders. Clients cannot run them.

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Command, Flags};
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::SlotMap;
use holdfast_engine::{Args, CommandError};

use super::{CHANGE, command, join, moves};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::push;
use crate::shards::accept;
use crate::shards::link::wire::Destination;
use crate::shards::peers::maps;

/// The requests of other shards of this deployment.
const VERBS: &[(&str, ServerHandler)] = &[
    ("enroll", join::enroll),
    ("exchange", exchange),
    ("plan", super::plans::serve),
    ("publish", publish),
    ("move", moves::start),
    ("progress", moves::progress),
    ("offer", moves::offer),
    ("stage", moves::stage),
    ("digest", moves::digest),
    ("take", moves::take),
    ("abort", moves::abort),
    ("outcome", moves::outcome),
];

/// The requests of a deployment that wants to add this group, or to learn its new addresses.
const JOIN_VERBS: &[(&str, ServerHandler)] = &[
    ("inspect", join::inspect),
    ("join", join::join),
    ("exchange", exchange),
];

pub(super) const PEER: Command<ServerHandler> = command("peer", peer)
    .arity(AtLeast(3))
    .flags(CHANGE.with(Flags::SKIP_SLOWLOG))
    .flags(Flags::OUTLASTS_LEADERSHIP)
    .flags(Flags::UNAUDITED)
    .doc(
        "0.2.0",
        "Depends on the request",
        "Carries a request from another shard. Clients cannot use it.",
        &[
            Argument::string("verb"),
            Argument::string("argument").optional().multiple(),
        ],
    );

fn peer(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let verbs = match session
        .origin
        .shard_link()
        .ok_or(ClusterError::PeerOnly)?
        .to
    {
        None => JOIN_VERBS,
        Some((deployment, shard)) if accept::is_here(core, Destination { deployment, shard }) => {
            VERBS
        }
        Some(_) => return Err(ClusterError::OtherShard.into()),
    };
    let verb = args.next()?;
    let mut verbs = verbs.iter();
    let found = verbs.find(|(name, _)| verb.eq_ignore_ascii_case(name.as_bytes()));
    let (_, handler) = found.ok_or(CommandError::Syntax)?;
    let result = handler(core, session, args);
    // Nothing uncommitted may reach another shard, not even in an error.
    if !moves::replies_early(verb) {
        core.group.keyspace().observe_all();
    }
    result
}

/// `EXCHANGE map`: merges the caller's map, and replies with this shard's.
fn exchange(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let theirs = SlotMap::parse(args.next()?).ok_or(CommandError::Syntax)?;
    // If this node cannot write now, the reply shows that, and its own polls catch up later.
    maps::merge(core, &theirs);
    reply_with_map(core, session)
}

pub(super) fn reply_with_map(core: &Core, session: &mut Session) -> Result<(), CommandError> {
    let map = core.group.keyspace().slots.as_ref();
    let text = map.ok_or(ClusterError::NoShard)?.to_string();
    session.out.reply.bulk(text.as_bytes());
    Ok(())
}

/// `PUBLISH channel message ...`: delivers the messages of another shard's clients.
fn publish(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    while !args.is_done() {
        push::publish::relayed_message(core, (args.next()?, args.next()?));
    }
    session.out.reply.ok();
    Ok(())
}
