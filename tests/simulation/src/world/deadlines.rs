//! The rule `deadline`: the manual's promises of "no later than", at every node and in every run.
//!
//! Each promise is a row of [`DEADLINES`]. Its time runs while its premise holds, and begins again with each
//! step and each end of a fault. No run ends while a node owes anything, so a hang always meets its limit.

use std::collections::BTreeMap;

use super::World;
use crate::hosts::{group_of, is_copy};
use crate::machine::Machine;
use crate::plan::{Action, LEADER_WAIT, LinkAction};
use crate::rules::Rule;

const PRIORITY: &str = "replica-priority";
/// The time between two looks at all nodes.
const LOOK_MS: u64 = 50;
/// A time of a node's own takes this share of it in the world, on the slowest clock.
const SLOWEST_PERCENT: u64 = 120;
/// The log's time may be slewed too.
const SLOWEST_LOG_PERCENT: u64 = 135;
/// The nodes need this long to give up a connection that has fallen silent.
pub(super) const SILENCE_MS: u64 = 6000;
/// Nobody waits for what is due later than this.
const HORIZON_MS: u64 = 5000;

struct Deadline {
    name: &'static str,
    premise: fn(&World<'_>, &Machine) -> bool,
    debt: fn(&World<'_>, &Machine) -> Option<Debt>,
    /// The limit is this many times `holdfast-leader-wait-ms`, and this much more.
    limit: (u64, u64),
}

const DEADLINES: [Deadline; 11] = [
    // A leader finds its stall after three seconds, or four with a longer election timeout. Its clients then wait for the next one.
    Deadline {
        name: "any-reply",
        premise: |world, it| world.can_answer(it),
        debt: reply,
        limit: (1, 5500),
    },
    Deadline {
        name: "cut-off-reply",
        // A leader that stops first tries to hand over.
        premise: |world, it| world.can_answer(it) && world.is_cut_off(it) && !it.is_stopping(),
        debt: reply,
        limit: (1, 1500),
    },
    Deadline {
        name: "step-down",
        premise: |world, it| world.is_cut_off(it),
        debt: |world, it| world.owes(it.may_serve(), "it keeps its lease"),
        limit: (0, 1000),
    },
    Deadline {
        name: "not-ready",
        premise: |world, it| world.is_cut_off(it),
        debt: |world, it| world.owes(it.is_ready(), "it stays ready"),
        limit: (1, 1000),
    },
    Deadline {
        name: "ready-again",
        premise: |world, it| world.is_calm(it),
        debt: |world, it| world.owes(!it.is_ready(), "it is not ready"),
        limit: (0, 10_000),
    },
    Deadline {
        name: "catch-up",
        premise: |world, it| world.is_calm(it) && it.is_ready(),
        debt: |world, it| {
            let what = format!("it stays at entry {:?}", it.applied_index());
            world.owes(!world.is_current(it), &what)
        },
        limit: (0, 5000),
    },
    Deadline {
        name: "key-expiry",
        premise: |world, it| world.may_work_unasked(it),
        debt: expiry,
        limit: (0, 1200),
    },
    Deadline {
        name: "hold-expiry",
        // The ledger may be on any shard.
        premise: |world, it| {
            let mut leaders = world.machines.values().filter(|it| it.leads());
            it.leads() && leaders.all(|it| world.may_work_unasked(it))
        },
        debt: |world, _| {
            let (what, in_ms) = world.deadlines.awaited.clone()?;
            Debt::in_log_time(what, world.now_ms, in_ms)
        },
        limit: (0, 1200),
    },
    Deadline {
        name: "volume-write",
        premise: |world, it| world.is_calm(it) && !world.may_lack_space(),
        debt: |world, it| {
            let first = |it: &holdfast_engine::Keyspace| Some(it.volumes.to_write().next()?.volume);
            let volume = it.core()?.inspect(first)??;
            world.owes(true, &format!("it does not write {volume:?}"))
        },
        limit: (0, 3000),
    },
    Deadline {
        name: "slot-move",
        premise: |world, it| world.is_calm(it) && it.leads() && world.damaged_volumes.is_empty(),
        debt: |world, _| {
            let ownership = &world.oracle.ownership;
            let what = format!("move {} stays open", ownership.takes_count + 1);
            world.owes(ownership.is_moving(), &what)
        },
        limit: (0, 15_000),
    },
    // It tries every 30 s.
    Deadline {
        name: "priority-zero",
        premise: |world, it| world.is_calm(it) && has_preferred_peer(world, it),
        debt: |world, it| world.owes(it.leads(), "it goes on leading"),
        limit: (0, 36_000),
    },
];

/// What a node has yet to do.
#[derive(Debug)]
struct Debt {
    /// Another text is another debt.
    what: String,
    due_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// By the name of a promise whose premise holds, and the host: since when it does, and what is owed.
    timers: BTreeMap<(&'static str, u64), (u64, Option<Debt>)>,
    /// For each promise, the most of its time that a node has used.
    longest_ms: BTreeMap<&'static str, u64>,
    /// No time runs before this.
    begins_ms: u64,
    next_look_ms: u64,
    awaited: Option<(String, u64)>,
}

impl Debt {
    fn in_log_time(what: String, now_ms: u64, in_ms: u64) -> Option<Self> {
        let due_ms = now_ms + in_ms.min(HORIZON_MS) * SLOWEST_LOG_PERCENT / 100;
        (in_ms < HORIZON_MS).then_some(Self { what, due_ms })
    }
}

impl Deadlines {
    /// Called for each step that is not harmless.
    pub(super) fn note_step(&mut self, action: &Action, now_ms: u64) {
        if let Action::Between(.., LinkAction::Mute(_) | LinkAction::HalfReset) = action {
            self.begins_ms = now_ms + SILENCE_MS;
        }
        // A client's command holds up no other.
        if !matches!(
            action,
            Action::Send(..) | Action::Ask(..) | Action::Close(_)
        ) {
            self.note_change();
        }
    }

    pub(super) fn note_change(&mut self) {
        self.timers.clear();
    }

    pub(super) fn longest_waits(&self) -> impl Iterator<Item = (String, u64)> {
        let longest = |name| self.longest_ms.get(name).copied().unwrap_or(0);
        (DEADLINES.iter()).map(move |it| (format!("longest-{}-ms", it.name), longest(it.name)))
    }
}

impl World<'_> {
    /// Called in every tick.
    pub(super) fn check_deadlines(&mut self) {
        if self.now_ms < self.deadlines.next_look_ms {
            return;
        }
        self.deadlines.next_look_ms = self.now_ms + LOOK_MS;
        self.deadlines.awaited = self.workloads.all().find_map(|it| it.awaited());
        let mut before = std::mem::take(&mut self.deadlines.timers);
        let running = self.machines.values().filter(|it| it.is_up());
        for host in Vec::from_iter(running.map(|it| it.id).filter(|it| !is_copy(*it))) {
            for deadline in &DEADLINES {
                self.check_deadline(deadline, host, before.remove(&(deadline.name, host)));
            }
        }
    }

    fn check_deadline(
        &mut self,
        deadline: &Deadline,
        host: u64,
        timer: Option<(u64, Option<Debt>)>,
    ) {
        let machine = &self.machines[&host];
        if !(deadline.premise)(self, machine) {
            return;
        }
        let (since_ms, old) = timer.unwrap_or((self.now_ms, None));
        let mut debt = (deadline.debt)(self, machine);
        if let Some(Debt { what, due_ms }) = &mut debt {
            let old = old.filter(|it| it.what == *what);
            *due_ms = old.map_or(*due_ms, |it| it.due_ms.min(*due_ms));
            let from_ms = since_ms.max(*due_ms).max(self.deadlines.begins_ms);
            let (waits_count, more_ms) = deadline.limit;
            let limit_ms = waits_count * self.greatest_value(LEADER_WAIT) + more_ms;
            if self.now_ms > from_ms + limit_ms * SLOWEST_PERCENT / 100 {
                let (name, nodes) = (deadline.name, self.describe_nodes());
                let text = format!("{name}; at n{host}, {what} since {from_ms}; {nodes}");
                self.oracle.violated(Rule::Deadline, text);
            }
            let longest_ms = self.deadlines.longest_ms.entry(deadline.name).or_default();
            *longest_ms = self.now_ms.saturating_sub(from_ms).max(*longest_ms);
        }
        (self.deadlines.timers).insert((deadline.name, host), (since_ms, debt));
    }

    /// Waits until each debt of this moment is paid or void.
    pub(super) fn await_debts(&mut self) {
        self.pass(LOOK_MS);
        let debts = |world: &Self| {
            let timers = world.deadlines.timers.iter();
            Vec::from_iter(timers.filter_map(|(key, it)| Some((*key, it.1.as_ref()?.what.clone()))))
        };
        let mut open = debts(self);
        while self.is_well() && !open.is_empty() && !self.oracle.waived.contains(&Rule::Deadline) {
            self.pass(LOOK_MS);
            let left = debts(self);
            open.retain(|it| left.contains(it));
        }
    }

    fn owes(&self, is_owed: bool, what: &str) -> Option<Debt> {
        is_owed.then(|| Debt {
            what: what.to_owned(),
            due_ms: self.now_ms,
        })
    }
}

fn reply(world: &World<'_>, machine: &Machine) -> Option<Debt> {
    let command = world.network.unanswered_at(machine.id)?;
    (command.blocks_ms < HORIZON_MS).then(|| Debt {
        what: format!("the {} of {} has no reply", command.name, command.since_ms),
        due_ms: command.since_ms + command.blocks_ms * SLOWEST_PERCENT / 100,
    })
}

fn expiry(world: &World<'_>, machine: &Machine) -> Option<Debt> {
    let (key, at_ms, log_ms) = world.oracle.next_expiry(group_of(machine.id))?;
    let what = format!("{} outlasts its time {at_ms}", key.escape_ascii());
    let in_ms = u64::try_from(at_ms.saturating_sub(log_ms)).unwrap_or(0);
    Debt::in_log_time(what, world.now_ms, in_ms)
}

/// Whether a node has priority 0, and a voter that is ready has another.
fn has_preferred_peer(world: &World<'_>, machine: &Machine) -> bool {
    let is_reluctant = |it: &Machine| it.given_value(PRIORITY) == Some("0");
    let mut members = world.sound_members(group_of(machine.id));
    is_reluctant(machine)
        && members.any(|it| world.has_voters_id(it) && it.is_ready() && !is_reluctant(it))
}
