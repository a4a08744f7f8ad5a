//! Tracks which followers have reported a full disk to the leader.
//!
//! Disks of equal size fill up at the same time. So a follower reports "full" at the point where a
//! leader would refuse writes, and then accepts one more segment of entries. Writes in flight can
//! still commit, while the leader refuses new writes and keeps serving reads. See "Disk space
//! reserve" in `docs/internals/invariants.md`.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::types::Members;

/// The disk state of the other members. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerDisks(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// Caches [`State::lacks_quorum`] for the check before each write.
    lacks_quorum: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    full: BTreeSet<u64>,
    silent: BTreeSet<u64>,
    voter_sets: Vec<BTreeSet<u64>>,
}

impl State {
    /// Whether a quorum would need a node whose disk is full.
    fn lacks_quorum(&self) -> bool {
        self.voter_sets.iter().any(|voters| {
            let usable = voters.difference(&self.full);
            let usable = usable.filter(|id| !self.silent.contains(id));
            !voters.is_disjoint(&self.full) && usable.count() <= voters.len() / 2
        })
    }
}

impl PeerDisks {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        self.0
            .lacks_quorum
            .store(state.lacks_quorum(), Ordering::Relaxed);
    }

    /// Called when a membership takes effect.
    pub(crate) fn members_changed(&self, members: &Members) {
        self.change(|state| {
            state.voter_sets.clone_from(members.get_joint_config());
            state.full.retain(|id| members.get_node(id).is_some());
        });
    }

    /// Records what node `id` reports about its disk.
    pub(crate) fn note_report(&self, id: u64, is_full: bool) {
        self.change(|state| {
            state.full.remove(&id);
            state.full.extend(is_full.then_some(id));
        });
    }

    /// Records the unresponsive nodes, whose free space does not help.
    pub(crate) fn note_silent(&self, ids: impl Iterator<Item = u64>) {
        self.change(|state| state.silent = ids.collect());
    }

    /// Whether node `id` has reported a full disk.
    pub(crate) fn is_full(&self, id: u64) -> bool {
        self.lock().full.contains(&id)
    }

    /// Whether writes must be refused because of full followers. Lock-free.
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.0.lacks_quorum.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_stop_when_the_quorum_needs_a_full_disk() {
        let peer_disks = PeerDisks::default();
        peer_disks.change(|state| state.voter_sets = vec![BTreeSet::from([1, 2, 3])]);
        for (id, is_full, silent, lacks_quorum) in [
            (4, true, &[2, 3][..], false),
            (2, true, &[], false),
            (3, true, &[], true),
            (3, false, &[], false),
            (3, false, &[3], true),
            (2, false, &[3], false),
        ] {
            peer_disks.note_report(id, is_full);
            peer_disks.note_silent(silent.iter().copied());
            assert_eq!(
                peer_disks.lacks_quorum(),
                lacks_quorum,
                "{id} {is_full} {silent:?}"
            );
        }
    }
}
