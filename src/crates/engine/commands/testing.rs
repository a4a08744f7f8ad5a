//! The harness for command tests. It runs command lines on one keyspace, replays their effects on a
//! second keyspace, and compares the two.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_resp::{Protocol, Reply, Token, split_inline};

use super::CommandTable;
use crate::context::Caller;
use crate::effects::Effects;
use crate::execute::{Engine, Outcome};
use crate::hashing::HashSeed;
use crate::keyspace::{DatabaseIndex, Expiry, Keyspace};
use crate::level::FormatLevel;
use crate::options::{Compatibility, Options};
use crate::replay::replay;
use crate::saved::StreamState;
use crate::value::{Value, ValueRef};
use crate::values::encodings::Encodings;

/// The time at which every test begins, in milliseconds since 1970.
pub(crate) const START_MS: i64 = 1_700_000_000_000;

/// Puts the replica's clock past the expiry times that random commands set. Real followers use the
/// batch's time, but effects must not depend on it.
const REPLICA_AHEAD_MS: i64 = 86_400_123;

/// A keyspace with a client, and a replica of it.
pub(crate) struct Harness {
    pub(crate) keyspace: Keyspace,
    pub(crate) replica: Keyspace,
    pub(crate) effects: Effects,
    commands_count: u32,
    table: CommandTable,
    pub(crate) database: DatabaseIndex,
    pub(crate) caller: Caller,
    pub(crate) protocol: Protocol,
    /// How the last command ended.
    pub(crate) outcome: Outcome,
    /// A random test's seed and step, for failure messages.
    pub(crate) note: String,
    /// The effects of the last command, as `SET a b; DEL c`.
    pub(crate) logged: String,
}

/// The options of a keyspace, the longest string and the largest output.
type Limits = (Options, u64, usize);

/// Replay must not notice them.
fn strictest_limits() -> Limits {
    let mut options = Options {
        compatibility: Compatibility::Eight,
        ..Options::default()
    };
    let Options {
        json,
        search,
        changes,
        idempotence,
        ..
    } = &mut options;
    (json.bytes_max, json.depth_max, json.path_steps_max) = (1, 1, 1);
    (search.indexes_max, search.fields_max) = (0, 1);
    (search.depth_max, search.steps_max) = (1, 1);
    (changes.rules_max, changes.prefixes_max) = (0, 1);
    (idempotence.duration_seconds, idempotence.ids_max) = (1, 1);
    (options, 1, 1)
}

fn swap_limits(keyspace: &mut Keyspace, (options, string, output): Limits) -> Limits {
    (
        std::mem::replace(&mut keyspace.options, options),
        std::mem::replace(&mut keyspace.string_bytes_max, string),
        std::mem::replace(&mut keyspace.output_bytes_max, output),
    )
}

impl Harness {
    pub(crate) fn new() -> Self {
        let own = Encodings {
            seed: HashSeed(1),
            ..Encodings::default()
        };
        // The replica uses different settings, because effects must not depend on them.
        let other = Encodings {
            seed: HashSeed(2),
            hash_max_listpack_entries: 2,
            hash_max_listpack_value: 8,
            set_max_intset_entries: 2,
            zset_max_listpack_entries: 2,
            zset_max_listpack_value: 8,
            list_max_listpack_size: 2,
            hll_sparse_max_bytes: 40,
            stream_node_max_bytes: 100,
            stream_node_max_entries: 2,
            ..Encodings::default()
        };
        let mut keyspace = Keyspace::without_log(16, own, 7);
        keyspace.set_now_ms(START_MS);
        Self {
            keyspace,
            replica: Keyspace::without_log(16, other, 8),
            effects: Effects::default(),
            commands_count: 0,
            table: CommandTable::default(),
            database: DatabaseIndex::default(),
            caller: Caller::default(),
            protocol: Protocol::Resp2,
            outcome: Outcome::default(),
            note: String::new(),
            logged: String::new(),
        }
    }

    /// A keyspace that nodes of release 0.8.0 may follow.
    pub(crate) fn at_level_nine() -> Self {
        let mut harness = Self::new();
        harness.keyspace =
            Keyspace::new(16, harness.keyspace.encodings, 7).at_level(FormatLevel(9));
        harness.keyspace.set_now_ms(START_MS);
        harness
    }

    /// Runs a line with inline-command quoting, and replays its effects on the replica, which must
    /// match. Returns the reply with the final CRLF removed and the others replaced by `|`.
    pub(crate) fn run(&mut self, line: &str) -> String {
        let (mut bytes, mut spans) = (Vec::new(), Vec::new());
        split_inline(line.as_bytes(), &mut bytes, |start, end| {
            spans.push(start..end);
        })
        .expect("the line is well quoted");
        let words: Vec<&[u8]> = spans.into_iter().map(|span| &bytes[span]).collect();
        self.run_words(&words)
    }

    /// Like `run`, for arguments that are already split.
    pub(crate) fn run_words(&mut self, words: &[&[u8]]) -> String {
        let mut reply = self.execute(words);
        let text = String::from_utf8_lossy(reply.joined()).into_owned();
        text.trim_suffix("\r\n").replace("\r\n", "|")
    }

    /// The key's DUMP payload, which is empty if the key is missing.
    pub(crate) fn dumped(&mut self, name: &str) -> Vec<u8> {
        let mut reply = self.execute(&[b"DUMP", name.as_bytes()]);
        match Token::take(&mut reply.joined()) {
            Ok(Token::Bulk(payload)) => payload.to_vec(),
            _ => Vec::new(),
        }
    }

    fn execute(&mut self, words: &[&[u8]]) -> Reply {
        let reply = self.execute_unreplicated(words);
        self.follow();
        reply
    }

    /// Runs a command, and leaves its effects in the open batch.
    pub(crate) fn execute_unreplicated(&mut self, words: &[&[u8]]) -> Reply {
        let (handler, skip) = self.table.find(words).expect("the command is known");
        let mut reply = Reply::new(self.protocol);
        let mut engine = Engine {
            keyspace: &mut self.keyspace,
            effects: &mut self.effects,
        };
        self.outcome = engine.execute(handler, words, skip, self.database, self.caller, &mut reply);
        self.keyspace.attribute_changes(None);
        reply
    }

    pub(crate) const fn engine(&mut self) -> Engine<'_> {
        Engine {
            keyspace: &mut self.keyspace,
            effects: &mut self.effects,
        }
    }

    /// Replays the open batch on the replica.
    pub(crate) fn follow(&mut self) {
        crate::changes::append_entries(&mut self.engine());
        let body = self.effects.take();
        self.logged = describe(&body);
        let limits = swap_limits(&mut self.replica, strictest_limits());
        replay(
            &mut self.replica,
            &self.table,
            &body,
            self.keyspace.now_ms() + REPLICA_AHEAD_MS,
        )
        .expect("the effects replay");
        swap_limits(&mut self.replica, limits);
        self.commands_count += 1;
        // A digest scans the whole keyspace, so long tests compare only periodically.
        if self.commands_count > 100 && !self.commands_count.is_multiple_of(64) {
            return;
        }
        self.compare();
    }

    /// Asserts that the keyspace and the replica have the same contents.
    pub(crate) fn compare(&self) {
        assert_eq!(
            crate::digest::of_keyspace(&self.keyspace),
            crate::digest::of_keyspace(&self.replica),
            "the replica has other contents after {:?} {}",
            self.logged,
            self.note
        );
        assert!(
            self.keyspace
                .index_definitions()
                .eq(self.replica.index_definitions())
        );
        let (own, replicas) = (stream_states(&self.keyspace), stream_states(&self.replica));
        assert_eq!(own, replicas, "{} {}", self.logged, self.note);
        let (own, replicas) = (blessed_keys(&self.keyspace), blessed_keys(&self.replica));
        assert_eq!(own, replicas, "{} {}", self.logged, self.note);
        let (own, replicas) = (&self.keyspace.scripts, &self.replica.scripts);
        assert!(own.holds_the_same(replicas), "{}", self.logged);
        assert_eq!(self.keyspace.change_rules, self.replica.change_rules);
        let (own, replicas) = (&self.keyspace.users, &self.replica.users);
        assert!(own.holds_the_same(replicas), "{}", self.logged);
    }

    /// Stores a value directly in both keyspaces, without an effect.
    pub(crate) fn put(&mut self, name: &str, value: &Value) {
        for keyspace in [&mut self.keyspace, &mut self.replica] {
            let key = keyspace.key(name.as_bytes());
            keyspace.put(
                DatabaseIndex::default(),
                key,
                value.clone().into(),
                Expiry::Never,
            );
        }
    }

    /// Runs active expiry and replays its effects on the replica.
    pub(crate) fn expire_due(&mut self, count_max: usize) -> usize {
        let removed = self.keyspace.expire_due(&mut self.effects, count_max);
        self.follow();
        removed
    }

    /// Advances the clock.
    pub(crate) fn wait_ms(&mut self, ms: i64) {
        self.keyspace.set_now_ms(self.keyspace.now_ms() + ms);
    }

    /// Runs each line and compares its reply.
    pub(crate) fn expect(&mut self, cases: &[(&str, &str)]) {
        for (line, want) in cases {
            assert_eq!(self.run(line), *want, "{line}");
        }
    }

    /// Runs each line and compares its reply and its effects.
    pub(crate) fn expect_logged(&mut self, cases: &[(&str, &str, &str)]) {
        for (line, reply, logged) in cases {
            assert_eq!(self.run(line), *reply, "{line}");
            assert_eq!(self.logged, *logged, "{line}");
        }
    }

    /// Runs a line that must succeed. Returns whether it changed anything.
    pub(crate) fn changes(&mut self, line: &str) -> bool {
        self.run(line);
        assert_eq!(self.outcome.error, None, "{line}");
        assert_eq!(self.outcome.changed, !self.logged.is_empty(), "{line}");
        self.outcome.changed
    }

    /// Enables keyspace notifications and clears the earlier ones.
    pub(crate) fn listen(&mut self) {
        self.keyspace.notify = crate::notify::NotifyClasses::ALL;
        self.keyspace.notices.clear();
    }

    /// Drains the notifications, formatted as `set a, expire a`.
    pub(crate) fn heard(&mut self) -> String {
        let notices = std::mem::take(&mut self.keyspace.notices);
        let heard = notices
            .iter()
            .map(|notice| format!("{} {}", notice.event, String::from_utf8_lossy(&notice.key)));
        heard.collect::<Vec<_>>().join(", ")
    }
}

/// What digests leave out of streams: active times, and the order of released entries.
fn stream_states(keyspace: &Keyspace) -> BTreeMap<(u32, &[u8]), StreamState> {
    let numbers = (0..keyspace.databases_count()).filter(|&it| keyspace.len(DatabaseIndex(it)) > 0);
    let entries = numbers.flat_map(|number| {
        let entries = keyspace.iter(DatabaseIndex(number));
        entries.map(move |entry| (number, entry))
    });
    let states = entries.filter_map(|(number, entry)| match entry.value() {
        ValueRef::Stream(stream) => Some(((number, entry.key()), StreamState::of(stream))),
        _ => None,
    });
    states.collect()
}

/// Digests leave blessings out too.
fn blessed_keys(keyspace: &Keyspace) -> BTreeSet<(u32, Vec<u8>)> {
    let all = (0..keyspace.databases_count()).map(DatabaseIndex);
    let databases = all.filter(|&it| keyspace.blessed_len(it) > 0);
    let keys = databases.flat_map(|database| {
        let blessed = keyspace.iter(database).filter(|it| it.is_blessed());
        blessed.map(move |it| (database.0, it.key().to_vec()))
    });
    keys.collect()
}

/// Effects as text.
fn describe(mut body: &[u8]) -> String {
    let mut lines = Vec::new();
    while !body.is_empty() {
        if let [b'@', _, _, _, _, rest @ ..] = body {
            body = rest;
            continue;
        }
        let mut words = Vec::new();
        let consumed = holdfast_resp::read_command(body, &mut words).expect("effects are commands");
        body = &body[consumed..];
        let words = words.iter().map(|word| String::from_utf8_lossy(word));
        lines.push(words.collect::<Vec<_>>().join(" "));
    }
    lines.join("; ")
}
