//! Checks the changes of members that no operator has asked for, by the rules of "Self-repair" in
//! `docs/internals/invariants.md`.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::repairs::Stage;
use holdfast_raft::Membership;

use super::World;
use crate::hosts::{Group, TWIN, group_of, host_of};
use crate::machine::{DirId, Machine};
use crate::oracle::Database;
use crate::plan::Change;
use crate::rules::Rule;

/// After this time without a fault, no leader can take a running member for lost.
const UNDISTURBED_MS: u64 = 2000;

type Member = (Group, u64);

#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// The ids that an operator has removed or replaced, or has tried to.
    managed: BTreeSet<Member>,
    /// The founders, and those that an operator has tried to add, unless they were then removed on purpose.
    welcome: BTreeSet<Member>,
    /// The voters that a repair has removed, and not promoted yet. Each has the number of its set-aside folders.
    under_way: BTreeMap<Member, Option<(DirId, usize)>>,
    /// When an operator has last tried to add each.
    invited_ms: BTreeMap<Member, u64>,
}

impl Repairs {
    pub(super) fn note_founder(&mut self, machine: &Machine) {
        self.welcome.insert(member(machine));
    }

    pub(super) fn is_under_way(&self, machine: &Machine) -> bool {
        self.under_way.contains_key(&member(machine))
    }

    pub(super) fn note_order(&mut self, change: Change, machine: &Machine, now_ms: u64) {
        if matches!(change, Change::Add | Change::Replace) {
            self.welcome.insert(member(machine));
            self.invited_ms.insert(member(machine), now_ms);
        }
        if matches!(change, Change::Add | Change::Remove | Change::Replace) {
            self.under_way.remove(&member(machine));
        }
        if matches!(change, Change::Remove | Change::Replace) {
            self.managed.insert(member(machine));
        }
    }

    /// Notes that RAFT REMOVE has succeeded. An addition after `quiet_ms` may still follow it.
    pub(super) fn note_removal(&mut self, machine: &Machine, quiet_ms: u64) {
        if self
            .invited_ms
            .get(&member(machine))
            .is_none_or(|ms| *ms < quiet_ms)
        {
            self.welcome.remove(&member(machine));
        }
    }
}

impl World<'_> {
    /// Checks a newly committed membership against the one before it.
    pub(super) fn check_members(&mut self, database: Database, now: &Membership) {
        let log = self.oracle.log(database);
        let (group, before) = (log.group, &log.members);
        // A forced start drops members, and invites them back.
        if log.is_fork {
            return self.repairs.under_way.clear();
        }
        let mut wrong = Vec::new();
        for (&id, node) in &before.nodes {
            let (key, votes) = ((group, id), now.voters.iter().any(|it| it.contains(&id)));
            if votes {
                self.repairs.under_way.remove(&key);
            }

            if !log.is_voter(id) || votes || self.repairs.managed.contains(&key) {
                continue;
            }
            self.repairs.under_way.insert(key, None);
            let answers = |it: &Machine| {
                it.is_up()
                    && it.dir_id() == Some(node.dir_id)
                    && !self.hosts[&it.id].directory.is_harmed()
            };
            if self.now_ms > self.promises.disturbed_ms + UNDISTURBED_MS
                && self.machines_of(group).any(answers)
            {
                wrong.push(format!("node {id} answers, and is displaced"));
            }
        }
        let is_stranger = |id: &&u64| {
            !before.nodes.contains_key(id) && !self.repairs.welcome.contains(&(group, **id))
        };
        wrong.extend(
            now.nodes
                .keys()
                .filter(is_stranger)
                .map(|id| format!("node {id} has become a member by itself")),
        );
        if self
            .repairs
            .under_way
            .keys()
            .filter(|it| it.0 == group)
            .count()
            > 1
        {
            wrong.push(format!(
                "only {:?} vote: two repairs run at once",
                now.voters
            ));
        }
        self.oracle.judge(Rule::Repair.forbid(wrong));
    }

    /// Checks that a node has not set aside a member's directory by itself.
    pub(super) fn check_set_aside(&mut self, host: u64, former: Option<DirId>) {
        let names_it = |it: &Membership| it.nodes.values().any(|node| Some(node.dir_id) == former);
        // Raft may have committed the removal before any command thread has seen that.
        if self
            .oracle
            .log_of(group_of(host))
            .is_some_and(|it| names_it(&it.members))
            && self
                .sound_members(group_of(host))
                .filter_map(Machine::raft)
                .all(|it| names_it(&it.membership()))
        {
            self.oracle.violated(
                Rule::Repair,
                format!("n{host} sets its files aside while it is a member"),
            );
        }
    }

    /// Checks that no node deletes its old files before its promotion.
    pub(super) fn check_deletions(&mut self) {
        for (&(group, id), seen) in &mut self.repairs.under_way {
            let machine = &self.machines[&host_of(group, id)];
            let now = machine
                .dir_id()
                .filter(|_| machine.is_up())
                .map(|it| (it, machine.disk.set_aside_count()));
            if std::mem::replace(seen, now)
                .zip(now)
                .is_some_and(|(then, now)| then.0 == now.0 && then.1 > now.1)
            {
                self.oracle.violated(
                    Rule::Repair,
                    format!("node {id} deletes its old files before its promotion"),
                );
            }
        }
    }

    /// A node of the group that self-repair must still bring back. The manual leaves the other cases to an operator.
    pub(super) fn unrepaired(&self, group: Group) -> Option<u64> {
        let leader = &self.machines[&self.leader_of(group)?];
        let cluster_of = |it: &Machine| it.identity().and_then(|it| it.cluster_id);
        let can_ask = |it: &Machine| {
            it.was_given("holdfast-self-repair")
                && !it.is_off()
                && it.id != host_of(group, TWIN)
                && [None, cluster_of(leader)].contains(&cluster_of(it))
        };
        let used = Vec::from_iter(
            self.machines_of(group)
                .filter(|it| self.hosts[&it.id].is_in_use()),
        );
        if !used.iter().copied().all(can_ask)
            || !leader.core()?.repairs_at(Stage::Halted).is_empty()
        {
            return None;
        }
        let is_lost = |it: &Machine| self.has_members_id(it) && !(it.is_up() && self.is_member(it));
        used.into_iter()
            .find(|it| is_lost(it) || self.repairs.is_under_way(it))
            .map(|it| it.id)
    }
}

const fn member(machine: &Machine) -> Member {
    (group_of(machine.id), machine.node_id)
}
