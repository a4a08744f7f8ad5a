//! The end of a command: its reply is held until the batch that it depends on has committed, and
//! its side effects are propagated.
//!
//! Every path that executes a command ends in [`end_command`], or in [`propagate`] if no client
//! waits for a reply. Replies leave only through the session's reply queue.

use crate::client::forwarding::frame::FrameKind;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::effects::changes;
use crate::node::effects::forwarded_reply;
use crate::node::push::{publish, replicas, tracking};
use crate::node::{features, push};
use crate::raft_group::group_commit;
use crate::raft_group::replication::Phase;

/// Queues the session's reply behind the commit of batch `required_seq`, and propagates what the
/// command caused.
pub(crate) fn end_command(core: &mut Core, session: &mut Session, required_seq: u64) {
    hold_reply(core, session, required_seq);
    if session.blocked.is_none() {
        session.requests.end_current();
    }
    if core.execution.is_atomic_block_open() {
        push::end_atomic_block(core, Some(session));
    }
    propagate(core);
    push::deliver_pending(core, session);
}

#[inline]
fn hold_reply(core: &mut Core, session: &mut Session, required_seq: u64) {
    let required_seq = match core.group.phase() {
        // Any reply reveals what its user may do, so it also depends on the last ACL change.
        Phase::Leading => required_seq.max(core.group.keyspace().dirty.need_of_users()),
        _ if core.group.replication().only_replays() => 0,
        _ => required_seq,
    };
    let committed = core.group.committed();
    let is_blocked = session.blocked.is_some();
    let starts_waiting = match &session.passed {
        None if is_blocked => session
            .out
            .finish_as(FrameKind::Waits, required_seq, committed),
        None => session.out.finish(required_seq, committed),
        Some(_) => forwarded_reply::hold(&mut core.group, session, required_seq),
    };
    if starts_waiting {
        core.clients.await_commit(required_seq, session.id);
    }
}

/// Passes new effects on to change streams, Redis replicas, subscribers, tracking clients and the
/// group commit. Inside EXEC or a script it does nothing: the enclosing command propagates when it ends.
pub(crate) fn propagate(core: &mut Core) {
    if core.execution.is_inside_command() {
        return;
    }
    changes::append(core);
    if core.execution.is_atomic_block_open() {
        push::end_atomic_block(core, None);
    }
    replicas::feed(core);
    if !core.group.keyspace().discarded.is_empty() {
        let discarded = std::mem::take(&mut core.group.keyspace_mut().discarded);
        core.lazy_free.free(discarded);
    }
    if !core.group.keyspace().notices.is_empty() {
        publish::notifications(core);
    }
    if core.group.keyspace().changed.any() {
        tracking::note_changed_keys(core, None);
    }
    if core.clients.tracking().has_due() {
        tracking::send_invalidations(core);
    }
    if !core.group.replication().effects.is_empty() {
        if !core.execution.scripts().is_busy() {
            core.group.replication_mut().effects.end_transaction();
        }
        group_commit::on_effects(&mut core.group);
    }
}

/// Sends the replies whose batches have committed, and resumes writers that were parked. Without
/// the lease, only the replies of writes leave.
pub(crate) fn release_committed(core: &mut Core) {
    changes::finish_recovery(core);
    let replication = core.group.replication();
    if !replication.may_serve() {
        return core.clients.release_writes(replication.committed());
    }
    features::on_commit(core);
    let held_bytes_max = core.config.replication.tuning().held_bytes_max;
    let traffic = &mut core.stats.traffic;
    core.clients
        .release_replies(replication.committed(), held_bytes_max, traffic);
    if !replication.is_full() {
        core.clients.wake_parked();
    }
}
