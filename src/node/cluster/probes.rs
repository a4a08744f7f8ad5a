//! Which members are down. Raft tells that only to the leader, so every node also probes
//! the others. Status replies, the readiness check, the server log and the comparison of options use
//! the results; replication does not.

mod advice;
mod alarm;
mod reports;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_raft::{ProbeAnswer, ProbeFailure, SentinelPorts, Status};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::node::cluster::description::Description;
use crate::node::cluster::description::MemberOptions;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::platform::clock;
use crate::raft_group::loading;
use crate::raft_group::peer_options::is_responsive;
use crate::raft_group::replication::Phase;
use reports::Reports;

/// The results of probing the other members.
#[derive(Debug, Default)]
pub(crate) struct Probes {
    members: BTreeMap<u64, Member>,
    /// Since when fewer than a quorum of the voters have answered.
    minority_since: Option<Instant>,
    reports: Reports,
}

/// What this node knows about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberHealth {
    pub(crate) id: u64,
    is_voter: bool,
    pub(crate) is_down: bool,
    /// How many entries it lacks. Only the leader knows.
    pub(crate) lag_entries: Option<u64>,
    /// How long it has been down.
    pub(crate) down_for: Option<Duration>,
}

/// One other member. It counts as up until a probe fails.
#[derive(Debug, Default)]
struct Member {
    has_failed: bool,
    /// Why the last probe has failed.
    failure: Option<ProbeFailure>,
    has_answered: bool,
    down_since: Option<Instant>,
    /// As of its last answer.
    sentinel_ports: SentinelPorts,
    description: Option<Description>,
    options: Option<MemberOptions>,
    /// Whether its last answer lacked the options. It describes itself a moment after its start.
    is_starting: bool,
    probed_at: Option<Instant>,
    pending: Option<oneshot::Receiver<Result<ProbeAnswer, ProbeFailure>>>,
}

impl Probes {
    /// Whether a member is down. The leader's heartbeats take precedence over probes.
    pub(crate) fn is_down(&self, core: &Core, status: &Status, id: u64) -> bool {
        match status.peers.iter().find(|peer| peer.id == id) {
            Some(peer) if peer.silence.is_some() => !is_responsive(core.group.raft(), peer),
            _ => self
                .members
                .get(&id)
                .is_some_and(|member| member.has_failed),
        }
    }

    /// Why a member's last probe has failed.
    fn failure(&self, id: u64) -> Option<&ProbeFailure> {
        self.members.get(&id)?.failure.as_ref()
    }

    /// Why a member cannot be reached although it may well run.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let mut failures = self.members.values().filter_map(|it| it.failure.as_ref());
        failures.find_map(advice::obstacle)
    }

    /// Whether a node runs at a member's address, and one of the two has refused the other.
    pub(crate) fn is_refused(&self, id: u64) -> bool {
        use ProbeFailure::{Rejected, Unverified};
        matches!(self.failure(id), Some(Rejected(_) | Unverified(_)))
    }

    /// Whether a member has been up since this node started.
    pub(crate) fn has_answered(&self, id: u64) -> bool {
        self.members.get(&id).is_some_and(|it| it.has_answered)
    }

    /// The Sentinel ports that a member has announced since this node started.
    pub(crate) fn sentinel_ports(&self, id: u64) -> SentinelPorts {
        let member = self.members.get(&id);
        member.map_or_else(SentinelPorts::default, |member| member.sentinel_ports)
    }

    /// What a member last said about itself, if it has answered since this node started.
    pub(crate) fn description(&self, id: u64) -> Option<&Description> {
        self.members.get(&id)?.description.as_ref()
    }

    /// The options of the members that have named theirs since this node started.
    pub(crate) fn options(&self) -> impl Iterator<Item = (u64, &MemberOptions)> {
        let members = self.members.iter();
        members.filter_map(|(id, member)| Some((*id, member.options.as_ref()?)))
    }

    /// Whether a member did not answer its last probe.
    pub(crate) fn has_failed(&self, id: u64) -> bool {
        self.members.get(&id).is_some_and(|it| it.has_failed)
    }
}

impl Member {
    fn collect(&mut self) {
        let answer = match self.pending.as_mut().map(oneshot::Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return,
            Some(answer) => answer.unwrap_or(Err(ProbeFailure::Down)),
        };
        self.pending = None;
        self.has_failed = answer.is_err();
        self.failure = answer.as_ref().err().cloned();
        let Ok(answer) = answer else {
            self.is_starting = false;
            return;
        };
        self.has_answered = true;
        self.sentinel_ports = answer.sentinel_ports;
        let mut description = serde_json::from_slice::<Description>(&answer.description).ok();
        let options = description.as_mut().and_then(|it| it.options.take());
        self.is_starting = options.is_none();
        self.options = options.or(self.options.take());
        self.description = description.or(self.description.take());
    }

    fn is_due(&self, period: Duration) -> bool {
        self.pending.is_none()
            && (self.has_failed
                || self.is_starting
                || self.probed_at.is_none_or(|at| clock::elapsed(at) >= period))
    }
}

/// All members, this node included, by id.
pub(crate) fn members(core: &Core, status: &Status) -> Vec<MemberHealth> {
    let probes = &core.cluster.probes;
    let health = |&id: &u64| {
        let is_down = probes.is_down(core, status, id);
        let peer = status.peers.iter().find(|peer| peer.id == id);
        let since = probes.members.get(&id).and_then(|it| it.down_since);
        MemberHealth {
            id,
            is_voter: status.voters.contains(&id),
            is_down,
            lag_entries: peer.map(|peer| peer.lag_entries),
            down_for: is_down.then(|| since.map(clock::elapsed).unwrap_or_default()),
        }
    };
    let ids = status.voters.iter().chain(&status.learners);
    let mut members: Vec<_> = ids.map(health).collect();
    members.sort_by_key(|member| member.id);
    members
}

/// The leader that status replies name. Raft keeps naming one that has lost its quorum.
pub(crate) fn shown_leader(core: &Core, status: &Status) -> Option<u64> {
    let is_single_node = core.config.cluster.is_empty();
    status
        .leader
        .filter(|_| is_single_node || !lacks_quorum(core))
}

/// The leader, if it is this node or has been heard from since `began`. After a restart, Raft names
/// the last leader that it knew, which may be gone.
pub(crate) fn confirmed_leader(core: &Core, began: Instant) -> Option<u64> {
    // The silence is counted in whole milliseconds.
    let silence = core.group.raft().leader_silence() + Duration::from_millis(2);
    let is_confirmed = core.group.is_leading() || silence < began.elapsed();
    topology::leader_id(core).filter(|_| is_confirmed)
}

/// Notes since when members are down, and logs what has changed.
pub(crate) fn report(core: &mut Core, status: &Status) {
    for health in members(core, status) {
        if let Some(member) = core.cluster.probes.members.get_mut(&health.id) {
            let since = member.down_since.unwrap_or_else(clock::now);
            member.down_since = health.is_down.then_some(since);
        }
    }
    let mut reports = std::mem::take(&mut core.cluster.probes.reports);
    let mut journal = std::mem::take(&mut core.cluster.journal);
    reports.update(core, status, &mut journal);
    (core.cluster.probes.reports, core.cluster.journal) = (reports, journal);
}

pub(crate) fn announced_ports(config: &Config) -> SentinelPorts {
    let options = &config.sentinel;
    let (plain, tls) = match (options.announced_port, options.port) {
        (0, plain) => (plain, options.tls_port),
        (announced, 0) if options.tls_port != 0 => (0, announced),
        (_, 0) => (0, 0),
        (announced, _) => (announced, options.tls_port),
    };
    SentinelPorts { plain, tls }
}

pub(crate) fn probe_members(core: &mut Core) {
    let raft = core.group.raft();
    let nodes = raft.membership().nodes;
    let leader = core.group.live_leader().map(|(id, _)| *id);
    let options = &core.config.sentinel;
    let members = &mut core.cluster.probes.members;
    members.retain(|id, _| nodes.contains_key(id));
    for &id in nodes.keys().filter(|id| **id != raft.id()) {
        let member = members.entry(id).or_default();
        member.collect();
        let is_leader = leader == Some(id);
        if member.is_due(options.probe_period) {
            let (done, pending) = oneshot::channel();
            // The member may have been removed meanwhile.
            raft.try_probe(id, |answer| done.send(answer).unwrap_or_default());
            member.pending = Some(pending);
            member.probed_at = Some(clock::now());
        }
        member.has_failed &= !is_leader;
        member.has_answered |= is_leader;
    }
}

pub(crate) fn check_quorum(core: &mut Core, status: &Status) {
    let probes = &core.cluster.probes;
    let voters = status.voters.iter();
    let up_count = voters
        .filter(|id| !probes.is_down(core, status, **id))
        .count();
    let is_minority = up_count <= status.voters.len() / 2;
    let since = &mut core.cluster.probes.minority_since;
    *since = is_minority.then(|| since.unwrap_or_else(clock::now));
}

/// Whether this node has been without a quorum for longer than commands wait for a leader. An
/// ordinary election is shorter.
pub(crate) fn lacks_quorum(core: &Core) -> bool {
    let wait = core.config.forwarding.leader_wait;
    match core.group.phase() {
        Phase::Leading => false,
        Phase::Loading => loading::awaits_quorum(&core.group, &core.config),
        // A leader that has lost its quorum may still send heartbeats to this node.
        Phase::Following | Phase::Frozen => {
            let minority_since = core.cluster.probes.minority_since;
            core.group.has_lacked_leader_for(wait)
                || minority_since.is_some_and(|since| clock::elapsed(since) >= wait)
        }
    }
}
