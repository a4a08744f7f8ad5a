//! The leader's side of a trunk's read lease: it answers the requests, and suspends a holder that
//! delays writes. See "Read leases" in `docs/internals/invariants.md`.

use std::time::Duration;

use holdfast_wal::mutants::{Mutant, has};
use tokio::time::{Interval, MissedTickBehavior};
use tracing::info;

use crate::client::forwarding::trunk::Message;
use crate::node::core::Core;
use crate::node::routing::follower_reads;
use crate::raft_group::replication::holders::Holder;

/// How often the leader checks whether a commit waits for a holder.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// A holder is suspended if this many checks find the same commit waiting, which takes 20 ms.
/// Counting checks instead of time keeps a slow command on the leader from counting against it.
const CHECKS_COUNT_MAX: u32 = 3;

/// The lease of one trunk.
#[derive(Debug)]
pub(super) struct Grantor {
    pub(super) holder: Holder,
    /// Runs while the follower holds a lease.
    checks: Option<Interval>,
    /// The batch that waited at the last check, and at how many checks it has.
    delay: Option<(u64, u32)>,
}

impl Grantor {
    pub(super) const fn new(holder: Holder) -> Self {
        Self {
            holder,
            checks: None,
            delay: None,
        }
    }

    /// Answers a request for a lease.
    pub(super) fn answer(&mut self, core: &mut Core) {
        if has(Mutant::OptionEndsReadLeases) && !core.config.uses_read_leases {
            self.on_return(core);
        }
        let may_grant = core.config.uses_read_leases && follower_reads::may_grant(core);
        let grant = may_grant.then(|| {
            core.tick();
            let time_ms = core.group.keyspace().now_ms();
            let replication = core.group.replication_mut();
            replication.grant_read_lease(&self.holder, time_ms)
        });
        let grant = grant.flatten();
        if grant.is_some() && self.checks.is_none() {
            let mut checks = tokio::time::interval(CHECK_INTERVAL);
            checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            self.checks = Some(checks);
        }
        Message::Lease(grant).send(&self.holder.multiplexer);
    }

    pub(super) fn on_noticed(&self, core: &Core, batch: u64) {
        let leases = core.group.raft().read_leases();
        leases.confirm(self.holder.id, batch);
    }

    pub(super) fn on_return(&self, core: &Core) {
        core.group.raft().read_leases().end(self.holder.id);
    }

    /// Waits until [`Self::check`] is due.
    pub(super) async fn next_check(&mut self) {
        match &mut self.checks {
            Some(checks) => checks.tick().await,
            None => std::future::pending().await,
        };
    }

    /// Suspends the holder if it has delayed a commit for too long.
    pub(super) fn check(&mut self, core: &mut Core) {
        let leases = core.group.raft().read_leases();
        if !leases.is_held_by(self.holder.id) {
            self.checks = None;
        }
        let delayed = leases.delayed_by(self.holder.id);
        self.delay = delayed.map(|batch| match self.delay {
            Some((earlier, count)) if earlier == batch => (batch, count + 1),
            _ => (batch, 1),
        });
        if matches!(self.delay, Some((_, CHECKS_COUNT_MAX))) {
            self.suspend(core, "it delays writes");
        }
    }

    /// The lease outlasts its trunk, because the follower may not know of the end.
    pub(super) fn on_trunk_end(&self, core: &mut Core) {
        if has(Mutant::ClosedTrunkEndsLease) {
            self.on_return(core);
        }
        if core.group.raft().read_leases().is_held_by(self.holder.id) {
            self.suspend(core, "its connection has ended");
        }
    }

    fn suspend(&self, core: &mut Core, reason: &str) {
        let node = self.holder.node;
        info!(node, reason, "a follower gets no read lease for a while");
        core.group.replication_mut().suspend_holder(node);
    }
}
