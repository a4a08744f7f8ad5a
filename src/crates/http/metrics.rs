//! `/metrics`: the last report in Prometheus's text format. `docs/monitoring.md` lists the metrics.
//!
//! Label values are names from fixed tables, the ids of nodes and shards, and the names of a bounded
//! number of ledgers. A figure that is unknown has no sample.

mod ledgers;
mod writer;

use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, prometheus_text};
use prometheus_client::registry::Registry;

use crate::board::View;
use crate::report::{
    ChangeStreams, Clients, Data, DiskFaults, Fragmentation, History, HistoryForecast,
    OptionStates, ProductionCheck, RaftState, Refusals, Repairs, Report, Role, Sharding, Storage,
};
use writer::Writer;

/// Each certificate's use, and the Unix time at which it expires.
type Expiries = Vec<(&'static str, Duration)>;

pub(crate) fn encode(view: View, expiries: Expiries) -> String {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Scrape { view, expiries }));
    let mut text = String::new();
    prometheus_text::encode(&mut text, &registry).expect("writing to a string cannot fail");
    text
}

#[derive(Debug)]
struct Scrape {
    view: View,
    expiries: Expiries,
}

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let out = &mut Writer::new(encoder);
        process(out, &self.view)?;
        out.gauge(
            "holdfast_certificate_expiry_timestamp_seconds",
            "When a TLS certificate in use expires.",
        )
        .by("certificate", self.expiries.iter().copied())?;
        let Some(report) = &self.view.report else {
            return Ok(());
        };
        out.gauge(
            "holdfast_clock_distance_seconds",
            "How far the system clock is ahead of the log's time. Negative if it is behind.",
        )
        .is(self.view.clock_distance_ms as f64 / 1000.0)?;
        connections(out, &report.clients)?;
        commands(out, &report.clients)?;
        data(out, &report.data)?;
        ledgers::write(out, &report.data, &self.view.catalog.ledgers)?;
        fragmentation(out, &self.view.fragmentation)?;
        change_streams(out, &self.view.change_streams)?;
        options(out, &self.view.option_states)?;
        production(out, &self.view.production_checks)?;
        repairs(out, self.view.repairs)?;
        refusals(out, self.view.refusals)?;
        raft(out, &report.raft)?;
        peers(out, &report.raft)?;
        writes(out, report)?;
        storage(out, &report.storage)?;
        disk_faults(out, self.view.disk_faults)?;
        history(out, &report.history, self.view.now_ms)?;
        history_forecast(out, &self.view.history_forecast)?;
        backup(out, &self.view)?;
        report.sharding.iter().try_for_each(|it| sharding(out, it))
    }
}

fn process(out: &mut Writer<'_>, view: &View) -> fmt::Result {
    out.gauge("holdfast_build_info", "The server's version and commit.")
        .labeled(
            [
                ("version", env!("CARGO_PKG_VERSION")),
                ("commit", view.commit.unwrap_or_default()),
            ],
            true,
        )?;
    out.gauge("holdfast_ready", "Whether /ready succeeds.")
        .is(view.not_ready.is_none())?;
    out.gauge(
        "holdfast_report_age_seconds",
        "How long ago the command thread updated these metrics.",
    )
    .is(view.report_age)?;
    out.counter(
        "holdfast_http_login_failures",
        "HTTP requests with a wrong password.",
    )
    .is(view.login_failures_count)?;
    out.gauge("process_start_time_seconds", "When the process started.")
        .is(seconds(view.started_ms))?;
    let resources = view.resources;
    out.counter("process_cpu_seconds", "User and system CPU time.")
        .is(resources.map(|it| it.cpu_seconds))?;
    out.gauge("process_resident_memory_bytes", "Resident set size.")
        .is(resources.map(|it| it.resident_bytes))?;
    let disk = resources.and_then(|it| it.disk);
    out.gauge(
        "holdfast_disk_free_bytes",
        "Free space for the data directory.",
    )
    .is(disk.map(|it| it.free_bytes))?;
    out.gauge(
        "holdfast_disk_size_bytes",
        "Size of the data directory's file system.",
    )
    .is(disk.map(|it| it.size_bytes))
}

fn connections(out: &mut Writer<'_>, clients: &Clients) -> fmt::Result {
    out.gauge("holdfast_clients_connected", "Open client connections.")
        .is(clients.connected_count)?;
    out.gauge("holdfast_clients_max", "The value of maxclients.")
        .is(clients.connected_count_max)?;
    out.gauge("holdfast_clients_blocked", "Clients in a blocking command.")
        .is(clients.blocked_count)?;
    out.counter("holdfast_connections", "Accepted connections.")
        .is(clients.accepted_count)?;
    out.counter("holdfast_connections_rejected", "Refused connections.")
        .is(clients.rejected_count)?;
    out.counter("holdfast_network_received_bytes", "Bytes from clients.")
        .is(clients.received_bytes)?;
    out.counter("holdfast_network_sent_bytes", "Bytes to clients.")
        .is(clients.sent_bytes)
}

fn commands(out: &mut Writer<'_>, clients: &Clients) -> fmt::Result {
    let each = || clients.commands.iter();
    out.counter("holdfast_commands_processed", "Executed commands.")
        .is(clients.commands_count)?;
    out.counter("holdfast_commands", "Executions of each command.")
        .by("command", each().map(|it| (it.name, it.count)))?;
    out.counter(
        "holdfast_command_seconds",
        "Execution time of each command.",
    )
    .by("command", each().map(|it| (it.name, it.seconds)))?;
    out.counter(
        "holdfast_command_errors",
        "Calls that were refused or failed.",
    )
    .by("command", each().map(|it| (it.name, it.errors_count)))?;
    out.counter("holdfast_errors", "Error replies.")
        .by("code", clients.errors.iter().copied())
}

fn data(out: &mut Writer<'_>, data: &Data) -> fmt::Result {
    out.gauge("holdfast_keys", "Keys in all databases.")
        .is(data.keys_count)?;
    out.counter("holdfast_keys_expired", "Keys that expired.")
        .is(data.expired_count)?;
    out.counter("holdfast_keys_evicted", "Keys that were evicted.")
        .is(data.evicted_count)?;
    out.gauge("holdfast_memory_used_bytes", "Allocated memory.")
        .is(data.used_bytes)?;
    out.gauge(
        "holdfast_memory_max_bytes",
        "The value of maxmemory; 0 for no limit.",
    )
    .is(data.used_bytes_max)?;
    out.gauge(
        "holdfast_memory_evicts",
        "Whether keys are evicted at maxmemory.",
    )
    .is(data.evicts)
}

fn fragmentation(out: &mut Writer<'_>, fragmentation: &Fragmentation) -> fmt::Result {
    out.gauge(
        "holdfast_memory_fragmented_bytes",
        "Resident memory that is not allocated.",
    )
    .is(fragmentation.bytes)?;
    out.counter(
        "holdfast_defrag_seconds",
        "Time during which defragmentation was running.",
    )
    .is(fragmentation.defrag_time.as_secs_f64())
}

fn options(out: &mut Writer<'_>, states: &OptionStates) -> fmt::Result {
    out.gauge(
        "holdfast_config_differing_options",
        "Options that should be the same on all members, and are not.",
    )
    .is(states.differing.len() as u64)?;
    out.gauge(
        "holdfast_config_password_bypasses",
        "Ways to get in without the password: an open member, default user or peer port.",
    )
    .is(states.password_bypasses_count)
}

fn production(out: &mut Writer<'_>, checks: &[ProductionCheck]) -> fmt::Result {
    out.gauge(
        "holdfast_production_check_failing",
        "Whether this node fails a check for production.",
    )
    .by("check", checks.iter().map(|it| (it.name, it.is_failing)))
}

fn refusals(out: &mut Writer<'_>, refusals: Refusals) -> fmt::Result {
    out.counter("holdfast_login_failures", "Failed logins on all ports.")
        .is(refusals.logins_count)?;
    out.counter(
        "holdfast_denied_commands",
        "Commands that ACL rules have denied.",
    )
    .is(refusals.commands_count)
}

fn repairs(out: &mut Writer<'_>, repairs: Repairs) -> fmt::Result {
    out.counter(
        "holdfast_self_repairs",
        "Lost data directories that this group has begun to replace. A restart does not reset it.",
    )
    .is(repairs.begun_count)?;
    out.gauge(
        "holdfast_self_repair_running_nodes",
        "Nodes of this group that are being repaired.",
    )
    .is(repairs.running_count)?;
    out.gauge(
        "holdfast_self_repair_halted_nodes",
        "Nodes of this group that need a repair, and have had too many.",
    )
    .is(repairs.halted_count)
}

fn change_streams(out: &mut Writer<'_>, streams: &ChangeStreams) -> fmt::Result {
    out.gauge("holdfast_changes_rules", "Rules of change streams.")
        .is(streams.rules_count)?;
    out.gauge("holdfast_changes_entries", "Entries in change streams.")
        .is(streams.entries_count)?;
    out.gauge(
        "holdfast_changes_oldest_age_seconds",
        "Age of the oldest change that waits for a consumer.",
    )
    .is(streams.oldest_age)
}

fn raft(out: &mut Writer<'_>, raft: &RaftState) -> fmt::Result {
    let roles = [
        ("leader", Role::Leader),
        ("follower", Role::Follower),
        ("candidate", Role::Candidate),
        ("learner", Role::Learner),
    ];
    let voters = raft.members.iter().filter(|it| it.role != Role::Learner);
    out.gauge("holdfast_raft_node_id", "This node's id in its Raft group.")
        .by("group", [(&raft.group, raft.node_id)])?;
    out.gauge("holdfast_raft_role", "1 for this node's role.")
        .by("role", roles.map(|(name, role)| (name, role == raft.role)))?;
    out.gauge("holdfast_raft_term", "The current term.")
        .is(raft.term)?;
    out.gauge(
        "holdfast_raft_has_leader",
        "Whether this node leads or hears from a leader.",
    )
    .is(raft.leader.is_some())?;
    out.counter(
        "holdfast_raft_leader_changes",
        "Changes of the leader that this node has seen.",
    )
    .is(raft.leader_changes_count)?;
    out.gauge("holdfast_raft_voters", "Voting members.")
        .is(voters.count() as u64)?;
    out.gauge("holdfast_raft_last_index", "The last entry in the log.")
        .is(raft.last_index)?;
    out.gauge("holdfast_raft_committed_index", "The last committed entry.")
        .is(raft.committed_index)?;
    out.gauge("holdfast_raft_applied_index", "The last applied entry.")
        .is(raft.applied_index)
}

fn peers(out: &mut Writer<'_>, raft: &RaftState) -> fmt::Result {
    let peers = || raft.members.iter().filter(|it| it.id != raft.node_id);
    out.gauge("holdfast_peer_up", "Whether another member answers.")
        .by("peer", peers().map(|it| (it.id, it.is_up)))?;
    // A follower knows the lags only from the leader, which reports them itself.
    let measured = peers().filter(|_| raft.role == Role::Leader);
    out.gauge(
        "holdfast_peer_lag_entries",
        "Entries of the leader's log that a member lacks.",
    )
    .by("peer", measured.map(|it| (it.id, it.lag_entries)))
}

fn writes(out: &mut Writer<'_>, report: &Report) -> fmt::Result {
    let times = &report.writes;
    out.gauge(
        "holdfast_writes_refused",
        "Whether writes are refused for lack of disk space, replicas or the container's memory.",
    )
    .is(report.write_refusal.is_some())?;
    out.histogram(
        "holdfast_execute_duration_seconds",
        "Time from the first command of a batch to its seal.",
        &times.execute,
    )?;
    out.histogram(
        "holdfast_fsync_duration_seconds",
        "Time of one write and fsync of the log.",
        &times.fsync,
    )?;
    out.histogram(
        "holdfast_commit_duration_seconds",
        "Time from the seal of a batch until a quorum has synced it.",
        &times.commit,
    )
}

fn storage(out: &mut Writer<'_>, storage: &Storage) -> fmt::Result {
    let last = storage.last_snapshot;
    out.gauge(
        "holdfast_fsync_running_seconds",
        "Age of the fsync in progress.",
    )
    .is(storage.fsync_running_seconds)?;
    out.gauge("holdfast_log_size_bytes", "Size of the Raft log's files.")
        .is(storage.log_bytes)?;
    out.counter(
        "holdfast_log_written_bytes",
        "Bytes written to the Raft log.",
    )
    .is(storage.log_written_bytes)?;
    out.counter("holdfast_snapshots", "Snapshots that succeeded.")
        .is(storage.snapshots_count)?;
    out.counter("holdfast_snapshot_failures", "Snapshots that failed.")
        .is(storage.snapshot_failures_count)?;
    out.gauge(
        "holdfast_snapshot_failing",
        "Whether the last snapshot failed.",
    )
    .is(storage.has_snapshot_failed)?;
    out.gauge(
        "holdfast_snapshot_running",
        "Whether a snapshot is being written.",
    )
    .is(storage.is_snapshot_running)?;
    out.gauge(
        "holdfast_snapshot_last_timestamp_seconds",
        "When the last snapshot succeeded.",
    )
    .is(last.map(|it| it.at_seconds as f64))?;
    out.gauge(
        "holdfast_snapshot_last_size_bytes",
        "Size of the last snapshot.",
    )
    .is(last.map(|it| it.bytes))?;
    out.gauge(
        "holdfast_snapshot_last_duration_seconds",
        "Time to write and verify the last snapshot.",
    )
    .is(last.map(|it| it.seconds))
}

fn disk_faults(out: &mut Writer<'_>, faults: DiskFaults) -> fmt::Result {
    out.gauge(
        "holdfast_log_archive_failing",
        "Whether the last attempt to write to log-archive-dir failed.",
    )
    .is(faults.is_archive_failing)?;
    out.counter(
        "holdfast_disk_damaged_files",
        "Damaged files that the background check has found.",
    )
    .is(faults.damaged_count)
}

fn history(out: &mut Writer<'_>, history: &History, now_ms: i64) -> fmt::Result {
    let states =
        ["on", "off", "no-space", "too-large"].map(|state| (state, state == history.state));
    let window_ms = history
        .gapless_from_ms
        .map_or(0, |from| now_ms.saturating_sub(from).max(0));
    out.gauge("holdfast_history_state", "1 for the state of the history.")
        .by("state", states)?;
    out.gauge(
        "holdfast_history_window_seconds",
        "How far back every moment can be restored.",
    )
    .is(seconds(window_ms))?;
    out.gauge(
        "holdfast_history_target_seconds",
        "The configured length of that window.",
    )
    .is(history.target_seconds)?;
    out.gauge(
        "holdfast_history_earliest_timestamp_seconds",
        "The oldest moment that can be restored.",
    )
    .is(history.earliest_ms.map(seconds))?;
    out.gauge(
        "holdfast_history_size_bytes",
        "Size of the history on disk.",
    )
    .is(history.bytes)
}

fn history_forecast(out: &mut Writer<'_>, forecast: &HistoryForecast) -> fmt::Result {
    let outlooks = ["met", "growing", "will-be-short", "short", "no-target"];
    out.gauge(
        "holdfast_history_outlook",
        "1 for how the window compares with its target.",
    )
    .by("outlook", outlooks.map(|it| (it, it == forecast.outlook)))?;
    out.gauge(
        "holdfast_history_forecast_seconds",
        "The window that fits at the current write rate, up to the target.",
    )
    .is(forecast.seconds)?;
    out.gauge(
        "holdfast_history_needed_bytes",
        "Space that the target needs at the current write rate.",
    )
    .is(forecast.needed_bytes)?;
    out.gauge(
        "holdfast_history_available_bytes",
        "Space that the history can keep.",
    )
    .is(forecast.available_bytes)
}

fn backup(out: &mut Writer<'_>, view: &View) -> fmt::Result {
    let backup = view.backup.as_ref();
    let status = backup.map(|it| &it.status);
    let latest_ms = status.and_then(|it| it.latest_ms);
    out.gauge(
        "holdfast_backup_lag_seconds",
        "Time since the backup last had all of this node's writes.",
    )
    .is(backup.and_then(|it| it.lag_ms).map(Duration::from_millis))?;
    out.gauge("holdfast_backup_stale", "Whether the uploader is overdue.")
        .is(backup.map(|it| it.is_stale))?;
    out.gauge(
        "holdfast_backup_failing",
        "Whether the last upload failed, or damage was found.",
    )
    .is(status.map(|it| it.error.is_some()))?;
    out.gauge(
        "holdfast_backup_ahead",
        "Whether the backup has writes that this node's whole group lacks.",
    )
    .is(backup.map(|it| it.is_ahead))?;
    out.gauge(
        "holdfast_backup_takeover_due",
        "Whether holdfast-backup-location belongs to another database.",
    )
    .is(view.is_takeover_due)?;
    out.counter("holdfast_backup_errors", "Failures of the uploader.")
        .is(status.map(|it| it.errors_count))?;
    out.gauge(
        "holdfast_backup_newest_entry_age_seconds",
        "Age of the newest verified write in the backup.",
    )
    .is(latest_ms.map(|ms| seconds(view.now_ms.saturating_sub(ms).max(0))))?;
    let trial_at_ms = status.and_then(|it| it.trial_at_ms);
    out.gauge(
        "holdfast_backup_trial_age_seconds",
        "Time since the last successful trial restore of the backup.",
    )
    .is(trial_at_ms.map(|ms| Duration::from_millis(view.now_ms.abs_diff(ms))))?;
    out.gauge(
        "holdfast_backup_earliest_timestamp_seconds",
        "Start of the newest range that the backup can restore.",
    )
    .is(status.and_then(|it| it.earliest_ms).map(seconds))?;
    out.gauge(
        "holdfast_backup_latest_timestamp_seconds",
        "End of the newest range that the backup can restore.",
    )
    .is(latest_ms.map(seconds))
}

fn sharding(out: &mut Writer<'_>, sharding: &Sharding) -> fmt::Result {
    let (shards, moves) = (&sharding.shards, &sharding.moves);
    out.gauge("holdfast_shard_id", "This node's shard.")
        .is(u64::from(sharding.shard))?;
    out.gauge("holdfast_shard_up", "Whether a shard answers this node.")
        .by("shard", shards.iter().map(|it| (it.id, it.is_up)))?;
    out.gauge("holdfast_shard_slots", "Hash slots that a shard owns.")
        .by("shard", shards.iter().map(|it| (it.id, it.slots_count())))?;
    out.gauge(
        "holdfast_slot_move_running",
        "Whether slots are moving to or from this shard.",
    )
    .is(moves.is_running)?;
    let outcomes = [
        ("finished", moves.finished_count),
        ("aborted", moves.aborted_count),
    ];
    out.counter("holdfast_slot_moves", "Moves of slots to other shards.")
        .by("outcome", outcomes)?;
    out.counter("holdfast_slot_move_keys", "Keys sent to other shards.")
        .is(moves.keys_count)?;
    out.gauge(
        "holdfast_slot_move_pending_slots",
        "Slots that this shard's plan has still to move.",
    )
    .is(moves.pending_slots_count)
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}
