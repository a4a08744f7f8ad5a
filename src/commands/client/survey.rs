//! What CLIENT LIST and CLIENT KILL share: their TYPE and NODE filters, and the wait for the other
//! nodes.

use holdfast_engine::command::Argument;
use holdfast_engine::{Args, CommandError, number};
use holdfast_resp::Reply;

use crate::client::filter::ClientType;
use crate::client::forwarding::survey::{Completion, Found, Survey, one_per_client};
use crate::client::session::Session;
use crate::node::clients::survey;
use crate::node::core::Core;
use crate::node::exec::blocking;

pub(super) const TYPES: &[Argument] = &[
    Argument::word("normal", "NORMAL"),
    Argument::word("master", "MASTER"),
    Argument::word("replica", "REPLICA"),
    Argument::word("pubsub", "PUBSUB"),
];

pub(super) const NODE: Argument = Argument::string("node").token("NODE").optional();

/// Parses the value of TYPE.
pub(super) fn read_type(name: &[u8]) -> Result<ClientType, CommandError> {
    match name.to_ascii_lowercase().as_slice() {
        b"normal" => Ok(ClientType::Normal),
        b"pubsub" => Ok(ClientType::PubSub),
        b"slave" | b"replica" => Ok(ClientType::Replica),
        b"master" => Ok(ClientType::Master),
        _ => Err(CommandError::UnknownClientType(
            String::from_utf8_lossy(name).into(),
        )),
    }
}

/// Parses the value of NODE: a node id, `LOCAL` or `ALL`. Returns `None` for all nodes.
pub(super) fn read_node(core: &Core, value: &[u8]) -> Result<Option<u64>, CommandError> {
    match value.to_ascii_lowercase().as_slice() {
        b"all" => Ok(None),
        b"local" => Ok(Some(core.shard.raft().id())),
        _ => {
            let id = number::parse_i64(value).and_then(|id| u64::try_from(id).ok());
            id.map(Some).ok_or(CommandError::Syntax)
        }
    }
}

/// Runs a survey, and has `write` reply with the clients that it has found. `includes_caller` adds
/// the session itself, and closes it after the reply of CLIENT KILL.
pub(super) fn run(
    core: &mut Core,
    session: &mut Session,
    args: &Args<'_>,
    (survey, includes_caller): (&Survey, bool),
    write: fn(&mut Reply, &[Found]) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let own_id = core.shard.raft().id();
    let mut found = survey::run_here(core, survey);
    let includes_caller = includes_caller && survey.filter.matches(own_id, session);
    found.extend(includes_caller.then(|| survey::found(survey.action, session)));
    let closes = includes_caller && survey.action.closes();
    // A transaction cannot wait.
    let reaches_others = session.may_block && survey.filter.node != Some(own_id);
    let others = reaches_others.then(|| survey::ask_others(core, survey, own_id));
    let Some(others) = others.filter(|others| !others.is_empty()) else {
        if closes {
            session.close_after_replies();
        }
        return write(&mut session.out.reply, &one_per_client(found));
    };
    blocking::block_for_work(core, session, args.all());
    let completions = core.clients.trunks().surveys.completions.sender();
    let (caller, mut reply) = (session.id, Reply::new(session.out.reply.protocol()));
    tokio::task::spawn_local(async move {
        let found = one_per_client(others.add_to(found).await);
        let reply = write(&mut reply, &found).map(|()| reply.joined().to_vec());
        // The receiver ends only at exit.
        drop(completions.send(Completion {
            caller,
            reply,
            closes,
        }));
    });
    Ok(())
}
