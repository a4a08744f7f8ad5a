//! The end of a command line, with its reply or with a refusal, and what its connection does next.

use crate::client::refusal::Refusal;
use crate::client::session::{Closing, Session};
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::node::exec::file_writes;
use crate::raft_group::replication::receipts;
use crate::raft_group::role::Space;

/// What the connection does after a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// It continues with the next command.
    Go,
    /// It stops reading commands: the session is blocked or closing.
    Stop,
    /// It keeps this command, and dispatches it again when the session is woken. See
    /// `node::admission::waiting`.
    Park,
}

/// Gives a reply a batch to wait for if it has none and the lease has expired during the execution.
/// An error could not stand in for it: the command may have changed the session, or published. If
/// no batch can be logged, the session ends after the error. Returns the batch to wait for.
pub(crate) fn hold_if_stale(
    core: &mut Core,
    session: &mut Session,
    reply_start: usize,
    required_seq: u64,
) -> u64 {
    let replication = core.group.replication();
    if required_seq > core.group.committed() || !replication.awaits_lease() {
        return required_seq;
    }
    if core.may_log(Space::Reserve) {
        receipts::open_batch(core.group.engine());
        return core.group.keyspace().dirty.filling();
    }
    session.out.reply.truncate(reply_start);
    write_refusal(core, session, &Refusal::NoLeader);
    session.close_after_replies();
    0
}

/// Ends a command whose reply starts at `reply_start` and depends on batch `required_seq`.
pub(crate) fn finish(
    core: &mut Core,
    session: &mut Session,
    reply_start: usize,
    required_seq: u64,
) -> Flow {
    if session.requests.awaits_files() {
        file_writes::await_writes(core, session, reply_start);
    }
    // A blocked command applies the reply mode when it is answered.
    if session.blocked.is_none() {
        session.apply_reply_mode(reply_start);
    }
    session.keep_in_order(reply_start);
    completion::end_command(core, session, required_seq);
    core.clients.wake_pending();
    if session.out.reply.has_overflowed() {
        session.closing = Closing::Now;
    }
    if session.blocked.is_some() || session.closing != Closing::No {
        Flow::Stop
    } else {
        Flow::Go
    }
}

/// Ends a command with an error instead of running it.
pub(crate) fn refuse(core: &mut Core, session: &mut Session, refusal: &Refusal) -> Flow {
    let reply_start = session.out.reply.len();
    write_refusal(core, session, refusal);
    session.out.note_session_change();
    finish(core, session, reply_start, 0)
}

/// Writes and counts the error for a refusal. An open transaction can no longer be executed.
pub(crate) fn write_refusal(core: &mut Core, session: &mut Session, refusal: &Refusal) {
    if let Some(transaction) = &mut session.transaction {
        transaction.is_broken = true;
    }
    let text = refusal.text(core.compatibility());
    core.stats.count_error_for(session, &text);
    session.out.reply.error(&text);
}
