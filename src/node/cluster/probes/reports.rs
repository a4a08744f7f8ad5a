//! Writes one line to the journal, with what to do next, when the health or the membership of the
//! cluster changes. A condition is reported only once it has outlasted an ordinary election or start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use holdfast_raft::Status;

use super::MemberHealth;
use super::advice::{self, listed};
use super::alarm::{Alarm, Edge};
use crate::node::cluster::journal::Journal;
use crate::node::core::Core;
use crate::node::features;
use crate::node::features::ShardEvents;

/// How long a member must be down, after the failure detector has said so.
const DOWN_AFTER: Duration = Duration::from_secs(1);
/// How long the other conditions must last.
const LASTING_AFTER: Duration = Duration::from_secs(3);
/// How long a member, or a quorum, may take to appear for the first time.
const START_GRACE: Duration = Duration::from_secs(5);

/// What has been reported.
#[derive(Debug, Default)]
pub(super) struct Reports {
    members: BTreeMap<u64, MemberAlarms>,
    no_quorum: Alarm,
    /// There is no quorum, and voters are missing that may well run.
    not_lost: Alarm,
    had_quorum: bool,
    sole_voter: Alarm,
    /// The quorum lacks only voters that are starting.
    awaited_quorum: Alarm,
    /// The voters and the learners, from the first update on.
    membership: Option<(Vec<u64>, Vec<u64>)>,
    /// The time of the first update as a member.
    began: Option<Instant>,
    leader: Option<u64>,
    was_ready: bool,
    /// The commit index at the previous update.
    committed_index: Option<u64>,
    shards: ShardEvents,
}

#[derive(Debug, Default)]
struct MemberAlarms {
    down: Alarm,
    /// It answers, but still reads its log.
    starting: Alarm,
    /// It is a learner that has caught up.
    promotable: Alarm,
}

/// What one update sees.
struct View<'a> {
    core: &'a Core,
    status: &'a Status,
    members: Vec<MemberHealth>,
    now: Instant,
}

impl View<'_> {
    fn is_starting(&self, id: u64) -> bool {
        self.core.group.raft().is_peer_starting(id)
    }

    fn scaled(&self, time: Duration) -> Duration {
        self.core.group.raft().scale_timeout(time)
    }
}

impl Reports {
    pub(super) fn update(&mut self, core: &Core, status: &Status, journal: &mut Journal) {
        let view = View {
            core,
            status,
            members: super::members(core, status),
            now: Instant::now(),
        };
        self.report_membership(&view, journal);
        // Bootstrap and removal have their own messages.
        let is_member = view.members.iter().any(|member| member.id == status.id);
        if !is_member || core.process.shutdown().is_some() {
            return;
        }
        self.members
            .retain(|id, _| view.members.iter().any(|member| member.id == *id));
        for member in view.members.iter().filter(|it| it.id != status.id) {
            if !self.report_start(&view, member.id, journal) {
                self.report_reachability(&view, member, journal);
            }
            self.report_promotable(&view, member, journal);
        }
        self.report_quorum(&view, journal);
        self.report_leader(&view, journal);
        self.report_sole_voter(&view, journal);
        // The maps that a starting node replays are not news.
        if self.was_ready && !core.group.is_loading() {
            let map = core.group.keyspace().slots.as_ref();
            self.shards.update(map, view.now, journal);
        }
        self.committed_index = status.committed_index;
    }

    fn report_membership(&mut self, view: &View<'_>, journal: &mut Journal) {
        let (voters, learners) = (&view.status.voters, &view.status.learners);
        let membership = (voters.clone(), learners.clone());
        let before = self.membership.replace(membership.clone());
        if before.is_none_or(|before| before == membership) {
            return;
        }
        let members: BTreeSet<_> = voters.iter().chain(learners).collect();
        let configured: BTreeSet<_> = view.core.config.cluster.iter().collect();
        // A node that catches up sees a removal before the record of its repair.
        let is_catching_up = view.core.config.repairs_itself() && !self.was_ready;
        let mut absent = configured.difference(&members);
        let has_lost_node =
            !is_catching_up && absent.any(|id| !features::has_open_repair(view.core, **id));
        let advice = if !members.contains(&view.status.id) {
            "; this node is not a member"
        } else if has_lost_node || !members.is_subset(&configured) {
            "; update this node's `cluster` option before its next start"
        } else {
            ""
        };
        let (voters, learners) = (listed(voters), listed(learners));
        journal.info(format!(
            "the membership has changed: voters {voters}, learners {learners}{advice}"
        ));
    }

    /// Returns whether the member is starting. Restarting it would only make it read its log again.
    fn report_start(&mut self, view: &View<'_>, id: u64, journal: &mut Journal) -> bool {
        let (alarms, is_starting) = (self.members.entry(id).or_default(), view.is_starting(id));
        let delay = view.scaled(DOWN_AFTER);
        if alarms.starting.update(is_starting, delay, view.now) == Some(Edge::Raised) {
            journal.info(format!(
                "node {id} is starting, and still reads its log; wait for it"
            ));
        }
        if is_starting {
            alarms.down.postpone();
        }
        is_starting
    }

    /// Returns whether the quorum lacks only voters that are starting. `lost_count` voters are down and not starting.
    fn report_awaited_quorum(
        &mut self,
        view: &View<'_>,
        lost_count: usize,
        journal: &mut Journal,
    ) -> bool {
        let voters = &view.status.voters;
        let starting: Vec<u64> = voters
            .iter()
            .copied()
            .filter(|id| view.is_starting(*id))
            .collect();
        let is_quorum =
            |absent_count: usize| voters.len().saturating_sub(absent_count) > voters.len() / 2;
        let holds = is_quorum(lost_count) && !is_quorum(lost_count + starting.len());
        let delay = view.scaled(LASTING_AFTER);
        if self.awaited_quorum.update(holds, delay, view.now) == Some(Edge::Raised) {
            journal.warn(format!(
                "no quorum yet: nodes {} are starting; commands are served once they have read their logs",
                listed(&starting)
            ));
        }
        if holds {
            self.no_quorum.postpone();
        }
        holds
    }

    fn report_reachability(
        &mut self,
        view: &View<'_>,
        member: &MemberHealth,
        journal: &mut Journal,
    ) {
        let id = member.id;
        let delay = match view.core.cluster.probes.has_answered(id) {
            true => DOWN_AFTER,
            false => START_GRACE,
        };
        let failure = view.core.cluster.probes.failure(id);
        let alarm = &mut self.members.entry(id).or_default().down;
        match alarm.update(member.is_down, view.scaled(delay), view.now) {
            None => {}
            Some(Edge::Raised) => {
                let nodes = view.core.group.raft().membership().nodes;
                let address = nodes.get(&id).map_or("", |node| node.address.as_str());
                journal.warn(advice::on_member(id, address, failure));
            }
            Some(Edge::Cleared) => journal.info(format!(
                "node {id} is reachable again; it catches up by itself"
            )),
        }
    }

    fn report_promotable(&mut self, view: &View<'_>, member: &MemberHealth, journal: &mut Journal) {
        let id = member.id;
        let alarm = &mut self.members.entry(id).or_default().promotable;
        // Under load a follower always lacks the newest entries.
        let peer = view.status.peers.iter().find(|peer| peer.id == id);
        let has_caught_up = peer.is_some_and(|peer| peer.matched_index >= self.committed_index);
        let holds = has_caught_up && !member.is_voter && !member.is_down;
        if alarm.update(holds, view.scaled(DOWN_AFTER), view.now) == Some(Edge::Raised) {
            journal.info(format!(
                "learner {id} has caught up; RAFT PROMOTE {id} makes it a voter"
            ));
        }
    }

    fn report_quorum(&mut self, view: &View<'_>, journal: &mut Journal) {
        let (status, group) = (view.status, &view.core.group);
        let voters = view.members.iter().filter(|member| member.is_voter);
        let down: Vec<u64> = voters.filter(|it| it.is_down).map(|it| it.id).collect();
        let voters_count = status.voters.len();
        let up_count = voters_count.saturating_sub(down.len());
        let is_minority = up_count <= voters_count / 2;
        // Raft is asked, because a node that is loading has not applied its events yet.
        let is_heard = group.raft().leader_silence() < group.raft().leader_timeout();
        let has_leader = status.leader.is_some_and(|id| id == status.id || is_heard);
        let has_quorum = group.is_leading() || has_leader && !is_minority;
        self.had_quorum |= has_quorum && !group.is_loading();
        let down: Vec<u64> = down
            .into_iter()
            .filter(|id| !view.is_starting(*id))
            .collect();
        if self.report_awaited_quorum(view, down.len(), journal) {
            return;
        }
        let delay = if self.had_quorum {
            LASTING_AFTER
        } else {
            START_GRACE
        };
        let is_explained =
            self.report_not_lost(view, &down, (!has_quorum).then_some(delay), journal);
        match self
            .no_quorum
            .update(!has_quorum && !is_explained, view.scaled(delay), view.now)
        {
            None => {}
            Some(Edge::Raised) if is_minority => journal.warn(format!(
                "no quorum: this node reaches {up_count} of {voters_count} voters and refuses \
                 commands; restart or reconnect nodes {}, or follow the runbook \"Lost quorum\"",
                listed(&down)
            )),
            Some(Edge::Raised) => journal.warn(format!(
                "no quorum: this node reaches {up_count} of {voters_count} voters but no leader, \
                 and refuses commands; check the other nodes' logs, disks and network"
            )),
            Some(Edge::Cleared) if is_explained => {}
            Some(Edge::Cleared) => {
                journal.info("the quorum is back; commands are served again".to_owned());
            }
        }
    }

    /// Voters that refuse this node, or whose names it cannot look up, are not lost. A new cluster would serve beside theirs.
    /// `delay` is set while there is no quorum. Returns whether that is the reason.
    fn report_not_lost(
        &mut self,
        view: &View<'_>,
        down: &[u64],
        delay: Option<Duration>,
        journal: &mut Journal,
    ) -> bool {
        let probes = &view.core.cluster.probes;
        let failures = down
            .iter()
            .filter_map(|id| Some((*id, probes.failure(*id)?)));
        let advice = delay.and_then(|_| advice::on_quorum(&Vec::from_iter(failures)));
        let (holds, delay) = (advice.is_some(), view.scaled(delay.unwrap_or_default()));
        if self.not_lost.update(holds, delay, view.now) == Some(Edge::Raised) {
            journal.warn(advice.unwrap_or_default());
        }
        holds
    }

    fn report_leader(&mut self, view: &View<'_>, journal: &mut Journal) {
        let began = *self.began.get_or_insert(view.now);
        let Some(leader) = super::confirmed_leader(view.core, began) else {
            return;
        };
        if self.leader.replace(leader) != Some(leader) {
            let term = view.status.term;
            journal.keep(format!("node {leader} leads in term {term}"));
        }
        let core = view.core;
        let is_applied = view.status.applied_index >= self.committed_index;
        let is_loading = features::is_loading_import(core);
        if !self.was_ready && core.group.is_following() && is_applied && !is_loading {
            self.was_ready = true;
            journal.info(format!(
                "ready to accept commands, as a follower of node {leader}"
            ));
        }
        // A leader has said so itself.
        self.was_ready |= core.group.is_leading();
    }

    fn report_sole_voter(&mut self, view: &View<'_>, journal: &mut Journal) {
        let (id, list) = (view.status.id, &view.core.config.cluster);
        let holds = list.len() > 1 && view.status.voters == [id];
        let edge = self
            .sole_voter
            .update(holds, view.scaled(LASTING_AFTER), view.now);
        if edge == Some(Edge::Raised) {
            let others: Vec<u64> = list.iter().copied().filter(|it| *it != id).collect();
            let advice = match others
                .iter()
                .all(|id| features::has_open_repair(view.core, *id))
            {
                true => "start, with empty directories,",
                false => "run RAFT ADD and RAFT PROMOTE for",
            };
            journal.warn(format!(
                "`cluster` lists {} nodes, but this node is the only voter, so writes are safe on \
                 one disk only; {advice} nodes {}",
                list.len(),
                listed(&others)
            ));
        }
    }
}
