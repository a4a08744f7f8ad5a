//! What a client sends in each role.

use holdfast_engine::scripts::ScriptSha;

use super::client::{Client, Role};
use super::connection::{Connection, MOVING_CHANNEL, PATTERN, Request, matches_pattern};
use super::notices::{KEYSPACE, Notices};
use super::sights::{self, SHARED_KEYS};
use super::writes::{Write, Writes};
use super::{Outcome, Records, Scene};
use crate::machine::Machine;
use crate::oracle::Place;
use crate::workloads::nesting::{Layer, Nesting};

/// The operator's commands before the first client connects.
pub(super) const SETUP: [&str; 2] = [
    "ACL SETUSER guest on >secret ~* &* +@all",
    "SCRIPT LOAD return(redis.call('SET',KEYS[1],ARGV[1]))",
];
const TRACKING: [&str; 4] = [
    "CLIENT TRACKING ON",
    "CLIENT TRACKING ON OPTIN",
    "CLIENT TRACKING ON OPTOUT",
    "CLIENT TRACKING ON BCAST PREFIX {a} PREFIX {b} PREFIX {c} PREFIX {d}",
];
/// Commands that must leave the state of a connection alone.
const ASIDES: [&str; 7] = [
    "PING",
    "AUTH guest secret",
    "AUTH guest secret",
    "AUTH default any",
    "AUTH default any",
    "ACL WHOAMI",
    "CLIENT SETINFO LIB-NAME simulation",
];
const ASIDE_PERCENT: u64 = 15;
/// Writes that the server takes back by itself after `%` milliseconds.
const BRIEF_WRITES: [&str; 3] = [
    "SET {d}brief 1 PX %",
    "HSETEX {d}fields PX % FIELDS 1 brief 1",
    "HSETEX {d}fields PX %0 FIELDS 1 longer 1",
];
/// The key of the writes that nobody observes.
pub(super) const SCRATCH_KEY: &str = "{d}scratch";
/// Those that the pattern does not match are shard channels.
const CHANNELS: [&str; 3] = ["news0", "news1", "shard-news"];
/// The database of the watchers and caches that do not stay in the first.
const OTHER_DATABASE: u32 = 2;

impl Client {
    /// Sends the first commands of a connection.
    pub(super) fn set_up(
        &mut self,
        connection: &mut Connection,
        machine: &mut Machine,
        scene: Scene<'_>,
        records: &mut Records,
    ) {
        if self.role == Role::Cache {
            connection.cache.tracking = self.chance.any(&TRACKING);
            if self.chance.percent(30) {
                return connection.redirect(machine, scene);
            }
        }
        if self.is_resp3 {
            connection.send(scene, Request::Setup, &["HELLO 3"]);
        }
        let observes = matches!(self.role, Role::Cache | Role::Watcher);
        if observes && self.has_databases && self.chance.percent(25) {
            connection.database = OTHER_DATABASE;
            connection.send(scene, Request::Setup, &[format!("SELECT {OTHER_DATABASE}")]);
        }
        match self.role {
            Role::Cache => connection.send(scene, Request::Setup, &[connection.cache.tracking]),
            Role::Listener => connection.send(scene, Request::Setup, &["SUBSCRIBE +switch-master"]),
            Role::Notified => {
                connection.notices = Some(Notices::new(connection.group(), scene));
                connection.send(
                    scene,
                    Request::Setup,
                    &[format!("PSUBSCRIBE {KEYSPACE}{{*")],
                );
            }
            Role::Subscriber => self.subscribe(connection, scene, records),
            _ => {}
        }
    }

    fn subscribe(&mut self, connection: &mut Connection, scene: Scene<'_>, records: &mut Records) {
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
        if scene.is_sharded && scene.owner_of(MOVING_CHANNEL) == Some(connection.group()) {
            connection.send(
                scene,
                Request::ShardSubscribe,
                &[format!("SSUBSCRIBE {MOVING_CHANNEL}")],
            );
        }
    }

    /// Sends its next requests.
    pub(super) fn send_on(
        &mut self,
        connection: &mut Connection,
        scene: Scene<'_>,
        records: &mut Records,
    ) {
        let only_listens = matches!(self.role, Role::Subscriber | Role::Listener) && !self.is_resp3;
        let has_news = connection.has_news(scene);
        let is_aside = self.chance.percent(ASIDE_PERCENT) && !has_news;
        match self.role {
            Role::Notified => connection.probe(scene),
            Role::Subscriber if self.chance.percent(40) => connection.probe(scene),
            _ if only_listens => connection.send(scene, Request::Aside, &["PING"]),
            _ if is_aside => connection.send(scene, Request::Aside, &[self.chance.any(&ASIDES)]),
            Role::Writer => {
                (0..self.chance.between(1, 3))
                    .for_each(|_| self.change(connection, scene, records));
            }
            Role::Publisher => (0..self.chance.between(1, 3))
                .for_each(|_| self.publish(connection, scene, records)),
            Role::Counter => {
                let channel = self.any_channel(scene);
                let commands = [for_channel(channel, &format!("PUBSUB NUMSUB {channel}"))];
                connection.send(scene, Request::Count(channel), &commands);
            }
            Role::Subscriber if scene.is_sharded => {}
            Role::Watcher if connection.watch.is_none() => self.watch(connection, scene),
            Role::Watcher if self.chance.percent(25) => connection.probe(scene),
            Role::Watcher => self.exec(connection, scene, records),
            Role::Cache if has_news || self.chance.percent(85) => self.read(connection, scene),
            _ => self.write(SCRATCH_KEY, connection, scene, records),
        }
    }

    /// Frequent changes of a shared key would hide one that a watch has missed.
    fn change(&mut self, connection: &mut Connection, scene: Scene<'_>, records: &mut Records) {
        match self.chance.below(100) {
            0..35 => {
                let key = self.chance.any(&SHARED_KEYS);
                self.write(key, connection, scene, records);
            }
            35..60 => {
                let ttl_ms = self.chance.between(50, 400).to_string();
                let command = self.chance.any(&BRIEF_WRITES).replace('%', &ttl_ms);
                connection.send(scene, Request::Aside, &[command]);
            }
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
        let (value, mut nesting) = (Writes::value_of(number), Nesting::draw(&mut self.chance));
        let name = match self.chance.below(5) {
            0 => {
                nesting.script = Layer::Absent;
                let script = SETUP[1].trim_prefix("SCRIPT LOAD ");
                format!("EVALSHA {} 1", ScriptSha::of(script.as_bytes()).as_str())
            }
            1 => "MSET".to_owned(),
            _ => "SET".to_owned(),
        };
        connection.send_nested(
            scene,
            Request::Write(number),
            nesting,
            (key, &format!("{name} {key} {value}")),
        );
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

    fn publish(&mut self, connection: &mut Connection, scene: Scene<'_>, records: &mut Records) {
        let (channel, publisher) = (self.any_channel(scene), (self.number, connection.group()));
        let number = records.messages.publish(publisher, channel, scene.now_ms);
        let command = for_channel(channel, &format!("PUBLISH {channel} {number}"));
        // A key would tie it to the leader of one shard.
        let (nesting, key) = match Nesting::draw(&mut self.chance) {
            nesting if scene.is_sharded => (nesting.keyless(), ""),
            nesting => (nesting, SCRATCH_KEY),
        };
        connection.send_nested(scene, Request::Publish(number), nesting, (key, &command));
    }

    fn watch(&mut self, connection: &mut Connection, scene: Scene<'_>) {
        let mut place = self.choose(connection, scene);
        if self.chance.percent(25) {
            place.key = self.own_key(&place);
        }
        connection.restarted.clear();
        connection.send(scene, Request::Setup, &[format!("WATCH {}", place.key)]);
        let commands = [sights::read_of(&place)];
        connection.send(scene, Request::WatchedRead(place), &commands);
    }

    fn exec(&mut self, connection: &mut Connection, scene: Scene<'_>, records: &mut Records) {
        let watch = connection.watch.take().expect("it watches a key");
        let (number, key) = (
            self.record_write(connection, scene, records),
            self.own_key(&watch.place),
        );
        records.writes.0[number].watched.clone_from(&watch.sight);
        let nesting = Nesting {
            transaction: self.chance.any(&[Layer::Plain, Layer::Atomic]),
            ..Nesting::draw_sound(&mut self.chance)
        };
        // So that it watches most of the time.
        self.next_ms = scene.now_ms + u64::from(watch.is_eager) * self.pause_ms / 8;
        let command = format!("SET {key} {}", Writes::value_of(number));
        connection.send_nested(
            scene,
            Request::Exec(number, watch),
            nesting,
            (&key, &command),
        );
    }

    /// It is in the slot of the watched key.
    fn own_key(&self, watched: &Place) -> String {
        format!("{}own{}", watched.tag(), self.number)
    }

    fn read(&mut self, connection: &mut Connection, scene: Scene<'_>) {
        if connection.cache.tracking.ends_with("OPTIN") {
            connection.send(scene, Request::Setup, &["CLIENT CACHING YES"]);
        }
        let place = self.choose(connection, scene);
        let nesting = match self.chance.percent(40) {
            true => Nesting::draw_sound(&mut self.chance),
            false => Nesting::default(),
        };
        let (key, command) = (place.key.clone(), sights::read_of(&place));
        connection.cache.awaited = Some(key.clone());
        connection.send_nested(scene, Request::CachedRead(place), nesting, (&key, &command));
    }

    fn choose(&mut self, connection: &Connection, scene: Scene<'_>) -> Place {
        sights::choose(
            connection.database,
            connection.group(),
            scene,
            &mut self.chance,
        )
    }

    /// With shards, a shard channel would follow its slot, which the publishers do not.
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
