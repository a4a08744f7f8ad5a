//! Watermarks: empty batches which prove that a shard had no write until their time.
//!
//! A backup that ends early may be of an idle shard, or may have fallen behind. To recover all
//! shards to one moment, the doctor must know which. So each leader keeps its log's time ahead of
//! the last write of every shard, which the polls carry. In an idle deployment it logs one now and
//! then, so that the backups also cover the time since.
//!
//! Only the log can give this proof. A watermark needs a quorum, and no later write has an earlier
//! time, so neither a deposed leader nor a follower that lags can vouch for a moment that it has missed.

use super::peers;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::raft_group::consistency;
use crate::raft_group::replication::receipts;

/// An idle shard logs a watermark after this many poll periods, which is 10 s.
const IDLE_POLLS_MAX: u32 = 50;

/// The last watermark that this node has logged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Watermark {
    /// The sequence number of the batch after it.
    next_seq: u64,
    /// Shows whether a write has joined its batch.
    changes_count: u64,
    /// The result of [`written_ms`] before it.
    written_ms: i64,
}

/// Called in each poll period.
pub(super) fn log_if_due(core: &mut Core) {
    let (replication, written_ms) = (core.group.replication(), written_ms(core));
    let of_others = peers::views(core).filter_map(|(_, view)| view.written_ms);
    let is_behind = |of_others: i64| replication.log_time_ms() <= written_ms.max(of_others);
    if !(of_others.max().is_some_and(is_behind) || has_been_idle(core))
        || !replication.is_all_committed(core.group.keyspace())
        || !replication.is_applied_through(replication.committed())
        || !super::may_log(core)
    {
        return;
    }
    core.group.update_time();
    // Otherwise watermarks and digests would cause each other for ever.
    consistency::skip_open_batch(&mut core.group);
    receipts::open_batch(core.group.engine());
    let keyspace = core.group.keyspace();
    core.features.shards.watermark = Some(Watermark {
        next_seq: keyspace.dirty.filling() + 1,
        changes_count: keyspace.changes_count,
        written_ms,
    });
    completion::propagate(core);
}

/// Whether this is one of several shards, and has logged nothing for long. One that another group may
/// have replaced knows nothing about the writes to its slots.
fn has_been_idle(core: &Core) -> bool {
    let keyspace = core.group.keyspace();
    let idle_ms = (keyspace.now_ms()).saturating_sub(core.group.replication().log_time_ms());
    let idle_max = peers::POLL_PERIOD * IDLE_POLLS_MAX;
    u128::try_from(idle_ms).is_ok_and(|it| it >= idle_max.as_millis())
        && (keyspace.slots.as_ref())
            .is_some_and(|it| !super::is_alone(it) && !super::is_retired(it))
        && !super::may_withhold_keys(core)
}

/// On the leader, the time of the last batch that is more than a watermark.
pub(super) fn written_ms(core: &Core) -> i64 {
    let (replication, keyspace) = (core.group.replication(), core.group.keyspace());
    let now = (keyspace.dirty.filling(), keyspace.changes_count);
    match core.features.shards.watermark {
        Some(last) if (last.next_seq, last.changes_count) == now => last.written_ms,
        _ => replication.log_time_ms(),
    }
}
