//! Decides whether a session's writes may use more memory: below `maxmemory`, its user's limit in
//! `holdfast-maxmemory-users`, and `holdfast-process-memory-max`. All limit the memory of the whole node.
//!
//! The answer is found when a request is admitted, and holds until it ends. So no limit stops a
//! transaction halfway. `eviction` frees memory, and `process_memory` watches the whole process.

pub(crate) mod eviction;
pub(crate) mod process_memory;

use crate::client::refusal::{MemoryLimit, Refusal};
use crate::client::registry::Registered;
use crate::client::session::{Requirements, Session};
use crate::node::core::Core;
use crate::node::exec::memory::eviction::Headroom;

/// The copies of a smaller write fit into the reserve of `holdfast-process-memory-max`.
const LARGE_BYTES_MIN: usize = 1 << 20;

/// Evicts keys if necessary. Returns the limit that the session has reached, and notes it there.
#[inline]
pub(crate) fn check(core: &mut Core, session: &Session) -> Option<MemoryLimit> {
    let reached = if eviction::make_room(core) == Headroom::Lacking {
        Some(MemoryLimit::Node)
    } else if process_memory::check(core) {
        Some(MemoryLimit::Process)
    } else {
        let limits = &core.config.user_limits;
        let bytes_max = limits.bytes_max(&session.user.name, core.config.maxmemory);
        let is_reached = bytes_max.is_some_and(|bytes| eviction::must_enforce(core, bytes));
        is_reached.then_some(MemoryLimit::User)
    };
    session.usage.reached_memory_limit.set(reached);
    reached
}

/// Refuses a write that is so large that it alone would get the node killed.
#[inline]
pub(crate) fn check_size(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), Refusal> {
    if session.input_bytes >= LARGE_BYTES_MIN && Requirements::of(command).memory {
        let bytes = arguments.iter().map(|it| it.len()).sum();
        if bytes >= LARGE_BYTES_MIN && process_memory::lacks_room_for_write(core, bytes) {
            return Err(MemoryLimit::Process.refusal());
        }
    }
    Ok(())
}
