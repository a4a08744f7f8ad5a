//! Builds the report. It runs ten times a second, so it reads counters, and walks no table that
//! grows with the keys or the clients.

use std::time::Duration;

use holdfast_engine::changes::Backlog;
use holdfast_engine::command::Flags;
use holdfast_engine::keyspace::EvictionPolicy;
use holdfast_http::report::{
    Calls, ChangeStreams, Clients, Data, DiskFaults, Fragmentation, Histogram, History,
    HistoryForecast, Report, Snapshot, Storage, WriteTimes,
};
use holdfast_raft::Status;
use holdfast_wal::Durations;

use super::lag::Lag;
use super::{cluster, readiness};
use crate::client::refusal::OUT_OF_PROCESS_MEMORY;
use crate::client::stats::Stats;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::node::exec::memory::process_memory;
use crate::platform::{allocator, clock};
use crate::raft_group::RaftGroup;

/// The error codes that have a counter of their own. A script can make a code of any text, even of
/// a value, so all others are counted together.
const ERROR_CODES: &[&str] = &[
    "ARCHIVED",
    "BROKEN",
    "BUSY",
    "BUSYGROUP",
    "BUSYKEY",
    "CLUSTERDOWN",
    "CONFLICT",
    "CROSSSLOT",
    "ERR",
    "EXECABORT",
    "IOERR",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "MOVED",
    "NOACCOUNT",
    "NOAUTH",
    "NOGROUP",
    "NOHOLD",
    "NOLEDGER",
    "NOPAYMENT",
    "NOPERM",
    "NOREPLICAS",
    "NOSCRIPT",
    "ONCEUSED",
    "OOM",
    "READONLY",
    "REFUSED",
    "TOOOLD",
    "TRYAGAIN",
    "UNBLOCKED",
    "UNKNOWN",
    "WRONGPASS",
    "WRONGTYPE",
];

pub(super) fn build(core: &mut Core, lag: &mut Lag) -> Report {
    readiness::note_recovery(&mut core.group, lag);
    let write_refusal = write_refusal(core);
    let status = core.group.raft().status();
    let raft = cluster::raft(core, &status);
    Report {
        not_ready: readiness::check(core, &status, &raft, lag).err(),
        write_refusal,
        raft,
        clients: clients(core),
        data: data(core),
        storage: storage(&core.group, &status),
        history: history(core),
        writes: write_times(&core.group),
        sharding: cluster::sharding(core),
        events: cluster::events(core),
    }
}

/// The error that writes get, without its code. A replica of a Redis server is meant to refuse them.
fn write_refusal(core: &mut Core) -> Option<String> {
    if core.has_primary() {
        return None;
    }
    // The count of good replicas is cached by the time of the current command.
    core.execution.start_timing(clock::now());
    let is_full = process_memory::refuses_writes(core);
    let error = topology::check_writable(core).err();
    let error = error.or(is_full.then_some(OUT_OF_PROCESS_MEMORY))?;
    error.split_once(' ').map(|(_, text)| text.to_owned())
}

fn clients(core: &Core) -> Clients {
    let stats = &core.stats;
    let mut clients = Clients {
        connected_count: core.clients.sessions().len() as u64,
        connected_count_max: core.config.clients_max as u64,
        blocked_count: core.group.blocked().sessions_count() as u64,
        accepted_count: stats.connections,
        rejected_count: stats.connections_rejected,
        received_bytes: stats.traffic.received_bytes,
        sent_bytes: stats.traffic.sent_bytes,
        commands_count: stats.commands,
        errors: errors(stats),
        ..Clients::default()
    };
    let table = core.execution.registry().iter();
    for command in table.flat_map(|it| std::iter::once(it).chain(&it.subcommands)) {
        let calls = &command.calls;
        let (count, errors_count) = (calls.count.get(), calls.rejected.get() + calls.failed.get());
        if count + errors_count == 0 {
            continue;
        }
        if command.has(Flags::WRITE) {
            clients.writes_count += count;
        }
        clients.commands.push(Calls {
            name: command.full_name,
            count,
            seconds: calls.micros.get() as f64 / 1e6,
            errors_count,
        });
    }
    clients
}

fn errors(stats: &Stats) -> Vec<(&'static str, u64)> {
    let counted = |code: &&'static str| (*code, stats.errors.get(*code).copied().unwrap_or(0));
    let mut errors: Vec<_> = ERROR_CODES.iter().map(counted).collect();
    let named_count: u64 = errors.iter().map(|(_, count)| count).sum();
    errors.push(("other", stats.errors_count.saturating_sub(named_count)));
    errors
}

fn data(core: &Core) -> Data {
    let keyspace = core.group.keyspace();
    Data {
        keys_count: keyspace.keys_count(),
        expired_count: keyspace.stats.expired,
        evicted_count: keyspace.stats.evicted,
        used_bytes: allocator::used_bytes() as u64,
        used_bytes_max: core.config.maxmemory as u64,
        evicts: core.config.maxmemory_policy != EvictionPolicy::NoEviction,
        broken_ledgers_count: core.features.ledgers.broken.count() as u64,
        damaged_volumes_count: core.group.volumes().damaged().len() as u64,
    }
}

fn storage(group: &RaftGroup, status: &Status) -> Storage {
    let saves = &group.snapshots().facts;
    Storage {
        log_bytes: status.wal.disk_bytes,
        log_written_bytes: status.wal.written_bytes,
        fsync_running_seconds: status.wal.sync_running.as_secs_f64(),
        snapshots_count: saves.saves_count,
        snapshot_failures_count: group.snapshots().failures_count(),
        has_snapshot_failed: saves.failed_in_a_row_count > 0,
        is_snapshot_running: group.snapshots().underway_for().is_some(),
        last_snapshot: saves.last_published.as_ref().map(|last| Snapshot {
            at_seconds: saves.last_save_seconds,
            bytes: last.bytes,
            seconds: (last.wrote_in + last.verified_in).as_secs_f64(),
        }),
    }
}

fn history(core: &Core) -> History {
    let status = core.group.snapshots().history_status();
    let wall_ms = |log_ms| core.group.keyspace().clock_records.wall_ms_at(log_ms);
    History {
        state: status.state.name(),
        target_seconds: core.config.history.window.as_secs(),
        earliest_ms: status.earliest.map(|it| wall_ms(it.time_ms)),
        gapless_from_ms: status.gapless_from.map(|it| wall_ms(it.time_ms)),
        bytes: status.bytes,
    }
}

pub(super) fn change_streams(group: &RaftGroup) -> ChangeStreams {
    let backlog = Backlog::of_all(group.keyspace());
    ChangeStreams {
        rules_count: group.keyspace().change_rules.iter().len() as u64,
        entries_count: backlog.length,
        oldest_age: Duration::from_millis(backlog.oldest_age_ms),
    }
}

pub(super) fn fragmentation(core: &Core) -> Fragmentation {
    Fragmentation {
        bytes: allocator::Footprint::measure().waste_bytes as u64,
        defrag_time: core.defrag.total_time(),
    }
}

pub(super) fn disk_faults(core: &Core) -> DiskFaults {
    let archive = core.group.raft().wal().stats().archive;
    DiskFaults {
        is_archive_failing: archive.map(|it| it.error.is_some()),
        damaged_count: core.disk_checks.damaged_count,
    }
}

pub(super) fn history_forecast(group: &RaftGroup) -> HistoryForecast {
    let status = group.snapshots().history_status();
    HistoryForecast {
        outlook: status.outlook.name(),
        seconds: status.forecast.seconds,
        needed_bytes: status.forecast.needed_bytes,
        available_bytes: status.forecast.available_bytes,
    }
}

fn write_times(group: &RaftGroup) -> WriteTimes {
    let histogram = |durations: &Durations| Histogram {
        buckets: durations.buckets().collect(),
        seconds: durations.total().as_secs_f64(),
    };
    let times = group.replication().batch_times();
    WriteTimes {
        execute: histogram(&times.execute),
        fsync: histogram(&group.raft().wal().sync_durations()),
        commit: histogram(&times.commit),
    }
}
