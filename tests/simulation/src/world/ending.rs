//! The end of a run. All faults stop, and no operator mends anything. Where a majority has its data, the
//! deployment must recover and answer all that is open. Then the workloads are audited.

use holdfast_raft::{Membership, Raft};

use super::operator::REPEAT_MS;
use super::{Traffic, World};
use crate::hosts::{Group, group_of};
use crate::machine::Machine;
use crate::plan::{Action, NodeAction};
use crate::rules::Rule;
use crate::workloads::Kind;

/// The limit for each part of the recovery.
const RECOVERY_MS: u64 = 40_000;
/// A group that lacks a majority for this long will not get one.
const HOPELESS_MS: u64 = 1500;
/// A node on an old copy of its directory exits at its first contact, and counts only if it outlasts this.
const PROBATION_MS: u64 = 300;
/// The time between two looks at all nodes.
const LOOK_MS: u64 = 20;

impl World<'_> {
    pub(super) fn end(&mut self) {
        self.note(format_args!("the faults end"));
        (self.traffic, self.quiet_until_ms) = (Traffic::None, 0);
        self.operator.consoles.clear();
        self.heal();
        let has_recovered = self.recover(Self::obstacle)
            && self.recover(Self::unreplaced_volume)
            && self.recover(Self::memory_limit)
            && self.recover(Self::wrong_time)
            && self.recover(Self::unsettled_slots);
        self.await_debts();
        if has_recovered {
            self.traffic = Traffic::Finishing(Some(String::new()));
            self.recover(|world| match &world.traffic {
                Traffic::Finishing(Some(open)) => Some(open.clone()),
                _ => world.obstacle().or_else(|| world.uninspected()),
            });
        }
        self.audit();
    }

    /// Waits until nothing is left. Returns false if that cannot be asked for, or does not happen.
    pub(super) fn recover(&mut self, left: impl Fn(&mut Self) -> Option<String>) -> bool {
        let (until_ms, mut hopeful_ms) = (self.now_ms + RECOVERY_MS, self.now_ms);
        while self.is_well() && !self.oracle.waived.contains(&Rule::Liveness) {
            let Some(what) = left(self) else {
                return true;
            };
            if self.groups().all(|it| self.has_majority(it)) {
                hopeful_ms = self.now_ms;
            }
            if hopeful_ms >= until_ms {
                // A split log explains the standstill, and the plan may admit that.
                self.oracle
                    .judge(Rule::Log.forbid(self.overwritten_entry()));
                self.admit_split();
                self.oracle
                    .violated(Rule::Liveness, format!("{what}; {}", self.describe_nodes()));
            } else if self.now_ms > hopeful_ms + HOPELESS_MS {
                self.note_lost_majority();
            }
            self.pass(LOOK_MS);
        }
        false
    }

    /// Whether a majority of the voters runs on their directories, by each membership that a member has.
    fn has_majority(&self, group: Group) -> bool {
        let stays_up = |machine: &Machine| {
            let host = &self.hosts[&machine.id];
            let is_proven = self.now_ms >= host.started_ms + PROBATION_MS;
            machine.is_up() && (!host.directory.is_harmed() || is_proven)
        };
        let has_majority = |members: Membership| {
            let runs = |id: &&u64| {
                self.machines_of(group).any(|it| {
                    stays_up(it) && it.dir_id() == members.nodes.get(id).map(|it| it.dir_id)
                })
            };
            members
                .voters
                .iter()
                .all(|it| 2 * it.iter().filter(runs).count() > it.len())
        };
        let committed = self.oracle.log_of(group).map(|it| it.members.clone());
        self.sound_members(group)
            .filter_map(Machine::raft)
            .map(Raft::membership)
            .chain(committed)
            .all(has_majority)
    }

    fn obstacle(&mut self) -> Option<String> {
        let of_group = |group| {
            if !self
                .leader_of(group)
                .is_some_and(|it| self.machines[&it].may_serve())
            {
                return Some("nobody leads".to_owned());
            }
            if let Some(late) = self
                .sound_members(group)
                .find(|it| !it.is_ready() || !self.is_current(it))
            {
                return Some(format!(
                    "a member is behind: {}; it is n{}",
                    self.words_of(late),
                    late.id
                ));
            }
            self.unrepaired(group)
                .map(|host| format!("a node is not repaired; it is n{host}"))
        };
        let orders = self
            .operator
            .is_busy()
            .then(|| "an order is open".to_owned());
        self.groups().find_map(of_group).or(orders)
    }

    fn uninspected(&mut self) -> Option<String> {
        let members = Vec::from_iter(
            self.groups()
                .flat_map(|it| self.sound_members(it))
                .map(|it| it.id),
        );
        members
            .into_iter()
            .find(|it| self.inspect(*it).is_none())
            .map(|it| format!("a member keeps uncommitted data; it is n{it}"))
    }

    /// Lifts `maxmemory`, which may be a setting of one node.
    fn memory_limit(&mut self) -> Option<String> {
        self.plan
            .steps
            .iter()
            .find(|it| matches!(it.action, Action::At(_, NodeAction::LimitMemory(..))))?;
        let members = Vec::from_iter(
            self.groups()
                .flat_map(|it| self.sound_members(it))
                .map(|it| it.id),
        );
        let mut replies = members
            .into_iter()
            .map(|it| self.ask(it, &["CONFIG SET maxmemory 0 maxmemory-policy noeviction"]));
        replies
            .find(|it| !it.code().is_empty())
            .map(|it| format!("CONFIG SET fails: {it}"))
    }

    /// A voter with a wrong clock must lead with the time of the majority.
    fn wrong_time(&mut self) -> Option<String> {
        let voters = || self.sound_members(0).filter(|it| self.has_voters_id(it));
        let host = voters().find(|it| it.is_clock_far_off())?.id;
        let right_count = voters()
            .filter(|it| !self.promises.wrong_clocks.contains(&it.id))
            .count();
        let is_judged = 2 * right_count > self.oracle.log_of(0)?.members.voters.first()?.len()
            && !self.is_sharded();
        let is_wrong = is_judged && !(self.make_leader(host) && self.has_time(host, 0));
        is_wrong.then(|| {
            format!(
                "a wrong clock is not outvoted; {:?}",
                self.cursor.last_reply
            )
        })
    }

    /// All plans of the shards must end, and every member must know the owner of every slot.
    pub(super) fn unsettled_slots(&mut self) -> Option<String> {
        let ownership = &self.oracle.ownership;
        let owners = Vec::from_iter(
            ownership
                .boundaries()
                .into_iter()
                .filter_map(|it| ownership.owner_of(it)),
        );
        if ownership.is_moving() {
            return Some("a move is open".to_owned());
        }
        let leader = self.leader_of(*owners.first()?)?;
        if self.may_stall_moves() {
            self.ask(leader, &["SHARD CANCEL"]);
        }
        let status = self.ask(leader, &["SHARD STATUS"]);
        let state = status.field("state").unwrap_or(&status).to_string();
        if state != "stable" {
            self.pass(REPEAT_MS);
            return Some(format!("the shards are {state}; {status}"));
        }
        let is_current = |it: &Machine| {
            it.core()?.inspect(|it| {
                it.slots
                    .as_ref()
                    .is_some_and(|map| self.oracle.ownership.is_current(map))
            })
        };
        let mut members = self.groups().flat_map(|it| self.sound_members(it));
        let outdated =
            members.find(|it| owners.contains(&group_of(it.id)) && is_current(it) != Some(true));
        outdated.map(|it| format!("a slot map is outdated; it is that of n{}", it.id))
    }

    /// Whether the shards may differ in their users, levels or clocks, for which a plan of moves waits.
    fn may_stall_moves(&self) -> bool {
        let changes_users = |action: &Action| match action {
            Action::At(_, NodeAction::Tell(commands)) => {
                commands.iter().any(|it| it.starts_with("ACL"))
            }
            Action::At(_, NodeAction::Configure(name, _)) => name == "user",
            _ => false,
        };
        self.plan.steps.iter().any(|it| changes_users(&it.action))
            || self.plan.workloads.contains_key(&Kind::Logins)
            || self.plan.level < holdfast_raft::FORMAT_LEVEL_MAX
            || !self.promises.wrong_clocks.is_empty()
    }
}
