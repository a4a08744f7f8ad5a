//! Evaluates the conditions of a plan.

use holdfast::platform::rare;
use holdfast::server::simulation::Node;
use holdfast_raft::NodeState as RaftState;

use super::World;
use crate::clients::Reply;
use crate::hosts::group_of;
use crate::machine::{EPOCH_MS, Machine};
use crate::oracle::Log;
use crate::oracle::options::FAR;
use crate::plan::{Condition, NodeState, Nodes};

/// The TTL of the key with which `time` probes a node.
const TTL_MS: i64 = 60_000;

impl World<'_> {
    /// Only the conditions `reply` and `time` take time.
    pub(super) fn holds(&mut self, condition: &Condition) -> bool {
        match condition {
            Condition::Not(inner) => !self.holds(inner),
            Condition::Any(all) => all.iter().any(|it| self.holds(it)),
            Condition::Nodes(state, nodes) => self.all(nodes, |it| self.is_in(*state, it)),
            Condition::Together => self.all_members(|it| self.is_current(it)),
            Condition::Whole => {
                let is_repairing = self
                    .machines
                    .values()
                    .any(|it| self.repairs.is_under_way(it));
                !is_repairing
                    && !self.operator.is_busy()
                    && self.all_members(|it| self.has_voters_id(it))
            }
            Condition::Rare(name) => rare::counts()
                .iter()
                .any(|it| it.0 == name && !self.cursor.earlier_counts.contains(it)),
            Condition::Stage(nodes, name) => self.all(nodes, |it| {
                it.core().and_then(Node::move_stage) == Some(name)
            }),
            Condition::Says(nodes, text) => self.all(nodes, |it| self.words_of(it).contains(text)),
            Condition::Reached(name, count) => self.report().counts.get(name) >= Some(count),
            Condition::Resumed => self.has_resumed(),
            Condition::Moving => self.oracle.ownership.is_moving(),
            Condition::Owns(nodes, slot) => self.all(nodes, |it| {
                self.oracle.ownership.owner_of(*slot) == Some(group_of(it.id))
            }),
            Condition::Logged(name, value, count) => {
                self.oracle.options.times_set(name, value) == *count
            }
            Condition::SetAside(nodes, count) => {
                self.all(nodes, |it| it.disk.set_aside_count() == *count)
            }
            Condition::Time(nodes, offset_ms) => {
                self.ask_all(nodes, |world, host| world.has_time(host, *offset_ms))
            }
            Condition::Reply(nodes, commands, text) => self.ask_all(nodes, |world, host| {
                let reply = world.ask(host, commands);
                world.is_wanted(&reply, text)
            }),
        }
    }

    /// Whether a reply contains a text. A number must be all of it, because many errors contain digits.
    /// So must the word for a reply that has not come.
    pub(super) fn is_wanted(&mut self, reply: &Reply, text: &str) -> bool {
        let is_whole = reply.is_lost() || text.parse::<i64>().is_ok();
        let reply = self.cursor.last_reply.insert(reply.to_string());
        match is_whole {
            true => reply == text,
            false => reply.contains(text),
        }
    }

    pub(super) fn has_time(&mut self, host: u64, offset_ms: i64) -> bool {
        let now_ms = EPOCH_MS + self.now_ms.cast_signed() + offset_ms;
        let at = (now_ms + TTL_MS) / 1000;
        let commands = [
            "TIME".to_owned(),
            format!("SET {FAR}-time 1 EXAT {at}"),
            format!("PTTL {FAR}-time"),
            format!("EXPIRETIME {FAR}-time"),
        ];
        let [time, _, left, read] = commands.map(|it| self.ask(host, &[it]));
        self.cursor.last_reply = Some(format!(
            "TIME {time}, PTTL {left} and EXPIRETIME {read} after EXAT {at}, at n{host} and {now_ms}"
        ));
        (-1..=1).any(|it| {
            time.to_string()
                .starts_with(&format!("[{} ", now_ms / 1000 + it))
        }) && matches!(left, Reply::Number(ms) if (now_ms + ms).abs_diff(at * 1000) < 1000)
            && read == Reply::Number(at)
    }

    fn ask_all(&mut self, nodes: &Nodes, holds: impl Fn(&mut Self, u64) -> bool) -> bool {
        let hosts = self.resolve(nodes);
        !hosts.is_empty()
            && hosts
                .into_iter()
                .all(|it| self.machines.contains_key(&it) && holds(self, it))
    }

    fn all(&self, nodes: &Nodes, holds: impl Fn(&Machine) -> bool) -> bool {
        let hosts = self.resolve(nodes);
        !hosts.is_empty()
            && hosts
                .iter()
                .all(|it| self.machines.get(it).is_some_and(&holds))
    }

    fn all_members(&self, holds: impl Fn(&Machine) -> bool) -> bool {
        self.groups().all(|group| {
            let count = self.sound_members(group).filter(|it| holds(it)).count();
            self.oracle
                .log_of(group)
                .is_some_and(|it| it.members.nodes.len() == count && it.members.voters.len() == 1)
        })
    }

    pub(super) fn is_in(&self, state: NodeState, machine: &Machine) -> bool {
        let raft_state = || {
            machine
                .core()
                .zip(machine.raft())
                .map(|(core, raft)| (core.enter(), raft.status().state).1)
        };
        let (group, synced) = (group_of(machine.id), machine.synced());
        let last = self.oracle.log_of(group).and_then(Log::last_index);
        match state {
            NodeState::Up => machine.is_up(),
            NodeState::Ready => machine.is_ready(),
            NodeState::Member => self.is_member(machine),
            NodeState::Voter => self.is_member(machine) && self.has_voters_id(machine),
            NodeState::Candidate => raft_state() == Some(RaftState::Candidate),
            NodeState::Elected => raft_state() == Some(RaftState::Leader),
            NodeState::Serves => machine.may_serve(),
            NodeState::Leased => machine.core().and_then(Node::read_lease).is_some(),
            NodeState::Behind => (1..=last.unwrap_or(0)).contains(&synced.end),
            NodeState::Ahead => synced.end.checked_sub(1) > last,
            NodeState::Follows => {
                synced.leads
                    && self
                        .machines_of(group)
                        .all(|it| it.synced().term <= synced.term)
            }
            NodeState::Saved => machine
                .core()
                .and_then(Node::saved_index)
                .is_some_and(|it| Some(it) == machine.applied_index()),
            NodeState::Purged => self.hosts[&machine.id].has_purged,
            NodeState::VolumesIntact => super::volumes::has_intact_volumes(machine),
            NodeState::Alarmed => machine.core().is_some_and(Node::reports_bypass),
            NodeState::Replaced => self.has_old_machine(machine.id),
            NodeState::Unnoticed => self.workloads.keys.is_unnoticed_at(machine.id),
        }
    }

    /// Why a node does not serve.
    pub(super) fn words_of(&self, machine: &Machine) -> String {
        match machine.core() {
            Some(core) => core.why_not_ready().unwrap_or_else(|| "ready".to_owned()),
            None => format!("down: {}", self.hosts[&machine.id].last_words),
        }
    }

    pub(super) fn describe_nodes(&self) -> String {
        let used = self
            .machines
            .values()
            .filter(|it| self.hosts[&it.id].is_in_use());
        let describe = |it: &Machine| {
            format!(
                "n{} at {:?}: {}",
                it.id,
                it.applied_index(),
                self.words_of(it)
            )
        };
        Vec::from_iter(used.map(describe)).join("; ")
    }
}
