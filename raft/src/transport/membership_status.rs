//! What this node knows of its own place in the cluster, and says of it to those whom it calls.
//!
//! A node that was away for long may know a member by a directory that was replaced since. It can tell the successor from a
//! directory that came back: the successor's membership is the newer one. Without that it would refuse its own leader for ever.
//!
//! A leader also remembers how much of the log each directory has confirmed, and says so when it calls: a directory that holds
//! less has lost something, though its files are in order. It is an older copy of itself, and must not vote.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

use crate::ClusterId;
use crate::types::StoredMembers;

/// Where a membership stands in the log; later ones are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct MembershipAt {
    term: u64,
    index: u64,
}

impl MembershipAt {
    /// Where this one stands; `None` if there is none yet.
    pub(crate) fn of(stored: &StoredMembers) -> Option<Self> {
        let log_id = (*stored.log_id())?;
        Some(Self {
            term: log_id.leader_id.term,
            index: log_id.index,
        })
    }
}

/// How much of the log a node has confirmed to a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Confirmed {
    /// The term of that leader. What was not committed then may be void in a later one.
    pub(crate) term: u64,
    /// The last entry that the node has on its disk.
    pub(crate) index: u64,
}

/// See the module. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct MembershipStatus(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    named_at: Option<MembershipAt>,
    former_cluster: Option<ClusterId>,
    /// By data directory.
    confirmed: BTreeMap<[u8; 16], Confirmed>,
}

impl MembershipStatus {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The newest membership in this node's log, which is `id` with the directory `dir_id`.
    pub(crate) fn members_changed(&self, stored: &StoredMembers, id: u64, dir_id: &[u8; 16]) {
        let own = stored.membership().get_node(&id);
        let is_named = own.is_some_and(|own| own.dir_id == *dir_id);
        self.lock().named_at = MembershipAt::of(stored).filter(|_| is_named);
    }

    /// The newest membership in this node's log, if it names this very directory.
    pub(crate) fn named_at(&self) -> Option<MembershipAt> {
        self.lock().named_at
    }

    /// The node on the directory `dir_id` has confirmed this much to this node, which leads.
    pub(crate) fn confirm(&self, dir_id: [u8; 16], confirmed: Confirmed) {
        // The answer to a heartbeat may come behind that to later entries.
        let mut state = self.lock();
        let known = state.confirmed.entry(dir_id).or_insert(confirmed);
        *known = confirmed.max(*known);
    }

    /// What the node on `dir_id` has confirmed at most.
    pub(crate) fn confirmed_by(&self, dir_id: &[u8; 16]) -> Option<Confirmed> {
        self.lock().confirmed.get(dir_id).copied()
    }

    /// A member of this cluster looked here for the directory that this node had before.
    pub(crate) fn note_former_cluster(&self, cluster: ClusterId) {
        self.lock().former_cluster = Some(cluster);
    }

    /// The cluster that knows this node by another directory: then it is not as pristine as its disk.
    pub(crate) fn former_cluster(&self) -> Option<ClusterId> {
        self.lock().former_cluster
    }
}
