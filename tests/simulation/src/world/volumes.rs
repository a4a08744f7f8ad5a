//! The files of the ledgers' volumes. A node lacks one only if the plan has damaged that volume somewhere, and
//! replaces it if another member can help.

use holdfast::server::simulation::Node;
use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder;

use super::World;
use crate::hosts::group_of;
use crate::machine::Machine;
use crate::rules::Rule;

impl World<'_> {
    pub(super) fn check_volumes(&mut self, host: u64) {
        let lost = lost_volumes(&self.machines[&host]).into_iter();
        let unexplained = lost.filter(|it| !self.damaged_volumes.contains(it));
        let texts = unexplained.map(|it| format!("n{host} has no intact file of the volume {it}"));
        self.oracle.judge(Rule::Durability.forbid(texts));
    }

    /// Without the daily check, a node knows only of the damage that a read has met.
    pub(super) fn unreplaced_volume(&mut self) -> Option<String> {
        let members = Vec::from_iter(self.groups().flat_map(|it| self.sound_members(it)));
        let lost = members
            .iter()
            .flat_map(|it| lost_volumes(it).into_iter().map(|name| (*it, name)));
        let (mut is_final, mut open) = (false, None);
        for (machine, name) in lost.filter(|it| self.damaged_volumes.contains(&it.1)) {
            let mut peers = self.sound_members(group_of(machine.id));
            let is_known = !folder_of(machine).path_of(name).exists()
                || machine
                    .core()
                    .is_some_and(|it| it.damaged_volumes().contains(&name));
            if !peers.any(|it| folder_of(it).read(name).is_ok()) {
                is_final = true;
            } else if is_known {
                open = Some(format!(
                    "a volume is not replaced; it is {name} at n{}",
                    machine.id
                ));
            }
        }
        if is_final {
            self.note_lost_volume();
        }
        open
    }
}

/// Whether a node has volumes, and an intact file of each that has left its memory.
pub(super) fn has_intact_volumes(machine: &Machine) -> bool {
    machine
        .core()
        .is_some_and(|it| !it.owed_volumes().is_empty())
        && lost_volumes(machine).is_empty()
}

fn lost_volumes(machine: &Machine) -> Vec<VolumeName> {
    let mut names = machine.core().map(Node::owed_volumes).unwrap_or_default();
    names.retain(|it| folder_of(machine).read(*it).is_err());
    names
}

fn folder_of(machine: &Machine) -> Folder {
    Folder::of_directory(&machine.disk.path())
}
