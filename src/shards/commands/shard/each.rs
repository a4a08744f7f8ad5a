//! SHARD EACH: runs a command about users, libraries, scripts, settings or change streams on every shard.

use std::rc::Rc;

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Command, Databases, Flags, Routing};
use holdfast_engine::error::ClusterError;
use holdfast_engine::{Args, Caller, CommandError};
use holdfast_resp::Protocol;

use super::{ASKS_OTHERS, command};
use crate::client::audit::Sender;
use crate::client::calls::Call;
use crate::client::refusal::Refusal;
use crate::client::registry::{Found, Registered};
use crate::client::session::{OwnedCommand, Session};
use crate::node::access::{audit, users};
use crate::node::admission::checks;
use crate::node::core::{Core, Shared};
use crate::node::exec::call;
use crate::node::handlers::ServerHandler;
use crate::node::settings::change;
use crate::shards;
use crate::shards::background;
use crate::shards::link;
use crate::shards::link::Answer;

pub(super) const EACH: Command<ServerHandler> = command("each", each)
    .arity(AtLeast(3))
    .flags(ASKS_OTHERS)
    .databases(Databases::None)
    .flags(Flags::UNAUDITED)
    .doc(
        "0.2.0",
        "O(N) in the shards",
        "Runs an ACL, FUNCTION, SCRIPT, CONFIG or CHANGES command on the leader of every shard.",
        &[
            Argument::string("command"),
            Argument::string("argument").optional().multiple(),
        ],
    );

fn each(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let map = shards::slot_map(core).ok_or(ClusterError::NoShard)?;
    let (own, others): (_, Vec<_>) = (map.shard, shards::other_shards(&map).collect());
    let mut line = args.take_rest().to_vec();
    let renames = &core.config.acl.renames;
    let is_known = renames.is_empty() || renames.translate(&mut line).is_some();
    let registry = Rc::clone(core.execution.registry());
    let command = match registry.find(&line) {
        Found::Command(command) if is_known && command.has(Flags::ALLOW_EACH_SHARD) => command,
        _ => return Err(ClusterError::NotForEach.into()),
    };
    let admitted = admit(core, session, command, &line);
    admitted.map_err(|refusal| ClusterError::Refused(refusal.to_string().into()))?;
    let answer = run_here(core, session, command, &line);
    // Only this node can judge whether the client may change a protected option.
    if let (Routing::SetsOptions, Answer::Error(text)) = (command.rules.routing, &answer) {
        return Err(ClusterError::Refused(text.as_str().into()).into());
    }
    // The options of one node change on each leader, not on the follower that has sent the command.
    if command.rules.routing == Routing::SetsOptions && session.is_forwarded() {
        change::set_local_part(core, session, change::pairs(&line[2..])?)?;
        users::refresh_users(core, Some(session));
    }
    let answers = vec![(own, answer)];
    let line = line.iter().map(|&word| word.into()).collect();
    let sender = audit::sender(session);
    background::start(core, session, |shared| {
        run_elsewhere(shared, others, sender, line, answers)
    });
    Ok(())
}

/// The other shards trust this one, so the user's permissions are checked here.
fn admit(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    line: &[&[u8]],
) -> Result<(), Refusal> {
    if !command.spec.arity.accepts(line.len()) {
        return Err(Refusal::Arity(command.full_name));
    }
    if let Err(denied) = users::check(core, session, command, line) {
        users::log_denial(core, session, command, line, denied);
        let text = denied.text(core.compatibility(), &session.user.name, command);
        return Err(Refusal::Denied(text));
    }
    checks::check_node_state(core, session, command)?;
    checks::check_log_space(core, session, command, line)
}

fn run_here(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    line: &[&[u8]],
) -> Answer {
    let (start, protocol) = (session.out.reply.len(), session.out.reply.protocol());
    session.out.reply.set_protocol(Protocol::Resp2);
    call::execute(
        core,
        session,
        &Call::plain(command, line),
        Caller::default(),
    );
    let reply = &mut session.out.reply;
    let parsed = Answer::parse(&reply.bytes_from(start));
    reply.truncate(start);
    reply.set_protocol(protocol);
    parsed.unwrap_or_else(|_| Answer::Error("ERR the reply is too large".to_owned()))
}

async fn run_elsewhere(
    shared: Shared,
    shards: Vec<u32>,
    sender: Sender,
    line: OwnedCommand,
    mut answers: Vec<(u32, Answer)>,
) -> Result<Answer, String> {
    if !link::committed(&shared).await {
        return Err(
            "UNKNOWN the leader has changed; no other shard has run the command".to_owned(),
        );
    }
    let line: Vec<&[u8]> = line.iter().map(AsRef::as_ref).collect();
    let prefix = [audit::ON_BEHALF, &sender.user, sender.address.as_bytes()];
    for shard in shards {
        let answer = link::call_command(&shared, shard, &[&prefix, &line[..]].concat()).await;
        let answer = answer.unwrap_or_else(|error| Answer::Error(error.to_string()));
        answers.push((shard, answer));
    }
    answers.sort_by_key(|(shard, _)| *shard);
    let failures: Vec<_> = answers
        .iter()
        .filter_map(|(shard, answer)| match answer {
            Answer::Error(text) => Some(format!("shard {shard}: {text}")),
            _ => None,
        })
        .collect();
    if !failures.is_empty() {
        let (failed, all, reasons) = (failures.len(), answers.len(), failures.join("; "));
        return Err(format!("ERR failed on {failed} of {all} shards: {reasons}"));
    }
    let pair = |(shard, answer): (u32, Answer)| (Answer::Integer(shard.into()), answer);
    Ok(Answer::Map(answers.into_iter().map(pair).collect()))
}
