//! One client of the connection workload: when it connects, and where. It leaves a connection only after a last
//! probe, so that all that it still believes is judged.

use super::connection::{Connection, Request};
use super::roles::SCRATCH_KEY;
use super::{Outcome, Period, Records, Scene};
use crate::chance::Chance;
use crate::machine::Machines;
use crate::rules::Violation;
use crate::trace::Trace;

/// How long a client keeps a connection that stays open.
const STAY_MS: (u64, u64) = (3000, 30_000);
/// The same, at another node than the one that it prefers.
const VISIT_MS: (u64, u64) = (500, 3000);
/// The pause after an attempt to connect.
const CONNECT_PAUSE_MS_MAX: u64 = 100;
/// How long the news of a leader takes to reach a client, at most.
const NEWS_MS_MAX: u64 = 150;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Sends pipelines of writes in any nesting, and sets keys and fields that soon expire.
    Writer,
    /// When it hears of a new leader, it closes its connection and writes there at once.
    Resender,
    /// Watches any key, reads it, and later writes its own in a transaction.
    Watcher,
    /// Reads any keys with CLIENT TRACKING.
    Cache,
    Publisher,
    /// Asks how many subscribers a channel has.
    Counter,
    /// Has a channel or a pattern, in RESP2 or RESP3.
    Subscriber,
    /// Subscribes to the notifications of all keys.
    Notified,
    /// Subscribes to Sentinel's news.
    Listener,
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) number: usize,
    pub(super) role: Role,
    /// The longest pause between two requests.
    pub(super) pause_ms: u64,
    /// Whether Sentinel's news has a subscriber.
    pub(super) expects_hold: bool,
    /// Whether it may select another database.
    pub(super) has_databases: bool,
    connection: Option<Connection>,
    pub(super) is_resp3: bool,
    pub(super) next_ms: u64,
    /// Before this time, no change of a key makes it send.
    rests_until_ms: u64,
    moves_ms: u64,
    /// The last term that it has heard of, and its leader.
    heard: (u64, u64),
    /// When it will hear of a later one.
    news_ms: Option<u64>,
    pub(super) chance: Chance,
}

impl Client {
    pub(super) fn new(number: usize, role: Role, pause_ms: u64, mut chance: Chance) -> Self {
        Self {
            number,
            role,
            pause_ms,
            expects_hold: false,
            has_databases: false,
            connection: None,
            is_resp3: role == Role::Cache || role == Role::Subscriber && chance.percent(50),
            next_ms: 0,
            rests_until_ms: 0,
            moves_ms: 0,
            heard: (0, 0),
            news_ms: None,
            chance,
        }
    }

    pub(super) const fn connection_mut(&mut self) -> Option<&mut Connection> {
        self.connection.as_mut()
    }

    pub(super) fn hang_up(&mut self) {
        self.connection = None;
    }

    pub(super) fn is_due(&self, scene: Scene<'_>) -> bool {
        let is_time = scene.now_ms >= self.next_ms;
        self.connection.as_ref().map_or(is_time, |it| {
            let has_news = || scene.now_ms >= self.rests_until_ms && it.has_news(scene);
            it.pending.is_empty() && (is_time || has_news())
        })
    }

    pub(super) fn unanswered(&self) -> Option<String> {
        let connection = self.connection.as_ref()?;
        let oldest = connection.pending.front()?;
        Some(self.describe(connection.node, &format!("gets no reply; {oldest:?}")))
    }

    fn describe(&self, node: u64, what: &str) -> String {
        format!(
            "a client {what}; it is {:?} {} of n{node}",
            self.role, self.number
        )
    }

    /// Makes a resender leave when it hears of a new leader.
    pub(super) fn follow_news(&mut self, scene: Scene<'_>, records: &mut Records) {
        let succession = scene.succession;
        if self.role != Role::Resender || scene.is_sharded || succession.term == self.heard.0 {
            return;
        }
        let delay = || scene.now_ms + self.chance.below(NEWS_MS_MAX);
        if scene.now_ms < *self.news_ms.get_or_insert_with(delay) {
            return;
        }
        let (_, former) = std::mem::replace(&mut self.heard, (succession.term, succession.leader));
        (self.news_ms, self.next_ms) = (None, scene.now_ms);
        let Some(connection) = self.connection.take() else {
            return;
        };
        for pending in &connection.pending {
            if let Request::Write(number) = pending.request {
                records.writes.0[number].is_abandoned = succession.is_news_to(connection.node);
            }
        }
        let is_planned = matches!(scene.period, Period::Planned { .. });
        // The hold spares connections that were opened after the election.
        let is_old = connection.opened_ms + 2 * NEWS_MS_MAX <= scene.now_ms;
        let is_held = is_planned && self.expects_hold && connection.node == former && is_old;
        let outcome = match is_held {
            true => Outcome::NotRun,
            false => Outcome::Unknown,
        };
        connection.close(outcome, scene.now_ms, records);
    }

    /// Opens a connection and sets it up, unless it has one that it still wants.
    pub(super) fn connect(
        &mut self,
        scene: Scene<'_>,
        machines: &mut Machines,
        records: &mut Records,
    ) {
        let moves = scene.now_ms >= self.moves_ms && self.role != Role::Listener;
        let is_unwanted = |it: &Connection| it.is_useless || moves;
        if self.connection.as_ref().is_some_and(is_unwanted) && !self.take_leave(scene) {
            self.connection = None;
        }
        if self.connection.is_some() {
            return;
        }
        let (node, (least_ms, most_ms)) = self.choose_node(scene, machines);
        let Some(machine) = node.and_then(|it| machines.get_mut(&it)) else {
            return;
        };
        self.moves_ms = scene.now_ms + self.chance.between(least_ms, most_ms);
        let mut connection = Connection::open(machine, scene.now_ms);
        self.set_up(&mut connection, machine, scene, records);
        self.connection = Some(connection);
    }

    /// Sends the last probe of its connection, unless it has done so or believes nothing. Returns whether it sends one.
    pub(super) fn take_leave(&mut self, scene: Scene<'_>) -> bool {
        let Some(connection) = self.connection.as_mut().filter(|it| !it.is_leaving) else {
            return false;
        };
        (connection.is_leaving, connection.is_useless) = (true, true);
        connection.probe(scene);
        !connection.pending.is_empty()
    }

    /// The node for its next connection, and how long it stays there.
    fn choose_node(&mut self, scene: Scene<'_>, machines: &Machines) -> (Option<u64>, (u64, u64)) {
        // In planned events, a load balancer keeps clients from nodes that are not ready.
        let is_usable =
            |it: &u64| !matches!(scene.period, Period::Planned { .. }) || machines[it].is_ready();
        let nodes = Vec::from_iter(scene.members.iter().copied().filter(is_usable));
        let home = match self.role {
            Role::Writer | Role::Resender | Role::Watcher | Role::Cache if scene.is_sharded => {
                scene.writer_of(SCRATCH_KEY, &mut self.chance)
            }
            Role::Resender => Some(self.heard.1),
            _ => nodes.iter().copied().cycle().nth(self.number),
        };
        match home.is_some_and(|it| nodes.contains(&it)) && self.chance.percent(75) {
            true => (home, STAY_MS),
            false => (self.chance.one_of(&nodes), VISIT_MS),
        }
    }

    /// Sends its next requests, once its connection is set up.
    pub(super) fn send(&mut self, scene: Scene<'_>, records: &mut Records) {
        let pause_ms_max = match self.role {
            Role::Subscriber => 1500,
            Role::Listener => 3000,
            _ => self.pause_ms,
        };
        let Some(mut connection) = self.connection.take_if(|it| it.pending.is_empty()) else {
            self.next_ms = scene.now_ms + self.chance.below(CONNECT_PAUSE_MS_MAX);
            return;
        };
        self.next_ms = scene.now_ms + self.chance.below(pause_ms_max);
        self.rests_until_ms = scene.now_ms + self.pause_ms / 8;
        self.send_on(&mut connection, scene, records);
        self.connection = Some(connection);
    }

    /// Reads and judges what has arrived.
    ///
    /// # Errors
    /// The violation.
    pub(super) fn receive(
        &mut self,
        scene: Scene<'_>,
        records: &mut Records,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        let Some(node) = self.connection.as_ref().map(|it| it.node) else {
            return Ok(());
        };
        let result = self.read_all(scene, records, trace);
        result.map_err(|it| it.rule.broken(self.describe(node, &it.text)))
    }

    fn read_all(
        &mut self,
        scene: Scene<'_>,
        records: &mut Records,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        while let Some(connection) = &mut self.connection
            && let Some(reply) = connection.read(scene.now_ms)?
        {
            let (role, number, node) = (self.role, self.number, connection.node);
            let request = connection.pending.front().map(|it| &it.request);
            let line = format_args!("n{node} tells {role:?} {number} {reply} in {request:?}");
            trace.add(scene.now_ms, line);
            if !reply.is_lost() {
                connection.judge(&reply, scene, records)?;
                continue;
            }
            let outcome = match scene.period {
                Period::Planned { stopping } if stopping == Some(node) => Outcome::NotRun,
                Period::Planned { .. } => {
                    return Err("is closed in a planned event".to_owned().into());
                }
                Period::LeaderPaused { .. } | Period::Faults => Outcome::Unknown,
            };
            if let Some(connection) = self.connection.take() {
                connection.close(outcome, scene.now_ms, records);
            }
            self.next_ms = scene.now_ms;
        }
        Ok(())
    }
}
