//! Changes of the cluster that an operator asks for: nodes are added as learners, promoted to voters, removed; leadership is
//! handed over. Each runs in a task of its own on the raft thread.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::MutexGuard;
use tokio::time::Instant;

use crate::Node;
use crate::node::bootstrap;
use crate::node::change::{Change, ChangeError, Done, refused};
use crate::state::leadership::Leadership;
use crate::storage::state_machine::OpenRaft;
use crate::transport::{LocalNode, Purpose};

/// How long a hand-over may take before it is said to have failed.
const TRANSFER_MAX: Duration = Duration::from_millis(1500);
/// How long a node that is to vote or to lead may take to have all that the log holds.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);
/// Who has not answered for so long is taken for dead.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(1);

/// A newcomer that cannot be reached for so long is not waited for.
const UNREACHABLE_MAX: Duration = Duration::from_secs(10);
/// Who waits for a change is told after so long without a majority; a hand-over has ended by then.
const STALLED_MAX: Duration = Duration::from_secs(3);

/// How long a node may take to answer before leadership is handed over to it.
const PROBE_MAX: Duration = Duration::from_millis(250);
/// How long a change waits for another one to be committed.
const OTHER_CHANGE_MAX: Duration = Duration::from_secs(10);
/// How often a change looks for what it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Held while the members are changed: openraft makes one change at a time, and whether one is possible was found out for the
/// members that there were.
pub(crate) type ChangeLock = Arc<tokio::sync::Mutex<()>>;

async fn wait_for(change_lock: &ChangeLock) -> Result<MutexGuard<'_, ()>, ChangeError> {
    let waited = tokio::time::timeout(OTHER_CHANGE_MAX, change_lock.lock()).await;
    waited.map_err(|_| refused("another change of the cluster does not come to its end"))
}

/// Runs a change to its end, which a lost majority may put off for ever: `done` is called before that.
pub(crate) async fn run_to_completion(
    changing: impl Future<Output = Result<(), ChangeError>>,
    leadership: &Leadership,
    done: Done,
) {
    let mut changing = std::pin::pin!(changing);
    let mut held_at = Instant::now();
    while held_at.elapsed() < STALLED_MAX {
        if let Ok(outcome) = tokio::time::timeout(PROBE_MAX, &mut changing).await {
            return done(outcome);
        }
        if leadership.holds_lease() {
            held_at = Instant::now();
        }
    }
    done(Err(ChangeError::Unknown));
    match changing.await {
        Ok(()) => tracing::info!("the change that waited for a majority was made"),
        Err(error) => tracing::warn!(%error, "the change that waited for a majority has ended"),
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
        guard = Some(wait_for(&change_lock).await?);
        finish_joint_change(&raft).await?;
    }
    match change {
        Change::Init => init(&raft, &leadership, local).await,
        Change::Add { id, peer_address } => add(&raft, local, id, peer_address).await,
        Change::Promote { id } => {
            member(&raft, id)?;
            ready(&raft, id, Duration::ZERO).await?;
            commit(
                &raft,
                ChangeMembers::AddVoterIds(BTreeSet::from([id])),
                true,
            )
            .await
        }
        Change::Remove { id } => remove(&raft, id).await,
        Change::Replace { id, peer_address } => {
            let local = local.ok_or(ChangeError::Alone)?;
            if replace(&raft, &local, id, peer_address).await? {
                drop(guard); // it may take long to catch up
                promote_when_caught_up(&raft, &local, &change_lock, id).await?;
            }
            Ok(())
        }
        Change::TryTransfer { to } => may_lead(&raft, &leadership, local, to).await,
        Change::Transfer { to } => {
            may_lead(&raft, &leadership, local, to).await?;
            transfer(&raft, &leadership, to).await
        }
        #[cfg(test)]
        Change::HalfRemove { id } => remove_half(&raft, id).await,
    }
}

/// Ends when the first membership is committed, and this node serves or follows.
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

/// Finishes the change that a former leader has left half made. Fails where that, or a change before, has removed this node: it
/// leads no longer, and openraft breaks off at a change that it takes from such a leader.
async fn finish_joint_change(raft: &OpenRaft) -> Result<(), ChangeError> {
    if is_joint(raft).await? {
        // Who votes no longer was being removed: no other change takes a vote away.
        let nobody_else = ChangeMembers::AddVoterIds(BTreeSet::new());
        commit(raft, nobody_else, false).await?;
    }
    let own_id = *raft.node_id();
    let is_member = raft.with_raft_state(move |state| {
        let effective = state.membership_state.effective().membership();
        effective.get_node(&own_id).is_some()
    });
    if is_member.await.map_err(refused)? {
        Ok(())
    } else {
        Err(ChangeError::NotLeader)
    }
}

async fn is_joint(raft: &OpenRaft) -> Result<bool, ChangeError> {
    let sets_count = raft.with_raft_state(|state| {
        let effective = state.membership_state.effective().membership();
        effective.get_joint_config().len()
    });
    Ok(sets_count.await.map_err(refused)? > 1)
}

/// Makes one change of the membership, both steps of it if it takes two.
pub(crate) async fn commit(
    raft: &OpenRaft,
    members: ChangeMembers<u64, Node>,
    retain: bool,
) -> Result<(), ChangeError> {
    let changed = raft.change_membership(members, retain).await;
    changed.map(drop).map_err(|error| {
        if error.forward_to_leader().is_some() {
            return ChangeError::NotLeader;
        }
        refused(error)
    })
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
            "its directory belongs to cluster {cluster}; give it an empty one"
        )));
    }
    // A node that was alone has no address in the membership yet, and the new one must find it.
    let itself = Node {
        address: own.peer_address.clone(),
        client_address: own.client_address.clone(),
        dir_id: local.dir_id,
    };
    if nodes.get(&local.id) != Some(&itself) {
        commit(
            raft,
            ChangeMembers::SetNodes(BTreeMap::from([(local.id, itself)])),
            true,
        )
        .await?;
    }
    let node = Node {
        address: address.clone(),
        client_address: info.client_address,
        dir_id: info.dir_id,
    };
    commit(
        raft,
        ChangeMembers::AddNodes(BTreeMap::from([(id, node)])),
        true,
    )
    .await
}

async fn remove(raft: &OpenRaft, id: u64) -> Result<(), ChangeError> {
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
        return commit(
            raft,
            ChangeMembers::RemoveVoters(BTreeSet::from([id])),
            false,
        )
        .await;
    }
    commit(
        raft,
        ChangeMembers::RemoveNodes(BTreeSet::from([id])),
        false,
    )
    .await
}

#[cfg(test)]
async fn remove_half(raft: &OpenRaft, id: u64) -> Result<(), ChangeError> {
    use openraft::entry::RaftPayload as _;

    let (voters, nodes) = members(raft);
    let without = voters.iter().copied().filter(|voter| *voter != id);
    let sets = vec![voters.clone(), without.collect()];
    let joint = crate::types::Members::new(sets, nodes).map_err(refused)?;
    let blank = crate::types::EntryPayload::blank();
    let appended = raft.append_membership(joint, blank, []).await;
    appended.map(drop).map_err(refused)
}

/// The old member leaves first, so that it never counts twice. Returns whether the new one is to vote once it has caught up.
async fn replace(
    raft: &OpenRaft,
    local: &LocalNode,
    id: u64,
    address: String,
) -> Result<bool, ChangeError> {
    if *raft.node_id() == id {
        return Err(refused(format!(
            "node {id} leads, and only another leader can replace it"
        )));
    }
    let lost = member(raft, id)?;
    let (voters, _) = members(raft);
    let was_voter = voters.contains(&id);
    let probed = local.connect(id, &address, None, Purpose::Probe).await;
    let reason = match probed {
        Ok((_, info)) if info.dir_id == lost.dir_id && was_voter => {
            Some("it is that member, and votes".to_owned())
        }
        Ok((_, info)) if info.dir_id == lost.dir_id => Some(format!(
            "it is that member; RAFT PROMOTE {id} gives it a vote"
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
    remove(raft, id).await?;
    add(raft, Some(local.clone()), id, address).await?;
    Ok(was_voter)
}

async fn promote_when_caught_up(
    raft: &OpenRaft,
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
        let _guard = wait_for(change_lock).await?;
        commit(raft, ChangeMembers::AddVoterIds(BTreeSet::from([id])), true).await
    };
    votes.await.map_err(|error| {
        refused(format!(
            "node {id} was taken in, but has no vote yet: {error}; RAFT PROMOTE {id} gives it one"
        ))
    })
}

/// Returns once a node cannot be reached any more. Silence says nothing: one that loads a snapshot answers no heartbeat.
async fn becomes_unreachable(local: &LocalNode, address: &str) {
    let mut reached_at = Instant::now();
    while reached_at.elapsed() < UNREACHABLE_MAX {
        tokio::time::sleep(SILENCE_MAX).await;
        let dialing = tokio::time::timeout(SILENCE_MAX, local.options.dial.dial(address));
        if matches!(dialing.await, Ok(Ok(_))) {
            reached_at = Instant::now();
        }
    }
}

/// Whether a node is this one, or has answered something that was sent to it within this time.
fn answers(raft: &OpenRaft, id: u64, within: Duration) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let acked = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
    id == metrics.id || acked.is_some_and(|at| at.into_inner().elapsed() < within)
}

/// Waits until most of these nodes have answered anew: one may have died a moment ago. If they do not, fails with the number
/// of those that did.
async fn majority_answers(raft: &OpenRaft, voters: &[u64]) -> Result<(), usize> {
    let began = Instant::now();
    loop {
        let is_alive = |voter: &&u64| answers(raft, **voter, began.elapsed());
        let count = voters.iter().filter(is_alive).count();
        if count > voters.len() / 2 {
            return Ok(());
        }
        if began.elapsed() >= CATCH_UP_MAX {
            return Err(count);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether a node soon has what the log holds now, and answers, or did so long `before` at most: only then may it vote or lead.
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
    let ready = tokio::time::timeout(CATCH_UP_MAX, is_ready).await;
    let lacking = ChangeError::NotReady(id, "does not answer, or lacks a part of the log");
    ready.unwrap_or(Err(lacking))
}

/// Waits until a learner has what was in the log when this was called.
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
        member(raft, id)?; // it may have been removed meanwhile
        metrics.changed().await.map_err(refused)?;
    }
}

/// Whether leadership could be handed to this node now.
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
        // It may have died since it was heard last, and clients wait until this is over.
        let node = member(raft, to)?;
        let probing = local.connect_member(to, &node, Purpose::Probe);
        let probed = tokio::time::timeout(PROBE_MAX, probing).await;
        if !matches!(probed, Ok(Ok(_))) {
            return Err(ChangeError::NotReady(to, "does not answer"));
        }
    }
    if leadership.peer_disks.is_full(to) {
        return Err(ChangeError::NotReady(to, "has a full disk"));
    }
    ready(raft, to, SILENCE_MAX).await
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
    if let Ok(moved) = tokio::time::timeout(TRANSFER_MAX, moved).await {
        return moved;
    }
    let leader = metrics.borrow_watched().current_leader;
    if leader == Some(*raft.node_id()) {
        if leadership.has_yielded() {
            // openraft says nothing while a slow disk syncs that vote.
            return Ok(());
        }
        // This leadership was given away, and openraft never takes that back: a new one is needed.
        raft.trigger().elect(false).await.map_err(refused)?;
    }
    Err(refused(format!(
        "node {to} does not lead after {TRANSFER_MAX:?}"
    )))
}
