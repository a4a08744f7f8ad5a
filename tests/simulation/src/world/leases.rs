//! Checks each read lease that a node may use, by the rules of "Read leases" in `docs/internals/invariants.md`.
//! The causes of a stale read are far more frequent than the read itself.

use std::collections::{BTreeMap, BTreeSet};

use holdfast::server::simulation::Node;

use super::World;
use crate::hosts::group_of;
use crate::machine::Machine;
use crate::oracle::Database;
use crate::rules::Rule;

/// No lease lasts this long.
const LEASE_OVER_MS: u64 = 500;
/// How long a leader takes to notice that a connection has ended.
const NOTICE_MS: u64 = 50;
/// A suspension on the fastest clock.
const SUSPENSION_MS: u64 = 8000;

#[derive(Debug, Default)]
pub(super) struct Leases {
    /// The latest end that each leader's own lease has had.
    ends_ms: BTreeMap<u64, u64>,
    /// For each holder: the voters that its leader had in the last tick.
    voters: BTreeMap<u64, Vec<BTreeSet<u64>>>,
    /// The holders that were killed with no other fault near: when, and how many leaders there had been.
    killed: BTreeMap<u64, (u64, usize)>,
}

impl World<'_> {
    /// Called before each fault or operator's step, with the nodes that it kills.
    pub(super) fn note_killed_holders(&mut self, hosts: &[u64]) {
        self.leases
            .killed
            .retain(|_, it| self.now_ms > it.0 + NOTICE_MS);
        if let [host] = *hosts
            && self.now_ms > self.promises.disturbed_ms + LEASE_OVER_MS
            && self.machines[&host]
                .core()
                .and_then(Node::read_lease)
                .is_some()
        {
            self.leases
                .killed
                .insert(host, (self.now_ms, self.oracle.leaders_count()));
        }
    }

    /// Called in every tick, with the leaders that hold their own lease.
    pub(super) fn check_leases(&mut self, serving: &BTreeMap<u64, Database>) {
        for machine in self
            .machines
            .values()
            .filter(|it| it.leads() && !it.is_paused())
        {
            let _entered = machine.core().map(Node::enter);
            let left_ms = machine
                .raft()
                .and_then(|it| it.lease().remaining())
                .map_or(0, |it| it.as_millis() as u64);
            let end_ms = self.leases.ends_ms.entry(machine.id).or_default();
            if left_ms > 0 {
                *end_ms = (self.now_ms + left_ms * machine.rate_permille / 1000).max(*end_ms);
            }
        }
        let mut voters = BTreeMap::new();
        let wrong = self.machines.values().find_map(|holder| {
            let what = self.fault_of(holder, serving, &mut voters)?;
            Some(format!("n{} uses a read lease {what}", holder.id))
        });
        self.leases.voters = voters;
        self.oracle.judge(Rule::Lease.forbid(wrong));
    }

    fn fault_of(
        &self,
        holder: &Machine,
        serving: &BTreeMap<u64, Database>,
        voters: &mut BTreeMap<u64, Vec<BTreeSet<u64>>>,
    ) -> Option<String> {
        let (id, lease) = holder
            .core()
            .filter(|_| !holder.is_paused())?
            .read_lease()?;
        let database = self.hosts[&holder.id].database?;
        if let Some((other, _)) = serving
            .iter()
            .find(|it| *it.1 == database && self.machines[it.0].node_id != id)
        {
            return Some(format!("of node {id}, while n{other} leads"));
        }
        let named = || {
            self.machines_of(group_of(holder.id))
                .filter(|it| it.node_id == id)
        };
        let Some(leader) = named().find(|it| it.core().is_some_and(|core| core.has_granted(lease)))
        else {
            let has_just_ended = |it: &Machine| {
                self.hosts[&it.id]
                    .ended_ms
                    .is_some_and(|ms| self.now_ms < ms + LEASE_OVER_MS)
            };
            return (!named().any(has_just_ended)).then(|| format!("that has ended at node {id}"));
        };
        let now = voters
            .entry(holder.id)
            .or_insert(leader.raft()?.membership().voters);
        let is_suspended = |it: &(u64, usize)| {
            self.now_ms < it.0 + SUSPENSION_MS && it.1 == self.oracle.leaders_count()
        };
        let what = if self
            .leases
            .voters
            .get(&holder.id)
            .is_some_and(|before| before != now)
        {
            "while the voters change"
        } else if self.leases.killed.get(&holder.id).is_some_and(is_suspended) {
            "soon after its connection has ended during another"
        } else if self.now_ms > self.leases.ends_ms.get(&leader.id)? + NOTICE_MS {
            "that outlasts its leader's own"
        } else {
            return None;
        };
        Some(what.to_owned())
    }
}
