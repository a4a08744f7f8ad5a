//! Whether this node leads, decided in one place.
//!
//! openraft's own notice of leadership is not ordered with the entries that it applies. So leadership *starts* here in the
//! log's order, when this node's own blank of a term that it campaigned for in this run is applied; and it *ends* at the
//! first sign of the contrary: a vote for anyone else, a higher term, a change of role.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use holdfast_wal::mutants::{Mutant, has};
use openraft::ServerState;
use openraft::alias::InstantOf;
use tokio::sync::Notify;

use crate::state::lease::{Awake, Lease};
use crate::state::peer_disks::PeerDisks;
use crate::state::quorum_followers::QuorumFollowers;
use crate::types::queue::EventQueue;
use crate::types::{Members, TypeConfig, Vote};
use crate::{Event, Node, RaftError};

/// The part of a leader's lease under which replies leave: the rest is for clocks of different speed and for pauses between
/// a check and its reply (RULES.md 3).
const LEASE_PERCENT: u32 = 60;
/// A lease of which so much is left is not renewed yet.
const FRESH_PERCENT: u32 = 95;

#[derive(Debug, Default)]
struct State {
    /// The term of this node's latest vote for itself, if it was saved in this run and nothing newer was.
    campaigned: Option<u64>,
    /// The term in which the core was told that this node leads.
    leading: Option<u64>,
    /// The term whose leadership was offered to another node: that one may be elected whatever lease this one holds.
    transferred: Option<u64>,
    sole_voter: bool,
    /// There are no learners, either.
    sole_member: bool,
    /// Whose majorities decide, as of the newest membership in the log.
    voter_sets: Vec<BTreeSet<u64>>,
    /// The leader that the core was told of, and its term.
    known: Option<(u64, Option<(u64, Node)>)>,
    /// Nothing more is told to the core: it was told the end, or asked for it.
    ended: bool,
    awake: Awake,
}

/// Shared by the log store, the state machine and the task that watches openraft, which run on the raft thread, and by the
/// log's callbacks.
#[derive(Debug)]
pub(crate) struct Leadership {
    pub(crate) node_id: u64,
    lease: Lease,
    lease_length: Duration,
    queue: EventQueue,
    state: Mutex<State>,
    /// Wakes the watching task after leadership has started.
    pub(crate) changed: Notify,
    pub(crate) quorum_followers: QuorumFollowers,
    pub(crate) peer_disks: PeerDisks,
}

impl Leadership {
    pub(crate) fn new(
        node_id: u64,
        lease: Lease,
        lease_length: Duration,
        queue: EventQueue,
    ) -> Arc<Self> {
        let lease_length = lease_length * LEASE_PERCENT / 100;
        Arc::new(Self {
            node_id,
            lease,
            lease_length,
            queue,
            state: Mutex::default(),
            changed: Notify::new(),
            quorum_followers: QuorumFollowers::default(),
            peer_disks: PeerDisks::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A vote is about to be saved.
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

    /// A membership is in force from now on, committed or not.
    pub(crate) fn members_changed(&self, members: &Members) {
        self.quorum_followers.members_changed(members, self.node_id);
        self.peer_disks.members_changed(members);
        let mut state = self.lock();
        let was_sole = state.sole_voter;
        state.sole_voter = is_sole_voter(members, self.node_id);
        state.sole_member = state.sole_voter && members.nodes().count() == 1;
        let sets = members.get_joint_config();
        let before = std::mem::replace(&mut state.voter_sets, sets.clone());
        // Each majority that has promised the lease is needed for an election, still.
        let is_promised = !was_sole && before.iter().all(|set| sets.contains(set));
        if state.leading.is_some() {
            // With other voters the lease rests on their answers; until the next one there is none.
            if state.sole_voter {
                self.lease.hold_unlimited();
            } else if !is_promised {
                self.lease.end();
            }
        }
    }

    /// A blank entry has been applied. True if this node leads from here on: the caller tells the core.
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

    /// openraft reports this role under this vote.
    pub(crate) fn observed(&self, role: ServerState, vote: &Vote) {
        let mut state = self.lock();
        let Some(term) = state.leading else { return };
        // Metrics may be older than `leading`. They are not if they show this very leadership, which openraft keeps in the
        // vote after it has ended (a voter that was removed).
        let of_this_term = vote.committed
            && vote.leader_id.voted_for == self.node_id
            && vote.leader_id.term == term;
        if of_this_term && role != ServerState::Leader {
            self.stop(&mut state);
        }
    }

    /// openraft knows this leader; the core is told if that is new.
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

    /// Another node is about to be told to lead. Voters elect it without waiting for this one's lease, so there is none from
    /// here on, and none again in this term: openraft never takes a hand-over back.
    pub(crate) fn begin_transfer(&self) {
        if has(Mutant::LeaseGivenAway) {
            return;
        }
        let mut state = self.lock();
        state.transferred = state.campaigned;
        self.lease.end();
    }

    /// A majority of voters has answered something that was sent at `acked`.
    pub(crate) fn quorum_acked(&self, acked: InstantOf<TypeConfig>) {
        let mut state = self.lock();
        let Some(term) = state.leading else { return };
        if state.leading == state.transferred || state.sole_voter {
            return;
        }
        let was_held = self.lease.is_valid_in(term);
        self.lease.renew(acked, self.lease_length, &mut state.awake);
        if !was_held && self.lease.is_valid_in(term) {
            self.queue.push(Event::LeaseHeld);
        }
    }

    /// Whether this node leads, and a majority stands behind it.
    pub(crate) fn holds_lease(&self) -> bool {
        let leading = self.lock().leading;
        leading.is_some_and(|term| self.lease.is_valid_in(term))
    }

    /// For how long it is not worth the while to renew the lease.
    pub(crate) fn lease_is_fresh_for(&self) -> Option<Duration> {
        let stale = self.lease_length * FRESH_PERCENT / 100;
        self.lease.remaining()?.checked_sub(stale)
    }

    /// Whether what this node has on its disk is committed: entries that are appended now need nobody else, whatever the
    /// members will be by the time that they are durable (whoever is to be elected later needs this node's vote).
    pub(crate) fn commits_alone(&self) -> bool {
        let state = self.lock();
        state.sole_voter && state.leading.is_some()
    }

    /// Whether this node has voted for another one, or follows one, whether that is on its disk yet or not.
    pub(crate) fn has_yielded(&self) -> bool {
        self.lock().campaigned.is_none()
    }

    /// Whether this node leads, and commits nothing without another one.
    pub(crate) fn needs_others(&self) -> bool {
        let state = self.lock();
        state.leading.is_some() && !state.sole_voter
    }

    /// Whether this node leads in `term`, and no other one takes part in anything.
    pub(crate) fn is_single_node_leader(&self, term: u64) -> bool {
        let state = self.lock();
        state.sole_member && state.leading == Some(term)
    }

    /// A proposal that was appended while this node decided alone is durable.
    pub(crate) fn decided(&self, payload: Bytes) {
        let is_leading = self.lock().leading.is_some();
        if is_leading {
            self.queue.push(Event::Decided { payload });
        }
    }

    /// The node stops in order, by the core's wish.
    pub(crate) fn end(&self) {
        let mut state = self.lock();
        self.stop(&mut state);
        state.ended = true;
    }

    /// The node is dead. The core is told once, unless it asked for the end itself.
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

/// True if `node_id` alone decides.
pub(crate) fn is_sole_voter(members: &Members, node_id: u64) -> bool {
    let sets = members.get_joint_config();
    !sets.is_empty()
        && sets
            .iter()
            .all(|voters| voters.len() == 1 && voters.contains(&node_id))
}

#[cfg(test)]
mod tests {
    use openraft::Instant as _;

    use super::*;
    use crate::types::LeaderId;

    #[test]
    fn a_leadership_transfer_ends_the_lease_for_the_term() {
        let (queue, _events) = crate::types::queue::events(1 << 20);
        let lease = Lease::new();
        let leadership = Leadership::new(1, lease.clone(), Duration::from_secs(60), queue);
        let lead = |term| {
            leadership.voted(&Vote {
                leader_id: LeaderId { term, voted_for: 1 },
                committed: true,
            });
            assert!(leadership.blank_applied(term, 1), "term {term}");
            leadership.quorum_acked(InstantOf::<TypeConfig>::now());
        };
        lead(6);
        assert!(lease.is_valid_in(6));
        leadership.begin_transfer();
        assert!(!lease.is_valid_in(6));
        leadership.quorum_acked(InstantOf::<TypeConfig>::now());
        assert!(!lease.is_valid_in(6), "a late answer gives none");
        lead(8);
        assert!(lease.is_valid_in(8));
    }
}
