//! `maxmemory`: makes room by evicting keys as logged DELs.
//!
//! Before each command keys are evicted, for one [`SLICE`] at most. If that is not enough a task goes on with it, and commands
//! that need memory wait where they are, while all others are served. So the limit is passed by one command's needs at most.
//!
//! What always holds: only a leader evicts, only between commands, and not while the reaper is freeing what may be enough.

use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_engine::Engine;
use holdfast_engine::keyspace::EvictionPolicy;
use tokio::sync::Notify;

use crate::node::clients::tracking;
use crate::node::core::{Core, Shared};
use crate::node::exec::{blocking, completion};
use crate::platform::latency::Event;
use crate::shard::Shard;
use crate::shard::replication::Phase;
use crate::shard::snapshots::capture;

/// For how long keys are evicted before others are served: as long as a connection's share of a turn.
const SLICE: Duration = Duration::from_micros(200);
/// Evictions between two looks at the clock.
const STEP_COUNT: usize = 16;
/// How long eviction rests when the log cannot keep up with its DELs.
const LOG_PAUSE: Duration = Duration::from_millis(10);

/// Whether there is memory for a command that needs some.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Headroom {
    /// There is, or this node does not decide on that now.
    #[default]
    Enough,
    /// It is being made: the command waits.
    Coming,
    /// Nothing is left to evict: the command is refused.
    Lacking,
}

/// How far eviction is.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    /// What was found last: for a command that runs, before it began.
    headroom: Headroom,
    /// The task evicts, and commands leave it to that.
    has_backlog: bool,
    backlog_begins: Rc<Notify>,
    /// To reach a limit that was lowered by much takes seconds, for which writes do not wait. They keep below this many bytes
    /// instead, which fall towards the limit.
    interim_bytes_max: usize,
}

impl Eviction {
    /// Whether there is memory, as of the start of the running command.
    pub(crate) const fn headroom(&self) -> Headroom {
        self.headroom
    }
}

/// Makes room before a command, as far as that is quickly done.
#[inline]
pub(crate) fn make_room(core: &mut Core) -> Headroom {
    core.process.eviction_mut().headroom = if must_evict(core) {
        begin_evicting(core)
    } else {
        Headroom::Enough
    };
    core.process.eviction().headroom
}

/// There is another `maxmemory` in force, or this node begins to decide on it: a lower one does not wait for the next command.
pub(crate) fn on_limit_changed(core: &mut Core) {
    if (1..core.process.startup_bytes()).contains(&core.config.maxmemory) {
        tracing::warn!(
            empty_bytes = core.process.startup_bytes(),
            "`maxmemory` is less than an empty node needs: no key fits"
        );
    }
    core.process.eviction_mut().interim_bytes_max = counted_bytes(&core.shard);
    core.process.eviction().backlog_begins.notify_one();
}

/// Lets memory fall below the limit though no command comes. Called by each tick.
pub(crate) fn check_limit(core: &Core) {
    if must_evict(core) {
        core.process.eviction().backlog_begins.notify_one();
    }
}

/// Evicts what commands had no time for.
pub(crate) async fn run(shared: Shared) {
    let backlog_begins = Rc::clone(&shared.borrow().process.eviction().backlog_begins);
    let has_freed = shared.borrow().process.lazy_free().freed_signal();
    loop {
        backlog_begins.notified().await;
        while go_on_evicting(&mut shared.borrow_mut()) {
            if shared.borrow().process.lazy_free().pending_count() > 0 {
                has_freed.notified().await;
            }
            if shared.borrow().shard.replication().is_full() {
                tokio::time::sleep(LOG_PAUSE).await;
            }
            // The runtime looks at the sockets before it comes back.
            tokio::task::yield_now().await;
        }
    }
}

#[inline]
fn must_evict(core: &Core) -> bool {
    is_over_limit(core)
        && core.shard.phase() == Phase::Leading
        && !core.is_quiesced()
        // A copy has the keys that its primary has.
        && !core.has_primary()
        // The DELs would use up the log's reserve, and writes are refused anyway.
        && !core.shard.replication().is_log_full()
}

#[inline]
fn is_over_limit(core: &Core) -> bool {
    core.config.maxmemory > 0 && is_above(core, core.config.maxmemory)
}

/// A command's part of the work.
fn begin_evicting(core: &mut Core) -> Headroom {
    if core.execution.is_inside_command() {
        return core.process.eviction().headroom;
    }
    if !core.process.eviction().has_backlog {
        let headroom = evict_slice(core);
        if headroom != Headroom::Coming {
            return headroom;
        }
        core.process.eviction_mut().has_backlog = true;
        core.process.eviction().backlog_begins.notify_one();
    }
    room_meanwhile(core)
}

/// One slice of the task. Says whether it needs another.
fn go_on_evicting(core: &mut Core) -> bool {
    let bytes_before = counted_bytes(&core.shard).max(core.process.eviction().interim_bytes_max);
    let mut headroom = Headroom::Enough;
    if must_evict(core) {
        core.tick();
        headroom = evict_slice(core);
        blocking::serve_touched_keys(core);
    }
    core.process.eviction_mut().has_backlog = headroom == Headroom::Coming;
    if core.process.eviction().has_backlog {
        // Half of what was freed is for writers.
        let freed_bytes = bytes_before.saturating_sub(counted_bytes(&core.shard));
        let interim = &mut core.process.eviction_mut().interim_bytes_max;
        *interim = interim.saturating_sub(freed_bytes / 2);
        headroom = room_meanwhile(core);
    } else if headroom == Headroom::Lacking || !is_over_limit(core) {
        // Otherwise eviction is only put off, as during a pause.
        core.process.eviction_mut().interim_bytes_max = 0;
    }
    core.process.eviction_mut().headroom = headroom;
    if headroom != Headroom::Coming {
        completion::release_committed(core);
    }
    core.process.eviction().has_backlog
}

/// What commands find while the task is at work.
fn room_meanwhile(core: &Core) -> Headroom {
    let evicts = core.config.maxmemory_policy != EvictionPolicy::NoEviction;
    if evicts && !is_above(core, core.process.eviction().interim_bytes_max) {
        Headroom::Enough
    } else {
        Headroom::Coming
    }
}

fn evict_slice(core: &mut Core) -> Headroom {
    let began = Instant::now();
    let headroom = loop {
        if let Some(headroom) = (0..STEP_COUNT).find_map(|_| evict_one(core)) {
            break headroom;
        }
        if began.elapsed() >= SLICE {
            break Headroom::Coming;
        }
    };
    core.note_latency(Event::EvictionCycle, began.elapsed());
    headroom
}

/// Evicts a key, or says how things stand if none is to go now.
fn evict_one(core: &mut Core) -> Option<Headroom> {
    // Before memory is looked at: what the reaper finished between the two would be in neither.
    let is_freeing = core.process.lazy_free().pending_count() > 0;
    if !is_above(core, core.config.maxmemory) {
        return Some(Headroom::Enough);
    }
    if is_freeing || core.shard.replication().is_full() {
        return Some(Headroom::Coming);
    }
    let (policy, samples) = (core.config.maxmemory_policy, core.config.maxmemory_samples);
    let Engine { keyspace, effects } = core.shard.engine();
    let evicted = keyspace.evict_one(effects, policy, samples);
    completion::propagate(core);
    // Until the broadcast is sent, the tracking table keeps the name of the key.
    tracking::send_broadcasts(core);
    evicted.is_none().then_some(Headroom::Lacking)
}

fn is_above(core: &Core, bytes_max: usize) -> bool {
    // The first is cheaper to know.
    crate::platform::allocator::used_bytes() > bytes_max && counted_bytes(&core.shard) > bytes_max
}

/// What counts against `maxmemory`.
pub(crate) fn counted_bytes(shard: &Shard) -> usize {
    // In this order: what the log lets go of between the two would else look like data, and keys
    // would be evicted for it.
    let uncounted = uncounted_bytes(shard);
    crate::platform::allocator::used_bytes().saturating_sub(uncounted)
}

/// What does not count, as evicting keys would not make it smaller: the log's copies of recent entries, room for messages that
/// wait for them and for the streams of replicas, and a snapshot's copies of keys that wait to be written (a fork's do not count in Redis, either).
/// All have bounds of their own.
pub(crate) fn uncounted_bytes(shard: &Shard) -> usize {
    log_bytes(shard) + crate::platform::allocator::exempt_bytes() + capture::backlog_bytes(shard)
}

/// Bytes of the log in memory. The batches in flight and the log's tail are both an end of the same
/// log and share their bytes: the longer of the two holds the other.
fn log_bytes(shard: &Shard) -> usize {
    let replication = shard.replication();
    let in_flight = replication.in_flight_bytes();
    replication.uncommitted_bytes() - in_flight + in_flight.max(replication.raft().log_tail_bytes())
}
