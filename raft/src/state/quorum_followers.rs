//! Chooses the quorum followers: the ones that are sent each entry immediately.
//!
//! There are just enough of them to form a quorum with the leader. The other followers get entries
//! in batches, so they wake and sync less often. A quorum follower that lags is replaced by another
//! voter.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::types::Members;

/// Bounds of the lag threshold, which is twice the usual acknowledgement latency.
const LAG_THRESHOLD_MIN: Duration = Duration::from_millis(1);
const LAG_THRESHOLD_MAX: Duration = Duration::from_millis(4);

/// How long a quorum follower may leave a request unacknowledged before another follower replaces
/// it.
///
/// It adapts to the replacing follower's own latency. With a fixed threshold, followers on slow
/// machines would replace each other on every write, and all of them would sync every entry.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LagThreshold {
    usual: Duration,
}

impl LagThreshold {
    /// Records the latency of one acknowledgement.
    pub(crate) fn note(&mut self, took: Duration) {
        self.usual = (self.usual * 7 + took.min(LAG_THRESHOLD_MAX)) / 8;
    }

    pub(crate) fn duration(self) -> Duration {
        (self.usual * 2).clamp(LAG_THRESHOLD_MIN, LAG_THRESHOLD_MAX)
    }
}

/// How long batching stays off after a client has waited for a follower.
const EXPEDITE_DURATION: Duration = Duration::from_secs(1);

/// The current quorum followers. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuorumFollowers(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// How many followers complete a quorum. `None` during joint consensus, when all followers are
    /// sent every entry immediately.
    needed_count: Option<usize>,
    voters: BTreeSet<u64>,
    /// At most `needed_count`.
    members: Vec<Member>,
    expedited_until: Option<Instant>,
}

#[derive(Debug)]
struct Member {
    id: u64,
    /// When its oldest unacknowledged request was sent.
    unacked_since: Option<Instant>,
}

impl State {
    fn is_expedited(&self, at: Instant) -> bool {
        self.expedited_until.is_some_and(|until| at < until)
    }
}

impl Member {
    fn is_late(&self, at: Instant, lag_threshold: LagThreshold) -> bool {
        let unacked_since = self.unacked_since;
        unacked_since
            .is_some_and(|since| at.saturating_duration_since(since) > lag_threshold.duration())
    }
}

impl QuorumFollowers {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Resets the choice for a new membership. `own_id` is the current or potential leader.
    pub(crate) fn members_changed(&self, members: &Members, own_id: u64) {
        let mut state = self.lock();
        let sets = members.get_joint_config();
        state.voters = sets.iter().flatten().copied().collect();
        state.needed_count = match sets.as_slice() {
            // A leader that is being removed does not count towards the quorum.
            [voters] => Some(voters.len() / 2 + usize::from(!voters.contains(&own_id))),
            _ => None,
        };
        state.members.clear();
    }

    /// Records that entries were sent to node `id`, and returns whether it should get the next ones
    /// immediately. A voter becomes a quorum follower if there are too few, or if one is lagging.
    pub(crate) fn sent(&self, id: u64, at: Instant, lag_threshold: LagThreshold) -> bool {
        let mut state = self.lock();
        let Some(needed_count) = state.needed_count else {
            return true;
        };
        if let Some(member) = state.members.iter_mut().find(|member| member.id == id) {
            member.unacked_since.get_or_insert(at);
            return true;
        }
        if !state.voters.contains(&id) {
            return state.is_expedited(at);
        }
        if state.members.len() >= needed_count {
            let Some(late) = state
                .members
                .iter()
                .position(|member| member.is_late(at, lag_threshold))
            else {
                return state.is_expedited(at);
            };
            state.members.remove(late);
        }
        let unacked_since = Some(at);
        state.members.push(Member { id, unacked_since });
        true
    }

    /// Whether batched followers should be sent the pending entries now.
    pub(crate) fn needs_more_followers(&self, at: Instant, lag_threshold: LagThreshold) -> bool {
        let state = self.lock();
        let are_too_few = state
            .needed_count
            .is_none_or(|count| state.members.len() < count);
        are_too_few
            || state.is_expedited(at)
            || state
                .members
                .iter()
                .any(|member| member.is_late(at, lag_threshold))
    }

    /// Turns batching off for a while: a client waits for a follower to catch up, and more may
    /// follow.
    pub(crate) fn expedite(&self) {
        self.lock().expedited_until = Some(Instant::now() + EXPEDITE_DURATION);
    }

    /// Whether [`Self::expedite`] was called recently.
    pub(crate) fn is_expedited(&self, at: Instant) -> bool {
        self.lock().is_expedited(at)
    }

    /// Records an acknowledgement. `oldest` is when the oldest request still in flight was sent.
    pub(crate) fn answered(&self, id: u64, oldest: Option<Instant>) {
        let mut state = self.lock();
        if let Some(member) = state.members.iter_mut().find(|member| member.id == id) {
            member.unacked_since = oldest;
        }
    }

    /// Removes node `id`, whose replication stream has ended.
    pub(crate) fn leave(&self, id: u64) {
        self.lock().members.retain(|member| member.id != id);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::Node;

    const QUICK: LagThreshold = LagThreshold {
        usual: Duration::ZERO,
    };

    fn followers_of(sets: &[&[u64]], learners: &[u64]) -> QuorumFollowers {
        let voters: Vec<BTreeSet<u64>> = sets
            .iter()
            .map(|voters| voters.iter().copied().collect())
            .collect();
        let ids = voters.iter().flatten().chain(learners);
        let nodes: BTreeMap<u64, Node> = ids.map(|id| (*id, Node::default())).collect();
        let quorum_followers = QuorumFollowers::default();
        let members = Members::new(voters, nodes).expect("voters with addresses");
        quorum_followers.members_changed(&members, 1);
        quorum_followers
    }

    fn quorum_among(quorum_followers: &QuorumFollowers, ids: &[u64]) -> Vec<u64> {
        let now = Instant::now();
        let is_in = |id: &u64| quorum_followers.sent(*id, now, QUICK);
        ids.iter().copied().filter(is_in).collect()
    }

    #[test]
    fn just_enough_followers_for_a_quorum_are_chosen() {
        assert_eq!(quorum_among(&followers_of(&[&[1, 2]], &[]), &[2]), [2]);
        assert_eq!(
            quorum_among(&followers_of(&[&[1, 2, 3]], &[]), &[3, 2]),
            [3]
        );
        let of_five = followers_of(&[&[1, 2, 3, 4, 5]], &[6]);
        assert_eq!(quorum_among(&of_five, &[6, 2, 3, 4, 5]), [2, 3]);
        let removed = followers_of(&[&[2, 3, 4]], &[]);
        assert_eq!(quorum_among(&removed, &[2, 3, 4]), [2, 3]);
        let changing = followers_of(&[&[1, 2, 3], &[1, 3, 4]], &[]);
        assert_eq!(quorum_among(&changing, &[2, 3, 4]), [2, 3, 4]);
        assert_eq!(quorum_among(&followers_of(&[&[1]], &[2]), &[2]), [0; 0]);
    }

    #[test]
    fn an_equally_slow_follower_replaces_no_quorum_follower() {
        let quorum_followers = followers_of(&[&[1, 2, 3]], &[]);
        let (began, mut slow) = (Instant::now(), QUICK);
        (0..50).for_each(|_| slow.note(Duration::from_millis(2)));
        assert!(quorum_followers.sent(2, began, slow));
        let usual = began + Duration::from_millis(2);
        assert!(
            quorum_followers.needs_more_followers(usual, QUICK)
                && !quorum_followers.needs_more_followers(usual, slow)
        );
        assert!(!quorum_followers.sent(3, usual, slow));
        assert!(quorum_followers.sent(3, usual + LAG_THRESHOLD_MAX, slow));
    }

    #[test]
    fn a_lagging_quorum_follower_is_replaced() {
        let quorum_followers = followers_of(&[&[1, 2, 3]], &[4]);
        let began = Instant::now();
        assert!(quorum_followers.sent(2, began, QUICK));
        let soon = began + LAG_THRESHOLD_MIN;
        assert!(!quorum_followers.sent(3, soon, QUICK));
        quorum_followers.answered(2, Some(soon));
        let later = soon + LAG_THRESHOLD_MIN;
        assert!(
            !quorum_followers.sent(3, later, QUICK),
            "2 has answered in time"
        );
        let late = later + LAG_THRESHOLD_MIN;
        assert!(
            !quorum_followers.needs_more_followers(later, QUICK)
                && quorum_followers.needs_more_followers(late, QUICK)
        );
        assert!(
            !quorum_followers.sent(4, late, QUICK),
            "a learner completes no majority"
        );
        assert!(quorum_followers.sent(3, late, QUICK));
        assert!(!quorum_followers.sent(2, late, QUICK));
        assert!(!quorum_followers.needs_more_followers(late, QUICK));
        quorum_followers.leave(3);
        assert!(
            quorum_followers.needs_more_followers(late, QUICK),
            "no quorum follower is left"
        );
        assert!(quorum_followers.sent(2, late, QUICK));
        assert!(!quorum_followers.sent(3, late, QUICK));
        quorum_followers.expedite();
        assert!(quorum_followers.sent(3, late, QUICK) && quorum_followers.sent(4, late, QUICK));
    }
}
