//! `holdfast-process-memory-max`: keeps a node that `maxmemory` does not protect within the memory
//! of its container or machine. Near that limit, a leader refuses the writes that need memory. Nothing is
//! evicted, and a node that applies the log only ever pauses.
//!
//! Memory is measured on each cron tick, and whenever the allocated bytes have moved by a part of
//! the remaining room. `decision` says what follows from a measurement.

mod decision;

use std::ops::Range;
use std::time::{Duration, Instant};

use holdfast_config::Config;
use tracing::{info, warn};

use crate::node::core::{Core, Shared};
use crate::node::exec::memory::eviction;
use crate::node::files;
use crate::platform::allocator::{self, Footprint};
use crate::platform::process_info::PrivateMemory;
use crate::platform::{cgroup, clock};
use crate::raft_group::snapshots::capture;
use decision::{State, Usage};

/// How often the cgroup is read. `docker update` and a pod's resize change its limit.
const CGROUP_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node that has paused the log looks whether it can continue.
const PAUSE: Duration = Duration::from_millis(5);
/// The least time between two warnings that writes are refused.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The least change of the allocated bytes that causes a measurement.
const STEP_BYTES_MIN: usize = 64 << 10;
/// The next measurement is due when this part of the room has been allocated.
const STEP_DIVISOR: usize = 8;

/// The limit, and how close the process is to it.
#[derive(Debug, Default)]
pub(crate) struct ProcessMemory {
    /// The container's limit, or else the machine's.
    cgroup: Option<cgroup::Limit>,
    /// `None` while no limit is in force.
    bytes_max: Option<usize>,
    state: State,
    /// While the allocator's count is in this range, the state holds.
    measured_for: Range<usize>,
    warned_at: Option<Instant>,
}

impl ProcessMemory {
    /// The limit in force.
    pub(crate) const fn bytes_max(&self) -> Option<usize> {
        self.bytes_max
    }

    /// The part of it that the data may take.
    pub(crate) fn data_bytes_max(&self) -> Option<usize> {
        self.bytes_max.map(decision::data_bytes_max)
    }
}

/// Whether a write that needs memory is refused now.
#[inline]
pub(crate) fn check(core: &mut Core) -> bool {
    let own = &core.process_memory;
    if own.bytes_max.is_none() {
        return false;
    }
    if !own.measured_for.contains(&allocator::counted_bytes()) {
        measure(core);
    }
    refuses_writes(core)
}

/// [`check`] as of the last measurement.
#[inline]
pub(crate) fn refuses_writes(core: &Core) -> bool {
    matches!(core.process_memory.state, State::Full { .. }) && decides(core)
}

/// Whether such a write waits, because memory may be about to become free.
#[inline]
pub(crate) fn holds_writes(core: &Core) -> bool {
    is_waiting(core) && core.group.is_leading()
}

/// Whether every write waits for a snapshot to catch up. It copies the keys that change, even by a delete.
#[inline]
pub(crate) fn holds_changes(core: &Core) -> bool {
    core.process_memory.state != State::Open
        && core.group.is_leading()
        && capture::backlog_bytes(&core.group) > 2 * core.config.buffer_bytes()
}

/// Whether this much more data would be beyond the limit.
pub(crate) fn lacks_room_for_data(core: &Core, bytes: usize) -> bool {
    let lacks = |bytes_max| usage(core).data_bytes + bytes > decision::data_bytes_max(bytes_max);
    core.process_memory.bytes_max.is_some_and(lacks)
}

/// Whether the copies that a write of this size needs would get the node killed.
#[cold]
pub(crate) fn lacks_room_for_write(core: &Core, bytes: usize) -> bool {
    let lacks = |bytes_max| !decision::fits_write(bytes_max, usage(core), bytes);
    decides(core) && core.process_memory.bytes_max.is_some_and(lacks)
}

/// Pauses a replay while memory is being freed. It runs faster than the writes did, so it would
/// otherwise need more memory than they did.
pub(crate) async fn pace_replay(shared: &Shared) {
    let must_pause = |core: &mut Core| {
        !core.group.is_leading() && {
            check(core);
            is_waiting(core)
        }
    };
    while must_pause(&mut shared.borrow_mut()) {
        tokio::time::sleep(PAUSE).await;
        measure(&mut shared.borrow_mut());
    }
}

/// The task that follows the cgroup's limit.
pub(crate) async fn watch_cgroup(shared: Shared) {
    loop {
        let limit = files::run(&shared, || {
            cgroup::Limit::read().or_else(cgroup::Limit::of_machine)
        })
        .await;
        set_cgroup(&mut shared.borrow_mut(), limit);
        clock::tick(CGROUP_INTERVAL).await;
    }
}

fn set_cgroup(core: &mut Core, limit: Option<cgroup::Limit>) {
    let before = std::mem::replace(&mut core.process_memory.cgroup, limit);
    let [before, limit_bytes] = [before, limit].map(|it| it.map(|it| it.memory_bytes));
    if limit_bytes != before {
        let swap_bytes = limit.map(|it| it.swap_bytes);
        info!(
            limit_bytes,
            swap_bytes, "read the memory limit of the container or machine"
        );
    }
    measure(core);
}

/// Decides anew. Called on each cron tick, and when options change.
#[cold]
pub(crate) fn measure(core: &mut Core) {
    let own = &mut core.process_memory;
    let had_limit = own.bytes_max.is_some();
    let is_tight =
        |limit_bytes| decision::is_tight(limit_bytes, allocator::Resident::read().anonymous_bytes);
    // Also under `maxmemory`: a replay frees its buffers faster than the writes did.
    allocator::set_purge_at_once(limit(&core.config, own.cgroup).is_some_and(is_tight));
    own.bytes_max = limit_in_force(&core.config, own.cgroup);
    let Some(limit_bytes) = own.bytes_max else {
        own.state = State::Open;
        return;
    };
    let data_bytes_max = decision::data_bytes_max(limit_bytes);
    // A first try on a whole machine needs no advice.
    let is_plain = core.config.maxmemory == 0
        && core
            .config
            .process_bytes_max(core.config.container_bytes)
            .is_none();
    if !had_limit && !is_plain {
        warn!(
            limit_bytes,
            data_bytes_max,
            "`maxmemory` is unlimited or too high, so writes are refused near holdfast-process-memory-max, and \
             no key is evicted; for production, set `maxmemory` to about half of the limit"
        );
    }
    let usage = usage(core);
    let step = STEP_BYTES_MIN.max(decision::room_bytes(limit_bytes, usage) / STEP_DIVISOR);
    let (own, counted) = (&mut core.process_memory, allocator::counted_bytes());
    own.measured_for = counted.saturating_sub(step)..counted.saturating_add(step);
    own.state = own.state.next(limit_bytes, usage, clock::now());
    if is_waiting(core) {
        // The purge thread can return only the pages that this thread has given up.
        allocator::collect();
    }
    let warned_at = core.process_memory.warned_at;
    if refuses_writes(core) && warned_at.is_none_or(|at| clock::elapsed(at) >= WARNING_INTERVAL) {
        core.process_memory.warned_at = Some(clock::now());
        warn!(
            limit_bytes,
            data_bytes = usage.data_bytes,
            resident_bytes = usage.resident_bytes,
            "memory is near holdfast-process-memory-max: writes that need memory are refused; delete keys, or \
             give the node more memory"
        );
    }
}

fn limit(config: &Config, cgroup: Option<cgroup::Limit>) -> Option<usize> {
    config.process_bytes_max(cgroup.map(cgroup::Limit::total_bytes))
}

/// A `maxmemory` that the node can reach at all is the operator's choice, however little room it leaves.
fn limit_in_force(config: &Config, cgroup: Option<cgroup::Limit>) -> Option<usize> {
    let bytes = limit(config, cgroup)?;
    let left = cgroup.map_or(bytes, |it| it.total_bytes().saturating_sub(it.others_bytes));
    let is_reachable = (1..=decision::maxmemory_max(bytes)).contains(&config.maxmemory);
    let usable_bytes = match config.cluster.is_empty() {
        true => bytes.min(left),
        false => decision::without_catch_up(bytes.min(left)),
    };
    (!is_reachable).then_some(usable_bytes)
}

fn usage(core: &Core) -> Usage {
    let allocated_bytes = Footprint::measure().allocated_bytes;
    let padding_bytes = allocated_bytes.saturating_sub(allocator::used_bytes());
    let private = PrivateMemory::read().map(|it| it.resident_bytes + it.swapped_bytes);
    let resident_bytes = private.unwrap_or(allocated_bytes);
    // A leader cannot hold its writes for a whole pass or snapshot.
    let group = &core.group;
    let is_compacting = core.defrag.cpu_percent() > 0;
    let will_shrink = match group.is_following() && group.hears_leader() {
        true => is_compacting || capture::is_running(group),
        false => is_compacting && group.is_loading(),
    };
    Usage {
        // The kernel does not charge for allocated pages that were never touched.
        data_bytes: resident_bytes.min(eviction::counted_bytes(core) + padding_bytes),
        resident_bytes,
        is_freeing: core.lazy_free.pending_count() > 0,
        will_shrink,
        is_leading: group.is_leading(),
    }
}

#[inline]
fn is_waiting(core: &Core) -> bool {
    matches!(core.process_memory.state, State::Waiting { .. })
}

/// A replica of a Redis server keeps exactly its primary's keys.
fn decides(core: &Core) -> bool {
    core.group.is_leading() && !core.has_primary()
}

#[cfg(test)]
mod tests {
    use holdfast_config::kind::Origin;

    use super::*;

    #[test]
    fn the_limit_is_in_force_only_where_maxmemory_cannot_take_effect() {
        let container = Some(cgroup::Limit {
            memory_bytes: 600,
            swap_bytes: 400,
            others_bytes: 100,
        });
        for (option, maxmemory, cgroup, expected) in [
            ("100%", 0, None, None),
            ("100%", 0, container, Some(900)),
            ("100%", 667, container, None),
            ("100%", 668, container, Some(900)),
            ("50%", 0, container, Some(500)),
            ("0", 0, container, None),
            ("0%", 0, container, None),
            ("1mb", 0, None, Some(1 << 20)),
            ("1mb", 0, container, Some(900)),
        ] {
            let (mut config, name) = (Config::default(), b"holdfast-process-memory-max");
            let set = config.set(name, &[option.as_bytes()], Origin::Command);
            set.expect("a valid value");
            config.maxmemory = maxmemory;
            let found = limit_in_force(&config, cgroup);
            assert_eq!(found, expected, "{option} {maxmemory} {cgroup:?}");
        }
    }
}
