//! The task that answers WAIT and WAITAOF. Raft sends no event when a follower advances, so the
//! task polls while any session waits.

use std::time::Duration;

use crate::node::core::{Core, Shared};
use crate::node::exec::blocking;
use crate::raft_group::sync_waits;

const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Answers waiting sessions until the process exits.
pub(crate) async fn run(shared: Shared) {
    let added = shared.borrow().group.sync_waits().added();
    loop {
        added.notified().await;
        loop {
            answer_finished(&mut shared.borrow_mut());
            if shared.borrow().group.sync_waits().is_empty() {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn answer_finished(core: &mut Core) {
    let sessions = core.clients.sessions();
    let is_waiting = |id| match sessions.get(id) {
        Some(session) => session.blocked.is_some(),
        None => sessions.contains(id),
    };
    for (id, count) in sync_waits::take_finished(&mut core.group, is_waiting) {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        if core.clients.sessions().is_blocked_in(id, "wait") {
            blocking::unblock_with(core, id, |reply| reply.integer(count));
        } else if core.clients.sessions().is_blocked_in(id, "waitaof") {
            blocking::unblock_with(core, id, |reply| {
                reply.array(2);
                reply.integer(1); // This node has synced before any reply.
                reply.integer(count);
            });
        }
    }
    core.clients.wake_pending();
}
