//! Carries out cluster changes: adding learners, promoting them, removing or replacing members, and
//! transferring leadership. Each change runs in its own task on the raft thread.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::MutexGuard;
use tokio::time::Instant;

use crate::Node;
use crate::node::change::{Change, ChangeError, Done, refused};
use crate::node::{bootstrap, upgrade};
use crate::state::leadership::{Leadership, TRANSFER_MAX};
use crate::storage::state_machine::OpenRaft;
use crate::transport::{LocalNode, Purpose};
use crate::types::ElectionTimeout;

mod log_entries;

use log_entries::{VoterChange, change_voters};
pub(crate) use log_entries::{commit, finish_joint_change};

/// How long a future voter or leader may take to catch up.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);
/// A node that has not answered for this long is considered dead.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(1);

/// A replacement node is given up on after being unreachable for this long.
const UNREACHABLE_MAX: Duration = Duration::from_secs(10);
/// The caller gets [`ChangeError::Unknown`] after this long without a quorum. Longer than a
/// leadership transfer.
const STALLED_MAX: Duration = Duration::from_secs(3);

/// The timeout for probing the target of a leadership transfer, beyond [`PROBE_ROUND_TRIPS`].
const PROBE_MAX: Duration = Duration::from_millis(250);
/// The round trips of a connection with TLS.
const PROBE_ROUND_TRIPS: u32 = 4;
/// How long a change waits for the previous one to commit.
const OTHER_CHANGE_MAX: Duration = Duration::from_secs(10);
/// How often a change polls the condition that it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Held during a membership change. openraft allows one change at a time, and a change's checks
/// hold only for the membership that they saw.
pub(crate) type ChangeLock = Arc<tokio::sync::Mutex<()>>;

/// One of the limits above, scaled to this node's election timeout.
fn scaled(raft: &OpenRaft, limit: Duration) -> Duration {
    ElectionTimeout::of(raft.config()).scale(limit)
}

async fn wait_for<'a>(
    raft: &OpenRaft,
    change_lock: &'a ChangeLock,
) -> Result<MutexGuard<'a, ()>, ChangeError> {
    let waited = tokio::time::timeout(scaled(raft, OTHER_CHANGE_MAX), change_lock.lock()).await;
    waited.map_err(|_| refused("timed out waiting for another cluster change"))
}

/// Runs a change to completion. Without a quorum that can take forever, so `done` may be called
/// early with an unknown outcome.
pub(crate) async fn run_to_completion(
    changing: impl Future<Output = Result<(), ChangeError>>,
    leadership: &Leadership,
    done: Done,
) {
    let mut changing = std::pin::pin!(changing);
    let mut held_at = Instant::now();
    while held_at.elapsed() < leadership.election_timeout.scale(STALLED_MAX) {
        if let Ok(outcome) = tokio::time::timeout(PROBE_MAX, &mut changing).await {
            return done(outcome);
        }
        if leadership.holds_lease() {
            held_at = Instant::now();
        }
    }
    done(Err(ChangeError::Unknown));
    match changing.await {
        Ok(()) => tracing::info!("the cluster change that waited for a quorum committed"),
        Err(error) => tracing::warn!(%error, "the cluster change that waited for a quorum failed"),
    }
}

/// Makes one change.
pub(crate) async fn change(
    raft: OpenRaft,
    leadership: Arc<Leadership>,
    local: Option<LocalNode>,
    change_lock: ChangeLock,
    change: Change,
) -> Result<(), ChangeError> {
    if change != Change::Init && !raft.is_leader() {
        return Err(ChangeError::NotLeader);
    }
    let mut guard = None;
    if !matches!(
        change,
        Change::Init | Change::Transfer { .. } | Change::TryTransfer { .. }
    ) {
        guard = Some(wait_for(&raft, &change_lock).await?);
        finish_joint_change(&raft, &leadership).await?;
    }
    match change {
        Change::Init => init(&raft, &leadership, local).await,
        Change::Add { id, peer_address } => add(&raft, local, id, peer_address).await,
        Change::Promote { id } => {
            member(&raft, id)?;
            ready(&raft, id, Duration::ZERO).await?;
            change_voters(&raft, &leadership, VoterChange::Promote(id)).await
        }
        Change::Remove { id } => remove(&raft, &leadership, id).await,
        Change::Replace { id, peer_address } => {
            let local = local.ok_or(ChangeError::Alone)?;
            if replace(&raft, &leadership, &local, id, peer_address).await? {
                drop(guard); // Catching up can take long.
                promote_when_caught_up(&raft, &leadership, &local, &change_lock, id).await?;
            }
            Ok(())
        }
        Change::Upgrade => upgrade::run(&local.ok_or(ChangeError::Alone)?, &members(&raft).1).await,
        Change::TryTransfer { to } => may_lead(&raft, &leadership, local, to).await,
        Change::Transfer { to } => {
            may_lead(&raft, &leadership, local, to).await?;
            transfer(&raft, &leadership, to).await
        }
        #[cfg(test)]
        Change::HalfRemove { id } => {
            log_entries::begin_joint_change(&raft, VoterChange::Remove(id)).await
        }
    }
}

/// Bootstraps on request. Returns once the first membership is committed and this node either
/// follows or holds the lease.
async fn init(
    raft: &OpenRaft,
    leadership: &Leadership,
    local: Option<LocalNode>,
) -> Result<(), ChangeError> {
    bootstrap::run_on_request(&local.ok_or(ChangeError::Alone)?, raft).await?;
    let is_committed = || raft.with_raft_state(|state| state.local_committed().is_some());
    while !is_committed().await.map_err(refused)? || raft.is_leader() && !leadership.holds_lease() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn members(raft: &OpenRaft) -> (BTreeSet<u64>, BTreeMap<u64, Node>) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let nodes = membership.nodes().map(|(id, node)| (*id, node.clone()));
    (membership.voter_ids().collect(), nodes.collect())
}

/// The member with this id.
pub(crate) fn member(raft: &OpenRaft, id: u64) -> Result<Node, ChangeError> {
    let (_, mut nodes) = members(raft);
    nodes.remove(&id).ok_or(ChangeError::NoMember(id))
}

async fn add(
    raft: &OpenRaft,
    local: Option<LocalNode>,
    id: u64,
    address: String,
) -> Result<(), ChangeError> {
    let local = local.ok_or(ChangeError::Alone)?;
    let own = local.listed(local.id).ok_or(ChangeError::Alone)?;
    let (_, nodes) = members(raft);
    if nodes.contains_key(&id) {
        return Err(ChangeError::IsMember(id));
    }
    let failed = |reason: String| ChangeError::Peer {
        id,
        address: address.clone(),
        reason,
    };
    let probed = local.connect(id, &address, None, Purpose::Probe).await;
    let (_, info) = probed.map_err(|error| failed(error.to_string()))?;
    if let Some(cluster) = info.cluster {
        return Err(failed(format!(
            "its directory belongs to cluster {cluster}; start it with an empty directory"
        )));
    }
    // A former single node has no address in the membership yet, and the new node needs one.
    let itself = Node {
        address: own.peer_address.clone(),
        client_address: own.client_address.clone(),
        dir_id: local.dir_id,
    };
    if nodes.get(&local.id) != Some(&itself) {
        commit(
            raft,
            ChangeMembers::SetNodes(BTreeMap::from([(local.id, itself)])),
        )
        .await?;
    }
    let node = Node {
        address: address.clone(),
        client_address: info.client_address,
        dir_id: info.dir_id,
    };
    commit(raft, ChangeMembers::AddNodes(BTreeMap::from([(id, node)]))).await
}

async fn remove(raft: &OpenRaft, leadership: &Leadership, id: u64) -> Result<(), ChangeError> {
    member(raft, id)?;
    let (voters, _) = members(raft);
    if voters.contains(&id) {
        if voters.len() == 1 {
            return Err(ChangeError::LastVoter(id));
        }
        let left: Vec<u64> = voters.into_iter().filter(|voter| *voter != id).collect();
        majority_answers(raft, &left).await.map_err(|answering| {
            refused(format!(
                "without node {id} no majority would answer: {answering} of {} voters",
                left.len()
            ))
        })?;
        return change_voters(raft, leadership, VoterChange::Remove(id)).await;
    }
    commit(raft, ChangeMembers::RemoveNodes(BTreeSet::from([id]))).await
}

/// Removes the old member before adding the new one, so that the id never counts twice. Returns
/// whether the new member should be promoted once it has caught up.
async fn replace(
    raft: &OpenRaft,
    leadership: &Leadership,
    local: &LocalNode,
    id: u64,
    address: String,
) -> Result<bool, ChangeError> {
    if *raft.node_id() == id {
        return Err(refused(format!(
            "node {id} is the leader; only another leader can replace it"
        )));
    }
    let lost = member(raft, id)?;
    let (voters, _) = members(raft);
    let was_voter = voters.contains(&id);
    let probed = local.connect(id, &address, None, Purpose::Probe).await;
    let reason = match probed {
        Ok((_, info)) if info.dir_id == lost.dir_id && was_voter => {
            Some("it still has its data directory and is a voter".to_owned())
        }
        Ok((_, info)) if info.dir_id == lost.dir_id => Some(format!(
            "it still has its data directory; run RAFT PROMOTE {id} to make it a voter"
        )),
        Ok((_, info)) => info.cluster.map(|cluster| {
            format!("its directory belongs to cluster {cluster}; start it with --rejoin")
        }),
        Err(error) => Some(error.to_string()),
    };
    if let Some(reason) = reason {
        return Err(ChangeError::Peer {
            id,
            address,
            reason,
        });
    }
    remove(raft, leadership, id).await?;
    add(raft, Some(local.clone()), id, address).await?;
    Ok(was_voter)
}

async fn promote_when_caught_up(
    raft: &OpenRaft,
    leadership: &Leadership,
    local: &LocalNode,
    change_lock: &ChangeLock,
    id: u64,
) -> Result<(), ChangeError> {
    let votes = async {
        let address = member(raft, id)?.address;
        tokio::select! {
            biased;
            has_all = caught_up(raft, id) => has_all?,
            () = becomes_unreachable(local, &address) => return Err(ChangeError::NotReady(id, "does not answer")),
        }
        let _guard = wait_for(raft, change_lock).await?;
        finish_joint_change(raft, leadership).await?;
        change_voters(raft, leadership, VoterChange::Promote(id)).await
    };
    votes.await.map_err(|error| {
        refused(format!(
            "node {id} was added but has no vote yet: {error}; run RAFT PROMOTE {id}"
        ))
    })
}

/// Returns once a node stops accepting connections. Missed heartbeats prove nothing, because a node
/// that loads a snapshot does not answer them.
async fn becomes_unreachable(local: &LocalNode, address: &str) {
    let mut reached_at = Instant::now();
    let silence_max = local.election_timeout.scale(SILENCE_MAX);
    while reached_at.elapsed() < local.election_timeout.scale(UNREACHABLE_MAX) {
        tokio::time::sleep(silence_max).await;
        let dialing = tokio::time::timeout(silence_max, local.options.dial.dial(address));
        if matches!(dialing.await, Ok(Ok(_))) {
            reached_at = Instant::now();
        }
    }
}

/// Whether `id` is this node, or has acknowledged a message sent within the last `within`.
fn answers(raft: &OpenRaft, id: u64, within: Duration) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let acked = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
    id == metrics.id || acked.is_some_and(|at| at.into_inner().elapsed() < within)
}

/// Waits for fresh acknowledgements from a majority of `voters`, since one may just have died. On
/// timeout, returns the number that answered.
async fn majority_answers(raft: &OpenRaft, voters: &[u64]) -> Result<(), usize> {
    let began = Instant::now();
    loop {
        let is_alive = |voter: &&u64| answers(raft, **voter, began.elapsed());
        let count = voters.iter().filter(is_alive).count();
        if count > voters.len() / 2 {
            return Ok(());
        }
        if began.elapsed() >= scaled(raft, CATCH_UP_MAX) {
            return Err(count);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Checks that a node may vote or lead: it catches up within [`CATCH_UP_MAX`], and has acknowledged
/// a message sent during this call or within the last `before`.
async fn ready(raft: &OpenRaft, id: u64, before: Duration) -> Result<(), ChangeError> {
    let began = Instant::now();
    let mut metrics = raft.metrics();
    let is_ready = async {
        caught_up(raft, id).await?;
        while !answers(raft, id, before.max(began.elapsed())) {
            metrics.changed().await.map_err(refused)?;
        }
        Ok(())
    };
    let ready = tokio::time::timeout(scaled(raft, CATCH_UP_MAX), is_ready).await;
    let lacking = ChangeError::NotReady(id, "does not answer, or has not caught up");
    ready.unwrap_or(Err(lacking))
}

/// Waits until node `id` has every entry that was in the log at the time of the call.
async fn caught_up(raft: &OpenRaft, id: u64) -> Result<(), ChangeError> {
    let mut metrics = raft.metrics();
    let goal = metrics.borrow_watched().last_log_index;
    loop {
        {
            let metrics = metrics.borrow_watched();
            let matched = metrics
                .replication
                .as_ref()
                .ok_or(ChangeError::NotLeader)?
                .get(&id);
            if matched.is_some_and(|matched| matched.map(|matched| matched.index) >= goal) {
                return Ok(());
            }
        }
        member(raft, id)?; // It may have been removed meanwhile.
        metrics.changed().await.map_err(refused)?;
    }
}

/// Checks that leadership can be transferred to node `to` now.
async fn may_lead(
    raft: &OpenRaft,
    leadership: &Leadership,
    local: Option<LocalNode>,
    to: u64,
) -> Result<(), ChangeError> {
    let (voters, _) = members(raft);
    if !voters.contains(&to) || *raft.node_id() == to {
        return Err(ChangeError::NoVoter(to));
    }
    if let Some(local) = local {
        // The target may have died since its last heartbeat, and clients wait during a transfer.
        let node = member(raft, to)?;
        let latency = leadership.promises.latency(to).unwrap_or_default();
        let connecting = (latency * PROBE_ROUND_TRIPS).min(local.election_timeout.duration());
        // The transfer then uses this link.
        let probing = local.open_spare(to, &node, Purpose::Append);
        let probed = tokio::time::timeout(PROBE_MAX + connecting, probing).await;
        if !matches!(probed, Ok(Ok(()))) {
            return Err(ChangeError::NotReady(to, "does not answer"));
        }
    }
    if leadership.peer_disks.is_full(to) {
        return Err(ChangeError::NotReady(
            to,
            "cannot extend its log; see its server log",
        ));
    }
    ready(raft, to, scaled(raft, SILENCE_MAX)).await
}

async fn transfer(raft: &OpenRaft, leadership: &Leadership, to: u64) -> Result<(), ChangeError> {
    leadership.begin_transfer();
    raft.trigger().transfer_leader(to).await.map_err(refused)?;
    let mut metrics = raft.server_metrics();
    let moved = async {
        while metrics.borrow_watched().current_leader != Some(to) {
            metrics.changed().await.map_err(refused)?;
        }
        Ok(())
    };
    let transfer_max = scaled(raft, TRANSFER_MAX);
    if let Ok(moved) = tokio::time::timeout(transfer_max, moved).await {
        return moved;
    }
    let leader = metrics.borrow_watched().current_leader;
    if leader == Some(*raft.node_id()) && leadership.has_yielded() {
        // The metrics stay unchanged while a slow disk syncs the vote for the target.
        return Ok(());
    }
    Err(refused(format!(
        "node {to} did not become the leader within {transfer_max:?}"
    )))
}
