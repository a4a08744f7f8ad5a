//! The consistency check. After writes, the leader logs the digest of a little of the data once a
//! second. A node that replays the entry and computes another digest has diverged, and exits.

use std::time::{Duration, Instant};

use holdfast_engine::comparison::ranges::{self, Cursor};

use crate::platform::clock;
use crate::raft_group::RaftGroup;

const INTERVAL: Duration = Duration::from_secs(1);

/// The progress of the check through the keyspace.
#[derive(Debug)]
pub(crate) struct ConsistencyCheck {
    /// When the last digest was logged.
    at: Instant,
    /// The batch that holds it.
    pub(crate) batch: u64,
    /// Where the next digest starts.
    cursor: Cursor,
}

impl Default for ConsistencyCheck {
    fn default() -> Self {
        Self {
            at: clock::now(),
            batch: 0,
            cursor: Cursor::default(),
        }
    }
}

/// Adds the next digest to the open batch if one is due. Returns whether it did.
pub(crate) fn log_digest_if_due(group: &mut RaftGroup) -> bool {
    let check = &mut group.consistency;
    let is_unchanged = group.replication.executed_seq(&group.keyspace) == check.batch;
    let effects = &mut group.replication.effects;
    if clock::elapsed(check.at) < INTERVAL || is_unchanged || !effects.is_empty() {
        return false;
    }
    check.at = clock::now();
    check.batch = group.keyspace.dirty.filling();
    ranges::log_step(&group.keyspace, &mut check.cursor, effects);
    effects.skip_unit(); // Redis replicas do not know this command.
    true
}

/// Notes that the open batch changes no data, and so calls for no digest.
pub(crate) fn skip_open_batch(group: &mut RaftGroup) {
    if group.replication.executed_seq(&group.keyspace) == group.consistency.batch {
        group.consistency.batch = group.keyspace.dirty.filling();
    }
}
