//! One client of the connection workload: what its role sends, and when it reconnects.

use holdfast_engine::scripts::ScriptSha;

use super::connection::{Connection, PATTERN, Request, matches_pattern};
use super::writes::{Write, Writes};
use super::{Outcome, Period, Records, Scene};
use crate::chance::Chance;
use crate::hosts::group_of;
use crate::machine::Machines;
use crate::rules::Violation;
use crate::trace::Trace;

/// The operator's commands before the first client connects.
pub(super) const SETUP: [&str; 2] = [
    "ACL SETUSER guest on >secret ~* &* +@all",
    "SCRIPT LOAD return(redis.call('SET',KEYS[1],ARGV[1]))",
];
/// The ways to write and to publish. `@` is the key or channel and then the value, `#` the loaded script.
const WRITES: [&[&str]; 5] = [
    &["SET @"],
    &["MSET @"],
    TRANSACTION,
    &["EVAL return{redis.call('SET',KEYS[1],ARGV[1])} 1 @"],
    &["EVALSHA # 1 @"],
];
const TRANSACTION: &[&str] = &["MULTI", "SET @", "EXEC"];
const PUBLICATIONS: [&[&str]; 3] = [
    &["PUBLISH @"],
    &["MULTI", "PUBLISH @", "EXEC"],
    &["EVAL return(redis.call('PUBLISH',ARGV[1],ARGV[2])) 0 @"],
];
const TRACKING: [&str; 3] = [
    "CLIENT TRACKING ON",
    "CLIENT TRACKING ON OPTIN",
    "CLIENT TRACKING ON BCAST PREFIX {d}shared",
];
/// Commands that must leave the state of a connection alone.
const ASIDES: [&str; 3] = ["PING", "AUTH guest secret", "AUTH default any"];
const ASIDE_PERCENT: u64 = 15;
/// The keys that writers change, and that watchers and caches read.
const SHARED_KEYS: [&str; 3] = ["{d}shared0", "{d}shared1", "{d}shared2"];
/// The key of all other writes but those of watchers.
const SCRATCH_KEY: &str = "{d}scratch";
/// Those that the pattern does not match are shard channels.
const CHANNELS: [&str; 3] = ["news0", "news1", "shard-news"];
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
    /// Sends pipelines of plain writes, transactions and scripts.
    Writer,
    /// When it hears of a new leader, it closes its connection and writes there at once.
    Resender,
    /// Watches a shared key or its own, reads it, and later writes its own in a transaction.
    Watcher,
    /// Reads with CLIENT TRACKING.
    Cache,
    Publisher,
    /// Asks how many subscribers a channel has.
    Counter,
    /// Has a channel or a pattern, in RESP2 or RESP3.
    Subscriber,
    /// Subscribes to Sentinel's news.
    Listener,
}

#[derive(Debug)]
pub(super) struct Client {
    number: usize,
    role: Role,
    /// The longest pause between two requests.
    pause_ms: u64,
    /// Whether Sentinel's news has a subscriber.
    pub(super) expects_hold: bool,
    connection: Option<Connection>,
    is_resp3: bool,
    next_ms: u64,
    moves_ms: u64,
    /// The last term that it has heard of, and its leader.
    heard: (u64, u64),
    /// When it will hear of a later one.
    news_ms: Option<u64>,
    chance: Chance,
}

impl Client {
    pub(super) fn new(number: usize, role: Role, pause_ms: u64, mut chance: Chance) -> Self {
        Self {
            number,
            role,
            pause_ms,
            expects_hold: false,
            connection: None,
            is_resp3: role == Role::Cache || role == Role::Subscriber && chance.percent(50),
            next_ms: 0,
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

    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        let connection = self.connection.as_ref();
        now_ms >= self.next_ms && connection.is_none_or(|it| it.pending.is_empty())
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
        self.connection.take_if(|it| it.is_useless || moves);
        if self.connection.is_some() {
            return;
        }
        let (node, (least_ms, most_ms)) = self.choose_node(scene, machines);
        let Some(machine) = node.and_then(|it| machines.get_mut(&it)) else {
            return;
        };
        self.moves_ms = scene.now_ms + self.chance.between(least_ms, most_ms);
        let mut connection = Connection::open(machine, scene.now_ms);
        if self.role == Role::Cache && self.chance.percent(30) {
            connection.tracking = self.chance.any(&TRACKING);
            connection.redirect(machine, scene);
            self.connection = Some(connection);
            return;
        }
        if self.is_resp3 {
            connection.send(scene, Request::Setup, &["HELLO 3"]);
        }
        match self.role {
            Role::Cache => {
                connection.tracking = self.chance.any(&TRACKING);
                connection.send(scene, Request::Setup, &[connection.tracking]);
            }
            Role::Listener => connection.send(scene, Request::Setup, &["SUBSCRIBE +switch-master"]),
            Role::Subscriber => {
                let (command, name) = match self.chance.percent(50) {
                    true => ("SUBSCRIBE", self.any_channel(scene)),
                    false => ("PSUBSCRIBE", PATTERN),
                };
                let number = records
                    .messages
                    .subscribe(connection.node, name, scene.now_ms);
                let commands = [for_channel(name, &format!("{command} {name}"))];
                connection.send(scene, Request::Subscribe(*number), &commands);
                connection.subscription = Some(number);
            }
            _ => {}
        }
        self.connection = Some(connection);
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
            Role::Subscriber | Role::Listener => 3000,
            _ => self.pause_ms,
        };
        let Some(mut connection) = self.connection.take_if(|it| it.pending.is_empty()) else {
            self.next_ms = scene.now_ms + self.chance.below(CONNECT_PAUSE_MS_MAX);
            return;
        };
        self.next_ms = scene.now_ms + self.chance.below(pause_ms_max);
        self.send_on(&mut connection, scene, records);
        self.connection = Some(connection);
    }

    fn send_on(&mut self, connection: &mut Connection, scene: Scene<'_>, records: &mut Records) {
        let only_listens = matches!(self.role, Role::Subscriber | Role::Listener) && !self.is_resp3;
        let is_aside = self.chance.percent(ASIDE_PERCENT);
        match self.role {
            Role::Subscriber if self.chance.percent(30) => self.probe_on(connection, scene),
            _ if only_listens => connection.send(scene, Request::Aside, &["PING"]),
            _ if is_aside => connection.send(scene, Request::Aside, &[self.chance.any(&ASIDES)]),
            Role::Writer => {
                for _ in 0..self.chance.between(1, 3) {
                    // Frequent changes would hide one that a watch has missed.
                    let key = match self.chance.percent(30) {
                        true => self.chance.any(&SHARED_KEYS),
                        false => SCRATCH_KEY,
                    };
                    self.write(key, connection, scene, records);
                }
            }
            Role::Publisher => {
                for _ in 0..self.chance.between(1, 3) {
                    let channel = self.any_channel(scene);
                    let publisher = (self.number, group_of(connection.node));
                    let number = records.messages.publish(publisher, channel, scene.now_ms);
                    let commands =
                        filled(self.chance.any(&PUBLICATIONS), channel, &number.to_string());
                    let commands =
                        Vec::from_iter(commands.iter().map(|it| for_channel(channel, it)));
                    connection.send(scene, Request::Publish(number), &commands);
                }
            }
            Role::Counter => {
                let channel = self.any_channel(scene);
                connection.send(
                    scene,
                    Request::Count(channel),
                    &[for_channel(channel, &format!("PUBSUB NUMSUB {channel}"))],
                );
            }
            Role::Subscriber if scene.is_sharded => {}
            Role::Watcher => self.watch_or_exec(connection, scene, records),
            Role::Cache if self.chance.percent(80) => self.probe_on(connection, scene),
            _ => self.write(SCRATCH_KEY, connection, scene, records),
        }
    }

    fn write(
        &mut self,
        key: &str,
        connection: &mut Connection,
        scene: Scene<'_>,
        records: &mut Records,
    ) {
        let number = self.record_write(connection, scene, records);
        let commands = filled(self.chance.any(&WRITES), key, &Writes::value_of(number));
        connection.send(scene, Request::Write(number), &commands);
    }

    fn watch_or_exec(
        &mut self,
        connection: &mut Connection,
        scene: Scene<'_>,
        records: &mut Records,
    ) {
        let own_key = format!("{{d}}own{}", self.number);
        let Some(watch) = connection.watch.take() else {
            let key = match self.chance.percent(50) {
                true => own_key,
                false => self.chance.any(&SHARED_KEYS).to_owned(),
            };
            connection.restarted.clear();
            connection.send(scene, Request::Setup, &[format!("WATCH {key}")]);
            let commands = [format!("GET {key}")];
            return connection.send(scene, Request::WatchedRead(key), &commands);
        };
        let number = self.record_write(connection, scene, records);
        records.writes.0[number].watched = Some((watch.key.clone(), watch.read));
        let commands = filled(TRANSACTION, &own_key, &Writes::value_of(number));
        connection.send(scene, Request::Exec(number, watch), &commands);
        // So that it watches most of the time.
        self.next_ms = scene.now_ms;
    }

    fn record_write(&self, on: &Connection, scene: Scene<'_>, records: &mut Records) -> usize {
        records.writes.0.push(Write {
            client: self.number,
            node: on.node,
            sent_ms: scene.now_ms,
            watched: None,
            outcome: Outcome::Unknown,
            is_abandoned: false,
            is_forgotten: false,
        });
        records.writes.0.len() - 1
    }

    /// Sends a command whose reply must follow the messages or invalidations that it is owed.
    pub(super) fn probe(&mut self, scene: Scene<'_>) {
        if let Some(mut connection) = self
            .connection
            .take_if(|it| !it.is_useless && it.pending.is_empty())
        {
            self.probe_on(&mut connection, scene);
            self.connection = Some(connection);
        }
    }

    fn probe_on(&mut self, connection: &mut Connection, scene: Scene<'_>) {
        if let Some(&number) = connection.subscription.as_deref() {
            connection.send(scene, Request::Probe(number), &["SUBSCRIBE probe"]);
        } else if self.role == Role::Cache {
            if connection.tracking.ends_with("OPTIN") {
                connection.send(scene, Request::Setup, &["CLIENT CACHING YES"]);
            }
            let key = self.chance.any(&SHARED_KEYS);
            let commands = [format!("GET {key}")];
            connection.send(scene, Request::CachedRead(key.to_owned()), &commands);
        }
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

    /// With shards, a shard channel would follow its slot, which these clients do not.
    fn any_channel(&mut self, scene: Scene<'_>) -> &'static str {
        self.chance
            .any(&CHANNELS[..CHANNELS.len() - usize::from(scene.is_sharded)])
    }
}

/// A command in the form that its channel needs.
fn for_channel(channel: &str, command: &str) -> String {
    let forms = [
        ("SUBSCRIBE", "SSUBSCRIBE"),
        ("PUBLISH", "SPUBLISH"),
        ("PUBSUB NUMSUB", "PUBSUB SHARDNUMSUB"),
    ];
    let forms = forms.into_iter().filter(|_| !matches_pattern(channel));
    forms.fold(command.to_owned(), |command, (plain, sharded)| {
        command.replace(plain, sharded)
    })
}

/// The commands of one of [`WRITES`] or [`PUBLICATIONS`].
fn filled(form: &[&str], target: &str, value: &str) -> Vec<String> {
    let script = SETUP[1].trim_start_matches("SCRIPT LOAD ");
    let sha = ScriptSha::of(script.as_bytes());
    let arguments = format!("{target} {value}");
    let fill = |line: &&str| line.replace('@', &arguments).replace('#', sha.as_str());
    form.iter().map(fill).collect()
}
