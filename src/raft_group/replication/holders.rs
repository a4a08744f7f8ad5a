//! The followers that hold read leases of this leader, and the notices that tell them what each
//! batch changes. Raft keeps the leases' times, and holds the commits. See "Read leases" in
//! `docs/internals/invariants.md`.
//!
//! Invariant: a holder gets a notice of every batch that changes a key after its floor.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_engine::Keyspace;
use holdfast_net::mux::Multiplexer;
use holdfast_raft::HolderId;
use holdfast_wal::mutants::{Mutant, has};
use tokio::time::Instant;

use super::Replication;
use crate::client::forwarding::read_lease::{LeaseGrant, Notice};
use crate::client::forwarding::trunk::Message;
use crate::platform::rare::Rare;

/// How long a node that has delayed writes gets no lease.
const SUSPENSION: Duration = Duration::from_secs(10);

/// The leader's end of a follower's trunk.
#[derive(Clone, Debug)]
pub(crate) struct Holder {
    /// The trunk's id.
    pub(crate) id: HolderId,
    pub(crate) node: u64,
    pub(crate) multiplexer: Multiplexer,
}

/// The holders of this node's leases.
#[derive(Debug, Default)]
pub(super) struct Holders {
    /// Each with its floor. Those whose leases have ended stay until the next seal or grant.
    floors: Vec<(Holder, u64)>,
    /// By node.
    suspended_until: BTreeMap<u64, Instant>,
    suspensions_count: u64,
}

impl Replication {
    /// Grants or renews a read lease. `time_ms` is this leader's time.
    pub(crate) fn grant_read_lease(&mut self, to: &Holder, time_ms: i64) -> Option<LeaseGrant> {
        let suspended_until = self.holders.suspended_until.get(&to.node);
        if suspended_until.is_some_and(|until| Instant::now() < *until) {
            return None;
        }
        self.forget_former_holders();
        let length = self.raft.read_leases().grant(self.term, to.id)?;
        let floors = &mut self.holders.floors;
        let known = floors.iter().find(|(holder, _)| holder.id == to.id);
        let floor = match known {
            Some((_, floor)) => *floor,
            None => {
                let mut floor = self.tip.seq;
                if has(Mutant::FloorOmitsBatchesInFlight) {
                    floor = self.lineage.last().seq;
                }
                floors.push((to.clone(), floor));
                floor
            }
        };
        Some(LeaseGrant {
            length_ms: u32::try_from(length.as_millis()).ok()?,
            floor,
            time_ms,
        })
    }

    /// Such a holder misses notices, or even a term, so its next lease needs a new floor.
    fn forget_former_holders(&mut self) {
        let leases = self.raft.read_leases();
        let floors = &mut self.holders.floors;
        floors.retain(|(holder, _)| leases.is_held_by(holder.id));
    }

    /// Tells the holders what the open batch changes, and holds its commit until they know. Called
    /// when it is sealed, before it is proposed.
    pub(super) fn notify_holders(&mut self, keyspace: &mut Keyspace) {
        self.forget_former_holders();
        if self.holders.floors.is_empty() {
            return keyspace.dirty.forget_changed_cells();
        }
        let (batch, cells) = (
            keyspace.dirty.filling(),
            keyspace.dirty.take_changed_cells(),
        );
        if has(Mutant::NoticeNamesOnlyKeys) && cells.is_none() {
            return;
        }
        if cells.as_ref().is_some_and(Vec::is_empty) {
            return;
        }
        let leases = self.raft.read_leases();
        leases.hold_commit(batch, self.raft.log_end());
        let json = Message::Notice(Notice { batch, cells }).encode();
        for (holder, _) in &self.holders.floors {
            holder.multiplexer.send(&json);
        }
    }

    /// Asks all holders to return their leases. Returns whether there are any.
    pub(crate) fn recall_read_leases(&mut self) -> bool {
        self.forget_former_holders();
        for (holder, _) in &self.holders.floors {
            Rare::ReadLeaseRecalled.note();
            Message::RecallLease.send(&holder.multiplexer);
        }
        !self.holders.floors.is_empty()
    }

    /// Grants a node no lease for a while, on any trunk.
    pub(crate) fn suspend_holder(&mut self, node: u64) {
        if has(Mutant::SlowHolderRenewed) {
            return;
        }
        Rare::ReadLeaseSuspended.note();
        let until = Instant::now() + SUSPENSION;
        self.holders.suspended_until.insert(node, until);
        self.holders.suspensions_count += 1;
    }

    /// How often a holder has been suspended.
    pub(crate) const fn suspensions_count(&self) -> u64 {
        self.holders.suspensions_count
    }
}
