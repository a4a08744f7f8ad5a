//! A small keyspace that observes which keys a command looks up, changes and discloses.
//!
//! Each stored key holds a marker of its own. A key is disclosed if its marker shows up in the
//! reply or in another key.

use std::collections::BTreeSet;

use holdfast_formats::rdb::{Compression, DumpWriter};
use holdfast_resp::{Protocol, Reply};

use super::generator::pick;
use crate::command::{Categories, Group, LinkedKey, Reach, Spec, UnnamedKeys};
use crate::commands::CommandTable;
use crate::commands::random_tests::Random;
use crate::commands::testing::START_MS;
use crate::digest::{self, Digest};
use crate::effects::Effects;
use crate::hashing::HashSeed;
use crate::keyspace::{DatabaseIndex, Entry};
use crate::value::ValueRef;
use crate::values::encodings::Encodings;
use crate::{Caller, Engine, Keyspace, Outcome, ledger, saved};

const DATABASES: [DatabaseIndex; 2] = [DatabaseIndex(0), DatabaseIndex(1)];

// Commands that create a key `K` with the marker `M`.
const TEXT: &str = "SET K M";
const NUMBER: &str = "SET K 1";
const LIST: &str = "RPUSH K m a M";
const NUMBERS: &str = "RPUSH K 1 2";
const SET: &str = "SADD K m a M";
const EXPIRING_SET: &str = "SADDEX K EX 100 MEMBERS 3 m a M";
const BLESSED: &str = "SET K M; BLESS SET K NO-EVICT";
const SORTED_SET: &str = "ZADD K 1 m 1 M 2 a";
const PLACES: &str = "GEOADD K 1 1 m 1 1 M";
const HASH: &str = "HSET K m M M M 1 1; HEXPIRE K 100 FIELDS 1 m";
const HYPERLOGLOG: &str = "PFADD K M";
const BLOOM: &str = "BF.ADD K M";
const JSON: &str = r#"JSON.SET K $ {"a":[1,M],"n":1,"b":true,"s":M}"#;
const SERIES: &str = "TS.ADD K 1 1 LABELS m 1 marker M";
const STREAM: &str = "XADD K 1 m M; XADD K 2 m M; XGROUP CREATE K m 0; XGROUP CREATE K STREAMS 0; \
                      XREADGROUP GROUP m m COUNT 1 STREAMS K >";
const LEDGER: &str = "LEDGER.OPEN K m M OVERDRAFT UNLIMITED; LEDGER.OPEN K 1 M; LEDGER.HOLD K 1 m 1 1; LEDGER.TRANSFER K 3 m 1 1; \
                      LEDGER.ALLOW K m m m";
/// A rule with an open bucket, and one whose destination is gone. They fail on other types.
const RULES: &str = "TS.CREATERULE a b AGGREGATION max 1; TS.MADD a 2 1; TS.CREATE gone; \
                     TS.CREATERULE a gone AGGREGATION max 1; DEL gone";

/// What one command did.
pub(super) struct Run {
    pub(super) is_confined: bool,
    pub(super) outcome: Outcome,
    /// What the command's own link finder reported.
    pub(super) linked: Vec<LinkedKey>,
    /// Each series with each key that its rules name, before the command.
    pub(super) rule_ends: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) looked_up: BTreeSet<Vec<u8>>,
    pub(super) changed: Vec<Vec<u8>>,
    pub(super) disclosed: Vec<Vec<u8>>,
    pub(super) changes_other_database: bool,
    pub(super) logged_bytes: usize,
    /// Whether its effects contain the marker of a key.
    pub(super) logs_stored_data: bool,
}

pub(super) struct World {
    keyspace: Keyspace,
    table: CommandTable,
    names: Vec<&'static str>,
    /// Every key that may exist.
    used: BTreeSet<Vec<u8>>,
}

impl World {
    pub(super) fn new() -> Self {
        let mut keyspace = Keyspace::without_log(2, Encodings::default(), 7);
        keyspace.set_now_ms(START_MS);
        Self {
            keyspace,
            table: CommandTable::default(),
            names: Vec::new(),
            used: BTreeSet::new(),
        }
    }

    pub(super) fn names(&self) -> &[&'static str] {
        &self.names
    }

    /// A payload for RESTORE.
    pub(super) fn payload(&mut self) -> Vec<u8> {
        self.prepare("SET payload 1");
        let payload = self.serialized(DATABASES[0], b"payload");
        self.prepare("DEL payload");
        payload
    }

    /// Replaces all keys by keys of the types that the command works on.
    pub(super) fn refill(&mut self, spec: &Spec, names: Vec<&'static str>, random: &mut Random) {
        let stored = self.keyspace.iter(DATABASES[0]).map(Entry::key);
        let of_ledgers = stored.filter(|key| ledger::owner_of(key).is_some());
        self.used.extend(of_ledgers.map(<[u8]>::to_vec));
        for name in std::mem::take(&mut self.used) {
            for database in DATABASES {
                self.keyspace.remove(database, self.keyspace.key(&name));
            }
        }
        let common = pick(types_for(spec), random);
        for &name in &names {
            let other = pick(types_for(spec), random);
            let commands = pick(&[common, common, other], random).split(' ');
            let commands = commands.map(|word| {
                let end = if word.ends_with(';') { ";" } else { "" };
                match word.trim_end_matches(';') {
                    "K" => format!("{name}{end}"),
                    "M" => format!("{}{end}", marker(name)),
                    json if json.starts_with('{') => {
                        json.replace('M', &format!("\"{}\"", marker(name)))
                    }
                    _ => word.to_owned(),
                }
            });
            self.prepare(&commands.collect::<Vec<_>>().join(" "));
            self.used.insert(name.into());
        }
        self.prepare(RULES);
        self.prepare("EXPIRE c 100");
        self.names = names;
    }

    /// Runs a command, for a confined caller or not.
    pub(super) fn run(&mut self, spec: &Spec, words: &[&[u8]], random: &mut Random) -> Run {
        let linked = match spec.unnamed_keys {
            UnnamedKeys::Linked(find) => find(&self.keyspace, DATABASES[0], words),
            UnnamedKeys::None | UnnamedKeys::ReadsAny => Vec::new(),
        };
        let caller = Caller {
            is_confined: random.below(2) == 0,
            may_block: random.below(2) == 0,
            ..Caller::default()
        };
        let rule_ends = self.rule_ends();
        let before: Vec<_> = self
            .names
            .iter()
            .map(|it| self.digests(it.as_bytes()))
            .collect();

        let others_count = self.keyspace.len(DATABASES[1]);
        self.keyspace.key_trace.replace(Some(BTreeSet::new()));
        let (outcome, reply, effects) = self.execute(words, caller);
        let mut looked_up = self.keyspace.key_trace.take().expect("it was set above");
        if spec.rules().reach == Reach::Ledger {
            looked_up.retain(|key| ledger::owner_of(key) != Some(words[1]));
        }

        self.used.extend(looked_up.iter().cloned());
        let changed = self.used.iter().filter(|&key| {
            let at = self.names.iter().position(|name| name.as_bytes() == key);
            self.digests(key) != at.map_or([None; 2], |at| before[at])
        });
        let changed: Vec<Vec<u8>> = changed.cloned().collect();
        Run {
            is_confined: caller.is_confined,
            disclosed: self.disclosed(&reply, &changed),
            changes_other_database: self.keyspace.len(DATABASES[1]) != others_count,
            logged_bytes: effects.len(),
            logs_stored_data: !self.disclosed(&effects, &[]).is_empty(),
            outcome,
            linked,
            rule_ends,
            looked_up,
            changed,
        }
    }

    fn disclosed(&self, reply: &[u8], changed: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let is_disclosed = |name: &&&str| {
            let marker = marker(name);
            let is_in = |text: &[u8]| text.windows(marker.len()).any(|it| it == marker.as_bytes());
            let mut others = changed.iter().filter(|&key| key != name.as_bytes());
            is_in(reply)
                || others.any(|key| DATABASES.iter().any(|&it| is_in(&self.serialized(it, key))))
        };
        let disclosed = self.names.iter().filter(is_disclosed);
        disclosed.map(|&name| name.into()).collect()
    }

    fn rule_ends(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut ends = Vec::new();
        for name in &self.used {
            if let Some(ValueRef::TimeSeries(series)) = self.value(DATABASES[0], name) {
                let destinations = series.rules().iter().map(|rule| &rule.destination);
                let others = destinations.chain(&series.source);
                ends.extend(others.map(|other| (name.clone(), other.to_vec())));
            }
        }
        ends
    }

    fn digests(&self, name: &[u8]) -> [Option<Digest>; 2] {
        DATABASES.map(|database| digest::of_name(&self.keyspace, database, name))
    }

    fn serialized(&self, database: DatabaseIndex, name: &[u8]) -> Vec<u8> {
        let mut writer = DumpWriter::new(Compression::None);
        if let Some(value) = self.value(database, name) {
            saved::write_value(value, writer.value()).expect("writing to memory does not fail");
            return writer.finish();
        }
        Vec::new()
    }

    fn value(&self, database: DatabaseIndex, name: &[u8]) -> Option<ValueRef<'_>> {
        let entry = self.keyspace.stored(database, self.keyspace.key(name));
        entry.map(Entry::value)
    }

    fn prepare(&mut self, commands: &str) {
        for command in commands.split("; ") {
            let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
            self.execute(&words, Caller::default());
        }
    }

    /// Returns the reply and the effects too.
    fn execute(&mut self, words: &[&[u8]], caller: Caller) -> (Outcome, Vec<u8>, Vec<u8>) {
        let (handler, skip) = self.table.find(words).expect("the command exists");
        let mut reply = Reply::new(Protocol::Resp2);
        let mut engine = Engine {
            keyspace: &mut self.keyspace,
            effects: &mut Effects::default(),
        };
        let outcome = engine.execute(handler, words, skip, DATABASES[0], caller, &mut reply);
        let effects = engine.effects.take().to_vec();
        self.keyspace.discarded.clear();
        (outcome, reply.joined().to_vec(), effects)
    }
}

/// A hash of the name, so that BITOP cannot combine two markers into a third.
fn marker(name: &str) -> String {
    format!("<{:016x}>", HashSeed(1).hash(name.as_bytes()))
}

fn types_for(spec: &Spec) -> &'static [&'static str] {
    match spec.group {
        Group::String | Group::Bitmap => &[TEXT, NUMBER],
        Group::List => &[LIST],
        Group::Set => &[SET, EXPIRING_SET],
        Group::SortedSet => &[SORTED_SET, SORTED_SET, SET],
        Group::Hash => &[HASH],
        Group::Geo => &[PLACES],
        Group::HyperLogLog => &[HYPERLOGLOG],
        Group::Stream => &[STREAM],
        Group::Module if spec.categories.has(Categories::JSON) => &[JSON, JSON, TEXT],
        Group::Module if spec.rules().reach == Reach::Ledger => &[LEDGER, LEDGER, TEXT],
        Group::Module => &[SERIES, SERIES, BLOOM],
        _ => &[
            TEXT, NUMBER, LIST, NUMBERS, SET, SORTED_SET, HASH, STREAM, SERIES, BLESSED,
        ],
    }
}
