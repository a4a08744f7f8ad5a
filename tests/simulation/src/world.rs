//! One run: a cluster, its clients and all that goes wrong for a minute, then a time without faults in which everything must
//! come together, and the verdict.

mod disturbing;
mod forwarding;
mod observer;
mod staged;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};

use holdfast::server::simulation::Node;
use holdfast_raft::{Change, EntryKind, Event, Membership};
use holdfast_wal::mutants::{self, Mutant};

use crate::chance::Chance;
use crate::clients::{self, Client, Habit, Request};
use crate::faults::{self, Active, Counts, Kind};
use crate::history::{self, Act, Answer, Operation};
use crate::machine::{Machine, Settings, Witness};
use crate::members::{Operator, Wish};
use crate::network::{CLIENTS, Link, Network, Parting, address_of};
use crate::oracle::Oracle;
use crate::trace::Trace;
use observer::Observer;
pub use staged::Scenario;

/// For how long faults come.
const FAULTS_MS: u64 = 60_000;
/// How long everything may take to come together once they have ended.
const CALM_MS: u64 = 40_000;
/// Nodes that form the cluster.
const FOUNDERS_COUNT: u64 = 3;
/// Faults at once.
const ACTIVE_COUNT_MAX: usize = 4;

/// What is to be run.
#[derive(Clone, Copy, Debug)]
pub struct Run {
    /// Everything else comes from it.
    pub seed: u64,
    /// What the nodes do wrongly.
    pub mutant: Option<Mutant>,
    /// The only kind of fault, always at its worst, and clients in a hurry: for what all kinds together seldom bring about.
    pub only: Option<Kind>,
    /// Instead of faults by chance, these in a fixed order, with the decisive moment so many milliseconds late.
    pub staged: Option<(Scenario, u64)>,
    /// Whether the trace is printed.
    pub is_loud: bool,
}

/// What came of it.
#[derive(Clone, Debug)]
pub struct Report {
    /// Its seed.
    pub seed: u64,
    /// What must not be. Empty for a run that is well.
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
    /// Batches that did not count.
    pub void_count: u64,
    /// How many broken trunks were resolved from the log.
    pub end_marks_count: u64,
    /// How many jobs left the queue.
    pub jobs_count: usize,
    /// How many terms had a leader.
    pub leaders_count: usize,
    /// How many snapshots were sent to a node and installed.
    pub installs_count: u64,
    /// What went wrong.
    pub counts: Counts,
    /// How many reads nodes answered that followed.
    pub followers_reads_count: u64,
    /// For how long the cluster was simulated.
    pub simulated_ms: u64,
}

/// Runs one seed to its end. A panic of the nodes' code ends it, and is a violation.
#[must_use]
pub fn run(run: Run) -> Report {
    holdfast_raft::simulation::seed(Some(run.seed));
    mutants::choose_for_this_thread(run.mutant);
    let mut world = World::new(run);
    let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| world.run()));
    if let Err(panic) = ended {
        let text = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied());
        let what = format!("a panic: {}", text.unwrap_or("without words"));
        world.observer.oracle.violated(what);
    }
    let report = world.report();
    // What is left of the nodes is not asked: after a panic their ends may panic, too.
    let dropped = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| drop(world)));
    drop(dropped);
    mutants::choose_for_this_thread(None);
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
    operations: Vec<Operation>,
    followers_reads_count: u64,
    operator: Operator,
    kinds: Vec<Kind>,
    active: Vec<Active>,
    counts: Counts,
    next_fault_ms: u64,
    fault_pause_ms: u64,
    next_member_ms: u64,
    has_skew: bool,
    /// What is to follow soon on what happened.
    sequels: Vec<(u64, Sequel)>,
    chance: Chance,
}

/// What makes a fault worse: chance alone would seldom put these together within the time of a lease.
#[derive(Clone, Copy, Debug)]
enum Sequel {
    /// The node whose disk is slow loses power, and is back at once: what it had not synced is gone.
    PowerLoss { node: u64 },
    /// The node that both sides of a cut reach begins anew, and then reaches only one of them.
    Turncoat { node: u64, cut_from: u64 },
    /// The node takes another snapshot: only the second lets it purge what a new or absent node lacks.
    Save { node: u64 },
}

impl World {
    fn new(run: Run) -> Self {
        let mut chance = Chance::new(run.seed);
        let network = Network::new(chance.fork());
        let kinds = match run.only {
            Some(kind) => vec![kind],
            None => faults::choose_kinds(&mut chance),
        };
        let has_skew = run.staged.is_none() && kinds.contains(&Kind::Skew) && chance.percent(60);
        let settings = Settings {
            tail_bytes_max: 1 << chance.between(12, 20),
            lagging_log_bytes_max: 1 << chance.between(14, 21),
            events_bytes_max: 1 << chance.between(12, 22),
        };
        let lag_percent = chance.below(40);
        let spares_count = chance.between(1, 2);
        let mut machines = BTreeMap::new();
        for id in 1..=FOUNDERS_COUNT + spares_count {
            let spare = (id > FOUNDERS_COUNT).then_some(id);
            let list = (1..=FOUNDERS_COUNT).chain(spare).collect();
            let settings = settings.clone();
            let mut machine = Machine::new(id, network.clone(), list, settings, chance.fork());
            machine.lag_percent = lag_percent;
            if has_skew {
                machine.rate_permille = chance.between(850, 1190);
            }
            machines.insert(id, machine);
        }
        let clients = traffic::clients(run.only.is_some(), &mut chance);
        let observer = Observer {
            now_ms: 0,
            oracle: Oracle::default(),
            trace: Trace::new(run.is_loud),
            endings: Vec::new(),
            members: Membership::default(),
            members_index: 0,
            rested: BTreeMap::new(),
            leaders: BTreeSet::new(),
            installs_count: 0,
        };
        let counts = Counts::default();
        let mut world = Self {
            run,
            now_ms: 0,
            tick_ms: chance.between(2, 5),
            network,
            machines,
            observer,
            clients,
            operations: Vec::new(),
            followers_reads_count: 0,
            operator: Operator::default(),
            kinds,
            active: Vec::new(),
            counts,
            next_fault_ms: 2000,
            fault_pause_ms: chance.between(200, 2500),
            next_member_ms: 3000,
            has_skew,
            sequels: Vec::new(),
            chance,
        };
        if run.staged.is_some() {
            world.quieten();
        }
        world
    }

    fn nodes(&self) -> Vec<u64> {
        self.machines.keys().copied().collect()
    }

    fn run(&mut self) {
        if self.has_skew {
            self.counts.note(Kind::Skew, []);
        }
        for machine in self.machines.values_mut() {
            machine.start(0, &mut self.observer);
        }
        match self.run.staged {
            Some((scenario, late_ms)) => self.stage(scenario, late_ms),
            None => self.disturb(),
        }
        self.calm_down();
        if self.is_well() {
            let wrong = history::check(&self.operations, &self.observer.oracle);
            for what in wrong {
                self.observer.oracle.violated(what);
            }
        }
    }

    fn disturb(&mut self) {
        while self.now_ms < FAULTS_MS && self.is_well() {
            self.change_faults();
            self.change_members(Wish::Complete);
            self.send(|_| true);
            self.tick();
        }
    }

    fn is_well(&self) -> bool {
        self.observer.oracle.violations().is_empty()
    }

    /// Time goes on by one tick.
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
        self.receive();
    }

    /// Nodes whose disk has failed end, and begin again. Others may not end.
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
        let failed: Vec<u64> = self
            .machines
            .values()
            .filter(|machine| machine.disk_has_failed())
            .map(|machine| machine.id)
            .collect();
        for node in failed {
            self.note(format_args!("n{node} ends: its disk has failed"));
            self.stop(node, Parting::Process);
            let until_ms = self.now_ms + self.chance.between(1, 2000);
            self.active.push(Active {
                kind: Kind::DiskError,
                until_ms,
                node: Some(node),
                links: Vec::new(),
            });
        }
    }

    fn note(&mut self, what: std::fmt::Arguments<'_>) {
        self.observer.trace.add(self.now_ms, what);
    }

    // ---- faults --------------------------------------------------------------------------------

    fn change_members(&mut self, wish: Wish) {
        if let Some((change, outcome)) = self.operator.outcome(self.now_ms) {
            self.note(format_args!("{change:?}: {outcome}"));
        }
        if self.now_ms < self.next_member_ms {
            return;
        }
        self.next_member_ms = self.now_ms + self.chance.between(300, 1500);
        self.renew_the_removed();
        self.change_members_now(wish);
    }

    fn change_members_now(&mut self, wish: Wish) -> bool {
        if self.operator.is_busy() {
            return false;
        }
        let dirs = self
            .machines
            .values()
            .filter(|machine| machine.is_up())
            .map(|machine| (machine.id, machine.dir_id()))
            .collect();
        let leader = self.machines.values().find(|machine| machine.may_serve());
        let Some(leader) = leader else {
            return false;
        };
        let given = self
            .operator
            .command(self.now_ms, leader, &dirs, wish, &mut self.chance);
        let Some(change) = given else {
            return false;
        };
        self.note(format_args!("the operator says {change:?}"));
        if wish == Wish::Complete && matches!(change, Change::Replace { .. } | Change::Add { .. }) {
            self.counts.note(
                Kind::Membership,
                self.active.iter().map(|active| active.kind),
            );
        }
        true
    }

    /// Who has left for good gets an empty disk, so that it can join again.
    fn renew_the_removed(&mut self) {
        let members = &self.observer.members;
        if members.voters.len() != 1 {
            return;
        }
        let is_out = |machine: &&Machine| {
            machine.is_up() && machine.has_cluster() && !members.nodes.contains_key(&machine.id)
        };
        let out: Vec<u64> = self
            .machines
            .values()
            .filter(is_out)
            .map(|machine| machine.id)
            .collect();
        for node in out {
            self.note(format_args!("n{node} has left, and gets an empty disk"));
            self.stop(node, Parting::Process);
            // As an operator starts a new node: with those who are there now. Founders who have left are not to be listed.
            let mut list: Vec<u64> = self.observer.members.nodes.keys().copied().collect();
            list.push(node);
            if let Some(machine) = self.machines.get_mut(&node) {
                machine.wipe();
                machine.list = list;
                self.observer.oracle.restarted(node);
                self.observer.rested.remove(&node);
                machine.start(self.now_ms, &mut self.observer);
            }
        }
    }

    // ---- the end -------------------------------------------------------------------------------

    /// All faults end; then everything must come together.
    fn calm_down(&mut self) {
        let ended = std::mem::take(&mut self.active);
        self.end_faults(&ended);
        for machine in self.machines.values_mut() {
            machine.paused_until_ms = machine.paused_until_ms.min(self.now_ms);
            machine.sync_ms = (0, 4);
        }
        for client in &mut self.clients {
            client.set_pace((10, 100));
        }
        self.note(format_args!("calm"));
        let deadline_ms = self.now_ms + CALM_MS;
        let mut reads_begun = false;
        while self.is_well() {
            if self.now_ms > deadline_ms {
                let what = self.what_is_apart();
                self.observer
                    .oracle
                    .violated(format!("after {CALM_MS} ms without faults {what}"));
                return;
            }
            let expired = std::mem::take(&mut self.active);
            let (over, active) = expired
                .into_iter()
                .partition(|fault| fault.until_ms <= self.now_ms);
            self.active = active;
            self.end_faults(&over);
            self.change_members(Wish::Complete);
            self.send(|client| !client.rests());
            if !reads_begun {
                reads_begun = self.begin_last_reads();
            }
            self.tick();
            let is_read = reads_begun && self.clients.iter().all(Client::rests);
            if is_read && self.are_together() {
                let refused = self.operations.last().is_none_or(|operation| {
                    matches!(operation.answer, Answer::Refused(_) | Answer::Unknown)
                });
                if !refused {
                    return;
                }
                reads_begun = false;
            }
        }
    }

    /// Reads every key at the leader, once all clients are done; and writes once more before that.
    fn begin_last_reads(&mut self) -> bool {
        let leader = self.machines.values().find(|machine| machine.may_serve());
        let Some(leader) = leader.map(|machine| machine.id) else {
            return false;
        };
        if self.clients.len() > 1 && !self.clients.iter().all(Client::rests) {
            return false;
        }
        let keys: Vec<Vec<u8>> = self.observer.oracle.keys().map(<[u8]>::to_vec).collect();
        let write = Act::Write {
            keys: vec![b"last".to_vec()],
            value: format!("last.{}", self.now_ms).into_bytes(),
        };
        let acts =
            std::iter::once(write).chain(keys.into_iter().map(|key| Act::Read { keys: vec![key] }));
        self.tell(0, leader, acts.map(Request::Plain).collect());
        true
    }

    fn members_here(&self) -> Vec<&Machine> {
        let members = &self.observer.members.nodes;
        let is_member = |machine: &&Machine| {
            members
                .get(&machine.id)
                .is_some_and(|node| node.dir_id == machine.dir_id())
        };
        self.machines.values().filter(is_member).collect()
    }

    /// Whether all members have all that is committed.
    fn are_together(&self) -> bool {
        let count = self.observer.oracle.entries_count() as u64;
        self.members_here().iter().all(|machine| {
            machine.applied_index().map(|index| index + 1) == Some(count)
                && self.observer.rested.get(&machine.id).copied() == count.checked_sub(1)
        })
    }

    fn what_is_apart(&self) -> String {
        let count = self.observer.oracle.entries_count();
        let places: Vec<String> = self
            .machines
            .values()
            .map(|machine| {
                let applied = machine.applied_index();
                format!(
                    "n{} is at {applied:?}, leads: {}",
                    machine.id,
                    machine.leads()
                )
            })
            .collect();
        format!(
            "{count} entries are committed, and {}; members {:?}",
            places.join(", "),
            self.observer.members.voters
        )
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
            simulated_ms: self.now_ms,
        }
    }
}
