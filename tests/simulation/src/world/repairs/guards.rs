//! The scenarios in which a node asks for a repair, and must not get it.

use super::*;

/// Longer than a repair takes.
const WATCH_MS: u64 = 9000;

impl World {
    pub(super) fn twin_asks(&mut self, member: u64) {
        let (twin, dir_id) = (FOUNDERS_COUNT + 1, self.machines[&member].dir_id());
        self.watch(WATCH_MS, |_| None);
        self.machine(twin).twin_of = Some(member);
        self.restart_on(twin, Disk::empty());
        let is_displaced = |world: &Self| {
            let is_displaced = world.observer.dir_id_of(member) != Some(dir_id);
            is_displaced.then_some("a member that answers is displaced")
        };
        self.watch(WATCH_MS, is_displaced);
        // The twin has stopped asking, so a long outage does not cost the member its place.
        self.stop(member, Parting::Process);
        self.watch(WATCH_MS, is_displaced);
        self.restart(member);
        self.watch(2000, is_displaced);
        // Nor does a restart, while a new twin asks.
        self.stop(member, Parting::Process);
        self.restart_on(twin, Disk::empty());
        self.watch(2000, is_displaced);
        self.restart(member);
        self.watch(WATCH_MS, is_displaced);
        self.machine(twin).twin_of = None;
        self.restart_on(twin, Disk::empty());
    }

    pub(super) fn removed_node_asks(&mut self, node: u64, late_ms: u64) {
        self.remove_on_purpose(node);
        self.watch(WATCH_MS, |_| None);
        self.restart_on(node, Disk::empty());
        self.watch(WATCH_MS, |_| None);

        self.repairs.wanted.insert(node);
        self.order(0, &format!("RAFT ADD {node} {}:1", address_of(node)));
        self.order(0, &format!("RAFT PROMOTE {node}"));
        self.restart_on(node, Disk::empty());
        self.await_checked("repair", |world| world.repair_step().1 == [node]);
        self.pass(late_ms % 100);
        self.remove_on_purpose(node);
        self.restart_leader();
        self.watch(WATCH_MS, |_| None);
    }

    fn remove_on_purpose(&mut self, node: u64) {
        self.order(0, &format!("RAFT REMOVE {node}"));
        self.repairs.wanted.remove(&node);
    }

    pub(super) fn all_disks_fail(&mut self, leader: u64, late_ms: u64) {
        let survivor = (leader + late_ms) % FOUNDERS_COUNT + 1;
        let lost: Vec<u64> = (1..=FOUNDERS_COUNT).filter(|it| *it != survivor).collect();
        self.stop(lost[0], Parting::Machine);
        let mut disks = vec![(lost[0], self.machines[&lost[0]].copy_disk())];
        self.machine(lost[0]).damage();
        disks.push((lost[1], self.restart_on(lost[1], Disk::empty())));
        self.restart(lost[0]);
        self.pass(1000);
        let serves = |world: &Self| world.leader_of(0).map(|_| "a minority serves");
        self.watch(WATCH_MS, serves);
        self.restart_on(lost[0], Disk::empty());
        self.watch(WATCH_MS, serves);

        // Now only the two empty directories know that there was a cluster.
        self.observer.is_blind = true;
        for &node in &lost {
            self.stop(node, Parting::Machine);
        }
        disks.push((survivor, self.restart_on(survivor, Disk::empty())));
        lost.iter().for_each(|node| self.restart(*node));
        self.watch(WATCH_MS, |world| {
            let leader = world.machines[&world.leader_of(0)?].core()?;
            (!leader.awaits_import()).then_some("an empty database serves")
        });
        for node in self.nodes() {
            self.stop(node, Parting::Machine);
        }
        self.observer.is_blind = false;
        for (node, disk) in disks {
            self.restart_on(node, disk);
        }
    }

    pub(super) fn disk_keeps_failing(&mut self, leader: u64, node: u64) {
        self.stop(node, Parting::Process);
        let (older, dir_id) = (
            self.machines[&node].copy_disk(),
            self.machines[&node].dir_id(),
        );
        self.restart(node);
        self.write(0, leader, "newer than the copy");
        self.pass(1000);
        self.await_checked("catching up", Self::are_together);
        self.pass(500);
        self.restart_on(node, older);
        self.await_checked("outdated node", |it| it.machines[&node].is_waiting());
        self.await_checked("new directory", |it| it.machines[&node].dir_id() != dir_id);
        self.await_whole();
        if self.machines[&node].kept_folders_count() != 1 {
            let what = "the files of an outdated directory are deleted";
            self.observer.oracle.violated(what.to_owned());
        }
        self.restart_leader();
        self.restart_on(node, Disk::empty());
        self.await_whole();

        // The count outlasts a snapshot, and a restart of all nodes.
        self.nodes()
            .into_iter()
            .for_each(|it| self.request_save(it));
        self.pass(1000);
        for other in self.nodes() {
            self.stop(other, Parting::Machine);
            self.restart(other);
        }
        let last = self.restart_on(node, Disk::empty());
        let halted_at = |world: &Self, nodes: &[u64]| {
            let others = (1..=FOUNDERS_COUNT).filter(|it| *it != node);
            let mut cores = others.map(|it| world.machines[&it].core());
            cores.all(|core| core.is_some_and(|it| it.repairs_at(Stage::Halted) == nodes))
        };
        self.await_checked("alarm", |world| halted_at(world, &[node]));
        let dir_id = self.observer.dir_id_of(node);
        self.restart_leader();
        self.watch(WATCH_MS, |world| {
            (world.observer.dir_id_of(node) != dir_id).then_some("the rate limit is exceeded")
        });
        self.restart_on(node, last);
        self.await_checked("end of the alarm", |world| halted_at(world, &[]));
    }

    /// With an odd seed the cluster has had an election since the copies, so two leaders get one term.
    /// With some seeds the survivor has been replaced since, so the copies do not know its directory.
    /// With both, the new leader's log also passes the survivor's, so terms and indexes agree.
    pub(super) fn old_copies_elect(&mut self, leader: u64) {
        let survivor = (leader + self.run.seed / 2) % FOUNDERS_COUNT + 1;
        let others: Vec<u64> = (1..=FOUNDERS_COUNT).filter(|it| *it != survivor).collect();
        let mut disks = Vec::new();
        for &node in &others {
            disks.push((node, self.machines[&node].copy_disk()));
        }
        if self.run.seed % 2 == 1 {
            self.restart_leader();
        }
        let is_replaced = self.run.seed % 6 >= 4;
        if is_replaced {
            self.restart_on(survivor, Disk::empty());
            self.await_whole();
        }
        self.write(0, survivor, "newer than the copies");
        self.pass(1000);
        self.await_checked("catching up", Self::are_together);
        self.pass(500);
        for node in self.nodes() {
            self.stop(node, Parting::Machine);
        }
        let (before, intact) = (
            self.machines[&survivor].synced(),
            self.machines[&survivor].copy_disk(),
        );

        self.observer.is_blind = true;
        disks = (disks.into_iter())
            .map(|(node, copy)| (node, self.restart_on(node, copy)))
            .collect();
        self.await_leader_from(before.term);
        self.pass(self.run.seed % 3 * 3000);
        if is_replaced {
            // It asks for a repair. If it gets one, it must keep its files.
            while self.run.seed % 2 == 1
                && self.is_well()
                && self.machines[&others[0]].synced().end <= before.end
            {
                self.order(0, "SET filler x");
            }
            self.restart(survivor);
            self.watch(2 * WATCH_MS, |_| None);
        } else {
            self.expect_ending(survivor, "replication failed");
            self.expect_ending(survivor, "may have the only copy");
        }
        let machine = &self.machines[&survivor];
        let is_set_aside = self.run.seed % 6 == 5 && machine.kept_folders_count() == 1;
        if machine.synced().end != before.end && !is_set_aside {
            let what = "the only copy of committed entries has changed";
            self.observer.oracle.violated(what.to_owned());
        }

        for node in self.nodes() {
            self.stop(node, Parting::Machine);
        }
        self.observer.is_blind = false;
        for (node, disk) in disks.into_iter().chain([(survivor, intact)]) {
            self.restart_on(node, disk);
        }
        let spares = self.nodes().into_iter().filter(|it| *it > FOUNDERS_COUNT);
        spares.for_each(|it| self.restart(it));
    }

    /// Restarts leaders until one has at least this term, so that no higher one deposes it.
    fn await_leader_from(&mut self, term: u64) {
        self.wait_for("leader on the copies", REPAIRS_MS_MAX, |world| {
            let Some(leader) = world.leader_of(0) else {
                return false;
            };
            let is_current = world.machines[&leader].synced().term >= term;
            if !is_current {
                world.stop(leader, Parting::Machine);
                world.restart(leader);
            }
            is_current
        });
    }

    /// Starts the node, which must exit for this reason.
    fn expect_ending(&mut self, node: u64, reason: &str) {
        self.observer.expected_endings = Some(Vec::new());
        self.restart(node);
        self.wait_for(&format!("exit with \"{reason}\""), WATCH_MS, |world| {
            let mut reasons = world.observer.expected_endings.iter().flatten();
            reasons.any(|it| it.contains(reason))
        });
        self.stop(node, Parting::Exit);
        self.observer.expected_endings = None;
    }

    /// Returns the disk that the node had.
    fn restart_on(&mut self, node: u64, disk: Disk) -> Disk {
        self.stop(node, Parting::Machine);
        let taken = self.machine(node).swap_disk(disk);
        self.restart(node);
        taken
    }

    fn restart_leader(&mut self) {
        self.await_checked("leader", |world| world.leader_of(0).is_some());
        if let Some(leader) = self.leader_of(0) {
            self.stop(leader, Parting::Machine);
            self.restart(leader);
        }
        self.await_checked("leader", |world| world.leader_of(0).is_some());
    }

    /// Lets time pass, in which `violation` must find nothing.
    fn watch(&mut self, time_ms: u64, violation: impl Fn(&Self) -> Option<&'static str>) {
        let until_ms = self.now_ms + time_ms;
        while self.now_ms < until_ms && self.is_well() {
            self.checked_tick();
            if let Some(what) = violation(self) {
                self.observer.oracle.violated(what.to_owned());
            }
        }
    }
}
