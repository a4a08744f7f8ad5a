//! Changes the members of the groups, and completes the changes that have begun.

use super::*;

impl World {
    /// Replaces lost disks, promotes learners and wipes removed nodes.
    pub(super) fn complete_members(&mut self) {
        for group in self.groups() {
            if let Some((change, outcome)) = self.operators[group].outcome(self.now_ms) {
                self.note(format_args!("{change:?}: {outcome}"));
            }
        }
        if self.now_ms < self.next_member_ms {
            return;
        }
        self.next_member_ms = self.now_ms + self.chance.between(300, 1500);
        for group in self.groups() {
            self.renew_the_removed(group);
            self.change_members(group, Wish::Complete);
        }
    }

    pub(super) fn change_some_members(&mut self, wish: Wish) -> bool {
        let group = self.some_group();
        self.change_members(group, wish)
    }

    fn change_members(&mut self, group: Group, wish: Wish) -> bool {
        if self.operators[group].is_busy() {
            return false;
        }
        let dirs = self
            .machines_of(group)
            .filter(|machine| machine.is_up())
            .map(|machine| (member_of(machine.id), machine.dir_id()))
            .collect();
        let Some(leader) = self.leader_of(group).map(|id| &self.machines[&id]) else {
            return false;
        };
        let given =
            self.operators[group].command(self.now_ms, leader, &dirs, wish, &mut self.chance);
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

    /// Restarts removed nodes with an empty disk, so that they can join again.
    fn renew_the_removed(&mut self, group: Group) {
        if self.observer.members(group).voters.len() != 1 {
            return;
        }
        let members = self.observer.member_hosts(group);
        let is_out = |machine: &&Machine| {
            machine.is_up() && machine.has_cluster() && !members.contains(&machine.id)
        };
        let out = self.machines_of(group).filter(is_out);
        for node in out.map(|machine| machine.id).collect::<Vec<u64>>() {
            self.note(format_args!("n{node} has left, and gets an empty disk"));
            self.stop(node, Parting::Process);
            // List the current members, as an operator would. Removed founders must not be listed.
            let mut list = members.clone();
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
}
