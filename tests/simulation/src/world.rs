//! One run: the deployment forms, the plan's steps meet its workloads, and then it must recover.
//!
//! | module | job |
//! |---|---|
//! | `steps`, `conditions`, `roles` | carry out a step, wait for a state, find the nodes that a step names |
//! | `faults`, `supervisor`, `operator` | the faults that last; the processes; the operator's commands |
//! | `promises`, `directories` | what the manual still promises after the steps so far, and of each directory |
//! | `observer`, `quorums`, `leases`, `repairs` | what is checked while the nodes run |
//! | `limits`, `progress`, `unknowns` | whether the faults leave a quorum; writes resume in time; no `UNKNOWN` comes early |
//! | `deadlines`, `premises` | what each node must do in time, and under which faults |
//! | `old_machines` | the machines that nodes have moved from |
//! | `volumes` | the files of the ledgers' volumes |
//! | `ending` | the recovery, and the last checks |

mod conditions;
mod deadlines;
mod directories;
mod ending;
mod faults;
mod leases;
mod limits;
mod observer;
mod old_machines;
mod operator;
mod premises;
mod progress;
mod promises;
mod quorums;
mod repairs;
mod roles;
mod steps;
mod supervisor;
mod topology;
mod unknowns;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;

use holdfast::platform::rare;
use holdfast_ledger::volume::VolumeName;
use holdfast_wal::mutants;
use serde::{Deserialize, Serialize};

use crate::chance::Chance;
use crate::hosts::{Group, MACHINES_COUNT, host_of};
use crate::machine::{Machine, Machines};
use crate::network::Network;
use crate::oracle::Oracle;
use crate::plan::{Action, Plan};
use crate::rules::{Rule, Violation};
use crate::trace::Trace;
use crate::workloads::{Scene, Workloads};
pub use topology::{TopologyTraffic, measure_topology};

/// The length of a tick while nothing is under way. Timers still fire on time, and what they send leaves at its end.
const IDLE_TICK_MS: u64 = 20;

/// Workloads run for this long even if the steps take no time.
const LOAD_MS_MIN: u64 = 500;

/// The first panic of this process. Tokio would hide that of a task.
static PANIC: OnceLock<String> = OnceLock::new();

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The violation that has ended it.
    pub violation: Option<Violation>,
    /// The checksum of the trace.
    pub trace: u32,
    /// The world's time at the end.
    pub simulated_ms: u64,
    /// How many faults and operator's steps have had a node to act on.
    pub events_count: usize,
    /// The steps that have had none, or no file to damage.
    pub skipped: Vec<String>,
    /// How many steps were not reached.
    pub steps_left: usize,
    /// The rules that the plan has waived.
    pub waived: Vec<Rule>,
    /// How often each rare state was reached, how many results each workload has judged, and the longest wait for each deadline.
    pub counts: BTreeMap<String, u64>,
}

/// Runs a plan to its end, or to its first violation. It takes over the panic hook and the thread's
/// generators, so a process can make only one run.
#[must_use]
pub fn run(plan: &Plan, trace: Trace) -> Report {
    std::panic::set_hook(Box::new(|panic| {
        let place = panic
            .location()
            .map(ToString::to_string)
            .unwrap_or_default();
        PANIC.get_or_init(|| format!("{}; at {place}", panic.payload_as_str().unwrap_or_default()));
    }));
    let mut world = World::new(plan, trace);
    drop(catch_unwind(AssertUnwindSafe(|| world.run())));
    if let Some(text) = PANIC.get() {
        world.oracle.violation = Some(Rule::Panic.broken(text));
    }
    let report = world.report();
    // After a panic, the nodes' destructors may panic too.
    drop(catch_unwind(AssertUnwindSafe(|| drop(world))));
    report
}

/// What the workloads do.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Traffic {
    None,
    Full,
    /// They complete what they have begun, of which this is still open.
    Finishing(Option<String>),
}

struct World<'p> {
    plan: &'p Plan,
    now_ms: u64,
    network: Network,
    machines: Machines,
    /// What is known of each machine.
    hosts: BTreeMap<u64, supervisor::Host>,
    faults: Vec<faults::Fault>,
    operator: operator::Operator,
    workloads: Workloads,
    traffic: Traffic,
    /// Until then, clients only read.
    quiet_until_ms: u64,
    oracle: Oracle,
    observer: observer::Observer,
    promises: promises::Promises,
    quorums: quorums::Quorums,
    leases: leases::Leases,
    repairs: repairs::Repairs,
    limits: limits::Limits,
    progress: progress::Progress,
    deadlines: deadlines::Deadlines,
    unknowns: unknowns::Unknowns,
    old_machines: BTreeMap<u64, old_machines::OldMachine>,
    /// Those that the plan has damaged or deleted at any node.
    damaged_volumes: BTreeSet<VolumeName>,
    cursor: steps::Cursor,
    trace: Trace,
    chance: Chance,
}

impl<'p> World<'p> {
    fn new(plan: &'p Plan, trace: Trace) -> Self {
        holdfast_raft::simulation::seed(Some(plan.seed));
        holdfast_raft::simulation::found_at_level(plan.level);
        mutants::choose_for_this_thread(plan.bugs.iter().filter_map(|it| mutants::named(it)));
        let mut world = Self {
            plan,
            now_ms: 0,
            network: Network::new(Chance::named(plan.seed, "network")),
            machines: Machines::new(),
            hosts: BTreeMap::new(),
            faults: Vec::new(),
            operator: operator::Operator::default(),
            workloads: Workloads::new(plan),
            traffic: Traffic::None,
            quiet_until_ms: 0,
            oracle: Oracle::default(),
            observer: observer::Observer::default(),
            promises: promises::Promises::new(plan),
            quorums: quorums::Quorums::default(),
            leases: leases::Leases::default(),
            repairs: repairs::Repairs::default(),
            limits: limits::Limits::default(),
            progress: progress::Progress::default(),
            deadlines: deadlines::Deadlines::default(),
            unknowns: unknowns::Unknowns::default(),
            damaged_volumes: BTreeSet::new(),
            old_machines: BTreeMap::new(),
            cursor: steps::Cursor::default(),
            trace,
            chance: Chance::named(plan.seed, "world"),
        };
        for group in world.groups() {
            (1..=MACHINES_COUNT).for_each(|id| world.add_machine(host_of(group, id)));
        }
        world
    }

    fn run(&mut self) {
        self.boot();
        if !self
            .plan
            .steps
            .iter()
            .any(|it| matches!(it.action, Action::SetUp))
        {
            self.set_up();
        }
        let began_ms = self.now_ms;
        self.take_steps();
        if !self.plan.workloads.is_empty() {
            self.pass((began_ms + LOAD_MS_MIN).saturating_sub(self.now_ms));
        }
        self.end();
    }

    /// Advances the simulation by one tick.
    fn tick(&mut self) {
        self.now_ms += if self.is_idle() {
            IDLE_TICK_MS
        } else {
            self.plan.tick_ms
        };
        self.oracle.now_ms = self.now_ms;
        self.end_faults(|it, now_ms| it.until_ms <= now_ms);
        self.start_due();
        self.network.advance(self.now_ms);
        let running = self.machines.values().filter(|it| !it.is_off());
        let mut order = Vec::from_iter(running.map(|it| it.id));
        self.chance.shuffle(&mut order);
        for host in order {
            let (now_ms, mut seen) = (self.now_ms, Vec::new());
            let news = self.machine(host).run(now_ms, &mut seen);
            self.observe(host, &seen);
            self.take_news(host, news);
        }
        // Replies reach their clients within the tick.
        self.network.advance(self.now_ms);
        self.check_nodes();
        self.serve_clients();
        self.check_progress();
        self.check_deadlines();
        self.check_unknowns();
        self.watch_relocations();
        self.follow_orders();
        self.update_promises();
    }

    /// Whether only a timer of a node can make anything happen.
    fn is_idle(&self) -> bool {
        (self.traffic != Traffic::Full || self.is_quiet())
            && self.network.is_idle()
            && self
                .machines
                .values()
                .all(|it| !it.is_up() || it.has_synced_all())
    }

    const fn is_quiet(&self) -> bool {
        self.now_ms < self.quiet_until_ms
    }

    fn serve_clients(&mut self) {
        let mut members = Vec::from_iter(
            self.machines
                .values()
                .filter(|it| it.is_up() && self.has_members_id(it))
                .map(|it| it.id),
        );
        let given_up = self.machines.values().filter(|it| self.is_given_up(it));
        let given_up = Vec::from_iter(given_up.map(|it| it.id));
        let scene = Scene {
            now_ms: self.now_ms,
            period: self.promises.period,
            oracle: &self.oracle,
            succession: &self.observer.succession,
            members: &[],
            given_up: &given_up,
            is_sharded: self.is_sharded(),
            is_quiet: self.is_quiet() && self.traffic == Traffic::Full,
            gaps_count: self.promises.gaps_count,
        };
        members.retain(|it| scene.is_deployed(*it) && !given_up.contains(it));
        let scene = Scene {
            members: &members,
            ..scene
        };
        let (mut violations, mut open) = (Vec::new(), None);
        // Without a model of the data, only the canaries have anything to finish.
        let finishing_count = if self.oracle.waived.contains(&Rule::History) {
            1
        } else {
            usize::MAX
        };
        for (number, workload) in self.workloads.all().enumerate() {
            violations.extend(
                workload
                    .receive(scene, &self.machines, &mut self.trace)
                    .err(),
            );
            match self.traffic {
                Traffic::Full if scene.is_quiet => workload.read(scene, &mut self.machines),
                Traffic::Full => workload.send(scene, &mut self.machines),
                Traffic::Finishing(_) if number < finishing_count => {
                    open = open.or(workload.finish(scene, &mut self.machines));
                }
                _ => {}
            }
        }
        if let Traffic::Finishing(left) = &mut self.traffic {
            *left = open;
        }
        violations
            .into_iter()
            .for_each(|it| self.oracle.judge(Err(it)));
    }

    /// Called before each step.
    fn note_disturbance(&mut self, action: &Action, hosts: &[u64]) {
        if !action.is_harmless() && !hosts.is_empty() {
            self.limits.note(action, hosts);
            self.progress.note_step(action, self.now_ms);
            self.deadlines.note_step(action, self.now_ms);
            self.unknowns.note_step(action, self.now_ms);
        }
    }

    fn audit(&mut self) {
        for workload in self.workloads.all() {
            self.oracle.judge(workload.audit(&self.oracle));
        }
    }

    /// Lets time pass until a condition holds, for at most `limit_ms`. Returns whether it does.
    fn wait(&mut self, limit_ms: u64, mut holds: impl FnMut(&mut Self) -> bool) -> bool {
        let until_ms = self.now_ms + limit_ms;
        while !holds(self) {
            if self.now_ms >= until_ms || !self.is_well() {
                return false;
            }
            self.tick();
        }
        true
    }

    fn pass(&mut self, time_ms: u64) {
        self.wait(time_ms, |_| false);
    }

    fn is_well(&self) -> bool {
        self.oracle.violation.is_none() && PANIC.get().is_none()
    }

    fn machine(&mut self, host: u64) -> &mut Machine {
        self.machines.get_mut(&host).expect("a machine of this run")
    }

    const fn groups(&self) -> std::ops::Range<Group> {
        0..self.plan.groups_count()
    }

    const fn is_sharded(&self) -> bool {
        self.plan.groups_count() > 1
    }

    fn note(&mut self, what: std::fmt::Arguments<'_>) {
        self.trace.add(self.now_ms, what);
    }

    fn report(&mut self) -> Report {
        let of_clients = Vec::from_iter(self.workloads.all().flat_map(|it| it.rare_counts()));
        let states = rare::counts()
            .into_iter()
            .chain(of_clients)
            .map(|(name, count)| (name.to_owned(), count));
        let results = self
            .workloads
            .with_names()
            .map(|(name, it)| (format!("results-of-{name}"), it.results_count() as u64));
        let own = [
            (
                "power-cut-in-file-sync",
                self.hosts.values().map(|it| it.tears_count).sum(),
            ),
            ("database-replaced", self.oracle.forks_count() as u64),
        ];
        let own = own.map(|(name, count)| (name.to_owned(), count));
        let own = own.into_iter().chain(self.deadlines.longest_waits());
        let own = own.chain(self.oracle.state_counts().filter(|it| it.1 > 0));
        Report {
            violation: self.oracle.violation.clone(),
            trace: self.trace.checksum(),
            simulated_ms: self.now_ms,
            events_count: self.cursor.events_count,
            skipped: self.cursor.skipped.clone(),
            steps_left: self.plan.steps.len() - self.cursor.begun_count,
            waived: self.oracle.waived.iter().copied().collect(),
            counts: states.chain(results).chain(own).collect(),
        }
    }
}
