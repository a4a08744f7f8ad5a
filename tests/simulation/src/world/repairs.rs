//! Self-repair. No operator acts in these scenarios, and each tick checks the rules of "Self-repair" in
//! `docs/internals/invariants.md`. `guards` has the cases in which a repair must not happen.

mod guards;

use std::path::PathBuf;

use holdfast_engine::repairs::Stage;

use super::*;
use crate::machine::Disk;

/// The limit for all repairs that are due, once the faults have ended.
const REPAIRS_MS_MAX: u64 = 60_000;

/// A scenario in which all nodes have `holdfast-self-repair`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mishap {
    /// Amid random faults, disks are lost, damaged or taken out, and come back. Each step of a repair
    /// may meet a crash or another loss. Five voters lose two disks at once.
    DisksFail,
    /// A second process starts with a member's id, and a node that was never added asks too.
    TwinAsks,
    /// Nodes are removed on purpose, one of them during its repair.
    RemovedNodeAsks,
    /// Two disks of three fail, and then the third. Later they all come back.
    AllDisksFail,
    /// A node comes back on an older copy of its disk, and then loses it again and again.
    DiskKeepsFailing,
    /// Two nodes of three elect a leader on older copies of their disks, and then the third starts.
    OldCopiesElect,
}

impl Mishap {
    pub(super) fn options(self) -> Vec<(&'static str, &'static str)> {
        let per_day = match self {
            Self::DiskKeepsFailing => "2",
            _ => "1000",
        };
        vec![
            ("holdfast-self-repair", "yes"),
            ("holdfast-self-repairs-per-day", per_day),
        ]
    }
}

/// What the checks remember.
#[derive(Default)]
pub(super) struct Repairs {
    /// The nodes that are meant to be voters.
    wanted: BTreeSet<u64>,
    /// The directories that have had a vote.
    promoted: BTreeSet<[u8; 16]>,
    /// Per node: its directory and what was set aside in it, at the previous tick.
    set_aside: BTreeMap<u64, ([u8; 16], Vec<PathBuf>)>,
    /// The nodes that have lost a disk since the cluster was last whole.
    hurt: BTreeSet<u64>,
    /// The disks that were taken out, and may come back.
    shelf: BTreeMap<u64, Disk>,
}

impl World {
    pub(super) fn stage_repairs(&mut self, mishap: Mishap, leader: u64, late_ms: u64) {
        self.repairs.wanted = (1..=FOUNDERS_COUNT).collect();
        let follower = leader % FOUNDERS_COUNT + 1;
        match mishap {
            Mishap::DisksFail => self.disks_fail(),
            Mishap::TwinAsks if self.run.seed.is_multiple_of(2) => self.twin_asks(leader),
            Mishap::TwinAsks => self.twin_asks(follower),
            Mishap::RemovedNodeAsks => self.removed_node_asks(follower, late_ms),
            Mishap::AllDisksFail => self.all_disks_fail(leader, late_ms),
            Mishap::DiskKeepsFailing => self.disk_keeps_failing(leader, follower),
            Mishap::OldCopiesElect => self.old_copies_elect(leader),
        }
        self.await_whole();
    }

    fn disks_fail(&mut self) {
        if self.run.seed % 2 == 1 {
            self.add_all_spares();
        }
        let operators = [Kind::LostDisk, Kind::Membership];
        self.kinds.retain(|kind| !operators.contains(kind));
        self.fault_pause_ms *= 2;
        self.set_pace((60, 600));
        let until_ms = self.now_ms + FAULTS_MS;
        let (mut loss_ms, mut strike_ms, mut seen) = (self.now_ms, None, self.repair_step());
        while self.now_ms < until_ms && self.is_well() {
            self.change_faults();
            if self.is_whole() {
                self.repairs.hurt.clear();
            }
            if self.now_ms >= loss_ms {
                loss_ms = self.now_ms + self.chance.between(1, 20_000);
                for _ in 0..self.chance.between(1, 2) {
                    let victim = self.victim().unwrap_or(1);
                    self.fail_disk(victim);
                }
            }
            let step = self.repair_step();
            if std::mem::replace(&mut seen, step) != seen && self.chance.percent(25) {
                strike_ms = Some(self.now_ms + self.chance.below(30));
            }
            if strike_ms.take_if(|at_ms| *at_ms <= self.now_ms).is_some() {
                self.strike_repair();
            }
            self.send(|_| true);
            self.checked_tick();
        }
        for machine in self.machines.values_mut() {
            machine.paused_until_ms = machine.paused_until_ms.min(self.now_ms);
        }
    }

    fn add_all_spares(&mut self) {
        let all = self.nodes();
        for &id in &all {
            self.machine(id).list.clone_from(&all);
            if self.repairs.wanted.insert(id) {
                self.order(0, &format!("RAFT ADD {id} {}:1", address_of(id)));
                self.order(0, &format!("RAFT PROMOTE {id}"));
            }
        }
    }

    /// Changes whenever a repair has taken a step.
    fn repair_step(&self) -> (Membership, Vec<u64>) {
        let mut members = self.machines.values().filter(|it| it.leads());
        let leader = members.next().and_then(|it| Some((it.raft()?, it.core()?)));
        leader.map_or_else(Default::default, |(raft, core)| {
            (raft.membership(), core.repairs_at(Stage::Running))
        })
    }

    /// Hits the leader or a node that is being repaired.
    fn strike_repair(&mut self) {
        let hurt: Vec<u64> = self.repairs.hurt.iter().copied().collect();
        let Some(patient) = self.chance.one_of(&hurt) else {
            return;
        };
        let node = match (self.chance.below(4), self.leader_of(0)) {
            (0, _) => return self.fail_disk(patient),
            (1, Some(leader)) => return self.fail_disk(leader),
            (2, Some(leader)) => leader,
            _ => patient,
        };
        self.crash_briefly(node, Kind::PowerLoss);
    }

    /// Takes a node's data, unless no majority would keep its disks.
    fn fail_disk(&mut self, node: u64) {
        let Repairs { wanted, hurt, .. } = &mut self.repairs;
        let may_be_hurt = hurt.contains(&node) || hurt.len() < (wanted.len() - 1) / 2;
        if !wanted.contains(&node) || !may_be_hurt {
            return;
        }
        hurt.insert(node);
        self.crash_briefly(node, Kind::LostDisk);
        let choice = self.chance.below(4);
        // A directory without a cluster is not repaired.
        if choice == 0 && self.machines[&node].has_cluster() {
            self.note(format_args!("the log of n{node} is damaged"));
            return self.machine(node).damage();
        }
        let old = (choice > 1).then(|| self.repairs.shelf.remove(&node));
        let old = old.flatten();
        self.note(format_args!("n{node} gets an old disk: {}", old.is_some()));
        let taken = self
            .machine(node)
            .swap_disk(old.unwrap_or_else(Disk::empty));
        self.repairs.shelf.insert(node, taken);
    }

    fn crash_briefly(&mut self, node: u64, kind: Kind) {
        self.stop(node, Parting::Machine);
        let until_ms = self.now_ms + self.chance.between(1, 2000);
        self.add(kind, until_ms, Some(node), Vec::new());
    }

    /// Whether exactly the wanted nodes vote, all on their own disks, and all know that.
    fn is_whole(&self) -> bool {
        let (members, wanted) = (self.observer.members(0), &self.repairs.wanted);
        let is_sound = |id: &u64| {
            let machine = &self.machines[id];
            self.observer.dir_id_of(*id) == Some(machine.dir_id())
                && machine.raft().is_some_and(|it| it.membership() == *members)
                && (machine.core()).is_some_and(|it| it.repairs_at(Stage::Running).is_empty())
        };
        members.voters == [wanted.clone()]
            && members.nodes.len() == wanted.len()
            && self.leader_of(0).is_some()
            && wanted.iter().all(is_sound)
    }

    fn await_whole(&mut self) {
        self.await_checked("complete repair", |world| {
            let is_tidy = |id: &u64| {
                let machine = &world.machines[id];
                machine.set_aside_folders().len() == machine.kept_folders_count()
            };
            world.is_whole() && world.repairs.wanted.iter().all(is_tidy)
        });
    }

    /// Ends all faults, also those that follow from earlier ones, and waits for a condition.
    fn await_checked(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        self.wait_for(what, REPAIRS_MS_MAX, |world| {
            world.heal();
            world.send(|client| !client.rests());
            world.check_repairs();
            holds(world)
        });
    }

    fn checked_tick(&mut self) {
        self.tick();
        self.check_repairs();
    }

    fn check_repairs(&mut self) {
        let (members, repairs) = (self.observer.members(0), &mut self.repairs);
        let mut wrong = Vec::new();
        if let [voters] = &members.voters[..] {
            let dirs = voters.iter().map(|id| members.nodes[id].dir_id);
            repairs.promoted.extend(dirs);
            if repairs.wanted.difference(voters).count() > 1 {
                wrong.push(format!("only {voters:?} vote: two repairs run at once"));
            }
        }
        for (id, machine) in &self.machines {
            if members.nodes.contains_key(id) && !repairs.wanted.contains(id) {
                wrong.push(format!("node {id} has become a member by itself"));
            }
            // A folder appears only together with a new directory id, and reading directories is slow.
            let before = repairs.set_aside.remove(id).unwrap_or_default();
            let dir_id = machine.dir_id();
            let folders = match before.0 == dir_id && before.1.is_empty() {
                true => Vec::new(),
                false => machine.set_aside_folders(),
            };
            let has_deleted = before.0 == dir_id && before.1.len() > folders.len();
            if has_deleted && !repairs.promoted.contains(&dir_id) {
                wrong.push(format!(
                    "node {id} deletes its old files before its promotion"
                ));
            }
            repairs.set_aside.insert(*id, (dir_id, folders));
        }
        for what in wrong {
            self.observer.oracle.violated(what);
        }
    }

    /// Starts the nodes again that have asked for that. Called in every tick.
    pub(super) fn restart_repairing(&mut self) {
        let restarting = self.machines.values().filter(|it| it.wants_restart());
        for node in restarting.map(|it| it.id).collect::<Vec<u64>>() {
            let machine = &self.machines[&node];
            let is_member = self.observer.dir_id_of(node) == Some(machine.dir_id());
            if machine.will_set_aside() && is_member && !self.observer.is_blind {
                let what = format!("node {node} sets its files aside while it is a member");
                self.observer.oracle.violated(what);
            }
            self.note(format_args!("n{node} restarts itself"));
            self.stop(node, Parting::Exit);
            self.restart(node);
        }
    }
}
