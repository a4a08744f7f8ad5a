//! What this node knows for certain about its cluster's log, and the commit hint that carries it
//! over a restart.
//!
//! Invariant: no leader that follows Raft contradicts it. One that does was elected by nodes that
//! have forgotten entries or votes.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use super::{GROUP, LogStore};
use crate::types::LogId;

/// The process that has led a term. A node that restarts never leads the same term again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderProcess {
    pub(crate) term: u64,
    pub(crate) node: u64,
    /// Its wall clock at its start. 0 for this node, and for a leader that does not tell.
    pub(crate) started_ms: i64,
}

impl LeaderProcess {
    /// Whether both claim one term. Their entries would have the same ids, and other contents.
    pub(crate) fn rivals(self, other: Self) -> bool {
        self.term == other.term && self != other
    }
}

/// The facts at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Knowledge {
    /// The last committed entry that this node has.
    pub(crate) committed: Option<LogId>,
    pub(crate) leader: Option<LeaderProcess>,
}

impl Knowledge {
    /// Whether a log with the entry `position` lacks a committed one. `logged` returns the local
    /// log's term at an index.
    pub(crate) fn excludes(&self, position: LogId, logged: impl Fn(u64) -> Option<u64>) -> bool {
        let Some(committed) = self.committed else {
            return false;
        };
        let (term, committed_term) = (position.leader_id.term, committed.leader_id.term);
        match position.index.cmp(&committed.index) {
            std::cmp::Ordering::Greater => term < committed_term,
            std::cmp::Ordering::Equal => term != committed_term,
            std::cmp::Ordering::Less => {
                term > committed_term || logged(position.index).is_some_and(|own| own != term)
            }
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut hint = BytesMut::with_capacity(40);
        if let Some(committed) = self.committed {
            hint.put_u64_le(committed.leader_id.term);
            hint.put_u64_le(committed.index);
            if let Some(leader) = self.leader {
                hint.put_u64_le(leader.term);
                hint.put_u64_le(leader.node);
                hint.put_i64_le(leader.started_ms);
            }
        }
        hint.freeze()
    }

    pub(crate) fn decode(mut hint: Bytes) -> Self {
        let mut committed = || {
            let term = hint.try_get_u64_le().ok()?;
            Some(LogId::new(term.into(), hint.try_get_u64_le().ok()?))
        };
        let committed = committed();
        let mut leader = || {
            Some(LeaderProcess {
                term: hint.try_get_u64_le().ok()?,
                node: hint.try_get_u64_le().ok()?,
                started_ms: hint.try_get_i64_le().ok()?,
            })
        };
        let leader = leader();
        Self { committed, leader }
    }
}

impl LogStore {
    /// The facts as of the last commit hint.
    pub(crate) fn knowledge(&self) -> Knowledge {
        let (_, purged) = self.ends();
        Knowledge {
            committed: self.hinted_commit().max(purged),
            leader: self.lock().leader,
        }
    }

    /// The last commit hint, if the log has that entry.
    pub(super) fn hinted_commit(&self) -> Option<LogId> {
        let hinted = Knowledge::decode(self.wal.bounds(GROUP).committed_hint?).committed?;
        (self.term_at(hinted.index) == Some(hinted.leader_id.term)).then_some(hinted)
    }

    /// The latest leader that this node has followed, or has been.
    pub(crate) fn leader_process(&self) -> Option<LeaderProcess> {
        self.lock().leader
    }

    /// Records the leader of the current term, for the next commit hint.
    pub(crate) fn note_leader(&self, leader: LeaderProcess) {
        self.lock().leader = Some(leader);
    }

    /// Saves the commit hint. That of a sole voter names no leader, since no other node can be one.
    pub(super) fn hint_committed(&self, committed: LogId) {
        let (node, is_alone) = (self.leadership.node_id, self.leadership.commits_alone());
        let leader = {
            let mut state = self.lock();
            let vote = state.record.vote;
            if let Some(own) = vote.filter(|it| it.committed && it.leader_id.voted_for == node) {
                state.leader = (!is_alone).then_some(LeaderProcess {
                    term: own.leader_id.term,
                    node,
                    started_ms: 0,
                });
            }
            state.leader
        };
        let committed = Some(committed);
        let hint = Knowledge { committed, leader }.encode();
        self.wal.hint_committed(GROUP, hint);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_positions_that_fit_the_committed_entries_are_possible() {
        // Entries up to 4 are purged, 5 to 9 have term 2, and those from 10 on have term 4.
        let logged = |index| (index > 4).then_some(if index < 10 { 2 } else { 4 });
        let knowledge = Knowledge {
            committed: Some(LogId::new(4.into(), 15)),
            leader: None,
        };
        for (term, index, is_excluded) in [
            (1, 3, false),
            (5, 3, true),
            (2, 9, false),
            (3, 9, true),
            (2, 10, true),
            (4, 15, false),
            (5, 15, true),
            (5, 16, false),
            (3, 40, true),
        ] {
            let position = LogId::new(term.into(), index);
            let found = knowledge.excludes(position, logged);
            assert_eq!(found, is_excluded, "{position}");
        }
    }

    #[test]
    fn a_hint_without_a_leader_is_that_of_earlier_releases() {
        let leader = LeaderProcess {
            term: 7,
            node: 2,
            started_ms: -1,
        };
        for (leader, bytes) in [(None, 16), (Some(leader), 40)] {
            let committed = Some(LogId::new(6.into(), 9));
            let knowledge = Knowledge { committed, leader };
            assert_eq!(knowledge.encode().len(), bytes);
            assert_eq!(Knowledge::decode(knowledge.encode()), knowledge);
        }
    }
}
