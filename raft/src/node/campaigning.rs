//! When this node may campaign.
//!
//! openraft goes by the node id alone. But a replacement gets its predecessor's id, and replays the
//! memberships that were meant for that one, in which the id may have been the only voter. So no
//! node campaigns before a membership has named its data directory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wal::Wal;
use holdfast_wal::mutants::{Mutant, has};
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::task::JoinHandle;
use tokio::time::{sleep, sleep_until};

use crate::node::bootstrap;
use crate::node::raft_thread::Parts;
use crate::state::leader_contact::LeaderContact;
use crate::state::leadership::{Leadership, is_sole_voter};
use crate::storage::state_machine::OpenRaft;
use crate::transport::{LocalNode, Purpose};
use crate::types::error::fatal;
use crate::types::{Members, StoredMembers};
use crate::{Node, Options, RaftError};

/// How often a member checks whether it is fit to lead.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a node with a full disk leaves the election to others.
const FULL_CAMPAIGNS_AFTER: Duration = Duration::from_secs(3);

/// A node with peers, as it decides whether to campaign.
struct Candidate {
    raft: OpenRaft,
    local: LocalNode,
    wal: Wal,
    leader_contact: LeaderContact,
    leadership: Arc<Leadership>,
}

/// Gives an uninitialized node its first membership, and enables elections. The returned task does
/// that for a node that has to wait for others, and runs until shutdown.
pub(super) async fn start(
    raft: &OpenRaft,
    options: &Options,
    parts: &Parts,
) -> Result<Option<JoinHandle<()>>, RaftError> {
    let (id, dir_id) = (options.node_id, options.wal.log_id);
    let candidate = parts.local.clone().map(|local| Candidate {
        raft: raft.clone(),
        local,
        wal: parts.wal.clone(),
        leader_contact: parts.leader_contact.clone(),
        leadership: Arc::clone(&parts.leadership),
    });
    if parts.store.is_uninitialized() && parts.delivered.end() == 0 {
        if let Some(candidate) = candidate {
            let grace_period = options.election_timeout_max.saturating_mul(2);
            return Ok(Some(tokio::spawn(candidate.join(grace_period))));
        }
        let node = Node {
            dir_id,
            ..Node::default()
        };
        let initialized = raft.initialize(BTreeMap::from([(id, node)])).await;
        initialized.map_err(|error| RaftError::Fatal(error.to_string()))?;
    }
    if let Some(local) = &parts.local {
        local.own_or_new_cluster()?;
    }
    // A removal that has not committed may need this node as its leader.
    let stored = raft.with_raft_state(|state| {
        let stored = &state.membership_state;
        [stored.effective(), stored.committed()].map(|it| it.membership().clone())
    });
    let [members, committed] = stored.await.map_err(fatal)?;
    parts.leadership.members_changed(&members);
    let is_named = names(&members, id, dir_id) || names(&committed, id, dir_id);
    let (members_count, is_sole) = (members.nodes().count(), is_sole_voter(&members, id));
    match candidate {
        None if members_count > 1 => Err(RaftError::Options(format!(
            "this node is one of {members_count} members of a cluster: start it with --cluster and their addresses"
        ))),
        None if !is_named => Err(RaftError::Options(
            "this node has not finished joining its cluster: start it with --cluster and the members' addresses"
                .to_owned(),
        )),
        Some(candidate) if !is_named => Ok(Some(tokio::spawn(candidate.run_once_named()))),
        Some(candidate) if !is_sole => Ok(Some(tokio::spawn(candidate.run()))),
        Some(candidate) if members_count > 1 => Ok(Some(tokio::spawn(candidate.lead_learners()))),
        _ => lead_alone(raft).await.map(|()| None),
    }
}

/// Whether the member with this id has this directory.
fn names(members: &Members, id: u64, dir_id: [u8; 16]) -> bool {
    let own = members.get_node(&id);
    if has(Mutant::CampaignsByNodeId) {
        return own.is_some();
    }
    own.is_some_and(|it| it.dir_id == dir_id)
}

/// No other node holds a lease beside a sole voter, so there is none to wait for.
async fn lead_alone(raft: &OpenRaft) -> Result<(), RaftError> {
    raft.trigger().elect(false).await.map_err(fatal)?;
    raft.runtime_config().elect(true);
    Ok(())
}

impl Candidate {
    async fn join(self, grace_period: Duration) {
        let (raft, local) = (self.raft.clone(), self.local.clone());
        let leadership = Arc::clone(&self.leadership);
        let forming = async {
            if let Err(error) = bootstrap::run(&local, &raft, grace_period).await {
                leadership.failed(error);
            }
        };
        tokio::join!(biased; forming, self.run_once_named());
    }

    /// A later membership never names the predecessor again.
    async fn run_once_named(self) {
        let mut metrics = self.raft.server_metrics();
        let (id, dir_id) = (self.local.id, self.local.dir_id);
        let is_named = |it: &StoredMembers| names(it.membership(), id, dir_id);
        while !is_named(&metrics.borrow_watched().membership_config) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
        self.run().await;
    }

    /// A learner may have been forced into a cluster of its own.
    async fn lead_learners(self) {
        if self.local.standing.allows(Purpose::Append).await.is_ok()
            && let Err(error) = lead_alone(&self.raft).await
        {
            self.leadership.failed(error);
        }
    }

    /// Enables or disables campaigning according to disk space, the server's load of its data, and its preference.
    ///
    /// A leader with a full disk can serve only reads, so such a node campaigns only if no other does.
    /// Once it has used its reserve it never campaigns, because it could win and be unable to lead.
    async fn run(self) {
        // After a restart openraft waits for the current election timeout, but an earlier run may have
        // promised a longer one. The transport refuses vote requests for the same period.
        sleep_until(self.local.vote_gate.restart_delay_ends()).await;
        if self.local.standing.allows(Purpose::Append).await.is_err() {
            return;
        }
        let (wal, timeout) = (&self.wal, self.local.election_timeout);
        let silence_min = timeout.scale(FULL_CAMPAIGNS_AFTER);
        // A ready node campaigns within two timeouts.
        let others_turn = timeout.duration() * 5 / 2;
        loop {
            let silence = self.leader_contact.silence();
            let is_last_resort = !wal.has_drawn_on_reserve() && silence >= silence_min;
            let defers = self.leadership.campaigns_last() && silence < others_turn;
            let is_fit = !defers && (!wal.is_exhausted() || is_last_resort);
            self.raft.runtime_config().elect(is_fit);
            sleep(CHECK_INTERVAL).await;
        }
    }
}
