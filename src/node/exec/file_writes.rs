//! Writes the files of commands. A handler queues its write and leaves a placeholder as its reply,
//! so a transaction goes on in the same step. At the end of the command line, the whole reply is
//! set aside, and the session is blocked until each placeholder has its result.

use std::io;

use holdfast_engine::CommandError;
use holdfast_resp::{Protocol, Reply};

use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::node::exec::blocking;
use crate::node::files;

/// Makes the command `full_name` reply OK once `write` has run on the file thread. `finish` then gets
/// the result on the command thread, even if the client has left, and makes the error of it.
///
/// # Errors
/// That of `finish`, if the result is known at once.
pub(crate) fn write(
    core: &mut Core,
    session: &mut Session,
    full_name: &'static str,
    write: impl FnOnce() -> io::Result<()> + Send + 'static,
    finish: impl FnOnce(&mut Core, io::Result<()>) -> Result<(), CommandError> + 'static,
) -> Result<(), CommandError> {
    let thread = files::thread(core);
    if thread.is_full() {
        let reason = "too many commands wait for the disk";
        return finish(core, Err(io::Error::other(reason)));
    }
    // A script cannot wait. It runs such commands only if DEBUG has allowed that.
    let Some(shared) = core.files.shared().filter(|_| !session.is_script) else {
        thread.flush();
        finish(core, write())?;
        session.out.reply.ok();
        return Ok(());
    };
    let (id, written) = (session.id, thread.run(write));
    let unwritten = &mut session.requests.current_mut().unwritten;
    let result = unwritten.add(&mut session.out.reply);
    tokio::task::spawn_local(async move {
        let written = written.await;
        let core = &mut *shared.borrow_mut();
        let mut reply = Reply::new(Protocol::Resp2);
        match finish(core, written) {
            Ok(()) => reply.ok(),
            Err(error) => {
                core.stats.count_error_of(&error);
                if let Some(command) = core.execution.registry().named(full_name.as_bytes()) {
                    command.calls.failed.update(|count| count + 1);
                }
                reply.error(error.text(core.compatibility()));
            }
        }
        result.get_or_init(|| reply.bytes_from(0).into_owned());
        let session = core.clients.sessions().get(id);
        let request = session.and_then(|it| it.requests.current());
        if request.is_some_and(|it| it.unwritten.is_answerable()) {
            answer(core, id);
        }
    });
    Ok(())
}

/// Sets the reply of a command line aside if it has placeholders. Called when it ends.
#[cold]
pub(crate) fn await_writes(core: &mut Core, session: &mut Session, reply_start: usize) {
    // A transaction whose script is suspended ends later.
    if session.blocked.is_some() {
        return;
    }
    let unwritten = &mut session.requests.current_mut().unwritten;
    let reply = &mut session.out.reply;
    let is_transaction = reply.bytes_from(reply_start).starts_with(b"*");
    unwritten.set_aside(reply, reply_start);
    if unwritten.is_answerable() {
        return reply.raw(&unwritten.take_reply());
    }
    blocking::block_for_work(core, session, &[]);
    // The effects commit before the reply exists, so no receipt can hold it. If this node fails,
    // the follower must not run a transaction again.
    if let Some(forwarded) = session.forwarded().filter(|_| is_transaction) {
        forwarded.journal.record_loss();
    }
}

/// The reply queues behind the commit that the command has waited for since it was blocked.
fn answer(core: &mut Core, id: SessionId) {
    let Some(session) = core.clients.sessions_mut().get_mut(id) else {
        return;
    };
    let text = session.requests.current_mut().unwritten.take_reply();
    blocking::unblock_with(core, id, |reply| reply.raw(&text));
    completion::propagate(core);
    core.clients.wake_pending();
}

/// Hands the replies that also wait for a commit to their queues, which release or fail them.
/// Called when this node stops leading.
pub(crate) fn give_up_uncommitted(core: &mut Core) {
    let is_undecided = |session: &&Session| {
        let request = session.requests.current();
        request.is_some_and(|it| it.unwritten.is_set_aside()) && session.out.is_holding()
    };
    let sessions = core.clients.sessions().iter().filter(is_undecided);
    for id in Vec::from_iter(sessions.map(|session| session.id)) {
        answer(core, id);
    }
}
