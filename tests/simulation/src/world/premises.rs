//! The premises of the `deadlines`: what a node can do under the faults in force.

use std::collections::BTreeSet;

use super::World;
use super::deadlines::SILENCE_MS;
use super::faults::{Effect, Fault};
use crate::hosts::group_of;
use crate::machine::Machine;
use crate::oracle::Excuse;
use crate::rules::Rule;

/// A packet or a sync that is on its way for longer than this was lost or held up by a fault.
const ARRIVAL_MS_MAX: u64 = 200;

impl World<'_> {
    /// Whether each fault either stops something altogether, or is within the manual's limits. A command
    /// that creeps through a slow deployment has no limit.
    pub(super) fn can_answer(&self, machine: &Machine) -> bool {
        let has_peers = |it: &Fault| {
            voter_sets(&self.machines[&it.host])
                .iter()
                .all(|it| it.len() > 1)
        };
        let is_plain = |fault: &Fault| match fault.effect {
            Effect::Link(_, link) if link.is_cut => true,
            Effect::Down | Effect::Pause | Effect::NoDial | Effect::NoNames | Effect::FullDisk => {
                true
            }
            // A sole voter has nobody to give way to.
            Effect::StalledDisk => has_peers(fault),
            effect => self.is_within_limits(effect),
        };
        self.faults.iter().all(is_plain)
            && !machine.is_paused()
            && !self.has_late_packets()
            && !self.has_excuse(Excuse::ClientPause)
    }

    /// Whether a node runs freely, and can hear from no majority, not even through others.
    pub(super) fn is_cut_off(&self, machine: &Machine) -> bool {
        let passes = |from: u64, to: u64| {
            let cuts = |it: &Fault| matches!(it.effect, Effect::Link(end, link) if end == to && link.is_cut);
            !self.faults.iter().any(|it| it.host == from && cuts(it))
        };
        let running = self.machines_of(group_of(machine.id));
        let running = Vec::from_iter(running.filter(|it| !it.is_off() && !it.trouble.is_paused));
        let mut heard = vec![machine];
        while let Some(next) = running.iter().find(|from| {
            heard.iter().all(|it| it.id != from.id) && heard.iter().any(|to| passes(from.id, to.id))
        }) {
            heard.push(next);
        }
        let lacks_majority =
            |it: &&Machine| voter_sets(it).iter().any(|it| 2 * heard.len() <= it.len());
        let is_held_up =
            |it: &&Machine| it.is_paused() || it.trouble.is_lagging || it.trouble.starved_ms > 0;
        heard.iter().all(lacks_majority)
            && !heard.iter().any(is_held_up)
            && !self.faults.iter().any(|it| it.effect == Effect::OldMachine)
            && !self.has_late_packets()
    }

    /// Whether a node is a member, every group has a leader, and at most a minority is down.
    pub(super) fn is_calm(&self, machine: &Machine) -> bool {
        let is_harmless = |it: &Fault| it.effect == Effect::Down && self.limits.are_nodes_sound();
        let serves = |host| self.machines[&host].may_serve();
        self.faults.iter().all(is_harmless)
            && self.is_member(machine)
            && !machine.is_stopping()
            && !self.is_given_up(machine)
            && !self.hosts[&machine.id].directory.is_harmed()
            && self
                .groups()
                .all(|it| self.leader_of(it).is_some_and(serves))
            && !self.has_late_packets()
            && !self.has_excuse(Excuse::ClientPause)
            && !self.oracle.waived.contains(&Rule::Liveness)
    }

    /// Whether a node leads, and nothing keeps it from logging what is due.
    pub(super) fn may_work_unasked(&self, machine: &Machine) -> bool {
        machine.leads()
            && self.is_calm(machine)
            && !self.may_lack_space()
            && !self.may_call_in_vain(machine)
            && !self.has_late_syncs()
            && !self.oracle.ownership.is_moving()
            && self.damaged_volumes.is_empty()
    }

    /// Whether a node may still wait on its old connection to a peer that is back from a power cut.
    fn may_call_in_vain(&self, machine: &Machine) -> bool {
        let is_recent = |cut_ms| self.now_ms < cut_ms + SILENCE_MS;
        self.machines_of(group_of(machine.id))
            .filter(|it| it.id != machine.id && !it.is_off())
            .any(|it| self.hosts[&it.id].lost_power_ms.is_some_and(is_recent))
    }

    pub(super) fn may_lack_space(&self) -> bool {
        self.has_excuse(Excuse::FullDisk)
    }

    fn has_excuse(&self, excuse: Excuse) -> bool {
        self.oracle.excuses.has(excuse, self.now_ms..=self.now_ms)
    }

    /// A sync that has begun on a slow disk outlasts that fault.
    fn has_late_syncs(&self) -> bool {
        let mut ends = self.machines.values().filter_map(Machine::last_sync_ms);
        ends.any(|it| it > self.now_ms + ARRIVAL_MS_MAX)
    }

    fn has_late_packets(&self) -> bool {
        self.network.last_arrival_ms() > self.now_ms + ARRIVAL_MS_MAX
    }
}

/// The voters by a node's own membership. There are two sets while they change.
fn voter_sets(machine: &Machine) -> Vec<BTreeSet<u64>> {
    let voters = machine.raft().map(|it| it.membership().voters);
    voters.unwrap_or_default()
}
