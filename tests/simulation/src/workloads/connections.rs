//! The connection workload: clients that keep state in their connections, and wait for each reply as
//! long as it takes.
//!
//! The rule: while its connection stays open, a client cannot tell the cluster from one server, except
//! by delay. A planned event gives no error, and closes only the connections of a stopping node.
//!
//! - `client`, `roles`: when a client reconnects, and what it sends
//! - `sights`: the keys that watchers and caches look at
//! - `connection`, `results`, `cache`, `notices`: judge the replies and push messages as they arrive
//! - `counts`, `messages`, `writes`: what subscribers have heard and what the log holds, judged again at the end

mod cache;
mod client;
mod connection;
mod counts;
mod messages;
mod notices;
mod results;
mod roles;
mod sights;
mod writes;

use std::collections::BTreeMap;

use super::{Kind, Period, Scene, Workload};
use crate::chance::Chance;
use crate::hosts::{Group, group_of};
use crate::machine::Machines;
use crate::oracle::{Oracle, Position};
use crate::plan::Plan;
use crate::rules::Violation;
use crate::trace::Trace;
use client::{Client, Role};
use counts::Count;
use messages::Messages;
use roles::SETUP;
use writes::Writes;

/// The clients of each workload, and their number.
const ROLES: [(Kind, Role, usize); 11] = [
    (Kind::Resenders, Role::Resender, 3),
    (Kind::Watchers, Role::Watcher, 3),
    (Kind::Watchers, Role::Writer, 2),
    (Kind::Caches, Role::Cache, 3),
    (Kind::Caches, Role::Writer, 2),
    (Kind::Subscribers, Role::Publisher, 3),
    (Kind::Subscribers, Role::Subscriber, 4),
    (Kind::Subscribers, Role::Notified, 1),
    (Kind::Counters, Role::Subscriber, 3),
    (Kind::Counters, Role::Counter, 3),
    // One of two stays connected while a node restarts.
    (Kind::Sentinel, Role::Listener, 2),
];

/// The rare states that only these clients can tell.
pub(crate) const RARE_STATES: [&str; 6] = [
    "cache-judged-after-redirect",
    "count-judged-after-fault",
    "notifications-judged",
    "other-database-judged",
    "shard-channel-ended",
    "watch-failed-by-other-workload",
];

/// The leader of group 0 with the highest term so far, and what each node knows of that.
#[derive(Debug, Default)]
pub(crate) struct Succession {
    pub(crate) term: u64,
    pub(crate) leader: u64,
    /// Per node: the highest term whose leader it has been told, and that leader.
    known: BTreeMap<u64, (u64, u64)>,
    /// The nodes of all groups that serve, and since when they have done so without a break.
    serving: BTreeMap<u64, u64>,
}

/// What a client knows of a write or a message that it has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Unknown,
    Done,
    NotRun,
}

/// What all clients have sent and received.
#[derive(Debug, Default)]
struct Records {
    messages: Messages,
    writes: Writes,
    /// Each with the period in which it was given.
    counts: Vec<(Count, Period)>,
    results_count: usize,
    /// By the names in [`RARE_STATES`].
    rare_counts: BTreeMap<&'static str, u64>,
}

/// The clients of the workload.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    clients: Vec<Client>,
    records: Records,
    is_probed: bool,
}

impl Succession {
    pub(crate) fn note_leader(&mut self, node: u64, term: u64) {
        self.note_known(node, (term, node));
        if term > self.term {
            (self.term, self.leader) = (term, node);
        }
    }

    pub(crate) fn note_known(&mut self, node: u64, term_and_leader: (u64, u64)) {
        let known = self.known.entry(node).or_default();
        *known = term_and_leader.max(*known);
    }

    /// Called in every tick.
    pub(crate) fn note_serving(&mut self, leaders: impl Iterator<Item = u64>, now_ms: u64) {
        let with_start = |it| (it, self.serving.get(&it).copied().unwrap_or(now_ms));
        self.serving = leaders.map(with_start).collect();
    }

    /// Since when a group has had the leader that serves it now.
    pub(crate) fn reign_ms(&self, group: Group) -> Option<u64> {
        Some(*self.serving.iter().find(|it| group_of(*it.0) == group)?.1)
    }

    /// Whether the node cannot have sent anything to this leader in its term.
    fn is_news_to(&self, node: u64) -> bool {
        let (term, leader) = self.known.get(&node).copied().unwrap_or_default();
        term < self.term && leader != self.leader
    }
}

impl Records {
    fn reach(&mut self, state: &'static str) {
        assert!(RARE_STATES.contains(&state), "{state} is not listed");
        *self.rare_counts.entry(state).or_default() += 1;
    }
}

impl Connections {
    /// The clients of those of a plan's workloads that are its own.
    pub(super) fn new(plan: &Plan) -> Option<Self> {
        let (has, mut clients) = (|kind| plan.workloads.contains_key(&kind), Vec::new());
        let is_notified = plan.gives_all("notify-keyspace-events KA");
        let roles = ROLES
            .into_iter()
            .filter(|it| has(it.0) && (it.1 != Role::Notified || is_notified));
        // Only the workload `commands` has keys there, which it also flushes and swaps.
        let has_databases = has(Kind::Commands)
            && plan.groups_count() == 1
            && plan.gives_all("databases ")
            && plan.numbers_after("databases").all(|it: u32| it > 3);
        for (kind, role, count) in roles {
            let mut chance = Chance::named(plan.seed, &format!("{kind:?} {role:?}"));
            for _ in 0..count {
                let mut client =
                    Client::new(clients.len(), role, plan.workloads[&kind], chance.fork());
                (client.expects_hold, client.has_databases) = (has(Kind::Sentinel), has_databases);
                clients.push(client);
            }
        }
        (!clients.is_empty()).then(|| Self {
            clients,
            ..Self::default()
        })
    }

    fn unanswered(&self) -> Option<String> {
        self.clients.iter().find_map(Client::unanswered)
    }
}

impl Workload for Connections {
    fn set_up(&self) -> Vec<String> {
        SETUP.map(str::to_owned).into()
    }

    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        for client in &mut self.clients {
            client.follow_news(scene, &mut self.records);
            if client.is_due(scene) {
                client.connect(scene, machines, &mut self.records);
                client.send(scene, &mut self.records);
            }
        }
    }

    fn finish(&mut self, scene: Scene<'_>, _: &mut Machines) -> Option<String> {
        if self.unanswered().is_none() && !std::mem::replace(&mut self.is_probed, true) {
            self.clients
                .iter_mut()
                .for_each(|client| _ = client.take_leave(scene));
        }
        self.unanswered()
    }

    fn receive(
        &mut self,
        scene: Scene<'_>,
        _: &Machines,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        self.clients
            .iter_mut()
            .try_for_each(|client| client.receive(scene, &mut self.records, trace))
    }

    /// Its connections end once they have been read.
    fn disconnect(&mut self, node: u64) {
        for connection in self.clients.iter_mut().filter_map(Client::connection_mut) {
            connection.is_cut |= connection.node == node;
            connection.restarted.push(node);
        }
    }

    fn forget_past(&mut self) {
        self.clients.iter_mut().for_each(Client::hang_up);
        self.records.messages.subscriptions.clear();
        self.records.counts.clear();
        for write in &mut self.records.writes.0 {
            write.is_forgotten = true;
        }
    }

    fn audit(&self, oracle: &Oracle) -> Result<(), Violation> {
        self.records.writes.audit(oracle)?;
        let subscriptions = &self.records.messages.subscriptions;
        let mut counts = self.records.counts.iter();
        counts.try_for_each(|(it, _)| it.require(it.proven(subscriptions)))?;
        self.records.messages.audit(&oracle.excuses)
    }

    fn results_count(&self) -> usize {
        self.records.results_count
    }

    fn rare_counts(&self) -> Vec<(&'static str, u64)> {
        let (records, mut counts) = (&self.records, BTreeMap::from(RARE_STATES.map(|it| (it, 0))));
        let judged = records.counts.iter().filter(|(count, period)| {
            *period == Period::Faults && count.proven(&records.messages.subscriptions) > 0
        });
        counts.insert("count-judged-after-fault", judged.count() as u64);
        counts.extend(&records.rare_counts);
        counts.into_iter().collect()
    }
}

/// A position after all committed effects, and before all others.
const fn log_end(scene: Scene<'_>) -> Position {
    (scene.oracle.entries_count() as u64, 0)
}
