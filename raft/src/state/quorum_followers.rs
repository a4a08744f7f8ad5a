//! Which followers are sent each entry at once: as many as a majority needs beside the leader. The others get several at a time, so
//! that they are woken, and sync, once for all of them.
//!
//! Who is in front and does not answer in time gives its place to one that may.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::types::Members;

/// Who owes an answer for twice as long as another usually takes does not keep its place; but no earlier and no later than this.
const LATE_MIN: Duration = Duration::from_millis(1);
const LATE_MAX: Duration = Duration::from_millis(4);

/// For how long a follower waits for those in front before it takes a place, by how long it usually takes itself. Were it the same on
/// all machines, followers of a slow one would take each other's place with every write, and all sync each entry.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Patience {
    usual: Duration,
}

impl Patience {
    /// An answer to entries took so long.
    pub(crate) fn note(&mut self, took: Duration) {
        self.usual = (self.usual * 7 + took.min(LATE_MAX)) / 8;
    }

    pub(crate) fn duration(self) -> Duration {
        (self.usual * 2).clamp(LATE_MIN, LATE_MAX)
    }
}

/// For how long all are sent everything at once after somebody has waited for a follower to have it.
const HURRY: Duration = Duration::from_secs(1);

/// See the module. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Front(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// How many followers complete a majority. `None` while two of them are needed, as members change: then all are sent everything.
    needed_count: Option<usize>,
    voters: BTreeSet<u64>,
    /// No more than are needed.
    members: Vec<Member>,
    hurries_until: Option<Instant>,
}

#[derive(Debug)]
struct Member {
    id: u64,
    /// When the oldest request was sent that it has not answered.
    owes_since: Option<Instant>,
}

impl State {
    fn hurries(&self, at: Instant) -> bool {
        self.hurries_until.is_some_and(|until| at < until)
    }
}

impl Member {
    fn is_late(&self, at: Instant, patience: Patience) -> bool {
        let owes_since = self.owes_since;
        owes_since.is_some_and(|since| at.saturating_duration_since(since) > patience.duration())
    }
}

impl Front {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `own_id` leads, or may, among these members.
    pub(crate) fn members_changed(&self, members: &Members, own_id: u64) {
        let mut state = self.lock();
        let sets = members.get_joint_config();
        state.voters = sets.iter().flatten().copied().collect();
        state.needed_count = match sets.as_slice() {
            // A leader that is being removed does not count itself.
            [voters] => Some(voters.len() / 2 + usize::from(!voters.contains(&own_id))),
            _ => None,
        };
        state.members.clear();
    }

    /// Entries were sent to this node. True if it is to have the next ones at once: it is in front, where it comes if there are too
    /// few, or if somebody is late.
    pub(crate) fn sent(&self, id: u64, at: Instant, patience: Patience) -> bool {
        let mut state = self.lock();
        let Some(needed_count) = state.needed_count else {
            return true;
        };
        if let Some(member) = state.members.iter_mut().find(|member| member.id == id) {
            member.owes_since.get_or_insert(at);
            return true;
        }
        if !state.voters.contains(&id) {
            return state.hurries(at);
        }
        if state.members.len() >= needed_count {
            let Some(late) = state
                .members
                .iter()
                .position(|member| member.is_late(at, patience))
            else {
                return state.hurries(at);
            };
            state.members.remove(late);
        }
        let owes_since = Some(at);
        state.members.push(Member { id, owes_since });
        true
    }

    /// Whether those who rest should be sent what there is.
    pub(crate) fn wants_help(&self, at: Instant, patience: Patience) -> bool {
        let state = self.lock();
        let are_too_few = state
            .needed_count
            .is_none_or(|count| state.members.len() < count);
        are_too_few
            || state.hurries(at)
            || state
                .members
                .iter()
                .any(|member| member.is_late(at, patience))
    }

    /// Somebody waits until a follower has what is committed now, and others may, too.
    pub(crate) fn hurry(&self) {
        self.lock().hurries_until = Some(Instant::now() + HURRY);
    }

    /// Whether somebody has done so of late.
    pub(crate) fn hurries(&self, at: Instant) -> bool {
        self.lock().hurries(at)
    }

    /// This node has answered; `oldest` is when that was sent which it still owes an answer.
    pub(crate) fn answered(&self, id: u64, oldest: Option<Instant>) {
        let mut state = self.lock();
        if let Some(member) = state.members.iter_mut().find(|member| member.id == id) {
            member.owes_since = oldest;
        }
    }

    /// This node is sent no more entries for now.
    pub(crate) fn leave(&self, id: u64) {
        self.lock().members.retain(|member| member.id != id);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::Node;

    const QUICK: Patience = Patience {
        usual: Duration::ZERO,
    };

    fn front(sets: &[&[u64]], learners: &[u64]) -> Front {
        let voters: Vec<BTreeSet<u64>> = sets
            .iter()
            .map(|voters| voters.iter().copied().collect())
            .collect();
        let ids = voters.iter().flatten().chain(learners);
        let nodes: BTreeMap<u64, Node> = ids.map(|id| (*id, Node::default())).collect();
        let front = Front::default();
        let members = Members::new(voters, nodes).expect("voters with addresses");
        front.members_changed(&members, 1);
        front
    }

    fn those_in(front: &Front, ids: &[u64]) -> Vec<u64> {
        let now = Instant::now();
        let is_in = |id: &u64| front.sent(*id, now, QUICK);
        ids.iter().copied().filter(is_in).collect()
    }

    #[test]
    fn as_many_as_a_majority_needs_are_in_front() {
        assert_eq!(those_in(&front(&[&[1, 2]], &[]), &[2]), [2]);
        assert_eq!(those_in(&front(&[&[1, 2, 3]], &[]), &[3, 2]), [3]);
        let of_five = front(&[&[1, 2, 3, 4, 5]], &[6]);
        assert_eq!(those_in(&of_five, &[6, 2, 3, 4, 5]), [2, 3]);
        let removed = front(&[&[2, 3, 4]], &[]);
        assert_eq!(those_in(&removed, &[2, 3, 4]), [2, 3]);
        let changing = front(&[&[1, 2, 3], &[1, 3, 4]], &[]);
        assert_eq!(those_in(&changing, &[2, 3, 4]), [2, 3, 4]);
        assert_eq!(those_in(&front(&[&[1]], &[2]), &[2]), [0; 0]);
    }

    #[test]
    fn a_follower_that_is_no_faster_takes_no_place() {
        let front = front(&[&[1, 2, 3]], &[]);
        let (began, mut slow) = (Instant::now(), QUICK);
        (0..50).for_each(|_| slow.note(Duration::from_millis(2)));
        assert!(front.sent(2, began, slow));
        let usual = began + Duration::from_millis(2);
        assert!(front.wants_help(usual, QUICK) && !front.wants_help(usual, slow));
        assert!(!front.sent(3, usual, slow));
        assert!(front.sent(3, usual + LATE_MAX, slow));
    }

    #[test]
    fn who_is_late_loses_its_place() {
        let front = front(&[&[1, 2, 3]], &[4]);
        let began = Instant::now();
        assert!(front.sent(2, began, QUICK));
        let soon = began + LATE_MIN;
        assert!(!front.sent(3, soon, QUICK));
        front.answered(2, Some(soon));
        let later = soon + LATE_MIN;
        assert!(!front.sent(3, later, QUICK), "2 has answered in time");
        let late = later + LATE_MIN;
        assert!(!front.wants_help(later, QUICK) && front.wants_help(late, QUICK));
        assert!(
            !front.sent(4, late, QUICK),
            "a learner completes no majority"
        );
        assert!(front.sent(3, late, QUICK));
        assert!(!front.sent(2, late, QUICK));
        assert!(!front.wants_help(late, QUICK));
        front.leave(3);
        assert!(front.wants_help(late, QUICK), "nobody is left in front");
        assert!(front.sent(2, late, QUICK));
        assert!(!front.sent(3, late, QUICK));
        front.hurry();
        assert!(front.sent(3, late, QUICK) && front.sent(4, late, QUICK));
    }
}
