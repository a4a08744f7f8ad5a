//! `maxmemory`: frees memory by evicting keys. Each eviction is logged as a DEL.
//!
//! Before each command, keys are evicted for at most one [`SLICE`]. If that is not enough, a task
//! continues. Meanwhile commands that need memory are parked and all others are served, so the
//! limit is exceeded by at most one command's allocations.
//!
//! Only a leader evicts, only between commands, and not while a pending lazy free may release
//! enough memory. During an import, every policy acts as `noeviction`. The build of a new index fails
//! before any write does, and before any key is evicted if eviction could not make room for it.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::keyspace::EvictionPolicy;
use holdfast_engine::{Engine, search};
use tokio::sync::Notify;

use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::exec::blocking;
use crate::node::exec::memory::process_memory;
use crate::node::push::tracking;
use crate::node::timed;
use crate::node::{features, files};
use crate::platform::latency::Event;
use crate::platform::rare::Rare;
use crate::platform::{allocator, clock, simulation};
use crate::raft_group::RaftGroup;
use crate::raft_group::role::Space;
use crate::raft_group::snapshots::capture;
use crate::storage::marker::Marker;

/// The warning about a `maxmemory` that probably lacks its unit.
pub(crate) const BELOW_EMPTY_NODE: &str =
    "maxmemory is below the memory use of an empty node, so no key can be stored";

/// How long eviction runs before clients are served again. Equal to a connection's time slice.
const SLICE: Duration = Duration::from_micros(200);
/// How long eviction pauses when the log cannot keep up with its DELs.
const LOG_PAUSE: Duration = Duration::from_millis(10);
/// How much of the batches in flight is assumed to be in the log's cached tail. Assuming too much
/// evicts keys needlessly, and too little lets writes exceed `maxmemory` until those batches commit.
const SHARED_LOG_BYTES_MAX: usize = 1 << 20;

/// Whether there is memory for a command that needs some.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Headroom {
    /// There is enough, or this node does not enforce the limit at the moment.
    #[default]
    Enough,
    /// Eviction is in progress, and the command waits.
    Coming,
    /// Nothing is left to evict: the command is refused.
    Lacking,
}

/// The state of eviction.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    /// The result of the last check. During a command, that is the check before it began.
    headroom: Headroom,
    /// Whether the task is evicting. Commands leave eviction to it meanwhile.
    has_backlog: bool,
    backlog_begins: Rc<Notify>,
    /// A temporary limit that falls towards `maxmemory`. Reaching a much lower `maxmemory` takes
    /// seconds, and writes below this limit need not wait for it.
    interim_bytes_max: usize,
    suspensions: Rc<()>,
    promoted_copy: Cell<Option<PromotedCopy>>,
    failed_builds_count: u64,
}

/// A former replica's data, of which nothing is evicted until it has been seen to fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PromotedCopy {
    Unmeasured,
    TooLarge,
}

impl Eviction {
    /// Whether there is memory, as of the start of the running command.
    pub(crate) const fn headroom(&self) -> Headroom {
        self.headroom
    }

    /// How many builds of indexes this process has failed.
    pub(crate) const fn failed_builds_count(&self) -> u64 {
        self.failed_builds_count
    }

    /// For a promotion at which the size of the copy is not known yet.
    pub(crate) fn protect_copy(&self) {
        self.promoted_copy.set(Some(PromotedCopy::Unmeasured));
    }

    /// Whether a promoted copy has yet to be seen to fit.
    pub(crate) const fn protects_copy(&self) -> bool {
        self.promoted_copy.get().is_some()
    }

    /// No key is evicted until the result is dropped.
    #[must_use]
    pub(crate) fn suspend(&self) -> Rc<()> {
        Rc::clone(&self.suspensions)
    }
}

/// Whether this node would evict keys if it served writes now.
pub(crate) fn is_imminent(core: &Core) -> bool {
    would_evict(core, &core.config)
}

/// The same, with the memory limit and the policy of another configuration.
pub(crate) fn would_evict(core: &Core, config: &holdfast_config::Config) -> bool {
    config.maxmemory > 0
        && is_above(core, config.maxmemory)
        && core
            .group
            .keyspace()
            .has_evictable_keys(config.maxmemory_policy)
}

fn policy_in_force(core: &Core) -> EvictionPolicy {
    let is_suspended =
        Rc::strong_count(&core.eviction.suspensions) > 1 || core.eviction.protects_copy();
    match is_suspended || features::is_loading_import(core) {
        true => EvictionPolicy::NoEviction,
        false => core.config.maxmemory_policy,
    }
}

/// Evicts keys before a command, for at most one slice.
#[inline]
pub(crate) fn make_room(core: &mut Core) -> Headroom {
    core.eviction.headroom = if must_evict(core) {
        begin_evicting(core)
    } else {
        Headroom::Enough
    };
    core.eviction.headroom
}

/// Starts to enforce `maxmemory` without waiting for a command, after the option has changed or
/// this node has become the leader.
pub(crate) fn on_limit_changed(core: &mut Core) {
    let mut interim_bytes_max = counted_bytes(core);
    if (1..core.process.startup_bytes()).contains(&core.config.maxmemory) {
        tracing::warn!(
            empty_bytes = core.process.startup_bytes(),
            "{BELOW_EMPTY_NODE}"
        );
        interim_bytes_max = 0;
    }
    core.eviction.interim_bytes_max = interim_bytes_max;
    core.eviction.backlog_begins.notify_one();
}

/// Starts eviction if memory is over the limit, even without commands. Called on each cron tick.
pub(crate) fn check_limit(core: &Core) {
    measure_copy(core);
    if must_evict(core) {
        core.eviction.backlog_begins.notify_one();
    }
}

/// Whether no index has yet to take its memory.
pub(crate) fn are_indexes_built(core: &Core) -> bool {
    core.group.keyspace().unbuilt_indexes().next().is_none()
}

/// Whether the build of a new index may take more memory now. A leader makes room as for a write,
/// which may end that build.
pub(crate) fn make_room_for_build(core: &mut Core) -> bool {
    if process_memory::check(core) && core.may_log(Space::Ordinary) {
        core.tick();
        let Engine { keyspace, effects } = core.group.engine();
        let has_failed = search::fail_pending(keyspace, effects);
        core.eviction.failed_builds_count += u64::from(has_failed);
        completion::propagate(core);
    }
    if process_memory::refuses_writes(core) || process_memory::holds_writes(core) {
        return false;
    }
    if !must_evict(core) {
        return core.has_primary() || !is_over_limit(core);
    }
    core.tick();
    let headroom = make_room(core);
    blocking::serve_touched_keys(core);
    headroom == Headroom::Enough
}

/// Whether memory is over the limit, and some is about to be freed.
pub(crate) fn awaits_lazy_free(core: &Core) -> bool {
    core.lazy_free.pending_count() > 0 && is_over_limit(core)
}

fn measure_copy(core: &Core) {
    let copy = &core.eviction.promoted_copy;
    let is_leading = core.group.is_leading();
    let is_starting = !is_leading && core.config.cluster.is_empty();
    if copy.get().is_none() || is_starting || !are_indexes_built(core) {
        return;
    }
    if !is_leading || !is_imminent(core) {
        copy.set(None);
        let dir = core.config.dir.clone();
        files::thread(core).spawn(move || {
            if let Err(error) = Marker::PROMOTED.remove(&dir) {
                tracing::warn!(%error, "cannot remove the marker of the promoted copy");
            }
        });
    } else if copy.replace(Some(PromotedCopy::TooLarge)) == Some(PromotedCopy::Unmeasured) {
        tracing::error!(
            bytes = counted_bytes(core),
            "the promoted copy exceeds maxmemory; no key is evicted, and writes are refused until the limit is raised"
        );
    }
}

/// The task that continues an eviction that did not fit into a command's slice.
pub(crate) async fn run(shared: Shared) {
    let backlog_begins = Rc::clone(&shared.borrow().eviction.backlog_begins);
    let has_freed = shared.borrow().lazy_free.freed_signal();
    loop {
        backlog_begins.notified().await;
        while continue_evicting(&mut shared.borrow_mut()) {
            if shared.borrow().lazy_free.pending_count() > 0 {
                has_freed.notified().await;
            }
            if shared.borrow().group.replication().is_full() {
                tokio::time::sleep(LOG_PAUSE).await;
            }
            // `yield_now` also polls the sockets before this task runs again.
            tokio::task::yield_now().await;
        }
    }
}

#[inline]
fn must_evict(core: &Core) -> bool {
    core.config.maxmemory > 0 && must_enforce(core, core.config.maxmemory)
}

/// Whether memory is above a limit, and this node is the one to act on that now.
#[inline]
pub(crate) fn must_enforce(core: &Core, bytes_max: usize) -> bool {
    is_above(core, bytes_max)
        // A replica of a Redis server keeps exactly its primary's keys.
        && !core.has_primary()
        // The DELs would use up the log's reserve, and writes are refused anyway.
        && core.may_log(Space::Ordinary)
}

#[inline]
fn is_over_limit(core: &Core) -> bool {
    core.config.maxmemory > 0 && is_above(core, core.config.maxmemory)
}

/// Evicts for one slice on behalf of a command, unless the task is already evicting.
#[cold]
fn begin_evicting(core: &mut Core) -> Headroom {
    if core.execution.is_inside_command() {
        return core.eviction.headroom;
    }
    if !core.eviction.has_backlog {
        let headroom = evict_slice(core);
        if headroom != Headroom::Coming {
            return headroom;
        }
        core.eviction.has_backlog = true;
        core.eviction.backlog_begins.notify_one();
    }
    headroom_during_backlog(core)
}

/// Runs one slice of the task. Returns whether another is needed.
fn continue_evicting(core: &mut Core) -> bool {
    let bytes_before = counted_bytes(core).max(core.eviction.interim_bytes_max);
    let mut headroom = Headroom::Enough;
    if must_evict(core) {
        core.tick();
        headroom = evict_slice(core);
        blocking::serve_touched_keys(core);
    }
    core.eviction.has_backlog = headroom == Headroom::Coming;
    if core.eviction.has_backlog {
        // Writers may use half of the freed memory.
        let freed_bytes = bytes_before.saturating_sub(counted_bytes(core));
        let interim = &mut core.eviction.interim_bytes_max;
        *interim = interim.saturating_sub(freed_bytes / 2);
        headroom = headroom_during_backlog(core);
    } else if headroom == Headroom::Lacking || !is_over_limit(core) {
        // Otherwise eviction is only postponed, for example by CLIENT PAUSE.
        core.eviction.interim_bytes_max = 0;
    }
    core.eviction.headroom = headroom;
    if headroom != Headroom::Coming {
        completion::release_committed(core);
    }
    core.eviction.has_backlog
}

/// The headroom for commands while the task is evicting.
fn headroom_during_backlog(core: &Core) -> Headroom {
    let evicts = policy_in_force(core) != EvictionPolicy::NoEviction;
    if evicts && !is_above(core, core.eviction.interim_bytes_max) {
        Headroom::Enough
    } else {
        Headroom::Coming
    }
}

fn evict_slice(core: &mut Core) -> Headroom {
    let began = clock::now();
    timed::part(core, Event::EvictionCycle.name(), |core| {
        loop {
            if let Some(headroom) = evict_one(core) {
                break headroom;
            }
            if clock::elapsed(began) >= SLICE {
                break Headroom::Coming;
            }
        }
    })
}

/// Evicts one key and returns `None`, or returns the headroom if no key is to be evicted now.
fn evict_one(core: &mut Core) -> Option<Headroom> {
    // Read this before the memory use. In the other order, a lazy free that ends in between would
    // show in neither, and a key would be evicted needlessly.
    let is_freeing = core.lazy_free.pending_count() > 0;
    if !is_above(core, core.config.maxmemory) {
        return Some(Headroom::Enough);
    }
    if is_freeing || core.group.replication().is_full() {
        return Some(Headroom::Coming);
    }
    let (policy, samples) = (policy_in_force(core), core.config.maxmemory_samples);
    let memory = search::Memory {
        used_bytes: counted_bytes(core),
        bytes_max: core.config.maxmemory,
        policy,
    };
    let Engine { keyspace, effects } = core.group.engine();
    let is_oversized = search::fail_oversized(keyspace, effects, memory);
    let has_evicted = !is_oversized && keyspace.evict_one(effects, policy, samples).is_some();
    if has_evicted {
        Rare::Eviction.note();
    }
    let has_failed = is_oversized || (!has_evicted && search::fail_pending(keyspace, effects));
    core.eviction.failed_builds_count += u64::from(has_failed);
    completion::propagate(core);
    // Until the broadcast is sent, the tracking table keeps the name of the key.
    tracking::send_broadcasts(core);
    (!has_evicted && !has_failed).then_some(Headroom::Lacking)
}

fn is_above(core: &Core, bytes_max: usize) -> bool {
    // The first test is the cheaper one.
    (allocator::used_bytes() > bytes_max || simulation::is_running()) && {
        let sampled = search::sampled_bytes(core.group.keyspace(), core.config.maxmemory);
        counted_bytes(core).saturating_sub(sampled) > bytes_max
    }
}

/// The memory that counts against `maxmemory`. What eviction would not reduce does not: the log's
/// copies of recent entries, output for clients and replicas, and the copies of keys that
/// background jobs make (Redis does not count a fork's either).
pub(crate) fn counted_bytes(core: &Core) -> usize {
    let group = &core.group;
    if simulation::is_running() {
        return group.keyspace().keys_count() as usize * simulation::KEY_BYTES;
    }
    // Read this first. In the other order, memory that the log frees in between would count as data
    // and cause evictions.
    let buffered = buffered_bytes(group) + forwarded_bytes(core);
    allocator::counted_bytes().saturating_sub(buffered)
}

/// The memory of the replies that are on their way to followers.
fn forwarded_bytes(core: &Core) -> usize {
    let trunks = core.clients.trunks().accepted().iter();
    trunks.map(|it| it.multiplexer.output_buffer_bytes()).sum()
}

/// The memory of the log, and of the keys that a snapshot has yet to write or a move to send.
fn buffered_bytes(group: &RaftGroup) -> usize {
    let keyspace = group.keyspace();
    log_bytes(group)
        + capture::backlog_bytes(group)
        + keyspace.slot_copy_bytes()
        + keyspace.unshared_bytes()
}

/// The log's memory.
fn log_bytes(group: &RaftGroup) -> usize {
    let replication = group.replication();
    let raft = replication.raft();
    replication.effects.transient_bytes()
        + raft.wal().overlapping_bytes()
        + entry_bytes(replication.in_flight_bytes(), raft.log_tail_bytes())
}

/// An upper bound on the memory of the batches in flight and the log's cached tail.
///
/// A batch shares its bytes with the tail once it is synced. Until then the tail holds only earlier
/// batches, which may be just as large. A batch that leaves the tail before it is applied is read
/// back from disk, and is then in memory twice.
fn entry_bytes(in_flight: usize, tail: usize) -> usize {
    in_flight + tail.max(in_flight) - in_flight.min(SHARED_LOG_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_batch_is_exempt_twice_and_a_small_one_once() {
        const MIB: usize = 1 << 20;
        for (in_flight, tail, want) in [
            (0, 8 * MIB, 8 * MIB),
            (100, 0, 100),
            (100, 8 * MIB, 8 * MIB),
            (24 * MIB, 32 * MIB, 55 * MIB),
            // Part of the batch, or all of it, has been read back.
            (24 * MIB, 8 * MIB, 47 * MIB),
            (24 * MIB, 0, 47 * MIB),
        ] {
            assert_eq!(entry_bytes(in_flight, tail), want, "{in_flight}, {tail}");
        }
    }
}
