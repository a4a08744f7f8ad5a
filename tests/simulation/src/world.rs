//! One run: a minute of client traffic under faults, a fault-free period in which the cluster must
//! converge, and the final checks.

mod calm;
mod clocks;
mod connections;
mod disturbing;
mod follower_reads;
mod forwarding;
mod leases;
mod leaving;
mod logins;
mod membership;
mod moves;
mod observer;
mod options;
mod pending;
mod periods;
mod repairs;
mod restarts;
mod serving;
mod shards;
mod staged;
mod topology;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};

use holdfast::server::simulation::Node;
use holdfast_raft::{Change, EntryKind, Event, Membership};
use holdfast_wal::mutants::{self, Mutant, Regression};

use crate::bank::Bank;
use crate::chance::Chance;
use crate::clients::{self, Client, Habit, Request};
use crate::connections::{Connections, Period, Succession};
use crate::faults::{self, Active, Counts, Kind};
use crate::history::{self, Act, Answer, Operation};
use crate::hosts::{Group, group_of, host_of, member_of};
use crate::logins::Logins;
use crate::machine::{Machine, Settings, Witness};
use crate::members::{Operator, Wish};
use crate::network::{CLIENTS, Link, Network, Parting, address_of};
use crate::oracle::{MoveCounts, Oracle};
use crate::sessions::{Moment, Sessions};
use crate::trace::Trace;
use clocks::Clocks;
use leases::Leases;
pub use leases::{LEASE_SEEDS_FROM, LeaseCase};
pub use moves::Hazard;
use observer::Observer;
pub use repairs::Mishap;
use repairs::Repairs;
use shards::Resharding;
pub use staged::Scenario;
pub use topology::{TopologyTraffic, measure_topology};

/// The duration of fault injection.
const FAULTS_MS: u64 = 60_000;
/// The time allowed for convergence after the faults end.
const CALM_MS: u64 = 40_000;
/// The number of nodes that bootstrap a group.
pub(crate) const FOUNDERS_COUNT: u64 = 3;
/// No random fault starts while this many are active.
const ACTIVE_COUNT_MAX: usize = 4;
/// A random run of one group has a change stream if its seed ends in these two digits.
const CHANGE_STREAM_SEEDS: std::ops::Range<u64> = 20..60;
/// Likewise, these runs have expiring sessions.
const SESSION_SEEDS: std::ops::Range<u64> = 0..40;
/// Likewise, a user changes in these runs while its clients log in.
const LOGIN_SEEDS: std::ops::Range<u64> = 60..100;
/// These runs have steps of the wall clocks, and locks.
const CLOCK_SEEDS: std::ops::Range<u64> = 40..60;
/// The time between two sessions of a random run.
const SESSION_PERIOD_MS: u64 = 1530;

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Run {
    /// The seed of all random choices.
    pub seed: u64,
    /// A deliberate bug to enable in the nodes.
    pub mutant: Option<Mutant>,
    /// A fixed bug to bring back.
    pub regression: Option<Regression>,
    /// Injects only this kind of fault, in its worst form and with faster clients. This reaches
    /// states that are rare in mixed runs.
    pub only: Option<Kind>,
    /// A scripted scenario to run instead of random faults, and the delay of its critical step in
    /// milliseconds.
    pub staged: Option<(Scenario, u64)>,
    /// Whether the trace is printed.
    pub is_loud: bool,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// Its seed.
    pub seed: u64,
    /// The violations found. Empty if the run passed.
    pub violations: Vec<String>,
    /// Checksum and length of the trace.
    pub trace: (u32, u64),
    /// The end of the trace.
    pub last_lines: Vec<String>,
    /// How many commands were sent.
    pub operations_count: usize,
    /// How many were answered, refusals not counted.
    pub answered_count: usize,
    /// How many ended without an answer.
    pub unknown_count: usize,
    /// How often the digests of two nodes were compared.
    pub compared_count: u64,
    /// The number of stale batches.
    pub void_count: u64,
    /// How many broken trunks were resolved from the log.
    pub end_marks_count: u64,
    /// How many jobs left the queue.
    pub jobs_count: usize,
    /// How many terms had a leader.
    pub leaders_count: usize,
    /// How many snapshots were sent to a node and installed.
    pub installs_count: u64,
    /// The faults injected.
    pub counts: Counts,
    /// The number of reads that followers answered.
    pub followers_reads_count: u64,
    /// The number of reads under a read lease.
    pub leased_reads_count: u64,
    /// For how long the cluster was simulated.
    pub simulated_ms: u64,
}

/// Runs one seed to its end. A panic of the nodes' code ends it, and is a violation.
#[must_use]
pub fn run(run: Run) -> Report {
    run_sharded(run, 1).0
}

/// Runs one seed with this many Raft groups. Several groups become shards, whose slots move all the
/// time. A staged run has as many groups as its scenario needs.
#[must_use]
pub fn run_sharded(run: Run, groups_count: usize) -> (Report, MoveCounts) {
    let groups_count = match run.staged {
        Some((Scenario::Moves(_), _)) => moves::GROUPS_COUNT,
        Some(_) => 1,
        None => groups_count.max(1),
    };
    let spares_count_max = match run.staged {
        _ if groups_count == 1 => 2,
        Some(_) => 0,
        None => 1,
    };
    in_world(run, groups_count, spares_count_max, World::run)
}

/// Creates a world, runs `act` in it, and returns the report.
fn in_world(
    run: Run,
    groups_count: usize,
    spares_count_max: u64,
    act: impl FnOnce(&mut World),
) -> (Report, MoveCounts) {
    holdfast_raft::simulation::seed(Some(run.seed));
    mutants::choose_for_this_thread(run.mutant);
    Regression::choose_for_this_thread(run.regression);
    let mut world = World::new(run, groups_count, spares_count_max);
    let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| act(&mut world)));
    if let Err(panic) = ended {
        let text = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied());
        let what = format!("a panic: {}", text.unwrap_or("without words"));
        world.observer.oracle.violated(what);
    }
    let report = (world.report(), world.observer.oracle.ownership.counts);
    // After a panic, the nodes' destructors may panic too. Ignore that.
    let dropped = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| drop(world)));
    drop(dropped);
    mutants::choose_for_this_thread(None);
    Regression::choose_for_this_thread(None);
    holdfast_raft::simulation::seed(None);
    report
}

struct World {
    run: Run,
    now_ms: u64,
    tick_ms: u64,
    network: Network,
    machines: BTreeMap<u64, Machine>,
    observer: Observer,
    clients: Vec<Client>,
    bank: Bank,
    sessions: Sessions,
    logins: Logins,
    clocks: Clocks,
    connections: Connections,
    period: Period,
    operations: Vec<Operation>,
    followers_reads_count: u64,
    /// One for each group.
    operators: Vec<Operator>,
    resharding: Resharding,
    repairs: Repairs,
    leases: Leases,
    kinds: Vec<Kind>,
    active: Vec<Active>,
    counts: Counts,
    next_fault_ms: u64,
    fault_pause_ms: u64,
    next_member_ms: u64,
    has_skew: bool,
    /// The scheduled follow-up faults, with their times.
    sequels: Vec<(u64, Sequel)>,
    chance: Chance,
}

/// A follow-up to a fault. Random choice would rarely combine the two within one lease.
#[derive(Clone, Copy, Debug)]
enum Sequel {
    /// The node with the slow disk loses power and its unsynced data, and restarts at once.
    PowerLoss { node: u64 },
    /// The node that reaches both sides of a cut restarts, and then reaches only one side.
    Turncoat { node: u64, cut_from: u64 },
    /// The node takes another snapshot: only the second lets it purge what a new or absent node lacks.
    Save { node: u64 },
}

impl World {
    fn new(run: Run, groups_count: usize, spares_count_max: u64) -> Self {
        let mut chance = Chance::new(run.seed);
        let network = Network::new(chance.fork());
        let mut kinds = match run.only {
            Some(kind) => vec![kind],
            None => faults::choose_kinds(&mut chance),
        };
        if groups_count == 1 && CLOCK_SEEDS.contains(&(run.seed % 100)) && run.only.is_none() {
            // Locks are judged in the world's time, and a lost disk takes its clock's distance along.
            kinds.retain(|kind| !matches!(kind, Kind::Skew | Kind::LostDisk));
        }
        let has_skew = run.staged.is_none() && kinds.contains(&Kind::Skew) && chance.percent(60);
        let settings = Settings {
            tail_bytes_max: 1 << chance.between(12, 20),
            lagging_log_bytes_max: 1 << chance.between(14, 21),
            events_bytes_max: 1 << chance.between(12, 22),
            overlaps_writes: run.staged.is_none() && run.seed % 4 == 3,
        };
        let lag_percent = chance.below(40);
        let spares_count_min = 1 + u64::from(run.has_read_leases());
        let spares_count = chance.between(spares_count_min, 2).min(spares_count_max);
        let mut machines = BTreeMap::new();
        let hosts = |group| (1..=FOUNDERS_COUNT + spares_count).map(move |id| host_of(group, id));
        for id in (0..groups_count).flat_map(hosts) {
            let founders = (1..=FOUNDERS_COUNT).map(|member| host_of(group_of(id), member));
            let spare = (member_of(id) > FOUNDERS_COUNT).then_some(id);
            let list = founders.chain(spare).collect();
            let settings = settings.clone();
            let mut machine = Machine::new(id, network.clone(), list, settings, chance.fork());
            machine.lag_percent = lag_percent;
            if has_skew && groups_count == 1 {
                machine.rate_permille = chance.between(850, 1190);
            }
            machines.insert(id, machine);
        }
        let clients = traffic::clients(run.only.is_some(), &mut chance);
        let mut world = Self {
            run,
            now_ms: 0,
            tick_ms: chance.between(2, 5),
            network,
            machines,
            observer: Observer::new(groups_count, Trace::new(run.is_loud)),
            clients,
            bank: Bank::new(Chance::new(!run.seed)),
            sessions: Sessions::new(Chance::new(!run.seed).fork()),
            logins: Logins::new(Chance::new(!run.seed).fork().fork()),
            clocks: Clocks::new(Chance::new(run.seed.rotate_left(32))),
            connections: Connections::default(),
            period: Period::Faults,
            operations: Vec::new(),
            followers_reads_count: 0,
            operators: (0..groups_count).map(|_| Operator::default()).collect(),
            resharding: Resharding::default(),
            repairs: Repairs::default(),
            leases: Leases::new(run.seed),
            kinds,
            active: Vec::new(),
            counts: Counts::default(),
            next_fault_ms: 2000,
            fault_pause_ms: chance.between(200, 2500),
            next_member_ms: 3000,
            has_skew,
            sequels: Vec::new(),
            chance,
        };
        world.prepare();
        world
    }

    /// Adapts the nodes and the clients to the kind of run.
    fn prepare(&mut self) {
        self.choose_options();
        if self.run.has_read_leases() {
            self.prepare_leases();
        }
        if self.run.staged.is_some() {
            self.quieten();
        }
    }

    fn nodes(&self) -> Vec<u64> {
        self.machines.keys().copied().collect()
    }

    fn machine(&mut self, node: u64) -> &mut Machine {
        self.machines.get_mut(&node).expect("a node of this run")
    }

    fn groups(&self) -> std::ops::Range<Group> {
        0..self.operators.len()
    }

    fn is_sharded(&self) -> bool {
        self.groups().len() > 1
    }

    fn some_group(&mut self) -> Group {
        if !self.is_sharded() {
            return 0;
        }
        let groups: Vec<Group> = self.groups().collect();
        self.chance.one_of(&groups).unwrap_or(0)
    }

    fn machines_of(&self, group: Group) -> impl Iterator<Item = &Machine> {
        let hosts = host_of(group, 0)..host_of(group + 1, 0);
        self.machines.range(hosts).map(|(_, machine)| machine)
    }

    /// The node that leads a group and holds a lease.
    fn leader_of(&self, group: Group) -> Option<u64> {
        let leader = self.machines_of(group).find(|machine| machine.may_serve());
        leader.map(|machine| machine.id)
    }

    fn start(&mut self) {
        for machine in self.machines.values_mut() {
            machine.start(0, &mut self.observer);
        }
    }

    fn run(&mut self) {
        if self.has_skew {
            self.counts.note(Kind::Skew, []);
        }
        self.start();
        match self.run.staged {
            Some((scenario, late_ms)) => self.stage(scenario, late_ms),
            None if self.is_sharded() => self.disturb_shards(),
            None if self.has_connections() => self.disturb_connections(),
            None => self.disturb(),
        }
        self.undo_lease_faults(u64::MAX);
        self.calm_down();
        if self.is_well() {
            let mut wrong = history::check(&self.operations, &self.observer.oracle);
            if self.has_connections() {
                self.settle_connections();
            } else if self.run.staged.is_none() {
                wrong.extend(self.bank.audit(&self.observer.oracle));
            }
            wrong.extend(self.sessions.audit());
            wrong.extend(self.clocks.locks.audit());
            for what in wrong {
                self.observer.oracle.violated(what);
            }
        }
    }

    fn disturb(&mut self) {
        if self.run.has_read_leases() {
            self.add_spares();
        }
        if CHANGE_STREAM_SEEDS.contains(&(self.run.seed % 100)) {
            self.wait_for("leader", CALM_MS, |world| world.leader_of(0).is_some());
            let create = self.bank.expect_change_stream();
            self.order(0, &create);
        }
        while self.now_ms < FAULTS_MS && self.is_well() {
            self.change_faults();
            self.complete_members();
            self.bank.begin_transfers(self.now_ms);
            if SESSION_SEEDS.contains(&(self.run.seed % 100)) {
                self.use_sessions(SESSION_PERIOD_MS);
            }
            if LOGIN_SEEDS.contains(&(self.run.seed % 100)) {
                self.use_logins();
            }
            if CLOCK_SEEDS.contains(&(self.run.seed % 100)) && self.run.only.is_none() {
                self.disturb_clocks();
            }
            self.send(|_| true);
            self.tick();
        }
    }

    fn is_well(&self) -> bool {
        self.observer.oracle.violations().is_empty()
    }

    /// Advances the simulation by one tick.
    fn tick(&mut self) {
        self.now_ms += self.tick_ms;
        self.observer.now_ms = self.now_ms;
        self.network.advance(self.now_ms);
        let mut order = self.nodes();
        self.chance.shuffle(&mut order);
        for id in order {
            if let Some(machine) = self.machines.get_mut(&id) {
                machine.run(self.now_ms, &mut self.observer);
            }
        }
        // Replies reach their clients within the tick.
        self.network.advance(self.now_ms);
        self.bury();
        self.restart_repairing();
        self.receive();
        if self.run.has_read_leases() {
            self.check_leases();
        }
    }

    /// Stops nodes whose disk has failed or whose shutdown is complete, and schedules their restart.
    /// Any other exit is a violation.
    fn bury(&mut self) {
        for (node, why) in std::mem::take(&mut self.observer.endings) {
            let Some(machine) = self.machines.get_mut(&node) else {
                continue;
            };
            if !machine.disk_has_failed() {
                self.observer
                    .oracle
                    .violated(format!("node {node} cannot go on: {why}"));
            }
        }
        for node in self.nodes() {
            let (kind, parting, why) = match &self.machines[&node] {
                it if it.disk_has_failed() => {
                    (Kind::DiskError, Parting::Process, "its disk has failed")
                }
                it if it.has_exited() => (Kind::Shutdown, Parting::Exit, "it has shut down"),
                _ => continue,
            };
            self.note(format_args!("n{node} ends: {why}"));
            self.stop(node, parting);
            let until_ms = self.now_ms + self.chance.between(1, 2000);
            self.active.push(Active {
                kind,
                until_ms,
                node: Some(node),
                links: Vec::new(),
            });
        }
    }

    fn note(&mut self, what: std::fmt::Arguments<'_>) {
        self.observer.trace.add(self.now_ms, what);
    }

    fn report(&self) -> Report {
        let is_answered = |operation: &&Operation| {
            !matches!(operation.answer, Answer::Unknown | Answer::Refused(_))
        };
        let is_unknown = |operation: &&Operation| operation.answer == Answer::Unknown;
        Report {
            seed: self.run.seed,
            violations: self.observer.oracle.violations().to_vec(),
            trace: self.observer.trace.sum(),
            last_lines: self.observer.trace.end(),
            operations_count: self.operations.len(),
            answered_count: self.operations.iter().filter(is_answered).count(),
            unknown_count: self.operations.iter().filter(is_unknown).count(),
            compared_count: self.observer.oracle.compared_count,
            void_count: self.observer.oracle.void_count,
            end_marks_count: self.observer.oracle.end_marks_count,
            jobs_count: self.observer.oracle.taken_jobs().len(),
            leaders_count: self.observer.leaders.len(),
            installs_count: self.observer.installs_count,
            counts: self.counts.clone(),
            followers_reads_count: self.followers_reads_count,
            leased_reads_count: self.leased_reads_count(),
            simulated_ms: self.now_ms,
        }
    }
}
