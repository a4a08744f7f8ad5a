//! Tracks which node leads and whether it is reachable. Raft keeps naming a leader that has long
//! been silent, and reports nothing while terms pass without a leader.

use std::time::Duration;

use holdfast_raft::{Node, Raft};
use tokio::time::Instant;

/// The leader that Raft last reported.
#[derive(Debug)]
pub(super) struct Leader {
    /// The leader's id and addresses, if it is another node.
    other: Option<(u64, Node)>,
    /// Whether this node is the leader.
    is_self: bool,
    /// When the reported leader last changed.
    since: Instant,
    /// The last leader that was known.
    last_id: Option<u64>,
    changes_count: u64,
}

impl Leader {
    /// No leader is known.
    pub(super) fn unknown() -> Self {
        Self {
            other: None,
            is_self: false,
            since: Instant::now(),
            last_id: None,
            changes_count: 0,
        }
    }

    /// Records the leader that Raft reports.
    pub(super) fn update(&mut self, leader: Option<(u64, Node)>, own_id: u64) {
        if let Some((id, _)) = &leader
            && self.last_id.replace(*id).is_some_and(|last| last != *id)
        {
            self.changes_count += 1;
        }
        let is_self = leader.as_ref().is_some_and(|(id, _)| *id == own_id);
        let other = leader.filter(|(id, _)| *id != own_id);
        let id = |leader: &Option<(u64, Node)>| leader.as_ref().map(|(id, _)| *id);
        // Consecutive terms without a leader count as one leaderless period.
        if id(&self.other) != id(&other) || self.is_self != is_self {
            self.since = Instant::now();
        }
        self.is_self = is_self;
        self.other = other;
    }

    /// How often one known leader has followed another.
    pub(super) const fn changes_count(&self) -> u64 {
        self.changes_count
    }

    /// Starts the leaderless period when this node stops leading.
    pub(super) fn on_step_down(&mut self) {
        self.since = Instant::now();
    }

    /// Whether Raft reports this node as the leader.
    pub(super) const fn is_self(&self) -> bool {
        self.is_self
    }

    /// The leader if it is another node, however long it has been silent.
    pub(super) const fn other(&self) -> Option<&(u64, Node)> {
        self.other.as_ref()
    }

    /// The leader if it is another node that was heard from recently.
    pub(super) fn live(&self, raft: &Raft) -> Option<&(u64, Node)> {
        let leader = self.other.as_ref()?;
        (self.absent_for(raft) < raft.leader_timeout()).then_some(leader)
    }

    /// How long no other leader has been known or heard from.
    pub(super) fn absent_for(&self, raft: &Raft) -> Duration {
        let reported_for = self.since.elapsed();
        match &self.other {
            Some(_) => reported_for.min(raft.leader_silence()),
            None => reported_for,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_terms_without_a_leader_are_one_leaderless_period() {
        let mut leader = Leader::unknown();
        leader.update(Some((2, Node::default())), 1);
        let named = leader.since;
        leader.update(Some((2, Node::default())), 1);
        assert_eq!(leader.since, named, "the same leader in a later term");
        leader.update(None, 1);
        let lost = leader.since;
        assert!(lost >= named && leader.other().is_none());
        leader.update(None, 1);
        assert_eq!(leader.since, lost, "none in a later term");
        leader.update(Some((1, Node::default())), 1);
        assert!(leader.is_self() && leader.other().is_none());
        assert_eq!(leader.changes_count(), 1);
    }
}
