//! Random blocks of commands, of which half are rolled back. A rollback must restore everything,
//! and the replica, which never sees such a block, must keep the same contents. The commands come
//! from the command table: each write must be rolled back often, on each kind of encoding.

use std::collections::{BTreeMap, BTreeSet};

use super::{GROUPS, Harness, Random, name_of, write_commands};
use crate::captured::tests::finish_capture;
use crate::command::Flags;
use crate::commands::CommandTable;
use crate::digest;
use crate::keyspace::DatabaseIndex;
use crate::notify::NotifyClasses;
use crate::value::ValueRef;
use crate::values::string::IntegerText;

/// How often each command must have changed something in a block that was rolled back.
const ROLLBACKS_MIN: u32 = 5;
const BLOCKS_MAX: u32 = 10_000;
const BLOCK_LEN_MAX: u64 = 5;
const DATABASES: [DatabaseIndex; 3] = [DatabaseIndex(0), DatabaseIndex(1), DatabaseIndex(2)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    /// Listpacks, intsets and sparse HyperLogLogs.
    Compact,
    /// Hash tables, skiplists, lists of many nodes and dense HyperLogLogs, with few elements.
    Expanded,
    /// Collections that are large enough to be saved element by element.
    Large,
}

#[test]
fn every_write_is_rolled_back_on_compact_encodings() {
    run_all(Encoding::Compact, 0x5eed_0100);
}

#[test]
fn every_write_is_rolled_back_on_expanded_encodings() {
    run_all(Encoding::Expanded, 0x5eed_0200);
}

#[test]
fn every_write_is_rolled_back_on_large_collections() {
    run_all(Encoding::Large, 0x5eed_0300);
}

fn run_all(encoding: Encoding, seed: u64) {
    let mut covered = BTreeSet::new();
    for (templates, seed) in GROUPS.into_iter().zip(seed..) {
        covered.extend(Run::new(encoding, seed).until_covered(templates));
    }
    let missing: Vec<_> = write_commands().difference(&covered).cloned().collect();
    assert_eq!(
        missing,
        [
            "flushall",
            "flushdb",
            "ft.alter",
            "ft.create",
            "ft.dropindex",
            "swapdb"
        ]
    );
}

fn is_irreversible(template: &str) -> bool {
    thread_local!(static TABLE: CommandTable = CommandTable::default());
    let words: Vec<&[u8]> = template.split(' ').map(str::as_bytes).collect();
    let (command, _) = TABLE.with(|table| table.resolve(&words)).unwrap();
    command.spec.flags.has(Flags::IRREVERSIBLE)
}

struct Run {
    harness: Harness,
    random: Random,
    encoding: Encoding,
    seed: u64,
    rollbacks: BTreeMap<String, u32>,
}

impl Run {
    fn new(encoding: Encoding, seed: u64) -> Self {
        let mut harness = Harness::new();
        let encodings = &mut harness.keyspace.encodings;
        encodings.stream_node_max_entries = 3;
        if encoding != Encoding::Compact {
            encodings.hash_max_listpack_entries = 0;
            encodings.set_max_intset_entries = 0;
            encodings.zset_max_listpack_entries = 0;
            encodings.list_max_listpack_size = 2;
            encodings.hll_sparse_max_bytes = 40;
        }
        harness.keyspace.notify = NotifyClasses::ALL;
        for name in ["key:0", "l:0", "S:0", "series:0", "json:0"] {
            let interest = &mut harness.keyspace.interest;
            interest.register(DatabaseIndex(0), name.as_bytes());
        }
        Self {
            harness,
            random: Random(seed),
            encoding,
            seed,
            rollbacks: BTreeMap::new(),
        }
    }

    /// Runs blocks until each write among the templates is covered. Returns their names.
    fn until_covered(mut self, templates: &[&str]) -> BTreeSet<String> {
        let writes = write_commands();
        let mut rare = templates.to_vec();
        rare.retain(|it| writes.contains(&name_of(it)) && !is_irreversible(it));
        let wanted = rare.iter().map(|it| name_of(it)).collect();
        for number in 0..BLOCKS_MAX {
            rare.retain(|it| self.rollbacks.get(&name_of(it)) < Some(&ROLLBACKS_MIN));
            if rare.is_empty() {
                self.harness.compare();
                return wanted;
            }
            if self.encoding == Encoding::Large && number % 16 == 0 {
                self.enlarge(templates);
            }
            let len = self.random.below(BLOCK_LEN_MAX) + 1;
            let block = (0..len).map(|_| self.random.template(templates, &rare));
            let block: Vec<&str> = block.collect();
            self.harness.note = format!("seed {:#x}, block {number}: {block:?}", self.seed);
            self.run_block(&block);
            if number % 16 == 0 {
                self.harness.compare();
            }
            self.harness.wait_ms(self.random.below(40).cast_signed());
        }
        panic!("seed {:#x}: these change too seldom: {rare:?}", self.seed);
    }

    /// Fills the collections that the templates use. The templates name some of the elements.
    fn enlarge(&mut self, templates: &[&str]) {
        for (placeholder, command, prefix, pattern) in [
            ("S", "SADD", "S", "#"),
            ("Z", "ZADD", "z", "7 #"),
            ("H", "HSET", "H", "# 1"),
            ("m", "HSET", "hash", "# 1"),
            ("g", "GEOADD", "geo", "13 38 #"),
        ] {
            let is_used = |it: &&str| it.split(' ').nth(1) == Some(placeholder);
            if !templates.iter().any(is_used) {
                continue;
            }
            let named = (0..5).flat_map(|it| [format!("w{it}"), format!("f{it}")]);
            let names = named.chain((50..180).map(|it: u32| it.to_string()));
            let elements: Vec<_> = names.map(|name| pattern.replace('#', &name)).collect();
            let key = self.random.below(3);
            let line = format!("{command} {prefix}:{key} {}", elements.join(" "));
            self.harness.run(&line);
        }
    }

    fn run_block(&mut self, block: &[&str]) {
        let lines = block.iter();
        let lines = lines.map(|it| self.random.words(it, &mut self.harness));
        let lines: Vec<_> = lines.collect();
        let is_atomic = !block.iter().any(|it| is_irreversible(it));
        let mut fails = self.random.below(2) == 0;
        let harness = &mut self.harness;
        harness.keyspace.notices.clear();
        harness.keyspace.interest.take_touched();
        let before = state(harness);
        let snapshot = (self.random.below(16) == 0).then(|| {
            harness.keyspace.begin_capture(2);
            digest::of_keys(&harness.keyspace)
        });

        let mark = harness.effects.mark();
        if is_atomic {
            harness.keyspace.open_undo_log();
        }
        for (template, line) in block.iter().zip(&lines) {
            let words: Vec<&[u8]> = line.iter().map(Vec::as_slice).collect();
            harness.execute_unreplicated(&words);
            if is_atomic && harness.outcome.changed && harness.outcome.error.is_none() {
                // Some commands rarely change anything, so force a rollback until they are covered.
                let count = self.rollbacks.entry(name_of(template)).or_default();
                fails |= *count < ROLLBACKS_MIN;
                *count += u32::from(fails);
            }
            // A snapshot advances while a script is suspended.
            harness.keyspace.walk_capture(1);
            if self.random.below(50) == 0 {
                harness.database = DATABASES[self.random.index(DATABASES.len())];
            }
        }
        if is_atomic && fails {
            harness.effects.truncate(mark);
            let restored = harness.keyspace.undo();
            assert!(harness.effects.is_empty(), "{}", harness.note);
            assert!(!harness.keyspace.interest.any_touched(), "{}", harness.note);
            assert_eq!(harness.heard(), "", "{}", harness.note);
            assert_eq!(state(harness), before, "{}", harness.note);
            let Harness {
                keyspace, effects, ..
            } = harness;
            keyspace.expire_restored(effects, restored);
        }
        harness.keyspace.close_undo_log();
        harness.keyspace.discarded.clear();
        harness.keyspace.check_indexes(&harness.note);
        if let Some(digest) = snapshot {
            let found = finish_capture(harness, |_| ());
            assert_eq!(found, digest, "{}", harness.note);
        }
        harness.follow();
    }
}

/// What a key holds, as far as a client can tell.
#[derive(Debug, PartialEq, Eq)]
struct KeyState {
    expires_at_ms: Option<i64>,
    is_blessed: bool,
    /// A string's bytes, which are quicker to copy than to hash, or the digest of any other value.
    value: Vec<u8>,
    /// What digests leave out: the order in a listpack, and the inner state of streams and series.
    details: String,
}

fn state(harness: &mut Harness) -> BTreeMap<(DatabaseIndex, String), KeyState> {
    // At time 0 nothing is expired, so the reads below change nothing.
    let (now_ms, selected) = (harness.keyspace.now_ms(), harness.database);
    harness.keyspace.go_back_to_ms(0);
    let mut state = BTreeMap::new();
    for database in DATABASES {
        harness.database = database;
        let keys = harness.keyspace.iter(database).map(|entry| {
            let reads: &[&str] = match entry.value() {
                ValueRef::Hash(hash) if hash.as_listpack().is_some() => &["HKEYS #"],
                ValueRef::Stream(_) => &["XINFO STREAM # FULL COUNT 0", "DUMP #"],
                ValueRef::TimeSeries(_) => &["DUMP #"],
                ValueRef::Json(_) => &["JSON.GET #"],
                _ => &[],
            };
            let name = String::from_utf8_lossy(entry.key()).into_owned();
            let value = match entry.value() {
                ValueRef::String(string) => string.bytes(&mut IntegerText::default()).to_vec(),
                other => digest::of_value(other).to_string().into_bytes(),
            };
            (
                name,
                entry.expires_at_ms(),
                entry.is_blessed(),
                value,
                reads,
            )
        });
        for (name, expires_at_ms, is_blessed, value, reads) in keys.collect::<Vec<_>>() {
            let replies = reads.iter().map(|read| {
                let line = read.replace('#', &name);
                let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
                let mut reply = harness.execute_unreplicated(&words);
                reply.joined().escape_ascii().to_string()
            });
            let details = replies.collect();
            state.insert(
                (database, name),
                KeyState {
                    expires_at_ms,
                    is_blessed,
                    value,
                    details,
                },
            );
        }
    }
    harness.keyspace.set_now_ms(now_ms);
    harness.database = selected;
    state
}
