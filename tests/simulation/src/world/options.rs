//! Nodes whose options differ. No member may stop or diverge, and a write runs in the database that
//! its client has selected, or not at all.

use super::*;
use crate::clients::{Console, Reply};
use crate::oracle::options::FAR;

/// A random run has nodes with different options if its seed ends in these two digits.
const DIFFERING_SEEDS: std::ops::Range<u64> = 80..100;
/// The limit for a reply, an election or a restart.
pub(super) const STEP_MS_MAX: u64 = 12_000;
/// Long enough for the nodes to probe each other.
const PROBED_MS: u64 = 2000;
const ROUNDS_COUNT: usize = 8;

/// Options that decide what a leader executes or how a node stores it, each with extreme values.
const CHOICES: &[(&str, &[&str])] = &[
    ("databases", &["1", "4", "8", "16"]),
    ("hash-max-listpack-entries", &["0", "512"]),
    ("hll-sparse-max-bytes", &["0", "3000"]),
    ("holdfast-compatibility", &["7", "8"]),
    ("holdfast-json-depth-max", &["1", "127"]),
    ("list-max-listpack-size", &["1", "-2"]),
    ("set-max-intset-entries", &["0", "512"]),
    ("stream-idmp-maxsize", &["1", "100"]),
    ("stream-node-max-entries", &["1", "100"]),
    ("zset-max-listpack-entries", &["0", "128"]),
];

/// Writes that those options bear on. `#` is a database, and `$` a new number.
const WRITES: &[&str] = &[
    "COPY far-hash far-copy DB # REPLACE",
    "HSET far-hash f$ $",
    "JSON.SET far-json . [[[$]]]",
    "MOVE far-set #",
    "PFADD far-counter $",
    "RPUSH far-list $",
    "SADD far-set $",
    "SWAPDB 2 #",
    "XADD far-stream IDMP producer $ MAXLEN ~ 2 * f $",
    "ZADD far-scores $ m$",
];

/// A connection, and the database that its replies say it has selected.
struct Selected {
    console: Console,
    database: u32,
}

impl World {
    /// Gives the nodes their options before they start.
    pub(super) fn choose_options(&mut self) {
        let mut chance = Chance::new(self.run.seed.rotate_left(17));
        let is_random = DIFFERING_SEEDS.contains(&(self.run.seed % 100));
        for machine in self.machines.values_mut() {
            machine.options = match self.run.staged {
                Some((Scenario::OptionsDiffer, _)) => vec![("databases", "16")],
                Some((Scenario::SettingsWithoutQuorum, _)) => {
                    vec![("holdfast-leader-wait-ms", "1000")]
                }
                Some((Scenario::Repairs(mishap), _)) => mishap.options(),
                None if is_random => random_options(&mut chance),
                _ => Vec::new(),
            };
        }
    }

    pub(super) fn options_differ(&mut self, leader: u64) {
        let [small, third] = followers_of(leader);
        // A client keeps its database when a node without it takes over.
        let mut client = self.select(third, 8);
        self.restart_with(small, vec![("databases", "4")]);
        self.make_leader(small);
        self.write_far(&mut client);

        // All nodes refuse what one lacks, and say why.
        self.make_leader(leader);
        self.pass(PROBED_MS);
        for node in 1..=FOUNDERS_COUNT {
            let mut client = self.select(node, 12);
            self.write_far(&mut client);
            self.pass(PROBED_MS / 4);
            self.verify(
                client.database == 0,
                "a database that a member lacks is refused",
            );
            let differences = self.info(node, "config_differs_between_nodes");
            self.verify(differences == "databases", "the difference is reported");
        }

        // A leader that has never heard from a member cannot know what it lacks.
        self.stop(small, Parting::Process);
        self.restart_with(leader, vec![("databases", "16")]);
        self.make_leader(leader);
        let mut client = self.select(leader, 12);
        let is_written = self.write_far(&mut client) && client.database == 12;
        self.verify(is_written, "a member that is down delays no write");
        self.restart_with(small, vec![("databases", "4")]);
        self.request_save(small);
        self.pass(PROBED_MS);
        self.restart_with(small, vec![("databases", "1")]);

        for _ in 0..ROUNDS_COUNT {
            self.disturb_options();
        }
        self.add_small_learner();
        self.compare_all_databases();
    }

    /// Changes a node's options and the leader between a client's SELECT and its writes.
    fn disturb_options(&mut self) {
        let [asked, changed, next] = [(); 3].map(|()| self.chance.between(1, FOUNDERS_COUNT));
        let database = self.some_database();
        let mut client = self.select(asked, database);
        if self.chance.percent(50) {
            self.request_save(changed);
            self.pass(PROBED_MS / 4);
        }
        let options = random_options(&mut self.chance);
        self.restart_with(changed, options);
        self.make_leader(next);
        if changed == asked {
            client = self.select(asked, database);
        }
        self.write_far(&mut client);
        for write in WRITES {
            let other = self.some_database().to_string();
            let write = write.replace('#', &other);
            self.exchange(
                &mut client.console,
                &write.replace('$', &self.now_ms.to_string()),
            );
        }
    }

    /// Databases 0 and 1 are those of the other checks.
    fn some_database(&mut self) -> u32 {
        u32::try_from(self.chance.between(2, 15)).expect("it is small")
    }

    /// A node with one database joins, and gets a snapshot or the log.
    fn add_small_learner(&mut self) {
        let id = FOUNDERS_COUNT + 1;
        self.stop(id, Parting::Process);
        self.set_options(id, vec![("databases", "1")]);
        self.restart(id);
        self.make_leader(1);
        for _ in 0..self.chance.below(3) {
            self.write(0, 1, &format!("saved{}", self.now_ms));
            self.request_save(1);
            self.pass(PROBED_MS / 4);
        }
        let peer_address = address_of(id);
        self.change(1, Change::Add { id, peer_address });
        self.wait_for("learner", STEP_MS_MAX, |world| {
            world.observer.dir_id_of(id).is_some()
        });
    }

    fn compare_all_databases(&mut self) {
        self.wait_for("rest", STEP_MS_MAX, |world| world.are_together());
        let members = self.members_here().filter_map(Machine::core);
        let digests: BTreeSet<String> = members.map(Node::whole_digest).collect();
        self.verify(digests.len() == 1, "all members have the same keys");
    }

    /// Opens a connection, and selects a database, in half of the cases within a transaction.
    fn select(&mut self, node: u64, database: u32) -> Selected {
        let (mut console, select) = (self.connect(node), format!("SELECT {database}"));
        let is_selected = if self.chance.percent(50) {
            self.exchange(&mut console, &select) == ok()
        } else {
            for command in ["MULTI", &select, "EXISTS far"] {
                self.exchange(&mut console, command);
            }
            let replies = self.exchange(&mut console, "EXEC");
            matches!(replies, Reply::Array(replies) if replies.first() == Some(&ok()))
        };
        let database = if is_selected { database } else { 0 };
        Selected { console, database }
    }

    /// Writes a new key, and checks the reply against the log. Returns whether it was written.
    fn write_far(&mut self, client: &mut Selected) -> bool {
        let (key, selected) = (format!("{FAR}{}", self.now_ms), client.database);
        let reply = self.exchange(&mut client.console, &format!("SET {key} 1"));
        if reply != ok() {
            // It may still commit.
            self.pass(PROBED_MS / 4);
        }
        let logged = self.observer.oracle.options.databases_of(&key);
        let is_right = match &reply {
            Reply::Error(text) if text.starts_with("UNKNOWN") => {
                logged.iter().all(|it| *it == selected)
            }
            Reply::Error(_) => logged.is_empty(),
            _ => logged == [selected],
        };
        let what =
            format!("a write to database {selected} agrees with {reply:?}, but is in {logged:?}");
        self.verify(is_right, &what);
        reply == ok()
    }

    fn set_options(&mut self, node: u64, options: Vec<(&'static str, &'static str)>) {
        self.note(format_args!("n{node} gets {options:?}"));
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.options = options;
        }
    }

    fn restart_with(&mut self, node: u64, options: Vec<(&'static str, &'static str)>) {
        self.stop(node, Parting::Process);
        self.set_options(node, options);
        self.restart(node);
        self.await_service(node);
    }

    pub(super) fn await_service(&mut self, node: u64) {
        self.wait_for("service", STEP_MS_MAX, |world| {
            world.run_at(node, &["EXISTS far"]) == Reply::Number(0)
        });
    }

    fn make_leader(&mut self, to: u64) {
        self.wait_for("transfer", STEP_MS_MAX, |world| {
            if let Some(leader) = world.leader_of(0).filter(|it| *it != to) {
                world.run_at(leader, &[&format!("RAFT TRANSFER {to}")]);
            }
            world.may_serve(to)
        });
    }

    pub(super) fn verify(&mut self, holds: bool, what: &str) {
        if !holds && self.is_well() {
            self.observer.oracle.violated(format!("expected: {what}"));
        }
    }

    /// A field of `INFO raft`.
    pub(super) fn info(&mut self, node: u64, field: &str) -> String {
        let reply = self.run_at(node, &["INFO raft"]);
        let Reply::Value(Some(text)) = &reply else {
            return format!("{reply:?}");
        };
        let text = String::from_utf8_lossy(text);
        let mut fields = text.lines().filter_map(|line| line.split_once(':'));
        let found = fields.find(|(name, _)| *name == field);
        found.map_or("missing", |(_, value)| value).to_owned()
    }

    /// Runs commands on a new connection, and returns the last reply.
    pub(super) fn run_at(&mut self, node: u64, commands: &[&str]) -> Reply {
        let mut console = self.connect(node);
        let replies = commands.iter().map(|it| self.exchange(&mut console, it));
        replies.collect::<Vec<_>>().pop().unwrap_or_else(ok)
    }

    pub(super) fn connect(&mut self, node: u64) -> Console {
        let machine = self.machines.get_mut(&node).expect("a node of this run");
        Console::send_all(machine, &[""; 0], u64::MAX)
    }

    pub(super) fn exchange(&mut self, console: &mut Console, command: &str) -> Reply {
        console.send_more(&[command]);
        let until_ms = self.now_ms + STEP_MS_MAX;
        loop {
            self.tick();
            match console.receive(self.now_ms) {
                Ok(None) if self.now_ms < until_ms => {}
                Ok(None) => {
                    self.verify(false, &format!("a reply to {command}"));
                    return Reply::Error("UNKNOWN no reply".to_owned());
                }
                Ok(Some(reply)) => {
                    // INFO has figures of the real machine, which must stay out of the trace.
                    if !command.starts_with("INFO") {
                        self.note(format_args!("{command}: {reply:?}"));
                    }
                    return reply;
                }
                Err(malformed) => {
                    self.observer.oracle.violated(malformed.clone());
                    return Reply::Error(malformed);
                }
            }
        }
    }
}

pub(super) fn ok() -> Reply {
    Reply::Status("OK".to_owned())
}

/// The other two founders.
pub(super) const fn followers_of(node: u64) -> [u64; 2] {
    [node % FOUNDERS_COUNT + 1, (node + 1) % FOUNDERS_COUNT + 1]
}

fn random_options(chance: &mut Chance) -> Vec<(&'static str, &'static str)> {
    let choose = |(name, values): &(_, &[_])| Some((*name, chance.one_of(values)?));
    CHOICES.iter().filter_map(choose).collect()
}
