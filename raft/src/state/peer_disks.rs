//! Which other nodes have a full disk, as they tell their leader (RULES.md 17).
//!
//! Disks of one size fill at one time. So a follower says that it is full where a leader would refuse writes, and takes entries for
//! one segment more: what was on its way is committed, while the leader refuses further writes and goes on with reads.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::types::Members;

/// See the module. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rooms(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// [`State::is_lacking`], for those who ask before each write.
    is_lacking: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    full: BTreeSet<u64>,
    silent: BTreeSet<u64>,
    voter_sets: Vec<BTreeSet<u64>>,
}

impl State {
    /// Whether a majority cannot be made without a node that is full.
    fn is_lacking(&self) -> bool {
        self.voter_sets.iter().any(|voters| {
            let fit = voters.difference(&self.full);
            let fit = fit.filter(|id| !self.silent.contains(id));
            !voters.is_disjoint(&self.full) && fit.count() <= voters.len() / 2
        })
    }
}

impl Rooms {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        self.0
            .is_lacking
            .store(state.is_lacking(), Ordering::Relaxed);
    }

    /// A membership is in force from now on.
    pub(crate) fn members_changed(&self, members: &Members) {
        self.change(|state| {
            state.voter_sets.clone_from(members.get_joint_config());
            state.full.retain(|id| members.get_node(id).is_some());
        });
    }

    /// Another node has said this of itself.
    pub(crate) fn hear(&self, id: u64, is_full: bool) {
        self.change(|state| {
            state.full.remove(&id);
            state.full.extend(is_full.then_some(id));
        });
    }

    /// These do not answer, so their room is of no use.
    pub(crate) fn note_silent(&self, ids: impl Iterator<Item = u64>) {
        self.change(|state| state.silent = ids.collect());
    }

    /// Whether that node has said so.
    pub(crate) fn is_full(&self, id: u64) -> bool {
        self.lock().full.contains(&id)
    }

    /// Whether writes are to be refused for the sake of the others. Costs no lock.
    pub(crate) fn is_lacking(&self) -> bool {
        self.0.is_lacking.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_lacking_where_a_majority_needs_one_that_is_full() {
        let rooms = Rooms::default();
        rooms.change(|state| state.voter_sets = vec![BTreeSet::from([1, 2, 3])]);
        for (id, is_full, silent, is_lacking) in [
            (4, true, &[2, 3][..], false),
            (2, true, &[], false),
            (3, true, &[], true),
            (3, false, &[], false),
            (3, false, &[3], true),
            (2, false, &[3], false),
        ] {
            rooms.hear(id, is_full);
            rooms.note_silent(silent.iter().copied());
            assert_eq!(rooms.is_lacking(), is_lacking, "{id} {is_full} {silent:?}");
        }
    }
}
