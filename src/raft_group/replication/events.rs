//! Dispatches Raft's events, and moves this node between the phases of [`Phase`].

use holdfast_engine::Keyspace;
use holdfast_engine::batch::Epoch;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::hashing::HashSeed;
use holdfast_raft::{Event, Node};
use tracing::{info, warn};

use super::{Change, Phase, Replication, ReplicationError};
use crate::platform::rare::Rare;

impl Replication {
    /// Applies one Raft event. A rollback blocks the caller until the keyspace is rebuilt.
    ///
    /// # Errors
    /// This node can neither lead nor follow: the process must exit.
    #[cfg(test)]
    pub(crate) fn apply_event(
        &mut self,
        event: Event,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        let change = self.on_event(event, keyspace, table)?;
        self.reload_now(keyspace)?;
        Ok(change)
    }

    /// Applies one Raft event. A rollback only begins a reload. After an error the process must exit.
    pub(crate) fn on_event(
        &mut self,
        event: Event,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        match event {
            Event::Committed(entry) => self.on_committed(entry, keyspace, table),
            Event::Decided { payload } => Ok(self.on_local_commit(&payload)),
            Event::LeaderStarted { term } if let Some(reload) = &mut self.reload => {
                Rare::ElectedDuringReload.note();
                reload.elected_in = Some(term);
                Ok(None)
            }
            Event::LeaderStarted { term } => Ok(Some(self.start_leading(term, keyspace))),
            Event::LeaderStopped { term } => Ok(self.stop_leading(term)),
            Event::LeaseHeld => Ok(None), // The caller releases replies after every event.
            Event::LeaderKnown { term, leader } => {
                self.on_leader_known(term, leader);
                Ok(None)
            }
            Event::Joined(cluster) => {
                self.owner.cluster_id = Some(cluster.id);
                keyspace.reseed(HashSeed(cluster.seed));
                Ok(None)
            }
            Event::Install { .. } => {
                unreachable!("the event task installs snapshots itself")
            }
            Event::Rejected { token, reason } => {
                self.on_rejected(token, reason);
                Ok(None)
            }
            Event::Unknown { token } => {
                warn!(
                    token,
                    "the outcome of a proposal is unknown until later entries commit"
                );
                Ok(self.freeze())
            }
            Event::Failed(error) => Err(error.into()),
        }
    }

    fn start_leading(&mut self, term: u64, keyspace: &mut Keyspace) -> Change {
        self.term = term;
        self.phase = Phase::Leading;
        self.end_wait_for_outcome();
        if self.in_flight.is_empty() {
            self.epoch = Epoch {
                term,
                incarnation: 0,
            };
            self.tip = self.lineage.last();
            let first = self.tip.seq.max(keyspace.dirty.filling() - 1) + 1;
            self.committed_seq = first - 1;
            keyspace.dirty.fill(first);
            keyspace.dirty.begin_epoch(self.tip.seq);
        } else {
            // Re-elected with no batch of another leader in between, so the batches keep their ids.
            self.schedule_retry();
            self.propose_again();
        }
        keyspace.set_now_ms(self.log_time_ms);
        info!(term, "this node leads and serves commands");
        Change::Leading
    }

    fn on_leader_known(&mut self, term: u64, leader: Option<(u64, Node)>) {
        self.leader.update(leader, self.raft.id());
        self.follow_if_settled();
        let Some((id, node)) = self.leader.other() else {
            return;
        };
        info!(
            term,
            leader = id,
            address = node.client_address,
            "following the leader"
        );
        if self.phase == Phase::Loading && self.reload.is_none() {
            self.phase = Phase::Following;
        }
    }

    /// A former leader becomes a follower once it has nothing uncommitted and another node leads.
    pub(super) fn follow_if_settled(&mut self) {
        if self.phase == Phase::Frozen && !self.has_uncommitted() && self.leader.other().is_some() {
            self.phase = Phase::Following;
        }
    }

    fn stop_leading(&mut self, term: u64) -> Option<Change> {
        if term != self.term {
            return None;
        }
        self.freeze()
    }

    fn freeze(&mut self) -> Option<Change> {
        if self.phase != Phase::Leading {
            return None;
        }
        self.note_step_down();
        self.phase = if self.has_uncommitted() {
            Phase::Frozen
        } else {
            Phase::Following
        };
        info!(term = self.term, phase = ?self.phase, "this node stopped leading");
        Some(Change::Frozen)
    }
}
