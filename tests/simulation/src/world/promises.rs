//! What the manual still promises after the steps so far. Only this module waives a rule or grants an
//! excuse, and only because of what the plan has done. `directories` does the same for a node's start.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::volume::VolumeName;

use super::World;
use super::deadlines::SILENCE_MS;
use super::faults::{Effect, Fault};
use crate::hosts::{Group, group_of, host_of};
use crate::machine::Machine;
use crate::oracle::Excuse;
use crate::plan::{Action, Change, LinkAction, NodeAction, Plan, Step};
use crate::rules::Rule;
use crate::workloads::{Period, Workload};

/// The time that sessions need to reach their leader after a planned event.
const REST_MS: u64 = 300;
/// Nodes that are ready this long after the last fault are not about to lose their leader.
const SETTLING_MS: u64 = 1000;
/// A pause that outlasts a lease.
const LONG_PAUSE_MS: u64 = 1000;
/// A node that hears its leader has saved its clock's distance after this.
const SAVING_MS: u64 = 1300;
/// A node may take its disk for full this long after space has returned.
const FULL_DISK_MS: u64 = 3000;
/// A CLIENT PAUSE may wait for a leader, and then lasts.
const CLIENT_PAUSE_MS: u64 = 5000;

#[derive(Debug)]
pub(super) struct Promises {
    pub(super) period: Period,
    /// When a planned event was last under way.
    busy_ms: u64,
    /// When a fault was last in force.
    pub(super) disturbed_ms: u64,
    pub(super) gaps_count: u64,
    /// The hosts whose wall clock has stepped or drifted.
    pub(super) wrong_clocks: BTreeSet<u64>,
    /// Those that may not have saved that, and for how long they have been ready since.
    unsure: BTreeMap<u64, u64>,
    /// The hosts that have changed their address.
    moved: BTreeSet<u64>,
    /// Whether a start may have taken the steps of most clocks for downtime, and some have yet to save theirs.
    may_jump: bool,
}

impl Promises {
    pub(super) const fn new(plan: &Plan) -> Self {
        Self {
            period: match plan.nodes_count >= 3 {
                true => Period::Planned { stopping: None },
                false => Period::Faults,
            },
            busy_ms: 0,
            disturbed_ms: 0,
            gaps_count: 0,
            wrong_clocks: BTreeSet::new(),
            unsure: BTreeMap::new(),
            moved: BTreeSet::new(),
            may_jump: false,
        }
    }
}

impl World<'_> {
    /// Takes back what a step at these hosts puts at risk.
    pub(super) fn before_step(&mut self, step: &Step, hosts: &[u64]) {
        use NodeAction::*;
        let (before, now_ms) = (self.promises.period, self.now_ms);
        if step.text.contains("CLIENT PAUSE") {
            self.excuse(Excuse::ClientPause, CLIENT_PAUSE_MS);
        }
        let is_quiet = before == Period::Planned { stopping: None }
            && now_ms >= self.promises.busy_ms + REST_MS;
        self.promises.period = match (&step.action, hosts) {
            (it, _) if it.is_harmless() => return,
            (Action::At(_, Save(_) | Keep(_) | Configure(..)), _) => return,
            (Action::At(_, Lead | Member(Change::Transfer)), [_]) if is_quiet => before,
            (Action::At(_, Stop(None)), &[host]) if is_quiet => Period::Planned {
                stopping: Some(host),
            },
            (Action::At(_, Pause), &[node])
                if is_quiet
                    && self.machines[&node].leads()
                    && step.lasts_ms >= Some(LONG_PAUSE_MS) =>
            {
                Period::LeaderPaused {
                    node,
                    since_ms: now_ms,
                }
            }
            _ => Period::Faults,
        };
        self.promises.busy_ms = now_ms;
        self.note_killed_holders(if matches!(step.action, Action::At(_, Kill | Start(_))) {
            hosts
        } else {
            &[]
        });
        if !matches!(self.promises.period, Period::Planned { .. }) {
            if matches!(before, Period::Planned { .. }) {
                self.audit();
            }
            let lasts_ms = if may_harm_links(&step.action) {
                u64::MAX
            } else {
                SILENCE_MS
            };
            self.excuse(Excuse::BrokenRelay, lasts_ms);
        }
        match step.action {
            Action::At(_, Twin) => return,
            Action::At(_, Move | Relocate) => self.note_moves(hosts),
            Action::At(_, LimitMemory(_, ref policy)) => {
                // The limit stays until the end of the run.
                self.excuse(Excuse::MemoryLimit, u64::MAX);
                if policy != "noeviction" {
                    self.excuse(Excuse::Eviction, u64::MAX);
                }
            }
            Action::At(_, FillDisk) => hosts.iter().for_each(|it| self.note_full_disk(*it)),
            Action::At(_, ClockRate(_)) => {
                self.excuse(Excuse::Drift, u64::MAX);
                self.promises.wrong_clocks.extend(hosts);
            }
            Action::At(_, ClockOffset(_)) => {
                // Restarted nodes read their downtime from the wall clocks only when one begins to lead.
                let is_starting =
                    |host: &u64| !self.machines_of(group_of(*host)).any(Machine::is_ready);
                self.promises.gaps_count += u64::from(hosts.iter().any(is_starting));
                self.promises.wrong_clocks.extend(hosts);
                self.promises.unsure.extend(hosts.iter().map(|it| (*it, 0)));
            }
            _ => {}
        }
        self.promises.disturbed_ms = now_ms;
    }

    /// All nodes are ready, and the workloads begin. Faults that have long been over cannot concern them.
    pub(super) fn renew_promises(&mut self) {
        if self.now_ms >= self.promises.disturbed_ms + SETTLING_MS {
            self.promises.period = Promises::new(self.plan).period;
            self.oracle.excuses.revoke(Excuse::BrokenRelay);
            self.unknowns.end_incident();
        }
    }

    /// A shard that has only new addresses waits for an operator's SHARD ADD. The other shards may not
    /// have heard of the members that joined it later.
    fn note_moves(&mut self, hosts: &[u64]) {
        self.promises.moved.extend(hosts);
        let has_moved = |group: &Group| {
            self.machines_of(*group)
                .filter(|it| self.is_member(it) && it.id <= host_of(*group, self.plan.nodes_count))
                .all(|it| self.promises.moved.contains(&it.id))
        };
        if self.is_sharded() && self.groups().any(|it| has_moved(&it)) {
            self.waive(&[Rule::Liveness]);
        }
    }

    /// Called in every tick.
    pub(super) fn update_promises(&mut self) {
        let (promises, machines) = (&mut self.promises, &self.machines);
        if let Period::Planned { stopping } = &mut promises.period {
            stopping.take_if(|it| machines[it].is_ready());
            if stopping.is_some() || self.operator.is_busy() {
                promises.busy_ms = self.now_ms;
            }
        }
        if !self.faults.is_empty() {
            promises.disturbed_ms = self.now_ms;
        }
        // A node that has started takes the time from a handshake, and cannot tell how old that is.
        let is_slow = |it: &Fault| matches!(it.effect, Effect::Handshake(_));
        let is_joining = |it: &Machine| it.is_up() && !it.is_ready();
        promises.gaps_count +=
            u64::from(self.faults.iter().any(is_slow) && machines.values().any(is_joining));
        promises.unsure.retain(|host, ready_ms| {
            let is_full = |it: &Fault| it.host == *host && it.effect == Effect::FullDisk;
            let is_ready = !machines[host].is_paused() && machines[host].is_ready();
            *ready_ms = if is_ready && !self.faults.iter().any(is_full) {
                *ready_ms + self.plan.tick_ms
            } else {
                0
            };
            *ready_ms < SAVING_MS
        });
        promises.may_jump &= !promises.unsure.is_empty();
        if promises.may_jump {
            self.excuse(Excuse::ClockJump, SAVING_MS);
        }
        let holds_up = |effect| matches!(effect, Effect::Pause | Effect::Lag);
        let was_full = self
            .oracle
            .excuses
            .has(Excuse::FullDisk, self.now_ms..=self.now_ms);
        if self
            .faults
            .iter()
            .any(|it| it.effect == Effect::FullDisk || was_full && holds_up(it.effect))
        {
            self.excuse(Excuse::FullDisk, FULL_DISK_MS);
        }
        let lacks_leader = |it| self.observer.succession.reign_ms(it).is_none();
        if !matches!(self.promises.period, Period::Planned { .. })
            && (!self.faults.is_empty()
                || self.operator.is_busy()
                || self.groups().any(lacks_leader))
        {
            self.excuse(Excuse::BrokenRelay, SILENCE_MS);
        }
        self.admit_split();
    }

    /// The manual admits that old copies can split a database. If the plan
    /// has made that possible and it happens, nothing more can be judged. Otherwise all rules stay in force.
    pub(super) fn admit_split(&mut self) {
        let is_admitted = match self.oracle.violation.as_ref().map(|it| it.rule) {
            Some(Rule::Log | Rule::OneDatabase | Rule::LeaderIdentity) => {
                let mut databases = self.hosts.values().filter_map(|it| it.directory.database);
                databases.any(|it| self.may_lose_entries(it))
            }
            // It may serve reads before it logs anything that differs.
            Some(rule) if rule >= Rule::Exit => {
                self.machines.values().any(|it| self.leads_rolled_back(it))
            }
            _ => false,
        };
        if let Some(violation) = self.oracle.violation.take_if(|_| is_admitted) {
            self.note(format_args!("the plan admits {violation}"));
            self.oracle.waived.extend(Rule::Exit.and_later());
        }
    }

    /// Whether a node leads without committed entries that old copies have left without a quorum.
    fn leads_rolled_back(&self, machine: &Machine) -> bool {
        let lacks_entries = |database| {
            self.may_lose_entries(database)
                && machine.applied_index() < self.oracle.log(database).last_index()
        };
        machine.leads() && self.hosts[&machine.id].database.is_some_and(lacks_entries)
    }

    /// Notes that a machine has a directory without a record of its clock.
    pub(super) fn note_unsaved_clock(&mut self, host: u64) {
        if self.promises.wrong_clocks.contains(&host) {
            self.promises.unsure.insert(host, 0);
        }
    }

    pub(super) fn has_unsaved_clock(&self, host: u64) -> bool {
        self.promises.unsure.contains_key(&host)
    }

    pub(super) fn note_start(&mut self, host: u64) {
        self.promises.gaps_count += u64::from(!self.promises.wrong_clocks.is_empty());
        let voters = self
            .machines_of(group_of(host))
            .filter(|it| self.has_voters_id(it));
        let voters = Vec::from_iter(voters.map(|it| it.id));
        let unsure_count = voters
            .iter()
            .filter(|it| self.has_unsaved_clock(**it))
            .count();
        let is_sole_voter = self.machines[&host].was_given("force-new-cluster");
        self.promises.may_jump |= unsure_count > 0 && 2 * unsure_count >= voters.len()
            || is_sole_voter && self.has_unsaved_clock(host);
    }

    /// A group gets a new database, which may lack the last writes. What came before is judged first.
    pub(super) fn note_fork(&mut self) {
        self.audit();
        self.workloads.all().for_each(Workload::forget_past);
        if self.is_sharded() {
            // A rewound shard needs the steps of its runbook.
            self.waive(&Rule::Liveness.and_later());
        }
    }

    /// A cluster in place of one that had data may wait for a restore.
    pub(super) fn note_empty_cluster(&mut self) {
        self.waive(&[Rule::Liveness]);
    }

    /// An old copy has taken the place of a forced database. The earlier one may go on, but the oracle follows only
    /// the newest.
    pub(super) fn note_undone_fork(&mut self) {
        self.waive(&[Rule::Liveness]);
    }

    /// Nothing can be asked of a group without a majority.
    pub(super) fn note_lost_majority(&mut self) {
        self.waive(&[Rule::Liveness]);
    }

    pub(super) fn note_damaged_volume(&mut self, name: VolumeName) {
        self.damaged_volumes.insert(name);
        self.excuse(Excuse::DamagedVolume, u64::MAX);
    }

    /// No member has an intact file of it, so the calls and the slot moves that need it cannot end.
    pub(super) fn note_lost_volume(&mut self) {
        self.waive(&[Rule::Liveness]);
    }

    fn excuse(&mut self, excuse: Excuse, lasts_ms: u64) {
        let until_ms = self.now_ms.saturating_add(lasts_ms);
        self.oracle.excuses.grant(excuse, self.now_ms..=until_ms);
    }

    fn waive(&mut self, rules: &[Rule]) {
        if !rules.iter().all(|it| self.oracle.waived.contains(it)) {
            self.audit();
            self.note(format_args!("the plan waives {rules:?}"));
            self.oracle.waived.extend(rules);
        }
    }
}

/// Whether a step may leave an unused link between shards dead, or its address outdated. That shows only when a
/// message is lost on it, at any later time.
const fn may_harm_links(action: &Action) -> bool {
    use NodeAction::*;
    !matches!(
        action,
        Action::Between(
            ..,
            LinkAction::Both(_) | LinkAction::Block | LinkAction::Reset
        ) | Action::At(
            _,
            Kill | Stop(_) | Pause | Lag | Starve(_) | Lead | Member(Change::Transfer)
        ) | Action::At(
            _,
            SlowDisk(_) | StallDisk | FillDisk | ClockRate(_) | Tell(_) | Write(_)
        )
    )
}
