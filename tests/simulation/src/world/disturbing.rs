//! Starts and ends random faults and their follow-ups.

use super::*;

impl World {
    pub(super) fn change_faults(&mut self) {
        if self.run.has_read_leases() {
            self.disturb_leases();
        }
        let now_ms = self.now_ms;
        let (ended, active) = std::mem::take(&mut self.active)
            .into_iter()
            .partition(|active| active.until_ms <= now_ms);
        self.active = active;
        self.end_faults(&ended);
        let (due, later) = std::mem::take(&mut self.sequels)
            .into_iter()
            .partition(|(at_ms, _)| *at_ms <= now_ms);
        self.sequels = later;
        self.follow_up(due);
        if now_ms < self.next_fault_ms {
            return;
        }
        self.next_fault_ms = now_ms + self.chance.between(1, 2 * self.fault_pause_ms);
        if self.active.len() < ACTIVE_COUNT_MAX
            && let Some(kind) = self.chance.one_of(&self.kinds)
        {
            self.begin(kind);
        }
    }

    pub(super) fn follow_up(&mut self, due: Vec<(u64, Sequel)>) {
        for (_, sequel) in due {
            let (kind, node, parting) = match sequel {
                Sequel::PowerLoss { node } => (Kind::PowerLoss, node, Parting::Machine),
                Sequel::Turncoat { node, .. } => (Kind::Kill, node, Parting::Process),
                Sequel::Save { node } => {
                    self.request_save(node);
                    continue;
                }
            };
            if !self.up().contains(&node) {
                continue;
            }
            if let Sequel::Turncoat { cut_from, .. } = sequel {
                let until_ms = self.now_ms + self.chance.between(800, 1500);
                let links = faults::cut_between(node, cut_from);
                self.add(Kind::PairCut, until_ms, None, links);
            }
            self.stop(node, parting);
            let until_ms = self.now_ms + self.chance.between(1, 60);
            self.add(kind, until_ms, Some(node), Vec::new());
        }
    }

    /// Records a new active fault, and applies its link changes.
    pub(super) fn add(
        &mut self,
        kind: Kind,
        until_ms: u64,
        node: Option<u64>,
        links: Vec<((u64, u64), Link)>,
    ) {
        let links_count = links.len();
        self.note(format_args!(
            "{kind:?} at {node:?}, {links_count} links, until {until_ms}"
        ));
        let skew = self.has_skew.then_some(Kind::Skew);
        let others = self.active.iter().map(|active| active.kind).chain(skew);
        self.counts.note(kind, others);
        self.active.push(Active {
            kind,
            until_ms,
            node,
            links,
        });
        faults::apply_links(&self.network, &self.nodes(), &self.active);
    }

    pub(super) fn end_faults(&mut self, ended: &[Active]) {
        if ended.is_empty() {
            return;
        }
        for fault in ended {
            let kind = fault.kind;
            self.note(format_args!("{kind:?} is over"));
            let Some(machine) = fault.node.and_then(|node| self.machines.get_mut(&node)) else {
                continue;
            };
            if kind == Kind::SlowDisk {
                machine.sync_ms = (0, 4);
            }
        }
        faults::apply_links(&self.network, &self.nodes(), &self.active);
        let waits = |active: &Active| match active.kind {
            Kind::Kill | Kind::PowerLoss | Kind::LostDisk | Kind::DiskError | Kind::Shutdown => {
                active.node
            }
            _ => None,
        };
        let down: BTreeSet<u64> = self.active.iter().filter_map(waits).collect();
        let is_dark = self
            .active
            .iter()
            .any(|active| active.kind == Kind::Blackout);
        for (id, machine) in &mut self.machines {
            if !machine.is_up() && !down.contains(id) && !is_dark {
                self.observer.oracle.restarted(*id);
                self.observer.rested.remove(id);
                self.observer
                    .trace
                    .add(self.now_ms, format_args!("n{id} starts"));
                machine.start(self.now_ms, &mut self.observer);
            }
        }
    }

    pub(super) fn up(&self) -> Vec<u64> {
        self.machines
            .values()
            .filter(|machine| machine.is_up())
            .map(|machine| machine.id)
            .collect()
    }

    /// Chooses the leader half of the time, and otherwise any running node.
    pub(super) fn victim(&mut self) -> Option<u64> {
        let up = self.up();
        let group = self.some_group();
        let leader = self.machines_of(group).find(|machine| machine.leads());
        let leader = leader.map(|machine| machine.id);
        match leader {
            Some(leader) if self.chance.percent(50) => Some(leader),
            _ => self.chance.one_of(&up),
        }
    }

    /// Starts a fault of this kind, if it is possible now.
    pub(super) fn begin(&mut self, kind: Kind) {
        let lasts_ms = match self.chance.below(4) {
            0 => self.chance.between(1, 300),
            1 => self.chance.between(300, 1200),
            2 => self.chance.between(1200, 3000),
            _ => self.chance.between(3000, 9000),
        };
        let mut fault = Active {
            kind,
            until_ms: self.now_ms + lasts_ms,
            node: None,
            links: Vec::new(),
        };
        let has_begun = match kind {
            Kind::Partition
            | Kind::OneWay
            | Kind::PairCut
            | Kind::Loss
            | Kind::Delay
            | Kind::Reorder => {
                fault.links = self.some_links(kind);
                true
            }
            Kind::Skew => false,
            Kind::Blackout => {
                for node in self.up() {
                    self.stop(node, Parting::Machine);
                }
                fault.until_ms = self.now_ms + self.chance.between(1, 1500);
                true
            }
            Kind::Membership => self.change_some_members(Wish::Change),
            Kind::Transfer => self.change_some_members(Wish::Transfer),
            _ => self.begin_at_node(&mut fault, lasts_ms),
        };
        if !has_begun {
            return;
        }
        if self.run.only.is_some() || self.chance.percent(40) {
            self.make_worse(&mut fault);
        }
        self.add(kind, fault.until_ms, fault.node, fault.links);
    }

    /// The links of a network fault. With shards it is inside one group, between one group and the
    /// others, or anywhere.
    fn some_links(&mut self, kind: Kind) -> Vec<((u64, u64), Link)> {
        let nodes = self.nodes();
        if !self.is_sharded() || self.chance.percent(25) {
            return faults::links_of(kind, &nodes, &mut self.chance);
        }
        let group = self.some_group();
        let (inside, outside): (Vec<u64>, Vec<u64>) =
            nodes.iter().partition(|node| group_of(**node) == group);
        if self.chance.percent(50) {
            return faults::links_of(kind, &inside, &mut self.chance);
        }
        faults::links_between(kind, &nodes, [&inside, &outside], &mut self.chance)
    }

    /// Extends a fault into a sequence that is known to be dangerous.
    pub(super) fn make_worse(&mut self, fault: &mut Active) {
        let group = self.some_group();
        let Some(leader) = self.leader_of(group) else {
            return;
        };
        let now_ms = self.now_ms;
        match (fault.kind, fault.node) {
            (Kind::SlowDisk, Some(node)) => {
                let at_ms = now_ms + self.chance.between(30, 900);
                self.sequels.push((at_ms, Sequel::PowerLoss { node }));
            }
            (Kind::Snapshot, _) => {
                for node in self.up().repeat(3) {
                    let at_ms = now_ms + self.chance.between(1, 6000);
                    self.sequels.push((at_ms, Sequel::Save { node }));
                }
            }
            (Kind::PairCut, None) => {
                let voters = self.observer.members(group).voters.iter().flatten();
                let voters = voters.map(|id| host_of(group, *id));
                let mut others: Vec<u64> = voters.filter(|id| *id != leader).collect();
                self.chance.shuffle(&mut others);
                if let [one, node, ..] = others.as_slice() {
                    fault.links = faults::cut_between(leader, *one);
                    fault.until_ms = now_ms + self.chance.between(3000, 4500);
                    let at_ms = now_ms + self.chance.between(900, 2500);
                    let (node, cut_from) = (*node, leader);
                    self.sequels
                        .push((at_ms, Sequel::Turncoat { node, cut_from }));
                }
            }
            (Kind::Partition, None) => {
                // Isolate the leader for about the length of openraft's lease, with idle clients.
                let others = self.nodes().into_iter().filter(|id| *id != leader);
                fault.links = others
                    .flat_map(|other| faults::cut_between(leader, other))
                    .collect();
                let lasts_ms = self.chance.between(560, 680);
                fault.until_ms = now_ms + lasts_ms;
                for client in &mut self.clients {
                    client.rest_until(now_ms + lasts_ms + self.chance.below(60) - 20);
                }
            }
            _ => {}
        }
    }

    pub(super) fn begin_at_node(&mut self, fault: &mut Active, lasts_ms: u64) -> bool {
        let Some(node) = self.victim() else {
            return false;
        };
        fault.node = Some(node);
        match fault.kind {
            Kind::Reset => {
                for other in self.nodes().into_iter().chain([CLIENTS]) {
                    if self.chance.percent(60) {
                        self.network.reset(node, other);
                    }
                }
                fault.until_ms = self.now_ms + 1;
            }
            Kind::Silence => {
                for other in self.nodes().into_iter().filter(|other| *other != node) {
                    match self.chance.below(3) {
                        0 => self.mute(other, node),
                        1 => self.mute(node, other),
                        _ => {}
                    }
                }
            }
            Kind::Shutdown => {
                self.machine(node).shut_down();
                fault.until_ms = self.now_ms + 1;
            }
            Kind::Kill => self.stop(node, Parting::Process),
            Kind::PowerLoss => self.stop(node, Parting::Machine),
            Kind::LostDisk => return self.lose_disk(node, fault),
            Kind::Pause | Kind::SlowDisk | Kind::DiskError | Kind::Snapshot => {
                let slow_ms = self.chance.between(20, 2500);
                let now_ms = self.now_ms;
                let Some(machine) = self.machines.get_mut(&node) else {
                    return false;
                };
                match fault.kind {
                    Kind::Pause => machine.paused_until_ms = now_ms + lasts_ms,
                    Kind::SlowDisk => machine.sync_ms = (slow_ms / 2, slow_ms),
                    Kind::DiskError => {
                        machine.fail_sync();
                        fault.until_ms = now_ms + 1;
                    }
                    _ => {
                        self.request_save(node);
                        fault.until_ms = now_ms + 500;
                    }
                }
            }
            _ => return false,
        }
        true
    }

    /// Wipes a disk, but only if all members still have theirs: no cluster survives losing two of
    /// three. Learners count too, because one may be about to become a voter.
    pub(super) fn lose_disk(&mut self, node: u64, fault: &mut Active) -> bool {
        let group = group_of(node);
        let members = self.observer.members(group);
        let voters: Vec<u64> = members.voters.iter().flatten().copied().collect();
        let is_sound = |id: &u64| {
            let (machine, known) = (
                self.machines.get(&host_of(group, *id)),
                members.nodes.get(id),
            );
            matches!((machine, known), (Some(machine), Some(known)) if machine.dir_id() == known.dir_id)
        };
        if members.voters.len() != 1 || voters.len() < 3 || !members.nodes.keys().all(is_sound) {
            return false;
        }
        self.stop(node, Parting::Machine);
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.wipe();
        }
        fault.until_ms = self.now_ms + self.chance.between(1, 3000);
        true
    }

    pub(super) fn stop(&mut self, node: u64, parting: Parting) {
        self.note_end_of_leases(node);
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.crash(parting);
            machine.paused_until_ms = 0;
            machine.sync_ms = (0, 4);
        }
        self.disconnect_clients(node);
    }

    pub(super) fn restart(&mut self, node: u64) {
        self.observer.oracle.restarted(node);
        self.observer.rested.remove(&node);
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.start(self.now_ms, &mut self.observer);
        }
    }

    pub(super) fn request_save(&self, node: u64) {
        if let Some(core) = self.machines.get(&node).and_then(Machine::core) {
            core.request_save();
        }
    }
}
