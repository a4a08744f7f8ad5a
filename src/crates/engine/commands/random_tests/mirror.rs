//! A consumer rebuilds the keys from a change stream alone, while random blocks of every write command
//! run with rollbacks, expiry and eviction. After each block it must equal the keyspace, and each old
//! value must equal the previous new one.

use std::collections::{BTreeMap, BTreeSet};

use super::{GROUPS, Harness, Random, name_of, write_commands};
use crate::changes::tests::{Fields, create, take_entries};
use crate::digest::{self, Digest};
use crate::keyspace::{DatabaseIndex, Entry, EvictionPolicy};
use crate::value::ValueRef;
use crate::values::string::IntegerText;

const STREAM: &str = "changes";
/// How often each command must have changed something in a block that was kept.
const SUCCESSES_MIN: u32 = 10;
const BLOCKS_MAX: u32 = 100_000;
const DATABASES: [DatabaseIndex; 3] = [DatabaseIndex(0), DatabaseIndex(1), DatabaseIndex(2)];

#[derive(Clone, Debug, PartialEq, Eq)]
struct Mirrored {
    type_name: String,
    expires_at: Option<String>,
    /// By what follows `old` or `new` in a field's name.
    value: BTreeMap<String, String>,
}

#[derive(Default)]
struct Mirror {
    keys: BTreeMap<String, Mirrored>,
    /// Values of other types are omitted, but each of their changes needs an entry too.
    digests: BTreeMap<String, Digest>,
    ops: BTreeSet<String>,
}

#[test]
fn a_change_stream_mirrors_every_write_command() {
    let (mut covered, mut ops) = (BTreeSet::new(), BTreeSet::new());
    for (templates, seed) in GROUPS.into_iter().zip(0x5eed_0400..) {
        let mut templates = templates.to_vec();
        templates.retain(|it| name_of(it) != "swapdb");
        ops.extend(run(&templates, seed).into_iter().flat_map(|it| it.ops));
        covered.extend(templates.into_iter().map(name_of));
    }
    assert!(write_commands().difference(&covered).eq(["swapdb"]));
    assert!(
        ops.iter()
            .eq(["del", "evicted", "expired", "flush", "put", "ttl"]),
        "{ops:?}"
    );
}

fn run(templates: &[&str], seed: u64) -> [Mirror; 3] {
    let (mut harness, mut random) = (Harness::new(), Random(seed));
    harness.keyspace.encodings.stream_node_max_entries = 3;
    let mut mirrors = DATABASES.map(|database| {
        harness.database = database;
        let rule = format!(
            "{STREAM} PREFIX  PREFIX hf-ledger: OPS put,ttl,del,expired,evicted VALUES BOTH"
        );
        create(&mut harness, &rule).unwrap();
        Mirror::default()
    });
    let (writes, mut successes) = (write_commands(), BTreeMap::<String, u32>::new());
    let mut rare = templates.to_vec();
    rare.retain(|it| writes.contains(&name_of(it)));
    for number in 0..BLOCKS_MAX {
        if number % 64 == 0 {
            rare.retain(|it| successes.get(&name_of(it)) < Some(&SUCCESSES_MIN));
            harness.database = DATABASES[random.index(DATABASES.len())];
        }
        if rare.is_empty() {
            harness.compare();
            return mirrors;
        }
        let block = (0..=random.below(4)).map(|_| random.template(templates, &rare));
        let block: Vec<&str> = block.collect();
        harness.note = format!("seed {seed:#x}, block {number}: {block:?}");
        for template in run_block(&mut harness, &mut random, &block) {
            *successes.entry(name_of(template)).or_default() += 1;
        }
        harness.wait_ms(random.below(60).cast_signed());
        let Harness {
            keyspace, effects, ..
        } = &mut harness;
        match random.below(40) {
            0 => _ = keyspace.evict_one(effects, EvictionPolicy::AllKeysRandom, 5),
            1..4 => _ = keyspace.expire_due(effects, 3),
            _ => {}
        }
        harness.follow();
        for (mirror, database) in mirrors.iter_mut().zip(DATABASES) {
            mirror.catch_up(&mut harness, database);
        }
    }
    panic!("seed {seed:#x}: these change too seldom: {rare:?}");
}

/// Runs a transaction whose end may be rolled back. Returns the commands whose changes stay.
fn run_block<'t>(harness: &mut Harness, random: &mut Random, block: &[&'t str]) -> Vec<&'t str> {
    let lines: Vec<_> = block.iter().map(|it| random.words(it, harness)).collect();
    let is_reversible = !block.iter().any(|it| it.starts_with("FLUSH"));
    let undone_from = is_reversible.then(|| random.index(3 * block.len()));
    let (mut mark, mut kept) = (None, Vec::new());
    for (at, line) in lines.iter().enumerate() {
        if undone_from == Some(at) {
            harness.keyspace.open_undo_log();
            mark = Some(harness.effects.mark());
        }
        harness.execute_unreplicated(&line.iter().map(Vec::as_slice).collect::<Vec<_>>());
        kept.extend((harness.outcome.changed && mark.is_none()).then_some(block[at]));
    }
    if let Some(mark) = mark {
        harness.effects.truncate(mark);
        let restored = harness.keyspace.undo();
        harness
            .keyspace
            .expire_restored(&mut harness.effects, restored);
    }
    harness.follow();
    kept
}

impl Mirror {
    fn catch_up(&mut self, harness: &mut Harness, database: DatabaseIndex) {
        let entries = take_entries(harness, database, STREAM);
        let note = &harness.note;
        for transaction in entries.chunk_by(|one, next| one["tx"] == next["tx"]) {
            assert_eq!(transaction[0]["tx"], transaction[0]["id"], "{note}");
            for (entry, left) in transaction.iter().zip((0..transaction.len()).rev()) {
                assert_eq!(entry["left"], left.to_string(), "{note}");
                self.apply(entry, note);
            }
        }
        let mut stored = BTreeMap::new();
        for entry in harness
            .keyspace
            .iter(database)
            .filter(|it| it.key() != STREAM.as_bytes())
        {
            let name = text(entry.key());
            // A stream's digest also covers its groups, whose changes have no entries.
            if !matches!(entry.value(), ValueRef::Stream(_) | ValueRef::String(_)) {
                let digest = digest::of_value(entry.value());
                let known = self.digests.entry(name.clone()).or_insert(digest);
                assert_eq!(*known, digest, "{name} changed without an entry; {note}");
            }
            stored.insert(name, Mirrored::of(entry));
        }
        assert_eq!(self.keys, stored, "{note}");
    }

    fn apply(&mut self, entry: &Fields, note: &str) {
        let op = entry["op"].as_str();
        self.ops.insert(op.to_owned());
        if op == "flush" {
            return self.keys.clear();
        }
        let value = |label: &str| {
            let fields = entry.iter().filter_map(|(name, value)| {
                Some((name.strip_prefix(label)?.to_owned(), value.clone()))
            });
            fields.collect::<BTreeMap<_, _>>()
        };
        let previous = self.keys.remove(&entry["key"]);
        assert!(previous.is_some() || op == "put", "{entry:?}; {note}");
        let old = previous.filter(|_| op != "evicted").map(|it| it.value);
        assert_eq!(value("old"), old.unwrap_or_default(), "{entry:?}; {note}");
        if op == "ttl" {
            assert_eq!(value("old"), value("new"), "{note}");
        } else {
            self.digests.remove(&entry["key"]);
        }
        if matches!(op, "put" | "ttl") {
            let mirrored = Mirrored {
                type_name: entry["type"].clone(),
                expires_at: entry.get("expires-at").cloned(),
                value: value("new"),
            };
            self.keys.insert(entry["key"].clone(), mirrored);
        }
    }
}

impl Mirrored {
    fn of(entry: &Entry) -> Self {
        let whole = |bytes: &[u8]| BTreeMap::from([(String::new(), text(bytes))]);
        let value = match entry.value() {
            ValueRef::String(string) => whole(string.bytes(&mut IntegerText::default())),
            ValueRef::Json(document) => whole(&document.to_text()),
            ValueRef::Hash(hash) => hash
                .iter()
                .map(|(name, value)| (format!(":{}", text(&name.to_vec())), text(&value.to_vec())))
                .collect(),
            _ => BTreeMap::new(),
        };
        Self {
            type_name: entry.value().type_name().to_owned(),
            expires_at: entry.expires_at_ms().map(|it| it.to_string()),
            value,
        }
    }
}

fn text(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}
