//! The state of HOLDFAST HISTORY PURGE on this node. `node::tasks::history` carries it out.
//!
//! A purge is replicated state: the time of the last one. Each node purges itself until its
//! data directory records that time, so a purge reaches nodes that were down, and survives a crash.

use std::rc::Rc;

use tokio::sync::Notify;

use crate::client::audit::Record;
use crate::client::session::SessionId;
use crate::raft_group::RaftGroup;

/// The purges that were requested and done.
#[derive(Debug, Default)]
pub(crate) struct Purges {
    /// The clients that wait for a purge that has not started, with the records of their commands.
    pub(crate) waiting: Vec<(SessionId, Record)>,
    pub(crate) is_running: bool,
    /// The time of the last logged purge that this node has completed.
    pub(crate) completed_ms: i64,
    /// Why the last attempt at the pending purge failed, if it did.
    pub(crate) error: Option<String>,
    /// Notified when a purge is due.
    pub(crate) due: Rc<Notify>,
}

/// Whether the log holds a purge that this node has not completed.
pub(crate) const fn is_pending(group: &RaftGroup) -> bool {
    group.keyspace.last_purge_ms > group.purges.completed_ms
}

/// Whether a purge should start now.
pub(crate) fn is_due(group: &RaftGroup) -> bool {
    let is_stable =
        group.may_serve() || group.is_following() && group.replication.has_replayed_log();
    !group.purges.waiting.is_empty() || is_pending(group) && is_stable
}

/// Requests a purge. The session gets its reply when this node has completed it.
pub(crate) fn request(group: &mut RaftGroup, id: SessionId, record: Record) {
    group.purges.waiting.push((id, record));
    group.purges.due.notify_one();
}
