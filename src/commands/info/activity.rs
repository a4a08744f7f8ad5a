//! The INFO sections `persistence`, `stats` and `cpu`.

use holdfast_engine::keyspace::DatabaseIndex;
use std::time::Duration;

use super::leader_counts::LeaderCounts;
use crate::client::info_text::Text;
use crate::client::session::Session;
use crate::client::stats::Activity;
use crate::client::stats::slow_calls::SlowCalls;
use crate::migration::info::transfers;
use crate::node::core::Core;
use crate::platform::process_info;
use crate::raft_group::RaftGroup;
use crate::raft_group::loading;
use crate::raft_group::snapshots::{self, Purpose};
use crate::storage::losses::Losses;

/// `# Persistence`. Every write is synced to the Raft log, whatever `appendonly` says. Programs
/// judge durability by the AOF fields, so those describe the log.
pub(super) fn persistence(core: &Core, _: &Session, text: &mut Text) {
    let is_loading = core.group.is_loading() || core.features.migration.is_loading_import();
    text.line("loading", u8::from(is_loading));
    no_fork(text);
    let (processed, total) = core.group.snapshots().progress();
    text.line("current_save_keys_processed", processed);
    text.line("current_save_keys_total", total);
    let saves = &core.group.snapshots().facts;
    let changes = core
        .group
        .keyspace()
        .changes_count
        .saturating_sub(saves.changes_saved);
    let status = if saves.last_succeeded { "ok" } else { "err" };
    let seconds = |took: Option<Duration>| took.map_or(-1, |took| i128::from(took.as_secs()));
    text.line("rdb_changes_since_last_save", changes);
    let underway = core.group.snapshots().underway_for();
    text.line(
        "rdb_bgsave_in_progress",
        u8::from(underway == Some(Purpose::Save)),
    );
    text.line("rdb_last_save_time", saves.last_save_seconds);
    text.line("rdb_last_bgsave_status", status);
    let (last, current) = (
        seconds(saves.last_duration),
        seconds(saves.since.map(|since| since.elapsed())),
    );
    text.line("rdb_last_bgsave_time_sec", last);
    text.line("rdb_current_bgsave_time_sec", current);
    text.line("rdb_saves", saves.saves_count);
    text.line(
        "rdb_saves_consecutive_failures",
        saves.failed_in_a_row_count,
    );
    text.line("rdb_last_cow_size", 0);
    text.line("rdb_last_load_keys_expired", 0);
    let loaded = &core.group.loading().progress.keys_count;
    text.line(
        "rdb_last_load_keys_loaded",
        loaded.load(std::sync::atomic::Ordering::Relaxed),
    );
    text.line("aof_enabled", 1);
    // A snapshot serves as both BGSAVE and BGREWRITEAOF: it writes all data to a file and lets the
    // Raft log be purged.
    text.line(
        "aof_rewrite_in_progress",
        u8::from(underway == Some(Purpose::Rewrite)),
    );
    text.line(
        "aof_rewrite_scheduled",
        u8::from(saves.scheduled == Some(Purpose::Rewrite)),
    );
    text.line("aof_last_rewrite_time_sec", last);
    text.line("aof_current_rewrite_time_sec", current);
    text.line("aof_last_bgrewrite_status", status);
    text.line("aof_rewrites", saves.saves_count);
    text.line(
        "aof_rewrites_consecutive_failures",
        saves.failed_in_a_row_count,
    );
    text.line("aof_last_write_status", "ok");
    text.line("aof_last_cow_size", 0);
    text.line("module_fork_in_progress", 0);
    text.line("module_fork_last_cow_size", 0);
    log_as_aof(&core.group, text);
    snapshots(&core.group, text);
    disk_checks(core, text);
    transfers(core.features.migration.queue(), text);
    recovery(core, text);
    if is_loading {
        loading(core, text);
    }
}

/// Snapshots need no child process, and loading serves no reads.
fn no_fork(text: &mut Text) {
    text.line("async_loading", 0);
    text.line("current_cow_peak", 0);
    text.line("current_cow_size", 0);
    text.line("current_cow_size_age", 0);
    text.line("current_fork_perc", "0.00");
}

/// Reports the latest snapshot as the AOF base, and the Raft log after it as the rest of the AOF.
fn log_as_aof(group: &RaftGroup, text: &mut Text) {
    let saves = &group.snapshots().facts;
    let base = saves.last_published.as_ref().map_or(0, |last| last.bytes);
    let is_scheduled = saves.scheduled == Some(Purpose::Rewrite);
    text.line("aof_current_size", base + log_bytes_since_snapshot(group));
    text.line("aof_base_size", base);
    text.line("aof_pending_rewrite", u8::from(is_scheduled));
    text.line("aof_buffer_length", group.replication().uncommitted_bytes());
    text.line("aof_pending_bio_fsync", 0);
    text.line("aof_delayed_fsync", 0);
}

fn log_bytes_since_snapshot(group: &RaftGroup) -> u64 {
    let saved = group.snapshots().facts.log_bytes_saved;
    snapshots::log_written_bytes(group).saturating_sub(saved)
}

fn disk_checks(core: &Core, text: &mut Text) {
    let checks = &core.disk_checks;
    let damage = checks.last_damage.as_deref().unwrap_or_default();
    text.line("disk_checks", checks.ended_count);
    text.line(
        "disk_check_last_time_ms",
        checks.last_ended_ms.unwrap_or(-1),
    );
    text.line("disk_check_damaged_files", checks.damaged_count);
    text.line("disk_check_last_damage", damage);
    text.line(
        "ledger_damaged_volumes",
        core.group.volumes().damaged().len(),
    );
}

/// Holdfast's own fields on snapshots and the Raft log.
fn snapshots(group: &RaftGroup, text: &mut Text) {
    let saves = &group.snapshots().facts;
    let log = group.raft().status();
    let index = |index: Option<u64>| index.map_or(-1, i128::from);
    let error = saves.last_error.as_deref().unwrap_or_default();
    text.line("snapshot_last_index", index(log.snapshot_index));
    let published = saves.last_published.as_ref();
    text.line(
        "snapshot_last_bytes",
        published.map_or(0, |published| published.bytes),
    );
    let micros = |took: Option<Duration>| took.map_or(0, |took| took.as_micros());
    text.line(
        "snapshot_last_write_usec",
        micros(published.map(|published| published.wrote_in)),
    );
    text.line(
        "snapshot_last_verify_usec",
        micros(published.map(|published| published.verified_in)),
    );
    let losses = published.map(|published| &published.losses);
    text.line(
        "snapshot_beyond_stock_redis_count",
        losses.map_or(0, Losses::count),
    );
    text.line(
        "snapshot_beyond_stock_redis",
        losses.map_or_else(String::new, Losses::in_one_line),
    );
    text.line("snapshot_failures", group.snapshots().failures_count());
    text.line("snapshot_last_error", error);
    text.line(
        "snapshot_longest_step_cpu_usec",
        saves.longest_step.as_micros(),
    );
    text.line("log_purged_index", index(log.purged_index));
    text.line("log_last_index", index(log.last_log_index));
    text.line("log_disk_bytes", log.wal.disk_bytes);
    text.line("log_bytes_since_snapshot", log_bytes_since_snapshot(group));
    super::history::write(group, text);
    let Some(archive) = log.wal.archive else {
        return;
    };
    let error = archive.error.unwrap_or_default();
    text.line("log_archive_segments", archive.segments_count);
    text.line("log_archive_bytes", archive.bytes);
    text.line("log_archive_last_index", index(archive.last_index));
    text.line("log_archive_waiting_segments", archive.waiting_count);
    text.line("log_archive_last_error", error);
}

/// The backup that this process has restored, and whether its location has yet to be taken over.
fn recovery(core: &Core, text: &mut Text) {
    if let Some(restored) = &core.features.migration.source().restores.last {
        text.line("restore_moment", &restored.moment);
        text.line("restore_keys", restored.keys_count);
    }
    if let Some(is_due) = core.features.migration.source().is_takeover_due {
        text.line("backup_takeover_due", u8::from(is_due));
    }
}

fn loading(core: &Core, text: &mut Text) {
    let group = &core.group;
    let (snapshot, replay) = (
        group.loading().snapshot_read(),
        loading::log_replayed(group),
    );
    text.line("loading_start_time", group.loading().start_seconds);
    text.line("loading_total_bytes", snapshot.total);
    text.line("loading_rdb_used_mem", 0);
    text.line("loading_loaded_bytes", snapshot.done);
    text.line(
        "loading_loaded_perc",
        format_args!("{:.2}", snapshot.percent()),
    );
    let eta_seconds = match loading::awaits_quorum(group, &core.config) {
        true => -1,
        false => i128::from(loading::eta_seconds(group)),
    };
    text.line("loading_eta_seconds", eta_seconds);
    text.line("loading_log_entries", replay.done);
    text.line("loading_log_entries_total", replay.total);
}

/// Network traffic totals and rates.
fn network(core: &Core, text: &mut Text) {
    let (stats, moves) = (&core.stats, core.features.shards.moves.counts);
    text.line("total_net_input_bytes", stats.traffic.received_bytes);
    text.line("total_net_output_bytes", stats.traffic.sent_bytes);
    text.line("total_net_repl_input_bytes", 0);
    text.line("total_net_repl_output_bytes", 0);
    text.line("total_net_cluster_slot_import_bytes", moves.received_bytes);
    text.line("total_net_cluster_slot_export_bytes", moves.bytes);
    let kib = |rate: f64| format!("{rate:.2}");
    text.line("instantaneous_input_kbps", kib(stats.rates.received_kib()));
    text.line("instantaneous_output_kbps", kib(stats.rates.sent_kib()));
    text.line("instantaneous_input_repl_kbps", kib(0.0));
    text.line("instantaneous_output_repl_kbps", kib(0.0));
}

/// `# Stats`.
pub(super) fn stats(core: &Core, session: &Session, text: &mut Text) {
    let stats = &core.stats;
    let (hits, misses) = core.group.keyspace().observed.lookups();
    let counts = LeaderCounts::shown_to(core, session);
    text.line("total_connections_received", stats.connections);
    text.line("total_commands_processed", stats.commands);
    text.line("instantaneous_ops_per_sec", stats.rates.commands());
    network(core, text);
    text.line("rejected_connections", stats.connections_rejected);
    for name in ["sync_full", "sync_partial_ok", "sync_partial_err"] {
        text.line(name, 0);
    }
    text.line("leader_run_id", &counts.leader_run_id);
    removals(core, &counts, text);
    text.line("keyspace_hits", hits);
    text.line("keyspace_misses", misses);
    text.line("pubsub_channels", counts.pubsub_channels);
    text.line("pubsub_patterns", counts.pubsub_patterns);
    text.line("pubsubshard_channels", counts.pubsubshard_channels);
    text.line("latest_fork_usec", 0);
    text.line("total_forks", 0);
    text.line("migrate_cached_sockets", 0);
    text.line("slave_expires_tracked_keys", 0);
    defragmentation(core, text);
    text.line("tracking_total_keys", counts.tracking_total_keys);
    text.line("tracking_total_items", counts.tracking_total_items);
    text.line("tracking_total_prefixes", counts.tracking_total_prefixes);
    text.line("unexpected_error_replies", 0);
    text.line("total_error_replies", stats.errors_count);
    text.line("dump_payload_sanitizations", 0);
    super::threads::socket_calls(core, text);
    for name in ["reply_buffer_shrinks", "reply_buffer_expands"] {
        text.line(name, 0);
    }
    connections(&stats.activity, text);
    let denied = core.clients.users().log.counts;
    text.line("acl_access_denied_auth", denied.auth);
    text.line("acl_access_denied_cmd", denied.command);
    text.line("acl_access_denied_key", denied.key);
    text.line("acl_access_denied_channel", denied.channel);
    text.line("acl_access_denied_tls_cert", denied.certificate);
    text.line("acl_access_denied_db", denied.database);
    slow_calls(&stats.slow_calls, text);
    text.line("longest_turn_usec", stats.longest_turn_micros);
}

fn defragmentation(core: &Core, text: &mut Text) {
    let defrag = &core.defrag;
    let counts = defrag.counts();
    text.line("active_defrag_hits", counts.hits);
    text.line("active_defrag_misses", counts.misses);
    text.line("active_defrag_key_hits", counts.key_hits);
    text.line("active_defrag_key_misses", counts.key_misses);
    text.line("total_active_defrag_time", defrag.total_time().as_millis());
    text.line(
        "current_active_defrag_time",
        defrag.current_time().as_millis(),
    );
}

/// What has expired or was evicted.
fn removals(core: &Core, counts: &LeaderCounts, text: &mut Text) {
    let stats = &core.stats;
    text.line("expired_keys", counts.expired_keys);
    text.line("expired_subkeys", counts.expired_subkeys);
    text.line("expired_fields", counts.expired_subkeys);
    text.line("expired_keys_active", counts.expired_keys_active);
    text.line("expired_subkeys_active", counts.expired_subkeys_active);
    text.line("expired_stale_perc", "0.00");
    text.line("expired_time_cap_reached_count", 0);
    text.line(
        "expire_cycle_cpu_milliseconds",
        stats.expiry_took.as_millis(),
    );
    text.line("evicted_keys", counts.evicted_keys);
    let keyspace = core.group.keyspace();
    let blessed = (0..keyspace.databases_count()).map(|it| keyspace.blessed_len(DatabaseIndex(it)));
    text.line("blessed_keys", blessed.sum::<usize>());
    text.line("evicted_clients", stats.evicted_clients);
    text.line("evicted_scripts", counts.evicted_scripts);
    text.line("total_eviction_exceeded_time", 0);
    text.line("current_eviction_exceeded_time", 0);
}

/// How connections were served, and how many a buffer limit has closed.
fn connections(activity: &Activity, text: &mut Text) {
    text.line(
        "client_query_buffer_limit_disconnections",
        activity.closed_for_input,
    );
    text.line(
        "client_output_buffer_limit_disconnections",
        activity.closed_for_output,
    );
    text.line("total_client_processing_events", activity.slices);
    text.line("avg_pipeline_length_sum", activity.pipelined_commands);
    text.line("avg_pipeline_length_cnt", activity.pipelines);
    let mean = activity.pipelined_commands as f64 / activity.pipelines.max(1) as f64;
    text.line("avg_pipeline_length", format_args!("{mean:.2}"));
}

fn slow_calls(slow: &SlowCalls, text: &mut Text) {
    text.line("slowlog_commands_count", slow.count());
    text.line(
        "slowlog_commands_time_ms_max",
        format_args!("{:.2}", slow.max_ms()),
    );
    text.line(
        "slowlog_commands_time_ms_sum",
        format_args!("{:.2}", slow.sum_ms()),
    );
}

/// `# Hotkeys`.
pub(super) fn hot_keys(core: &Core, _: &Session, text: &mut Text) {
    if let Some(hot_keys) = &core.stats.hot_keys {
        text.line("hotkeys-tracking-active", u8::from(hot_keys.is_active()));
        text.line("hotkeys-cmd-cpu-time", hot_keys.overhead.as_millis());
    }
}

/// `# CPU`.
pub(super) fn cpu(_: &Core, _: &Session, text: &mut Text) {
    let [process, children, thread] = process_info::cpu_times();
    for (name, seconds) in [
        ("used_cpu_sys", process.system),
        ("used_cpu_user", process.user),
        ("used_cpu_sys_children", children.system),
        ("used_cpu_user_children", children.user),
        ("used_cpu_sys_main_thread", thread.system),
        ("used_cpu_user_main_thread", thread.user),
    ] {
        text.line(name, format_args!("{seconds:.6}"));
    }
    // The command thread is the only worker of its runtime.
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        let seconds = runtime
            .metrics()
            .worker_total_busy_duration(0)
            .as_secs_f64();
        text.line("used_active_time_main_thread", format_args!("{seconds:.6}"));
    }
}
