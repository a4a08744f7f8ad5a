//! The faults that last for a while. They may overlap, so the state of each link and machine is computed
//! from all of them whenever one begins or ends.

use std::collections::BTreeMap;

use super::World;
use crate::machine::Trouble;
use crate::network::{DialFaults, Direction, Handshake, Link};

/// How long a running node may take to exit after a write that has failed.
const EXIT_MS: u64 = 100;

#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    pub(super) host: u64,
    pub(super) effect: Effect,
    pub(super) until_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Of the link to this host.
    Link(u64, Link),
    /// Of the connections that were open to this host.
    Slow(u64, Direction),
    NoDial,
    NoNames,
    Handshake(Handshake),
    Down,
    Pause,
    Lag,
    Starved(u64),
    SlowDisk(u64),
    StalledDisk,
    FullDisk,
    /// The machine from which this host's node has moved is running.
    OldMachine,
}

impl World<'_> {
    /// Without a duration, the fault lasts until `heal`.
    pub(super) fn add_fault(&mut self, host: u64, effect: Effect, lasts_ms: Option<u64>) {
        let until_ms = lasts_ms.map_or(u64::MAX, |ms| self.now_ms + ms);
        self.faults.push(Fault {
            host,
            effect,
            until_ms,
        });
        self.apply_faults();
    }

    /// `ends` gets each fault and the time.
    pub(super) fn end_faults(&mut self, ends: impl Fn(&Fault, u64) -> bool) {
        let ended = Vec::from_iter(self.faults.extract_if(.., |it| ends(it, self.now_ms)));
        for fault in &ended {
            match fault.effect {
                Effect::Slow(to, direction) => self.network.delay(fault.host, to, direction, 0),
                Effect::OldMachine => self.retire_old_machine(fault.host),
                _ => {}
            }
        }
        if let Some(Fault { host, effect, .. }) = ended.first() {
            self.note(format_args!(
                "{} faults end, such as {effect:?} at n{host}",
                ended.len()
            ));
            self.apply_faults();
        }
    }

    pub(super) fn heal(&mut self) {
        self.end_faults(|_, _| true);
        self.machines.values().for_each(|it| it.disk.cancel_tear());
    }

    fn apply_faults(&mut self) {
        self.progress.note_change(self.now_ms);
        self.deadlines.note_change();
        let mut links = BTreeMap::new();
        for machine in self.machines.values_mut() {
            let (mut trouble, mut dial) = (Trouble::default(), DialFaults::default());
            for fault in self.faults.iter().filter(|it| it.host == machine.id) {
                match fault.effect {
                    Effect::Link(to, link) => {
                        _ = links
                            .entry((machine.id, to))
                            .and_modify(|it| *it = link.and(*it))
                            .or_insert(link);
                    }
                    Effect::Slow(..) | Effect::OldMachine => {}
                    Effect::NoDial => dial.cannot_dial = true,
                    Effect::NoNames => dial.lacks_name_server = true,
                    Effect::Handshake(it) => dial.handshake = it.max(dial.handshake),
                    Effect::Starved(ms) => trouble.starved_ms = ms.max(trouble.starved_ms),
                    Effect::StalledDisk => trouble.is_disk_stalled = true,
                    Effect::Down => trouble.is_kept_down = true,
                    Effect::Pause => trouble.is_paused = true,
                    Effect::Lag => trouble.is_lagging = true,
                    Effect::SlowDisk(ms) => trouble.slow_sync_ms = Some(ms),
                    Effect::FullDisk => trouble.is_disk_full = true,
                }
            }
            if let Some(host) = self.hosts.get_mut(&machine.id) {
                let until_ms = &mut host.lacks_space_until_ms;
                // A node that is held up learns of a failed write only afterwards.
                let is_held_up = trouble.is_paused || trouble.is_lagging || trouble.starved_ms > 0;
                *until_ms = match trouble.is_disk_full || is_held_up && *until_ms > self.now_ms {
                    true => u64::MAX,
                    false => (*until_ms).min(self.now_ms + EXIT_MS),
                };
            }
            self.network.set_dial_faults(machine.id, dial);
            machine.trouble = trouble;
            machine.disk.set_full(trouble.is_disk_full);
        }
        self.network.set_links(links);
    }
}
