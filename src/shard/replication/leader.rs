//! Who leads, as far as this node knows: Raft goes on naming a leader that has been silent for long, and says nothing while
//! terms pass without one.

use std::time::Duration;

use holdfast_raft::{Node, Raft};
use tokio::time::Instant;

use crate::client::forwarding::LEADER_WAIT_MAX;

/// See the module.
#[derive(Debug)]
pub(super) struct Leader {
    /// Another node, and where it is.
    other: Option<(u64, Node)>,
    /// This node.
    is_self: bool,
    /// Since when that has been said.
    since: Instant,
}

impl Leader {
    /// Nobody yet.
    pub(super) fn unknown() -> Self {
        Self {
            other: None,
            is_self: false,
            since: Instant::now(),
        }
    }

    /// Raft names this one.
    pub(super) fn named(&mut self, leader: Option<(u64, Node)>, own_id: u64) {
        let is_self = leader.as_ref().is_some_and(|(id, _)| *id == own_id);
        let other = leader.filter(|(id, _)| *id != own_id);
        let id = |leader: &Option<(u64, Node)>| leader.as_ref().map(|(id, _)| *id);
        // Terms may pass without a leader: that is one time without one.
        if id(&self.other) != id(&other) || self.is_self != is_self {
            self.since = Instant::now();
        }
        self.is_self = is_self;
        self.other = other;
    }

    /// This node leads no longer: who does is to be heard from now on.
    pub(super) fn lost(&mut self) {
        self.since = Instant::now();
    }

    /// Whether Raft names this node.
    pub(super) const fn is_self(&self) -> bool {
        self.is_self
    }

    /// The other node that Raft names, however silent.
    pub(super) const fn other(&self) -> Option<&(u64, Node)> {
        self.other.as_ref()
    }

    /// The same, if it was heard of late.
    pub(super) fn present(&self, raft: &Raft) -> Option<&(u64, Node)> {
        let leader = self.other.as_ref()?;
        (self.absent_for(raft) < LEADER_WAIT_MAX).then_some(leader)
    }

    /// For how long no other leader has been known, or heard.
    pub(super) fn absent_for(&self, raft: &Raft) -> Duration {
        let said_for = self.since.elapsed();
        match &self.other {
            Some(_) => said_for.min(raft.leader_silence()),
            None => said_for,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_without_a_leader_are_one_time_without_one() {
        let mut leader = Leader::unknown();
        leader.named(Some((2, Node::default())), 1);
        let named = leader.since;
        leader.named(Some((2, Node::default())), 1);
        assert_eq!(leader.since, named, "the same leader in a later term");
        leader.named(None, 1);
        let lost = leader.since;
        assert!(lost >= named && leader.other().is_none());
        leader.named(None, 1);
        assert_eq!(leader.since, lost, "none in a later term");
        leader.named(Some((1, Node::default())), 1);
        assert!(leader.is_self() && leader.other().is_none());
    }
}
