//! WAIT and WAITAOF: sessions that wait until other nodes have synced their earlier writes.
//! `node::tasks::wait` polls them and replies.

use std::rc::Rc;
use std::time::Instant;

use tokio::sync::Notify;

use crate::client::session::SessionId;
use crate::platform::clock;
use crate::raft_group::RaftGroup;
use crate::raft_group::replication::Replication;

/// The sessions that wait.
#[derive(Debug, Default)]
pub(crate) struct SyncWaits {
    waits: Vec<Wait>,
    added: Rc<Notify>,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    id: SessionId,
    /// The last batch that may hold a write of the session.
    required_seq: u64,
    /// The log index of that batch, once it has committed.
    index: Option<u64>,
    nodes_count: usize,
    deadline: Option<Instant>,
}

impl SyncWaits {
    /// Notified when a session starts to wait.
    pub(crate) fn added(&self) -> Rc<Notify> {
        Rc::clone(&self.added)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }
}

/// Registers a blocked session that waits for `nodes_count` other nodes.
pub(crate) fn add(
    group: &mut RaftGroup,
    id: SessionId,
    nodes_count: usize,
    deadline: Option<Instant>,
) {
    group.sync_waits.waits.push(Wait {
        id,
        required_seq: group.keyspace.dirty.need_of_all(),
        index: None,
        nodes_count,
        deadline,
    });
    group.sync_waits.added.notify_one();
}

/// Removes the waits that are satisfied or have timed out, and returns each one's session with
/// the number of nodes that have synced. Waits of sessions that `is_waiting` rejects are dropped.
pub(crate) fn take_finished(
    group: &mut RaftGroup,
    is_waiting: impl Fn(SessionId) -> bool,
) -> Vec<(SessionId, usize)> {
    let replication = &group.replication;
    let now = clock::now();
    let mut finished = Vec::new();
    group.sync_waits.waits.retain_mut(|wait| {
        if wait.index.is_none() && replication.is_applied_through(wait.required_seq) {
            wait.index = replication.applied_index();
        }
        let count = wait
            .index
            .map(|index| synced_count(replication, Some(index)));
        let is_satisfied = count.is_some_and(|count| count >= wait.nodes_count);
        if count.is_some() && !is_satisfied {
            // Followers beyond the quorum get their entries in delayed batches.
            replication.raft().hurry();
        }
        let is_finished = is_satisfied || wait.deadline.is_some_and(|deadline| now >= deadline);
        if is_finished {
            finished.push((wait.id, count.unwrap_or(0)));
        }
        !is_finished && is_waiting(wait.id)
    });
    finished
}

/// How many other nodes have synced all entries up to `index`.
pub(crate) fn synced_count(replication: &Replication, index: Option<u64>) -> usize {
    let peers = replication.raft().status().peers;
    peers
        .iter()
        .filter(|peer| peer.matched_index >= index)
        .count()
}
