//! Commits the membership entries of a cluster change. Callers hold the
//! [`ChangeLock`](super::ChangeLock).
//!
//! Voters always change through a joint membership, although openraft would add or remove one in a
//! single step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wal::mutants::{Mutant, has};
use openraft::ChangeMembers;
use openraft::entry::RaftPayload as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;

use super::POLL_INTERVAL;
use crate::Node;
use crate::node::change::{ChangeError, refused};
use crate::state::leadership::Leadership;
use crate::state::read_leases::NoGrants;
use crate::storage::state_machine::OpenRaft;
use crate::types::{EntryPayload, Members, StoredMembers, TypeConfig};

/// A change of the voters, by node id.
pub(super) enum VoterChange {
    Promote(u64),
    Remove(u64),
}

/// Commits both phases of a change. The membership must not be joint.
pub(super) async fn change_voters(
    raft: &OpenRaft,
    leadership: &Leadership,
    change: VoterChange,
) -> Result<(), ChangeError> {
    let _no_grants = end_read_leases(leadership).await;
    begin_joint_change(raft, change).await?;
    keep_new_voters(raft).await
}

/// Commits the joint membership of the current voters and the new ones, if they differ.
pub(super) async fn begin_joint_change(
    raft: &OpenRaft,
    change: VoterChange,
) -> Result<(), ChangeError> {
    let current = effective(raft).await?;
    let old: BTreeSet<u64> = current.voter_ids().collect();
    let mut new = old.clone();
    let differs = match change {
        VoterChange::Promote(id) => new.insert(id),
        VoterChange::Remove(id) => new.remove(&id),
    };
    if !differs {
        return Ok(());
    }
    let nodes = current.membership().nodes();
    let nodes: BTreeMap<u64, Node> = nodes.map(|(id, node)| (*id, node.clone())).collect();
    let joint = Members::new(vec![old, new], nodes).map_err(refused)?;
    propose(|| {
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: *current.log_id(),
        };
        raft.append_membership(joint.clone(), EntryPayload::blank(), [unchanged])
    })
    .await
}

/// Completes a joint membership that a former leader left behind.
///
/// Fails if that or an earlier change removed this node, which is then about to step down.
pub(crate) async fn finish_joint_change(
    raft: &OpenRaft,
    leadership: &Leadership,
) -> Result<(), ChangeError> {
    if effective(raft).await?.membership().get_joint_config().len() > 1 {
        let _no_grants = end_read_leases(leadership).await;
        keep_new_voters(raft).await?;
    }
    match effective(raft).await?.get_node(raft.node_id()) {
        Some(_) => Ok(()),
        None => Err(ChangeError::NotLeader),
    }
}

/// A read lease rests on the promises of the present voters, which do not bind a quorum of others.
async fn end_read_leases(leadership: &Leadership) -> Option<NoGrants<'_>> {
    if has(Mutant::VotersChangeDuringReadLeases) {
        return None;
    }
    Some(leadership.read_leases.end_all().await)
}

async fn keep_new_voters(raft: &OpenRaft) -> Result<(), ChangeError> {
    commit(raft, ChangeMembers::AddVoterIds(BTreeSet::new())).await
}

/// Commits one membership entry. A node that loses its vote is removed: no change demotes a voter.
pub(crate) async fn commit(
    raft: &OpenRaft,
    change: ChangeMembers<u64, Node>,
) -> Result<(), ChangeError> {
    propose(|| raft.change_membership(change.clone(), false)).await
}

/// Repeats `attempt` while a new leader refuses it because its blank entry is not committed yet.
async fn propose<T, F>(attempt: impl Fn() -> F) -> Result<(), ChangeError>
where
    F: Future<Output = Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>>,
{
    loop {
        match attempt().await {
            Ok(_) => return Ok(()),
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::UncommittedLeaderLog(_),
            ))) => {}
            Err(error) if error.forward_to_leader().is_some() => {
                return Err(ChangeError::NotLeader);
            }
            Err(error) => return Err(refused(error)),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The latest membership in the log.
async fn effective(raft: &OpenRaft) -> Result<Arc<StoredMembers>, ChangeError> {
    let stored = raft.with_raft_state(|state| Arc::clone(state.membership_state.effective()));
    stored.await.map_err(refused)
}
