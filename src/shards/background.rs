//! Commands that reply only after other shards have answered. The client is blocked while a task
//! does the work, which goes on if the client leaves.

use std::rc::Weak;

use super::link::Answer;
use crate::client::session::{Session, SessionId};
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::exec::blocking;

/// Blocks the session until `work` ends. Its error is the text of an error reply.
pub(crate) fn start<Work>(core: &mut Core, session: &mut Session, work: impl FnOnce(Shared) -> Work)
where
    Work: Future<Output = Result<Answer, String>> + 'static,
{
    let shared = shared(core);
    let name: Vec<_> = session.last_command.split('|').map(str::as_bytes).collect();
    blocking::block_for_work(core, session, &name);
    let (id, number) = (session.id, session.commands_count);
    let work = work(shared.clone());
    tokio::task::spawn_local(async move {
        let outcome = work.await;
        finish(&mut shared.borrow_mut(), id, number, &outcome);
    });
}

/// The core, for a task that a command starts.
pub(crate) fn shared(core: &Core) -> Shared {
    Weak::upgrade(&core.features.shards.core).expect("the tasks start before any client is served")
}

fn finish(core: &mut Core, id: SessionId, number: u64, outcome: &Result<Answer, String>) {
    // After CLIENT UNBLOCK, the session may wait in a later command.
    let session = core.clients.sessions().get(id);
    if session.is_none_or(|session| session.commands_count != number) {
        return;
    }
    let required_seq = match core.group.leading_term() {
        Some(_) => core.group.keyspace().dirty.need_of_all(),
        None => 0,
    };
    match outcome {
        Ok(answer) => blocking::unblock_after_commit(core, required_seq, id, |it| answer.write(it)),
        Err(text) => blocking::unblock_with_error(core, id, text),
    }
    completion::propagate(core);
    core.clients.wake_pending();
}
