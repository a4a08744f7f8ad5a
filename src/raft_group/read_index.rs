//! Sessions on a follower that wait for a read index: the leader has named the end of its log,
//! and their reads run once this node has applied that many entries.

use std::time::{Duration, Instant};

use crate::client::session::SessionId;
use crate::platform::clock;
use crate::raft_group::RaftGroup;

/// A follower that applies nothing for this long while reads wait is stalled.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// The sessions that wait, each with the number of entries that must be applied.
#[derive(Debug, Default)]
pub(crate) struct ReadIndexWaits {
    waits: Vec<(u64, SessionId)>,
    /// The number of applied entries when a session began to wait, and the time of that.
    behind_since: Option<(u64, Instant)>,
}

impl ReadIndexWaits {
    /// Takes every waiting session, so that each can check its timeout.
    pub(crate) fn take_all(&mut self) -> Vec<SessionId> {
        self.waits.drain(..).map(|(_, id)| id).collect()
    }
}

/// Registers a session that waits until `end` entries are applied.
pub(crate) fn wait_for(group: &mut RaftGroup, end: u64, id: SessionId) {
    let applied_end = group.replication.applied_end();
    let waits = &mut group.read_index_waits;
    waits.behind_since.take_if(|(at, _)| *at != applied_end);
    waits
        .behind_since
        .get_or_insert((applied_end, clock::now()));
    waits.waits.push((end, id));
}

/// Removes the sessions whose entries have been applied, and passes each to `wake`.
pub(crate) fn wake_caught_up(group: &mut RaftGroup, mut wake: impl FnMut(SessionId)) {
    let applied_end = group.replication.applied_end();
    group.read_index_waits.waits.retain(|&(end, id)| {
        let is_behind = end > applied_end;
        if !is_behind {
            wake(id);
        }
        is_behind
    });
}

/// Whether reads have waited while no entry was applied. The disk may be full, or a snapshot may
/// be in transit.
pub(crate) fn is_stalled(group: &RaftGroup) -> bool {
    let behind_since = group.read_index_waits.behind_since;
    behind_since.is_some_and(|(at, since)| {
        at == group.replication.applied_end()
            && clock::elapsed(since) >= group.raft().scale_timeout(STALLED_AFTER)
    })
}
