//! The cron task: periodic work on the command thread, `hz` times a second.

use std::time::{Duration, Instant};

use crate::client::audit::failures;
use crate::ledger::{alarm, journals, volumes};
use crate::migration::state::{source, uploads};
use crate::monitoring::catalog::Warnings;
use crate::node::connection::idle;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::exec::blocking;
use crate::node::exec::memory::eviction;
use crate::node::exec::memory::process_memory;
use crate::node::exec::pause;
use crate::node::log_space;
use crate::node::maintenance::expiry;
use crate::node::maintenance::indexing;
use crate::node::maintenance::{defrag, trimming};
use crate::node::push::{replicas, tracking};
use crate::node::routing::briefing;
use crate::node::routing::resolve;
use crate::node::routing::{retry, step_down};
use crate::node::settings;
use crate::node::tasks::{events, history, snapshot};
use crate::node::timed;
use crate::platform::allocator::Trimmer;
use crate::platform::clock;
use crate::raft_group::role::Space;
use crate::raft_group::{clock as log_time, consistency, leadership, loading};
use crate::repair;
use crate::shards;

/// Runs until the process exits.
pub(super) async fn run(shared: Shared) {
    let mut last_idle_check = clock::now();
    let mut last_stream_trim = clock::now();
    let mut last_failures_report = clock::now();
    let mut warnings = Warnings::default();
    let mut trimmer = Trimmer::default();
    let mut space_probe = None;
    log_space::measure(&mut shared.borrow_mut());
    loop {
        let hz = shared.borrow().config.hz.clamp(1, 500);
        clock::tick(Duration::from_millis(u64::from(1000 / hz))).await;
        log_space::probe(&shared, &mut space_probe).await;
        let mut core = shared.borrow_mut();
        events::check_lease(&mut core);
        if clock::elapsed(last_failures_report) >= failures::PERIOD {
            last_failures_report = clock::now();
            core.clients.failures().report_omitted();
        }
        if !core.debug.cron_is_paused {
            run_once(&mut core, &mut last_idle_check);
            timed::part(&mut core, "change-stream-trim", |core| {
                trimming::trim_if_due(core, &mut last_stream_trim);
            });
            warnings.log_new(core.group.keyspace());
            timed::part(&mut core, "allocator-trim", |_| trimmer.tick());
        }
    }
}

fn run_once(core: &mut Core, last_idle_check: &mut Instant) {
    log_time::keep_up(&mut core.group);
    core.tick();
    core.stats.sample_rates();
    core.process.sample_memory_peak();
    process_memory::measure(core);
    core.group.replication_mut().propose_again();
    completion::release_committed(core);
    resolve::advance(core);
    if !core.group.is_leading() {
        retry::wake_waiting(core);
    }
    step_down::return_unblocked(core);
    briefing::expire(core, core.config.forwarding.leader_wait);
    loading::report(&mut core.group, &core.config);
    snapshot::plan(core);
    volumes::plan(core);
    history::plan(core);
    repair::plan(core);
    indexing::plan(core);
    defrag::plan(core);
    if core.debug.cron_is_paused || core.execution.scripts().is_busy() {
        return;
    }
    record_longest_fsync(core);
    replicas::resync_after_clock_step(core);
    replicas::ping_if_due(core);
    idle::check_sessions(core, last_idle_check);
    tracking::limit_tracking(core);
    pause::end_if_overdue(core);
    leadership::transfer_if_disk_is_bad(&mut core.group, core.config.laggards.leader_sync_max);
    snapshot::shut_down_if_isolated(core);
    expiry::expire_due(core);
    journals::limit_sum(core);
    alarm::check_some(core);
    wake_timed_waiters(core);
    uploads::drop_abandoned(core);
    eviction::check_limit(core);
    settings::compare_with_leader(core);
    settings::edits::submit(core);
    source::lead(core);
    shards::log_if_due(core);
    record_clock(core);
    core.clients.wake_pending();
    if core.may_log_in_background(Space::Reserve)
        && !core.config.cluster.is_empty()
        && timed::part(core, "consistency-check", |core| {
            consistency::log_digest_if_due(&mut core.group)
        })
    {
        completion::propagate(core);
    }
}

fn record_clock(core: &mut Core) {
    if core.group.may_serve()
        && !core.is_quiesced()
        && !core.features.migration.is_loading_import()
        && log_time::log_record_if_due(&mut core.group)
    {
        completion::propagate(core);
    }
}

fn record_longest_fsync(core: &mut Core) {
    // Building Raft's status has a cost, so skip it while the latency monitor is off.
    if core.config.latency_threshold_ms > 0 {
        let longest = core.group.raft().status().wal.sync_max;
        let micros = u64::try_from(longest.as_micros()).unwrap_or(u64::MAX);
        core.latency
            .note_longest_fsync(micros, core.config.latency_threshold_ms);
    }
}

/// Reruns the blocked commands that asked for it by now: XREADGROUP with CLAIM. They write, so they
/// wait while a slot move has frozen writes.
fn wake_timed_waiters(core: &mut Core) {
    if core.may_log_in_background(Space::Reserve) && !shards::moves::is_frozen(core) {
        let keyspace = core.group.keyspace_mut();
        let now_ms = keyspace.now_ms();
        keyspace.interest.wake_due(now_ms);
        blocking::serve_touched_keys(core);
    }
}
