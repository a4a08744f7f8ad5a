//! The INFO sections `replication` (the cluster in Redis's terms) and `raft`.

use holdfast_engine::level::FormatLevel;
use holdfast_net::Port;
use holdfast_raft::{NodeState, Status};

use crate::client::info_text::Text;
use crate::client::session::Session;
use crate::migration::commands::replica::replication_id;
use crate::migration::info::copy;
use crate::migration::state::primary_link::{Failover, LinkState};
use crate::node::cluster::{predecessors, probes, topology};
use crate::node::core::Core;
use crate::node::routing::leased_reads;
use crate::node::settings;
use crate::raft_group::format_level;
use crate::raft_group::replication::Phase;
use crate::repair::info::repairs;
use crate::shards;

/// `# Replication`: the leader is shown as a master, and the followers as its replicas.
pub(super) fn replication(core: &Core, session: &Session, text: &mut Text) {
    let port_kind = topology::port_kind(&core.config, session);
    let is_replica = topology::is_shown_as_replica(core, session);
    text.line("role", if is_replica { "slave" } else { "master" });
    session.capabilities.was_shown_replica.set(is_replica);
    if is_replica {
        leader(core, port_kind, text);
    }
    replicas(core, port_kind, text);
    let transfer = core.group.leadership().failover_state();
    let failover = core.features.migration.failover();
    text.line(
        "master_failover_state",
        failover.running_state().unwrap_or(transfer),
    );
    if let Failover::Failed(error) = failover {
        text.line("master_failover_error", error);
    }
    text.line("master_replid", replication_id(core));
    text.line("master_replid2", "0".repeat(40));
    text.line("master_repl_offset", topology::replication_offset(core));
    text.line("second_repl_offset", -1);
    text.line("repl_backlog_active", 0);
    let backlog = core.config.settings.text("repl-backlog-size");
    let backlog = String::from_utf8_lossy(backlog.unwrap_or_default());
    text.line("repl_backlog_size", backlog);
    text.line("repl_backlog_first_byte_offset", 0);
    text.line("repl_backlog_histlen", 0);
    copy(core, text);
}

fn leader(core: &Core, port_kind: Port, text: &mut Text) {
    let (address, link, silence) = topology::shown_primary(core, port_kind);
    let status = if link == LinkState::Up { "up" } else { "down" };
    let offset = topology::replication_offset(core);
    text.line("master_host", address.host);
    text.line("master_port", address.port);
    text.line("master_link_status", status);
    text.line("master_last_io_seconds_ago", silence.as_secs());
    text.line(
        "master_sync_in_progress",
        u8::from(link == LinkState::Syncing),
    );
    text.line("slave_read_repl_offset", offset);
    text.line("slave_repl_offset", offset);
    if status == "down" {
        text.line("master_link_down_since_seconds", silence.as_secs());
    }
    if let Some(error) = &core.features.migration.primary().error {
        text.line("master_link_error", error);
    }
    text.line("slave_priority", core.config.copy.priority);
    text.line("slave_read_only", 1);
    text.line("replica_announced", u8::from(core.config.copy.is_announced));
}

fn replicas(core: &Core, port_kind: Port, text: &mut Text) {
    let replicas = topology::shown_replicas(core, port_kind);
    text.line("connected_slaves", replicas.len());
    if let Some(good) = topology::good_replicas(core) {
        text.line("min_slaves_good_slaves", good);
    }
    for (number, replica) in replicas.iter().enumerate() {
        text.line(
            &format!("slave{number}"),
            format_args!(
                "ip={},port={},state={},offset={},lag={}",
                replica.address.host,
                replica.address.port,
                replica.state,
                replica.offset,
                replica.lag_seconds
            ),
        );
    }
}

/// The name of a phase in INFO and RAFT STATUS.
pub(crate) const fn phase_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Loading => "loading",
        Phase::Leading => "leading",
        Phase::Frozen => "frozen",
        Phase::Following => "following",
    }
}

/// Who leads. Without a quorum nobody does, whatever state Raft is in.
fn raft_role(core: &Core, status: &Status, text: &mut Text) {
    let leader = probes::shown_leader(core, status);
    let role = match status.state {
        NodeState::Leader if leader.is_none() => NodeState::Follower,
        state => state,
    };
    let has_quorum = core.config.cluster.is_empty() || !probes::lacks_quorum(core);
    text.line("raft_node_id", status.id);
    text.line("raft_state", format!("{:?}", status.state).to_lowercase());
    text.line("raft_role", format!("{role:?}").to_lowercase());
    text.line("raft_phase", phase_name(core.group.phase()));
    text.line("raft_term", status.term);
    text.line("raft_leader", leader.map_or(-1, i128::from));
    text.line("raft_quorum", u8::from(has_quorum));
}

fn group_ids(core: &Core, text: &mut Text) {
    let id = shards::group_id(&core.group);
    text.line("raft_group_id", format_args!("{id:032x}"));
    let earlier = Vec::from_iter(predecessors::of_group(core));
    text.line("raft_earlier_ids", earlier.join(","));
    text.line("raft_former_ids", predecessors::of_log(core).join(","));
}

/// `# Raft`: this node's Raft state and write-ahead log statistics.
pub(super) fn raft(core: &Core, _: &Session, text: &mut Text) {
    let raft = core.group.raft();
    let status = raft.status();
    let index = |index: Option<u64>| index.map_or(-1, i128::from);
    let ids = |ids: &[u64]| {
        let ids: Vec<_> = ids.iter().map(u64::to_string).collect();
        ids.join(",")
    };
    let lease_ms = raft
        .lease()
        .remaining()
        .map_or(-1, |left| i128::try_from(left.as_millis()).unwrap_or(-1));
    raft_role(core, &status, text);
    if let Ok(port) = crate::raft_group::peer_options::peer_port_of(&core.config, status.id) {
        text.line("raft_peer_port", port);
    }
    text.line("raft_last_log_term", index(raft.last_log_term()));
    text.line("raft_last_log_index", index(status.last_log_index));
    text.line("raft_committed_index", index(status.committed_index));
    text.line("raft_applied_index", index(status.applied_index));
    text.line("raft_snapshot_index", index(status.snapshot_index));
    text.line("raft_purged_index", index(status.purged_index));
    // -1 means that the lease never expires, because this node is the only voter.
    text.line("raft_lease_ms", lease_ms);
    text.line("raft_voters", ids(&status.voters));
    text.line("raft_learners", ids(&status.learners));
    let members = probes::members(core, &status).into_iter();
    let down: Vec<u64> = members.filter(|it| it.is_down).map(|it| it.id).collect();
    text.line("raft_members_down", ids(&down));
    text.line("raft_format_level", core.group.keyspace().format_level());
    text.line("raft_format_level_max", FormatLevel::NEWEST);
    text.line("raft_batches_committed", core.group.committed());
    text.line(
        "raft_uncommitted_bytes",
        core.group.replication().uncommitted_bytes(),
    );
    group_ids(core, text);
    read_leases(core, text);
    repairs(core, text);
    options(core, text);
    for peer in &status.peers {
        let silence_ms = peer.silence.map_or(-1, |silence| {
            i128::try_from(silence.as_millis()).unwrap_or(-1)
        });
        let level = format_level::supported_by(&core.group, peer.id);
        let level = level.map_or(-1, |level| i64::from(level.0));
        text.line(
            &format!("raft_peer{}", peer.id),
            format_args!(
                "matched={},lag_entries={},silence_ms={silence_ms},level={level}",
                index(peer.matched_index),
                peer.lag_entries
            ),
        );
    }
    wal(core, &status.wal, text);
}

fn read_leases(core: &Core, text: &mut Text) {
    let (activity, leases) = (&core.stats.activity, core.group.raft().read_leases());
    let is_held = leased_reads::leased_trunk(core).is_some();
    text.line("read_lease_held", u8::from(is_held));
    text.line("read_lease_reads", activity.leased_reads);
    text.line("read_lease_fallbacks", activity.unleased_reads);
    text.line("read_lease_holders", leases.count());
    text.line("read_lease_delayed_commits", leases.delayed_count());
    text.line(
        "read_lease_suspensions",
        core.group.replication().suspensions_count(),
    );
}

fn options(core: &Core, text: &mut Text) {
    let own = &core.settings;
    for (field, names) in [
        ("config_replicated", own.layers.replicated()),
        ("config_local", own.layers.local()),
        ("config_differs_from_leader", settings::differing(core)),
        (
            "config_differs_between_nodes",
            settings::members::differences(core),
        ),
    ] {
        text.line(field, names.join(","));
    }
}

fn wal(core: &Core, wal: &holdfast_wal::WalStats, text: &mut Text) {
    text.line("wal_method", wal.method);
    text.line("wal_written_bytes", wal.written_bytes);
    text.line("wal_syncs", wal.syncs_count);
    text.line(
        "wal_syncs_overlapped",
        core.group.raft().wal().overlapped_count(),
    );
    text.line("wal_records", wal.records_count);
    text.line("wal_sync_running_usec", wal.sync_running.as_micros());
    text.line("wal_sync_last_usec", wal.sync_last.as_micros());
    text.line("wal_sync_average_usec", wal.sync_average.as_micros());
    text.line("wal_sync_max_usec", wal.sync_max.as_micros());
    text.line("wal_segments", wal.segments_count);
    text.line("wal_spares", wal.spares_count);
    text.line("wal_disk_bytes", wal.disk_bytes);
}
