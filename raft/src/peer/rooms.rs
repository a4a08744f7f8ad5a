//! How much room the logs of other nodes have, as they tell their leader (RULES.md 17).
//!
//! Disks of one size fill at one time. So a follower says that it is [`Room::Full`] where a leader would refuse writes, and takes
//! entries for one segment more: what was on its way is committed, while the leader refuses further writes and goes on with reads.
//! Only where that did not suffice is there no majority that takes entries: then the leader has no lease, and nobody waits in vain.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use holdfast_wal::Wal;

use crate::peer::frame::malformed;
use crate::types::Members;

/// What a node's log can still take; less is greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Room {
    /// Anything.
    #[default]
    Enough = 0,
    /// What is on its way.
    Full = 1,
    /// Only what is needed to get room again: no entries.
    Closed = 2,
}

impl Room {
    /// That of this log.
    pub(crate) fn of(wal: &Wal) -> Self {
        match (wal.is_exhausted(), wal.has_drawn_on_reserve()) {
            (false, _) => Self::Enough,
            (true, false) => Self::Full,
            (true, true) => Self::Closed,
        }
    }

    /// Reads the body of a frame, which is its one byte.
    pub(crate) fn read(body: &[u8]) -> io::Result<Self> {
        let mut all = [Self::Enough, Self::Full, Self::Closed].into_iter();
        all.find(|room| body == [*room as u8])
            .ok_or_else(|| malformed("room of an unknown kind"))
    }
}

/// See the module. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rooms(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// Whether no majority has [`Room::Enough`], for those who ask before each write.
    is_lacking: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    told: BTreeMap<u64, Room>,
    voter_sets: Vec<BTreeSet<u64>>,
}

impl State {
    fn of(&self, id: u64) -> Room {
        self.told.get(&id).copied().unwrap_or_default()
    }

    /// Whether each majority that is needed can be made of nodes with this much room or more.
    fn majority_has(&self, room: Room) -> bool {
        self.voter_sets.iter().all(|voters| {
            let fit = voters.iter().filter(|id| self.of(**id) <= room);
            fit.count() > voters.len() / 2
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
        let is_lacking = !state.majority_has(Room::Enough);
        self.0.is_lacking.store(is_lacking, Ordering::Relaxed);
    }

    /// A membership is in force from now on.
    pub(crate) fn members_changed(&self, members: &Members) {
        self.change(|state| {
            state.voter_sets.clone_from(members.get_joint_config());
            state.told.retain(|id, _| members.get_node(id).is_some());
        });
    }

    /// Another node has said this of itself.
    pub(crate) fn hear(&self, id: u64, room: Room) {
        self.change(|state| {
            state.told.insert(id, room);
        });
    }

    /// Whether that node has [`Room::Enough`], as far as is known.
    pub(crate) fn is_enough_at(&self, id: u64) -> bool {
        self.lock().of(id) == Room::Enough
    }

    /// Whether writes are to be refused for the sake of the others. Costs no lock.
    pub(crate) fn is_lacking(&self) -> bool {
        self.0.is_lacking.load(Ordering::Relaxed)
    }

    /// Whether nothing can be committed.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_lacking() && !self.lock().majority_has(Room::Full)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_majority_with_the_most_room_decides() {
        let rooms = Rooms::default();
        rooms.change(|state| state.voter_sets = vec![BTreeSet::from([1, 2, 3])]);
        for (id, room, expected) in [
            (2, Room::Closed, (false, false)),
            (4, Room::Closed, (false, false)),
            (3, Room::Full, (true, false)),
            (3, Room::Closed, (true, true)),
            (2, Room::Enough, (false, false)),
        ] {
            rooms.hear(id, Room::read(&[room as u8]).expect("known"));
            assert_eq!((rooms.is_lacking(), rooms.is_closed()), expected);
        }
        assert!(Room::read(&[3]).is_err() && Room::read(&[]).is_err());
    }
}
