//! A summary of the node for INFO, ROLE and metrics. It can be slightly stale, so it must not be
//! used for decisions.

use std::time::Duration;

use holdfast_wal::WalStats;
use openraft::alias::LogIdOf;
use openraft::{Instant as _, RaftMetrics, ServerState};

use crate::state::peer_disks::PeerDisks;
use crate::types::TypeConfig;

/// The node's state at one moment.
#[derive(Clone, Debug)]
pub struct Status {
    /// This node's id.
    pub id: u64,
    /// Its role.
    pub state: NodeState,
    /// The current term.
    pub term: u64,
    /// The current term's leader, if known.
    pub leader: Option<u64>,
    /// The last entry in the log, synced or not. During startup replay, `applied_index` rises to
    /// it.
    pub last_log_index: Option<u64>,
    /// Last entry known to be committed.
    pub committed_index: Option<u64>,
    /// The last entry that the server reported through [`Raft::applied`](crate::Raft::applied).
    pub applied_index: Option<u64>,
    /// Last entry contained in the newest verified snapshot.
    pub snapshot_index: Option<u64>,
    /// Last entry that was purged from the log.
    pub purged_index: Option<u64>,
    /// The voters' ids.
    pub voters: Vec<u64>,
    /// The learners' ids.
    pub learners: Vec<u64>,
    /// On the leader, the replication progress of each other member.
    pub peers: Vec<PeerStatus>,
    /// The log's own counters.
    pub wal: WalStats,
}

/// A node's role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeState {
    /// Has no vote in the cluster.
    #[default]
    Learner,
    /// Follows a leader, or waits for one.
    Follower,
    /// Is running for election.
    Candidate,
    /// Is the leader.
    Leader,
    /// Shut down or failed.
    Stopped,
}

/// The replication progress of one member, as seen by the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerStatus {
    /// The member's id.
    pub id: u64,
    /// The last entry known to be in its log.
    pub matched_index: Option<u64>,
    /// How many entries it is missing.
    pub lag_entries: u64,
    /// How long ago it last answered; `None` if it never did.
    pub silence: Option<Duration>,
    /// Whether it has reported a full disk.
    pub is_full: bool,
}

/// Converts openraft's metrics.
pub(crate) fn status_of(
    metrics: &RaftMetrics<TypeConfig>,
    dir_id: [u8; 16],
    applied_index: Option<u64>,
    wal: WalStats,
    peer_disks: &PeerDisks,
) -> Status {
    let index = |log_id: Option<LogIdOf<TypeConfig>>| log_id.map(|log_id| log_id.index);
    let members = metrics.membership_config.membership();
    // A replacement replays the memberships of its predecessor.
    let is_predecessor =
        |id: &u64| *id == metrics.id && members.get_node(id).is_some_and(|it| it.dir_id != dir_id);
    let replication = metrics.replication.iter().flatten();
    Status {
        id: metrics.id,
        state: match (&metrics.running_state, metrics.state) {
            (Err(_), _) | (_, ServerState::Shutdown) => NodeState::Stopped,
            (_, ServerState::Learner) => NodeState::Learner,
            (_, ServerState::Follower) => NodeState::Follower,
            (_, ServerState::Candidate) => NodeState::Candidate,
            (_, ServerState::Leader) => NodeState::Leader,
        },
        term: metrics.current_term,
        leader: metrics.current_leader,
        last_log_index: metrics.last_log_index,
        committed_index: index(metrics.local_committed),
        applied_index,
        snapshot_index: index(metrics.snapshot),
        purged_index: index(metrics.purged),
        voters: (members.voter_ids().filter(|id| !is_predecessor(id))).collect(),
        learners: (members
            .non_write_voter_ids()
            .filter(|id| !is_predecessor(id)))
        .collect(),
        peers: replication
            .filter(|(id, _)| **id != metrics.id)
            .map(|(id, matched)| {
                let matched_index = index(*matched);
                let log_end = metrics
                    .last_log_index
                    .map_or(0, |last| last.saturating_add(1));
                let matched_end = matched_index.map_or(0, |matched| matched.saturating_add(1));
                let answered = metrics.heartbeat.as_ref().and_then(|all| *all.get(id)?);
                PeerStatus {
                    id: *id,
                    matched_index,
                    lag_entries: log_end.saturating_sub(matched_end),
                    silence: answered.map(|at| at.into_inner().elapsed()),
                    is_full: peer_disks.is_full(*id),
                }
            })
            .collect(),
        wal,
    }
}
