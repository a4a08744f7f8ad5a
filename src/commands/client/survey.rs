//! Runs CLIENT LIST or CLIENT KILL, and waits for the other nodes.

use holdfast_engine::{Args, CommandError};
use holdfast_resp::Reply;

use crate::client::forwarding::survey::{Completion, Found, Survey, one_per_client};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::node::routing::survey;

/// Runs a survey, and has `write` reply with the clients that it has found. `includes_caller` adds
/// the session itself, and closes it after the reply of CLIENT KILL.
pub(super) fn run(
    core: &mut Core,
    session: &mut Session,
    args: &Args<'_>,
    (survey, includes_caller): (&Survey, bool),
    write: fn(&mut Reply, &[Found]) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let own_id = core.group.raft().id();
    let mut found = survey::run_here(core, survey);
    let includes_caller = includes_caller && survey.filter.matches(own_id, session);
    found.extend(includes_caller.then(|| survey::found(survey.action, session)));
    let closes = includes_caller && survey.action.closes();
    // A transaction cannot wait.
    let reaches_others =
        session.may_block && session.login.is_confirmed() && survey.filter.node != Some(own_id);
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
