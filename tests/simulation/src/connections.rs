//! The connection workload: clients that keep state in their connections, and wait for each reply as
//! long as it takes.
//!
//! The rule: while its connection stays open, a client cannot tell the cluster from one server, except
//! by delay. A planned event gives no error, and closes only the connections of a stopping node.
//!
//! - `client`: what each role sends, and when it reconnects
//! - `connection`, `cache`: judge the replies and invalidations as they arrive
//! - `messages`, `writes`: what subscribers have heard and what the log holds, judged at the end

mod cache;
mod client;
mod connection;
mod messages;
mod writes;

use std::collections::BTreeMap;

use crate::chance::Chance;
use crate::machine::Machine;
use crate::oracle::Oracle;
use crate::trace::Trace;
pub(crate) use client::SETUP;
use client::{Client, Role};
use messages::Messages;
use writes::Writes;

/// How many clients have each role.
const ROLES: [(Role, usize); 6] = [
    (Role::Writer, 3),
    (Role::Resender, 3),
    (Role::Watcher, 3),
    (Role::Cache, 3),
    (Role::Publisher, 3),
    (Role::Subscriber, 4),
];
/// One of two stays connected while a node restarts.
const LISTENERS_COUNT: usize = 2;

/// What is being done to the cluster, which decides what its clients may notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Period {
    /// A transfer, or the graceful restart of this node.
    Planned { stopping: Option<u64> },
    /// The only fault is that this leader was paused until it had a successor.
    LeaderPaused { node: u64, since_ms: u64 },
    /// Any faults.
    Faults,
}

/// The leader with the highest term so far, and what each node knows of that.
#[derive(Debug, Default)]
pub(crate) struct Succession {
    pub(crate) term: u64,
    pub(crate) leader: u64,
    /// Per node: the highest term whose leader it has been told, and that leader.
    known: BTreeMap<u64, (u64, u64)>,
}

/// The state of the world at one tick.
#[derive(Clone, Copy)]
pub(crate) struct Scene<'a> {
    pub(crate) now_ms: u64,
    pub(crate) period: Period,
    pub(crate) oracle: &'a Oracle,
    pub(crate) succession: &'a Succession,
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
}

/// The clients of the workload. It has none until [`Self::populate`].
#[derive(Debug, Default)]
pub(crate) struct Connections {
    clients: Vec<Client>,
    records: Records,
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

    /// Whether the node cannot have sent anything to this leader in its term.
    fn is_news_to(&self, node: u64) -> bool {
        let (term, leader) = self.known.get(&node).copied().unwrap_or_default();
        term < self.term && leader != self.leader
    }
}

impl Connections {
    /// Creates the clients. Half of the runs have Sentinel subscribers, and so the Sentinel hold.
    pub(crate) fn populate(&mut self, chance: &mut Chance) {
        let has_hold = chance.percent(50);
        let listeners = has_hold.then_some((Role::Listener, LISTENERS_COUNT));
        for (role, count) in ROLES.into_iter().chain(listeners) {
            for _ in 0..count {
                let mut client = Client::new(self.clients.len(), role, chance.fork());
                client.expects_hold = has_hold;
                self.clients.push(client);
            }
        }
    }

    /// Sends the due requests. New connections go to the nodes that `may_use` accepts.
    pub(crate) fn send(
        &mut self,
        scene: Scene<'_>,
        machines: &mut BTreeMap<u64, Machine>,
        may_use: impl Fn(&Machine) -> bool,
    ) {
        for client in &mut self.clients {
            client.follow_news(scene, &mut self.records);
            if client.is_due(scene.now_ms) {
                client.connect(scene, machines, &may_use, &mut self.records);
                client.send(scene, &mut self.records);
            }
        }
    }

    /// Makes each subscriber and cache send a command whose reply must follow all that it is owed.
    pub(crate) fn probe(&mut self, scene: Scene<'_>) {
        for client in &mut self.clients {
            client.probe(scene);
        }
    }

    /// Reads all connections. Returns the violations.
    pub(crate) fn receive(&mut self, scene: Scene<'_>, trace: &mut Trace) -> Vec<String> {
        let clients = self.clients.iter_mut();
        clients
            .filter_map(|client| client.receive(scene, &mut self.records, trace).err())
            .collect()
    }

    /// Ends the connections of a node that is gone, once they have been read.
    pub(crate) fn disconnect(&mut self, node: u64) {
        let all = self.clients.iter_mut().filter_map(Client::connection_mut);
        for connection in all.filter(|it| it.node == node) {
            connection.is_cut = true;
        }
    }

    /// Describes a request that was sent by this time and has no reply, on an open connection.
    pub(crate) fn unanswered(&self, sent_ms: u64) -> Option<String> {
        self.clients.iter().find_map(|it| it.unanswered(sent_ms))
    }

    /// Returns the violations.
    pub(crate) fn audit(&self, oracle: &Oracle) -> Vec<String> {
        let mut wrong = self.records.writes.audit(oracle);
        wrong.extend(self.records.messages.audit());
        wrong
    }
}
