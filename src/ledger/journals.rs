//! Lets memory bound the sum of all journals. A leader closes half of the largest one whenever they take more than is
//! left, and before it would refuse a payment.

use holdfast_engine::keyspace::EvictionPolicy;
use holdfast_engine::ledger::shrink_largest_journal;

use super::calls::writes;
use crate::client::calls::Call;
use crate::client::refusal::MemoryLimit;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::node::exec::memory::eviction;
use crate::node::maintenance::expiry;
use crate::node::push;

/// A cache always fills memory, and would make volumes tiny. Beside one, the journals may take this part of the limit.
const SHARE_DIVISOR: usize = 16;
/// Bounds the time of one call.
const CLOSED_AT_ONCE_MAX: usize = 32;

/// Called by the cron task.
pub(crate) fn limit_sum(core: &mut Core) {
    let maxmemory = Some(core.config.maxmemory).filter(|&it| it > 0);
    let limit = core.process_memory.data_bytes_max().or(maxmemory);
    let is_too_large = |core: &Core, limit: usize| {
        let leaving_bytes = core.group.unwritten_volume_bytes() as usize;
        let used_bytes = eviction::counted_bytes(core).saturating_sub(leaving_bytes);
        let share = match (
            core.config.maxmemory_policy,
            limit.saturating_sub(used_bytes),
        ) {
            (EvictionPolicy::NoEviction, free_bytes) => free_bytes,
            (_, free_bytes) => free_bytes.max(limit / SHARE_DIVISOR),
        };
        core.group.keyspace().journal_bytes() > share as u64
    };
    for _ in 0..CLOSED_AT_ONCE_MAX {
        if !(limit.is_some_and(|it| is_too_large(core, it)) && shrink(core)) {
            return;
        }
    }
}

/// Whether a call that has met a memory limit waits, because entries are on their way to the disk.
#[cold]
pub(crate) fn holds(core: &mut Core, session: &mut Session, call: &Call<'_>) -> bool {
    if !writes(core, session, call)
        || core.features.ledgers.writer.is_failing()
        || !can_make_room(core, session)
    {
        return false;
    }
    let is_leaving = core.group.unwritten_volume_bytes() > 0 || shrink(core);
    push::deliver_pending(core, session);
    is_leaving
}

/// Whether the session would be below the limit that it has met, if all entries were on disk.
fn can_make_room(core: &Core, session: &Session) -> bool {
    let (users, maxmemory) = (&core.config.user_limits, core.config.maxmemory);
    let limit = session
        .usage
        .reached_memory_limit
        .get()
        .and_then(|it| match it {
            MemoryLimit::Node => Some(maxmemory),
            MemoryLimit::User => users.bytes_max(&session.user.name, maxmemory),
            MemoryLimit::Process => core.process_memory.data_bytes_max(),
        });
    let movable_bytes = core.group.keyspace().journal_bytes() + core.group.unwritten_volume_bytes();
    let staying_bytes = eviction::counted_bytes(core).saturating_sub(movable_bytes as usize);
    limit.is_some_and(|it| staying_bytes < it)
}

fn shrink(core: &mut Core) -> bool {
    core.tick();
    let has_closed = expiry::log_ledger_step(core, |engine, is_writable| {
        shrink_largest_journal(engine, is_writable)
    });
    blocking::serve_touched_keys(core);
    has_closed
}
