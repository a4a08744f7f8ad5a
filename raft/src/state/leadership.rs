//! The one place that decides whether this node is the leader.
//!
//! openraft's leadership notifications are not ordered with the entries that it applies. So
//! leadership *starts* in log order: when this node applies its own blank entry of a term that it
//! campaigned for in this run. It *ends* at the first contrary evidence: a vote for another node, a
//! higher term, or a role change.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use holdfast_wal::mutants::{Mutant, has};
use openraft::ServerState;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::state::announced_commit::AnnouncedCommit;
use crate::state::lease::{Awake, Lease};
use crate::state::peer_disks::PeerDisks;
use crate::state::promises::Promises;
use crate::state::quorum_followers::QuorumFollowers;
use crate::state::read_leases::ReadLeases;
use crate::types::queue::EventQueue;
use crate::types::{ElectionTimeout, Members, Vote};
use crate::{Event, Node, RaftError};

/// The share of the election timeout during which replies may be sent. The rest is a margin for clock drift
/// and for pauses between a lease check and the reply.
const LEASE_PERCENT: u32 = 60;
const _: () = assert!(LEASE_PERCENT < 100, "a lease ends before its promises");
/// A lease with at least this share left is not renewed yet.
const FRESH_PERCENT: u32 = 95;
/// The timeout for a leadership transfer, at the default election timeout.
pub(crate) const TRANSFER_MAX: Duration = Duration::from_millis(1500);

#[derive(Debug, Default)]
struct State {
    /// The term of the latest vote saved in this run, if that vote was for this node.
    campaigned: Option<u64>,
    /// The term of the leadership that was announced to the server.
    leading: Option<u64>,
    /// The term in which leadership was offered to another node. That node can be elected
    /// regardless of this node's lease.
    transferred: Option<u64>,
    /// When that offer was made.
    transferred_at: Option<Instant>,
    sole_voter: bool,
    /// This node is the sole voter and there are no learners.
    sole_member: bool,
    /// The voter sets of the latest membership in the log.
    voter_sets: Vec<BTreeSet<u64>>,
    /// The term and leader last announced to the server.
    known: Option<(u64, Option<(u64, Node)>)>,
    /// The node has failed or was shut down, so no further leadership is announced.
    ended: bool,
    /// The length of the lease at its latest renewal.
    lease_length: Duration,
    awake: Awake,
    /// The server is loading its data, and could not serve as leader.
    is_loading: bool,
    /// The server would rather have another node lead.
    prefers_following: bool,
}

/// Leadership state. Shared by the log store, the state machine and the metrics watcher on the raft
/// thread, and by the log's sync callbacks.
#[derive(Debug)]
pub(crate) struct Leadership {
    pub(crate) node_id: u64,
    lease: Lease,
    pub(crate) election_timeout: ElectionTimeout,
    queue: EventQueue,
    state: Mutex<State>,
    /// Wakes the metrics watcher when leadership starts, and after a promise that openraft does not
    /// learn of at once.
    pub(crate) changed: Notify,
    pub(crate) promises: Promises,
    pub(crate) quorum_followers: QuorumFollowers,
    pub(crate) announced_commit: AnnouncedCommit,
    pub(crate) peer_disks: PeerDisks,
    pub(crate) read_leases: ReadLeases,
}

impl Leadership {
    pub(crate) fn new(
        node_id: u64,
        lease: Lease,
        election_timeout: ElectionTimeout,
        queue: EventQueue,
    ) -> Arc<Self> {
        Arc::new(Self {
            node_id,
            read_leases: ReadLeases::new(lease.clone()),
            lease,
            election_timeout,
            queue,
            state: Mutex::default(),
            changed: Notify::new(),
            promises: Promises::default(),
            quorum_followers: QuorumFollowers::default(),
            announced_commit: AnnouncedCommit::default(),
            peer_disks: PeerDisks::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Called before a vote is saved.
    pub(crate) fn voted(&self, vote: &Vote) {
        let mut state = self.lock();
        let own = vote.leader_id.voted_for == self.node_id;
        state.campaigned = own.then_some(vote.leader_id.term);
        if state
            .leading
            .is_some_and(|term| !own || vote.leader_id.term != term)
        {
            self.stop(&mut state);
        }
    }

    /// Called when a membership takes effect, which is before it commits.
    pub(crate) fn members_changed(&self, members: &Members) {
        self.quorum_followers.members_changed(members, self.node_id);
        self.peer_disks.members_changed(members);
        let mut state = self.lock();
        let was_sole = state.sole_voter;
        state.sole_voter = is_sole_voter(members, self.node_id);
        state.sole_member = state.sole_voter && members.nodes().count() == 1;
        let sets = members.get_joint_config();
        let before = std::mem::replace(&mut state.voter_sets, sets.clone());
        // The lease survives if every quorum that granted it is still needed for an election.
        let is_promised = !was_sole && before.iter().all(|set| sets.contains(set));
        if state.leading.is_some() {
            // With other voters the lease depends on their acknowledgements, so there is none until
            // the next one.
            if state.sole_voter {
                self.lease.hold_unlimited();
            } else if !is_promised {
                self.lease.end();
            }
        }
    }

    /// Called when a blank entry is applied. Returns true if leadership starts here; the caller
    /// then notifies the server.
    pub(crate) fn blank_applied(&self, term: u64, leader: u64) -> bool {
        let mut state = self.lock();
        if leader != self.node_id
            || state.campaigned != Some(term)
            || state.leading.is_some()
            || state.ended
        {
            return false;
        }
        state.leading = Some(term);
        self.lease.begin(term);
        if state.sole_voter {
            self.lease.hold_unlimited();
        }
        self.changed.notify_one();
        true
    }

    /// Called with the role and vote that openraft's metrics report.
    pub(crate) fn observed(&self, role: ServerState, vote: &Vote) {
        let mut state = self.lock();
        let Some(term) = state.leading else { return };
        // Metrics can be older than `leading`. They are current if they show this very leadership,
        // which stays in openraft's vote after it ends (when this voter is removed).
        let of_this_term = vote.committed
            && vote.leader_id.voted_for == self.node_id
            && vote.leader_id.term == term;
        if of_this_term && role != ServerState::Leader {
            self.stop(&mut state);
        }
    }

    /// Announces the current leader to the server if it has changed.
    pub(crate) fn leader_known(&self, term: u64, leader: Option<(u64, Node)>) {
        let mut state = self.lock();
        let known = Some((term, leader));
        if state.known == known || state.ended {
            return;
        }
        state.known.clone_from(&known);
        if let Some((term, leader)) = known {
            self.queue.push(Event::LeaderKnown { term, leader });
        }
    }

    /// Gives up the lease before a leadership transfer. Voters elect the target without waiting for
    /// the lease to expire, and the offer cannot be withdrawn, so the lease is not renewed in
    /// this term.
    pub(crate) fn begin_transfer(&self) {
        if has(Mutant::LeaseGivenAway) {
            return;
        }
        let mut state = self.lock();
        state.transferred = state.campaigned;
        state.transferred_at = Some(Instant::now());
        self.lease.end();
    }

    /// Whether this node has offered its leadership, and the target still has time to take it.
    pub(crate) fn awaits_successor(&self) -> bool {
        let state = self.lock();
        let transfer_max = self.election_timeout.scale(TRANSFER_MAX);
        state.campaigned.is_some()
            && state.campaigned == state.transferred
            && state
                .transferred_at
                .is_some_and(|at| at.elapsed() < transfer_max)
    }

    /// Renews the lease from what these voters have promised.
    pub(crate) fn renew_lease(&self, voter_sets: &[BTreeSet<u64>]) {
        let mut state = self.lock();
        let Some(term) = state.leading else { return };
        // A sole voter needs no promise, and keeps none to the leader that has removed itself: it campaigns at once.
        let has_sole_voter = BTreeSet::from_iter(state.voter_sets.iter().flatten()).len() == 1;
        if state.leading == state.transferred || has_sole_voter {
            return;
        }
        let Some(promise) = self.promises.of_quorum(self.node_id, term, voter_sets) else {
            return;
        };
        let length = promise.timeout.min(self.election_timeout).duration() * LEASE_PERCENT / 100;
        let was_held = self.lease.is_valid_in(term);
        state.lease_length = length;
        self.lease.renew(promise.since, length, &mut state.awake);
        if !was_held && self.lease.is_valid_in(term) {
            self.queue.push(Event::LeaseHeld);
        }
    }

    /// On the leader, the shortest timeout that its heartbeats must meet, if that is below its own.
    pub(crate) fn shorter_timeout(&self) -> Option<ElectionTimeout> {
        let state = self.lock();
        let shortest = self.promises.shortest_timeout(state.leading?)?;
        Some(shortest).filter(|it| *it < self.election_timeout)
    }

    /// See [`Raft::set_loading`](crate::Raft::set_loading).
    pub(crate) fn set_loading(&self, is_loading: bool) {
        self.lock().is_loading = is_loading;
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.lock().is_loading
    }

    /// See [`Raft::set_prefers_following`](crate::Raft::set_prefers_following).
    pub(crate) fn set_prefers_following(&self, prefers_following: bool) {
        self.lock().prefers_following = prefers_following;
    }

    /// Whether this node campaigns only after the others have had their turn.
    pub(crate) fn campaigns_last(&self) -> bool {
        let state = self.lock();
        state.is_loading || state.prefers_following
    }

    /// Whether the server has left events in the queue because it is loading.
    pub(crate) fn defers_events(&self) -> bool {
        self.is_loading() && !self.queue.is_empty()
    }

    /// See [`Raft::leads_in`](crate::Raft::leads_in).
    pub(crate) fn leads_in(&self, term: u64) -> bool {
        let state = self.lock();
        state.leading == Some(term) && state.transferred != Some(term)
    }

    /// Whether this node is the leader and its lease is valid.
    pub(crate) fn holds_lease(&self) -> bool {
        let leading = self.lock().leading;
        leading.is_some_and(|term| self.lease.is_valid_in(term))
    }

    /// How long lease renewal can still be skipped.
    pub(crate) fn lease_is_fresh_for(&self) -> Option<Duration> {
        let stale = self.lock().lease_length * FRESH_PERCENT / 100;
        self.lease.remaining()?.checked_sub(stale)
    }

    /// Whether an entry appended now is committed as soon as it is durable locally. That holds even
    /// if the membership changes before the sync, because any later leader needs this node's vote.
    pub(crate) fn commits_alone(&self) -> bool {
        let state = self.lock();
        state.sole_voter && state.leading.is_some()
    }

    /// Whether this node has voted for or follows another node, even if that vote is not synced
    /// yet.
    pub(crate) fn has_yielded(&self) -> bool {
        self.lock().campaigned.is_none()
    }

    /// Whether this node is the leader and needs other voters to commit.
    pub(crate) fn needs_others(&self) -> bool {
        let state = self.lock();
        state.leading.is_some() && !state.sole_voter
    }

    /// Whether this node is the leader in `term` and the only member.
    pub(crate) fn is_single_node_leader(&self, term: u64) -> bool {
        let state = self.lock();
        state.sole_member && state.leading == Some(term)
    }

    /// Reports that a proposal is durable that was appended while [`Self::commits_alone`] held.
    pub(crate) fn decided(&self, payload: Bytes) {
        let is_leading = self.lock().leading.is_some();
        if is_leading {
            self.queue.push(Event::Decided { payload });
        }
    }

    /// Ends leadership for a shutdown that the server requested.
    pub(crate) fn end(&self) {
        let mut state = self.lock();
        self.stop(&mut state);
        state.ended = true;
    }

    /// Reports a fatal error to the server: once, and not after a requested shutdown.
    pub(crate) fn failed(&self, error: RaftError) {
        let mut state = self.lock();
        if !std::mem::replace(&mut state.ended, true) {
            self.stop(&mut state);
            self.queue.push(Event::Failed(error));
        }
    }

    fn stop(&self, state: &mut State) {
        if let Some(term) = state.leading.take() {
            self.lease.end();
            self.queue.push(Event::LeaderStopped { term });
        }
    }
}

/// Whether `node_id` is the only voter.
pub(crate) fn is_sole_voter(members: &Members, node_id: u64) -> bool {
    let sets = members.get_joint_config();
    !sets.is_empty()
        && sets
            .iter()
            .all(|voters| voters.len() == 1 && voters.contains(&node_id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::promises::Promise;
    use crate::types::LeaderId;

    #[test]
    fn a_leadership_transfer_ends_the_lease_for_the_term() {
        let (queue, _events) = crate::types::queue::events(1 << 20);
        let lease = Lease::new();
        let timeout = ElectionTimeout::from_millis(60_000);
        let leadership = Leadership::new(1, lease.clone(), timeout, queue);
        let acknowledge = |term| {
            let promise = Promise {
                term,
                sent_at: Instant::now(),
                latency: Duration::ZERO,
                timeout,
            };
            leadership.promises.note(2, promise);
            leadership.renew_lease(&[BTreeSet::from([1, 2])]);
        };
        let lead = |term| {
            leadership.voted(&Vote {
                leader_id: LeaderId { term, voted_for: 1 },
                committed: true,
            });
            assert!(leadership.blank_applied(term, 1), "term {term}");
            acknowledge(term);
        };
        lead(6);
        assert!(lease.is_valid_in(6));
        leadership.begin_transfer();
        assert!(leadership.awaits_successor());
        assert!(!lease.is_valid_in(6));
        acknowledge(6);
        assert!(!lease.is_valid_in(6), "a late answer gives none");
        lead(8);
        assert!(!leadership.awaits_successor());
        assert!(lease.is_valid_in(8));
    }
}
