//! Runs with read leases: five nodes, readers of both kinds at each, and the faults that leases add.
//! The history's checker finds stale reads. Two further checks find their causes, which are far
//! more frequent: a lease that its leader has forgotten, and one that outlasts its leader.

mod staged;

use super::*;
use crate::clients::Console;
use crate::network::Direction;
pub use staged::LeaseCase;

/// Runs have read leases from this seed on, whether they are random or staged.
pub const LEASE_SEEDS_FROM: u64 = 10_000_000_000;
/// The pauses of the readers.
const READER_PAUSE_MS: (u64, u64) = (5, 150);
/// With an odd seed, this node stays a learner unless a fault promotes it.
const LEARNER: u64 = FOUNDERS_COUNT + 2;
/// After this much silence, a node has no promise left to keep.
const PROMISE_OVER_MS: u128 = 1300;
/// No lease lasts this long.
const LEASE_OVER_MS: u64 = 500;

/// The state of a run with read leases.
#[derive(Debug)]
pub(super) struct Leases {
    chance: Chance,
    next_fault_ms: u64,
    /// The faults to take back, with their times.
    undos: Vec<(u64, Undo)>,
    /// The last command of the operator, whose reply nobody reads.
    console: Option<Console>,
    /// When each node's process has last ended.
    stopped_ms: BTreeMap<u64, u64>,
    /// The leased reads of the processes that have ended.
    earlier_reads_count: u64,
}

#[derive(Clone, Copy, Debug)]
enum Undo {
    Delay(u64, u64, Direction),
    Lag(u64, u64),
    Option,
}

impl Leases {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            chance: Chance::new(seed.rotate_left(41)),
            next_fault_ms: 0,
            undos: Vec::new(),
            console: None,
            stopped_ms: BTreeMap::new(),
            earlier_reads_count: 0,
        }
    }
}

impl Run {
    pub(super) const fn has_read_leases(&self) -> bool {
        self.seed >= LEASE_SEEDS_FROM || matches!(self.staged, Some((Scenario::Leases(_), _)))
    }
}

impl World {
    /// Turns the option on and adds the readers, before the nodes start.
    pub(super) fn prepare_leases(&mut self) {
        for machine in self.machines.values_mut() {
            machine.options.push(("holdfast-read-leases", "yes"));
        }
        if self.run.seed % 2 == 1 {
            self.operators[0].kept_learner = Some(LEARNER);
        }
        let mut hosts: Vec<u64> = self.machines_of(0).map(|machine| machine.id).collect();
        // Other scenarios would take the refusals of a spare node for a failure.
        if !matches!(self.run.staged, None | Some((Scenario::Leases(_), _))) {
            hosts.retain(|id| *id <= FOUNDERS_COUNT);
        }
        for node in hosts {
            for habit in [Habit::Reads, Habit::ReadsHere] {
                let (number, chance) = (self.clients.len(), self.leases.chance.fork());
                let reader = Client::new(number, habit, node, READER_PAUSE_MS, chance);
                self.clients.push(reader);
            }
        }
    }

    /// Adds all spare nodes as learners.
    pub(super) fn add_spares(&mut self) {
        for id in self.nodes().into_iter().filter(|id| *id > FOUNDERS_COUNT) {
            self.order(0, &format!("RAFT ADD {id} {}:1", address_of(id)));
        }
    }

    /// Ends and begins the faults that are aimed at leases.
    pub(super) fn disturb_leases(&mut self) {
        self.undo_lease_faults(self.now_ms);
        if self.now_ms < self.leases.next_fault_ms {
            return;
        }
        let (up, group) = (self.up(), self.some_group());
        let leader = self.machines_of(group).find(|machine| machine.leads());
        let leader = leader.map(|machine| machine.id);
        let chance = &mut self.leases.chance;
        self.leases.next_fault_ms = self.now_ms + chance.between(100, 2000);
        let (Some(node), Some(leader)) = (chance.one_of(&up), leader) else {
            return;
        };
        let (until_ms, amount) = (
            self.now_ms + chance.between(50, 1500),
            chance.between(1, 400),
        );
        let undo = match chance.below(20) {
            0..6 => {
                let all = [Direction::Requests, Direction::Replies];
                let direction = chance.one_of(&all).unwrap_or(Direction::Replies);
                self.network.delay(node, leader, direction, amount);
                Undo::Delay(node, leader, direction)
            }
            6..11 if node != leader && self.machines[&node].lag_percent < 100 => {
                // It shows an old value for as long as it misses the notice.
                if chance.percent(50) {
                    self.network.delay(node, leader, Direction::Replies, amount);
                    let undo = Undo::Delay(node, leader, Direction::Replies);
                    self.leases.undos.push((until_ms, undo));
                }
                let percent = std::mem::replace(&mut self.machine(node).lag_percent, 100);
                Undo::Lag(node, percent)
            }
            11 => return self.network.reset_callee(node, leader),
            12 | 13 => return self.command_leader(leader, &format!("CLIENT PAUSE {amount}")),
            14 => {
                self.command_leader(leader, "CONFIG SET holdfast-read-leases no");
                Undo::Option
            }
            _ => return up.into_iter().for_each(|it| self.raise_term(it)),
        };
        self.note(format_args!("{undo:?} by {amount} until {until_ms}"));
        self.leases.undos.push((until_ms, undo));
    }

    /// Takes back the faults that end by this time.
    pub(super) fn undo_lease_faults(&mut self, by_ms: u64) {
        let undos = self.leases.undos.extract_if(.., |(ms, _)| *ms <= by_ms);
        for (_, undo) in undos.collect::<Vec<_>>() {
            match undo {
                Undo::Delay(node, leader, way) => self.network.delay(node, leader, way, 0),
                Undo::Lag(node, percent) => self.lag(node, percent),
                Undo::Option => {
                    for leader in Vec::from_iter(self.groups().filter_map(|it| self.leader_of(it)))
                    {
                        self.command_leader(leader, "CONFIG SET holdfast-read-leases yes");
                    }
                }
            }
        }
    }

    fn command_leader(&mut self, leader: u64, command: &str) {
        self.note(format_args!("n{leader} is told {command}"));
        self.leases.console = Some(Console::send(self.machine(leader), command, u64::MAX));
    }

    /// Lets a node that has lost its leader campaign, as if it had won a pre-vote.
    fn raise_term(&mut self, node: u64) {
        let machine = &self.machines[&node];
        let Some((core, raft)) = machine.core().zip(machine.raft()) else {
            return;
        };
        let _entered = core.enter();
        if !machine.leads() && raft.leader_silence().as_millis() >= PROMISE_OVER_MS {
            holdfast_raft::simulation::campaign(raft);
        }
    }

    /// Called before a node's process ends.
    pub(super) fn note_end_of_leases(&mut self, node: u64) {
        self.leases.stopped_ms.insert(node, self.now_ms);
        let core = self.machines.get(&node).and_then(Machine::core);
        self.leases.earlier_reads_count += core.map_or(0, Node::leased_reads_count);
    }

    pub(super) fn leased_reads_count(&self) -> u64 {
        let cores = self.machines.values().filter_map(Machine::core);
        self.leases.earlier_reads_count + cores.map(Node::leased_reads_count).sum::<u64>()
    }

    /// Checks every lease that a node may use now.
    pub(super) fn check_leases(&mut self) {
        let mut running = self.machines.values().filter(|it| it.paused_until_ms == 0);
        let wrong = running.find_map(|it| self.wrong_lease_of(it));
        if let Some(what) = wrong.filter(|_| self.is_well()) {
            self.observer.oracle.violated(what);
        }
    }

    fn wrong_lease_of(&self, holder: &Machine) -> Option<String> {
        let (grantor, lease) = holder.core()?.read_lease()?;
        let (node, group) = (holder.id, group_of(holder.id));
        let grantor = host_of(group, grantor);
        let serves = |it: &&Machine| it.id != grantor && it.paused_until_ms == 0 && it.may_serve();
        if let Some(other) = self.machines_of(group).find(serves) {
            let other = other.id;
            return Some(format!(
                "n{other} leads while n{node} uses a read lease of n{grantor}"
            ));
        }
        let stopped_ms = self.leases.stopped_ms.get(&grantor);
        let may_be_earlier = stopped_ms.is_some_and(|ms| self.now_ms < ms + LEASE_OVER_MS);
        let is_known = self.machines.get(&grantor)?.core()?.has_granted(lease);
        (!is_known && !may_be_earlier)
            .then(|| format!("n{node} uses a read lease that has ended at n{grantor}"))
    }
}
