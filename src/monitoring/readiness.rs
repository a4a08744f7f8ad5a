//! Decides `/ready`: whether a read that a client sends now would be answered, and whether this
//! node has caught up, so that a rolling restart may stop the next one.
//!
//! A node that only refuses writes stays ready, because clients must reach it to read, and to
//! delete. The HTTP thread adds the case in which this thread is stuck.

use holdfast_http::report::{NotReady, RaftState, Role};
use holdfast_raft::Status;
use holdfast_wal::mutants::{Mutant, has};

use super::lag::{Lag, Positions};
use crate::node::core::Core;
use crate::platform::clock;
use crate::raft_group::replication::Phase;
use crate::raft_group::{RaftGroup, loading};
use crate::shards;

/// After it has loaded its data, a node waits for all indexes that it meets until it has caught up.
pub(super) fn note_recovery(group: &mut RaftGroup, lag: &mut Lag) {
    if group.is_loading() || group.raft().is_receiving_snapshot() {
        *lag = Lag::default();
    }
    if lag.is_starting() {
        group.keyspace_mut().mark_indexes_recovered();
    }
}

/// Checks that this node can serve.
pub(super) fn check(
    core: &Core,
    status: &Status,
    raft: &RaftState,
    lag: &mut Lag,
) -> Result<(), NotReady> {
    lag.update(
        positions(&core.group),
        core.config.http.lag_max,
        clock::now(),
    );
    let fail = |code, message: &str| Err(NotReady::new(code, message));
    if core.process.shutdown().is_some() {
        return fail("stopping", "the node is shutting down");
    }
    check_replication(core, status, raft)?;
    check_caught_up(core, status, lag)?;
    check_route(core)?;
    if core.features.migration.is_loading_import() {
        fail(
            "loading",
            "an import or a full sync from the primary is being loaded",
        )
    } else if core.group.keyspace().is_recovering_indexes() {
        fail("loading", "the search indexes are being built")
    } else if let Some(to) = shards::strangers::mistaken_for(core) {
        fail("unverified", &shards::strangers::explain(to))
    } else if shards::is_fenced(core) {
        fail(
            "unverified",
            "the other shards have not yet confirmed this shard's slots",
        )
    } else if core.hides_stale_data() {
        fail(
            "primary-down",
            "the link to the primary is down, and `replica-serve-stale-data` is no",
        )
    } else if core.execution.scripts().is_busy() {
        fail(
            "busy",
            "a script has run for longer than `busy-reply-threshold`",
        )
    } else if core.clients.pause().holds_all() {
        fail("paused", "CLIENT PAUSE holds all commands")
    } else {
        Ok(())
    }
}

fn check_replication(core: &Core, status: &Status, raft: &RaftState) -> Result<(), NotReady> {
    let (group, replication) = (&core.group, core.group.replication());
    let fail = |code, message: String| Err(NotReady::new(code, message));
    let snapshot = group.loading().snapshot_read();
    if group.is_loading() && snapshot.done < snapshot.total {
        let percent = snapshot.percent();
        return fail(
            "loading",
            format!("the snapshot is being loaded: {percent:.0}% done"),
        );
    }
    if let Some(reason) = group.raft().why_barred() {
        return fail("no-quorum", reason);
    }
    let voters = || raft.members.iter().filter(|it| it.role != Role::Learner);
    let voters_count = voters().count();
    let up_count = voters().filter(|it| it.is_up != Some(false)).count();
    // A valid lease proves a quorum.
    if voters_count > 0 && up_count <= voters_count / 2 && !replication.may_serve() {
        let obstacle = core.cluster.probes.obstacle();
        let cause = obstacle.map(|it| format!(": {it}")).unwrap_or_default();
        let message = format!("only {up_count} of {voters_count} voters can be reached{cause}");
        return fail("no-quorum", message);
    }
    let is_leaderless = group.has_lacked_leader_for(std::time::Duration::ZERO)
        && !replication.is_about_to_lead()
        && !core.config.cluster.is_empty();
    let fsync = status.wal.sync_running;
    let probes = &core.cluster.probes;
    let leader = raft.leader.and_then(|id| probes.description(id));
    match group.phase() {
        Phase::Leading if fsync > core.config.http.stall_max && replication.is_log_full() => {
            fail("disk", "a write is waiting for disk space".to_owned())
        }
        Phase::Following if leader.is_some_and(|it| it.is_stepping_down) => {
            fail("no-leader", "the leader has stopped serving".to_owned())
        }
        Phase::Leading if fsync > core.config.http.stall_max => {
            let seconds = fsync.as_secs_f64();
            fail(
                "disk",
                format!("an fsync has not finished in {seconds:.1} s"),
            )
        }
        Phase::Leading => Ok(()),
        Phase::Following
            if replication.live_leader().is_some() && replication.has_replayed_log() =>
        {
            Ok(())
        }
        _ if is_leaderless && status.voters.is_empty() => fail(
            "no-leader",
            "the node is in no cluster yet; RAFT ADD adds it to one, and RAFT INIT creates an empty one".to_owned(),
        ),
        _ if is_leaderless => fail("no-leader", "the node hears from no leader".to_owned()),
        Phase::Frozen => fail(
            "no-leader",
            "the node is stepping down as leader".to_owned(),
        ),
        Phase::Loading | Phase::Following => {
            let percent = loading::log_replayed(group).percent();
            fail(
                "loading",
                format!("the log is being replayed: {percent:.0}% done"),
            )
        }
    }
}

/// The leader opens Raft's connections, and a follower its trunk, so one may work without the other.
/// Every leader change is a short outage, which only delays commands.
fn check_route(core: &Core) -> Result<(), NotReady> {
    if has(Mutant::ReadyWithoutRoute) {
        return Ok(());
    }
    let outage = core
        .clients
        .trunks()
        .outage_of(core.group.raft().leader_timeout());
    let Some(outage) = outage else {
        return Ok(());
    };
    let error = outage.error.as_deref().unwrap_or("it has not answered");
    let message = format!("the node hears from the leader, but cannot connect to it: {error}");
    Err(NotReady::new("no-leader", message))
}

fn check_caught_up(core: &Core, status: &Status, lag: &Lag) -> Result<(), NotReady> {
    // A follower applies what the others have committed, whether or not its own disk works.
    let fsync = status.wal.sync_running;
    let message = if core.group.is_leading() {
        return Ok(());
    } else if fsync > core.config.http.lag_max {
        let seconds = fsync.as_secs_f64();
        format!("a write to the log has not finished in {seconds:.1} s")
    } else if lag.is_caught_up() {
        return Ok(());
    } else if core.group.raft().is_receiving_snapshot() {
        "the node is receiving a snapshot".to_owned()
    } else if let Some(at) = positions(&core.group) {
        let (applied, committed) = (at.applied_end, at.committed_end);
        format!("the node has applied {applied} of {committed} committed entries")
    } else {
        "the leader has not yet reported its commit index".to_owned()
    };
    Err(NotReady::new("catching-up", message))
}

/// `None` unless this node leads, or follows the log of a live leader.
pub(super) fn positions(group: &RaftGroup) -> Option<Positions> {
    let (raft, replication) = (group.raft(), group.replication());
    let applied_end = replication.applied_end();
    let committed_end = match group.phase() {
        Phase::Leading => applied_end,
        Phase::Following if !raft.is_receiving_snapshot() => {
            replication.live_leader().and(raft.leader_committed_end())?
        }
        Phase::Following | Phase::Loading | Phase::Frozen => return None,
    };
    Some(Positions {
        committed_end,
        applied_end,
    })
}
