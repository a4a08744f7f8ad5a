//! Whether the faults in force leave each group a quorum that is within the manual's limits. It looks
//! only at what the plan has done, and never at a node.

use std::collections::BTreeSet;

use super::World;
use super::faults::{Effect, Fault};
use crate::hosts::{Group, group_of, host_of, is_copy};
use crate::plan::{Action, Change, NodeAction};

const ELECTION_TIMEOUT: (&str, u64) = ("holdfast-election-timeout-ms", 600);
/// "The timeout must be at least four round trips."
const ROUND_TRIPS_PER_TIMEOUT: u64 = 4;
/// The manual has no figures for the next three. A sync takes as long as on a busy cloud volume.
const SYNC_MS_MAX: u64 = 100;
/// A handshake has the round trips of TLS 1.2.
const ROUND_TRIPS_COUNT_MAX: u64 = 2;
/// One handshake with each other node takes a node this long.
const HANDSHAKES_MS_MAX: u64 = 800;

/// What the steps so far have done to the voters.
#[derive(Debug, Default)]
pub(super) struct Limits {
    /// The hosts that the plan has tried to give a vote.
    promoted: BTreeSet<u64>,
    /// Those whose vote it has tried to take.
    removed: BTreeSet<u64>,
    /// Those that may be unable to take part until an operator acts.
    doubtful: BTreeSet<u64>,
    /// Writes may be refused from now on, whichever nodes run.
    is_exceeded: bool,
}

impl Limits {
    /// Whether no node may need an operator, or the help of all others.
    pub(super) fn are_nodes_sound(&self) -> bool {
        self.doubtful.is_empty() && !self.is_exceeded
    }

    pub(super) fn note(&mut self, action: &Action, hosts: &[u64]) {
        use NodeAction::*;
        let Action::At(_, action) = action else {
            return;
        };
        let refuses_writes = |it: &str| matches!(it, "force-new-cluster" | "requirepass");
        match action {
            LimitMemory(..) => self.is_exceeded = true,
            Start(flags) if flags.iter().any(|it| refuses_writes(it)) => self.is_exceeded = true,
            Configure(name, _) if refuses_writes(name) => self.is_exceeded = true,
            Start(flags) if !flags.is_empty() => self.doubtful.extend(hosts),
            Configure(name, _) if matches!(name.as_str(), "rejoin" | "accept-data-loss") => {
                self.doubtful.extend(hosts);
            }
            Wipe | Damage(_) | Restore(_) | Twin | Move | Relocate | ClockOffset(_) => {
                self.doubtful.extend(hosts);
            }
            Member(Change::Promote) => self.promoted.extend(hosts),
            Member(Change::Remove) => self.removed.extend(hosts),
            Member(Change::Replace) => self.doubtful.extend(hosts),
            _ => {}
        }
    }
}

impl World<'_> {
    pub(super) fn has_quorums_within_limits(&self) -> bool {
        let stops_node = |it: &Fault| match it.effect {
            Effect::Link(_, link) => link.is_cut,
            Effect::Down | Effect::Pause | Effect::OldMachine => true,
            _ => false,
        };
        let is_harmless = |it: &Fault| stops_node(it) || self.is_within_limits(it.effect);
        !self.limits.is_exceeded
            && self.faults.iter().all(is_harmless)
            && self.groups().all(|it| self.has_quorum(it))
    }

    /// Whether a fault only makes things as slow as a supported deployment may be. Any node may lead,
    /// so this holds for a minority too.
    pub(super) fn is_within_limits(&self, effect: Effect) -> bool {
        match effect {
            Effect::Link(_, link) if link.is_cut || link.loss_percent > 0 => false,
            Effect::Link(..) | Effect::Starved(_) => {
                self.round_trip_ms() * ROUND_TRIPS_PER_TIMEOUT <= self.least_value(ELECTION_TIMEOUT)
            }
            Effect::SlowDisk(ms) => ms <= SYNC_MS_MAX,
            Effect::Handshake(it) => {
                let used_count = self.hosts.values().filter(|it| it.is_in_use()).count() as u64;
                it.round_trips_count <= ROUND_TRIPS_COUNT_MAX
                    && it.work_ms * used_count.saturating_sub(1) <= HANDSHAKES_MS_MAX
            }
            _ => false,
        }
    }

    /// The longest time that a request and its answer can spend on links and at starved nodes.
    pub(super) fn round_trip_ms(&self) -> u64 {
        let (mut link_ms, mut starved_ms) = (0, 0);
        for fault in &self.faults {
            match fault.effect {
                Effect::Link(_, link) => link_ms = link.delay_ms.1.max(link_ms),
                Effect::Starved(ms) => starved_ms = ms.max(starved_ms),
                _ => {}
            }
        }
        2 * (link_ms + starved_ms)
    }

    /// The lowest value that a node may have for an option with this name and default.
    pub(super) fn least_value(&self, (name, default): (&str, u64)) -> u64 {
        let values = self.configured(name).filter_map(|it| it.parse().ok());
        values.fold(default, u64::min)
    }

    /// Likewise, the highest.
    pub(super) fn greatest_value(&self, (name, default): (&str, u64)) -> u64 {
        let values = self.configured(name).filter_map(|it| it.parse().ok());
        values.fold(default, u64::max)
    }

    /// The values that the plan gives an option, at any node and time.
    pub(super) fn configured(&self, name: &str) -> impl Iterator<Item = &String> {
        let steps = self.plan.options.iter().chain(&self.plan.steps);
        steps.filter_map(move |step| match &step.action {
            Action::At(_, NodeAction::Configure(it, value)) if it == name => value.as_ref(),
            _ => None,
        })
    }

    /// Whether a stall of under three seconds can cost a leader its role.
    pub(super) fn may_depose_in_stall(&self) -> bool {
        self.least_value(ELECTION_TIMEOUT) < ELECTION_TIMEOUT.1
            || self.greatest_value(("holdfast-leader-sync-max", 0)) > 0
    }

    /// Whether some nodes that reach each other are a majority, whichever of the operator's orders
    /// have taken effect.
    fn has_quorum(&self, group: Group) -> bool {
        let limits = &self.limits;
        let founders = host_of(group, 1)..=host_of(group, self.plan.nodes_count);
        let promoted = limits.promoted.iter().copied();
        let promoted = promoted.filter(|it| !is_copy(*it) && group_of(*it) == group);
        let voters = Vec::from_iter(BTreeSet::from_iter(founders.clone().chain(promoted)));
        let works = |host: &u64| {
            let trouble = self.machines[host].trouble;
            !trouble.is_kept_down && !trouble.is_paused && !limits.doubtful.contains(host)
        };
        let surely_votes = |host: &&u64| founders.contains(host) && !limits.removed.contains(host);
        (1..1_u32 << voters.len()).any(|bits| {
            let chosen = (0..).zip(&voters).filter(|it| bits >> it.0 & 1 == 1);
            let chosen = Vec::from_iter(chosen.map(|it| *it.1));
            let separates = |fault: &Fault| {
                matches!(fault.effect, Effect::Link(to, link) if link.is_cut && chosen.contains(&to))
                    && chosen.contains(&fault.host)
            };
            chosen.iter().filter(surely_votes).count() > voters.len() - chosen.len()
                && chosen.iter().all(works)
                && !self.faults.iter().any(separates)
        })
    }
}
