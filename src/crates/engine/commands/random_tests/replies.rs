//! Every read gets the same reply from the leader, from a node that has replayed the log, and from
//! one that keeps restarting from a snapshot.

use std::collections::BTreeMap;

use holdfast_formats::rdb::{Compression, KeyAttributes, RdbReader, RdbWriter, Record};

use super::{Harness, Random, commands_with, name_of, templates};
use crate::command::Flags;
use crate::commands::CommandTable;
use crate::keyspace::{ArrivingKey, DatabaseIndex};
use crate::options::Compatibility;
use crate::replay::replay;
use crate::saved::{self, KeyPrefix, SnapshotValue};
use crate::state::Field;
use crate::value::{Value, ValueRef};
use crate::values::encodings::Encodings;

const ROUNDS: usize = 30;
const WRITES_PER_ROUND: usize = 30;

/// The reads that `docs/clients.md` names as differing, by the start of their names.
const DIFFERING: &str = "randomkey|srandmember|hrandfield|zrandmember|object |memory |json.debug";
/// A consumer's read that finds nothing is not logged, so only the leader has seen it.
const DIFFERING_ON_LEADER: [&str; 2] = ["XINFO CONSUMERS k G", "XINFO STREAM k FULL"];

const VALUES: &str = "GET k|MGET k k|GETRANGE k 1 5|SUBSTR k 0 2|STRLEN k|LCS k k IDX|DIGEST k|\
    GETBIT k p|BITCOUNT k|BITPOS k 1|BITFIELD_RO k GET u8 0|PFCOUNT h h|GET h|DUMP m|DUMP h|\
    EXISTS k k|TOUCH k|TYPE k|TTL k|PTTL k|EXPIRETIME k|PEXPIRETIME k|DBSIZE|KEYS *|SCAN 0|\
    GEOPOS g w1|GEOHASH g w1|GEODIST g w1 w2|GEORADIUS_RO g l b 9000 km COUNT 2 ANY|\
    GEORADIUSBYMEMBER_RO g w1 9000 km|GEOSEARCH g FROMLONLAT l b BYRADIUS 9000 km|\
    HGETALL m|HTTL m FIELDS 1 q|HPTTL m FIELDS 1 q|HEXPIRETIME m FIELDS 1 q|\
    HPEXPIRETIME m FIELDS 1 q|BF.EXISTS b1 v|BF.MEXISTS b1 v v|BF.CARD b1|BF.INFO b1|\
    BF.DEBUG b2|BF.SCANDUMP b1 0|BLESS GET k|BLESS SCAN 0 NO-EVICT";
const COLLECTIONS: &str = "LRANGE L 0 -1|LINDEX L 1|LLEN L|LPOS L v|SORT_RO L ALPHA|\
    SMEMBERS S|SCARD S|SISMEMBER S v|SMISMEMBER S v i|SSCAN S 0 COUNT 2|SINTER S S|SUNION S S|\
    SDIFF S S|SINTERCARD 2 S S|SORT_RO S BY nosort|SORT_RO S BY none* ALPHA|DUMP S|\
    SUNIONCARD 2 S S|SDIFFCARD 2 S S|STTL S MEMBERS 1 q|SPTTL S MEMBERS 2 q v|\
    SEXPIRETIME S MEMBERS 1 q|SPEXPIRETIME S MEMBERS 2 q i|\
    ZRANGE Z 0 -1 WITHSCORES|ZREVRANGE Z 0 3|ZRANGEBYSCORE Z 0 9|ZREVRANGEBYSCORE Z 9 0|\
    ZRANGEBYLEX Z [w1 +|ZREVRANGEBYLEX Z [w5 -|ZLEXCOUNT Z [w1 (w5|ZCARD Z|ZCOUNT Z 0 5|\
    ZSCORE Z v|ZMSCORE Z v v|ZRANK Z v|ZREVRANK Z v|ZSCAN Z 0 COUNT 2|ZDIFF 2 S Z|DUMP Z|\
    ZUNION 3 Z S Z WITHSCORES|ZINTER 2 S S|ZINTERCARD 2 Z S|\
    HGETALL H|HKEYS H|HVALS H|HGET H q|HMGET H q v|HLEN H|HEXISTS H q|HSTRLEN H q|DUMP H|\
    HSCAN H 0 COUNT 2|FT.SEARCH hashes *|FT.AGGREGATE hashes * LOAD *|FT.TAGVALS hashes n";
const STREAMS: &str = "XRANGE k - +|XREVRANGE k + -|XLEN k|XREAD STREAMS k 0|XPENDING k G|\
    XPENDING k G - + 99|XINFO GROUPS k|XINFO STREAM k|XINFO CONSUMERS k G|XINFO STREAM k FULL";
const TIME_SERIES: &str = "TS.GET s LATEST|TS.RANGE s - + LATEST|TS.INFO s|\
    TS.REVRANGE s - + AGGREGATION a 50|TS.QUERYINDEX name=n|TS.MGET WITHLABELS FILTER name=n|\
    TS.MRANGE - + FILTER name=n GROUPBY kind REDUCE sum|TS.MREVRANGE - + FILTER name=n";
const JSON: &str = "JSON.GET J jp|JSON.GET J $.n $.a $.s|JSON.MGET J J jp|JSON.RESP J|DUMP J|\
    JSON.TYPE J jp|JSON.OBJKEYS J jp|JSON.OBJLEN J jp|JSON.ARRLEN J jp|JSON.STRLEN J jp|\
    JSON.ARRINDEX J jp 1|FT._LIST|FT.INFO documents|FT.SEARCH documents *";
const LEDGER: &str = "LEDGER.GET books p|LEDGER.FIND books q|LEDGER.ENTRIES books z|\
    LEDGER.BALANCE books d AT z|LEDGER.ACCOUNT books d|LEDGER.HOLDS books d COUNT 2|LEDGER.ROUTES books|\
    LEDGER.STATEMENT books d TO z COUNT 3|LEDGER.SCAN books 0 HOLDS|LEDGER.SCAN books 0 ACCOUNTS";
const SEARCH: &str = "FT.SEARCH hashes * LIMIT 1 3|FT.SEARCH hashes w* WITHSCORES|\
    FT.SEARCH hashes * SORTBY n|FT.INFO hashes|FT.TAGVALS hashes n|\
    FT.AGGREGATE hashes * LOAD 1 @f1 LIMIT 0 3|FT.AGGREGATE hashes * GROUPBY 1 @n REDUCE COUNT 0|\
    FT.AGGREGATE hashes * GROUPBY 0 REDUCE SUM 1 @f2";
const INDEXED_WRITES: &[&str] = &["HSET k n d f1 v f2 f", "HSET k q v", "HDEL k q q", "DEL k"];

const WRITES_AND_READS: [(&[&str], &str); 7] = [
    (templates::VALUES, VALUES),
    (templates::COLLECTIONS, COLLECTIONS),
    (templates::STREAMS, STREAMS),
    (templates::TIME_SERIES, TIME_SERIES),
    (templates::JSON, JSON),
    (INDEXED_WRITES, SEARCH),
    (templates::LEDGER, LEDGER),
];

#[test]
fn every_read_command_is_compared_or_known_to_differ() {
    let mut missing = commands_with(Flags::READONLY);
    missing.retain(|name| !DIFFERING.split('|').any(|start| name.starts_with(start)));
    for template in WRITES_AND_READS.iter().flat_map(|it| it.1.split('|')) {
        missing.remove(&name_of(template));
    }
    assert!(missing.is_empty(), "these need a template: {missing:?}");
}

#[test]
fn reads_agree_after_random_writes() {
    let mut failures = BTreeMap::new();
    for ((writes, reads), seed) in WRITES_AND_READS.into_iter().zip(0x5eed_0500..) {
        let (mut nodes, mut random) = (Nodes::new(), Random(seed));
        // Some placeholders run commands of their own, so they get another keyspace.
        let mut source = Harness::new();
        nodes.write_line("FT.CREATE hashes SCHEMA n TAG f1 TEXT f2 NUMERIC");
        nodes.write_line("FT.CREATE documents ON JSON SCHEMA $.n AS n NUMERIC");
        let mut unanswered: Vec<&str> = reads.split('|').collect();
        for round in 0..ROUNDS {
            nodes.set_thresholds(2 + random.index(8));
            nodes.restart();
            for _ in 0..WRITES_PER_ROUND {
                let template = writes[random.index(writes.len())];
                let words = random.words(template, &mut source);
                if !words[0].starts_with(b"FLUSH") {
                    source.run_words(&slices(&words));
                    nodes.write(&slices(&words));
                }
                nodes
                    .all
                    .iter_mut()
                    .chain([&mut source])
                    .for_each(|it| it.wait_ms(3));
            }
            for template in reads.split('|').flat_map(|it| [it; 3]) {
                let words = random.words(template, &mut source);
                let [leader, replayed, loaded] = nodes.read(&slices(&words));
                if replayed != loaded
                    || leader != replayed && !DIFFERING_ON_LEADER.contains(&template)
                {
                    let note =
                        format!("seed {seed:#x}, round {round}: {leader} {replayed} {loaded}");
                    failures.entry(template).or_insert(note);
                }
                unanswered.retain(|it| *it != template || leader.starts_with('-'));
            }
        }
        failures.extend(unanswered.iter().map(|&it| (it, "always fails".into())));
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn orders_and_cursors_agree_while_large_tables_shrink() {
    let mut nodes = Nodes::new();
    for node in &mut nodes.all {
        node.keyspace.options.compatibility = Compatibility::Eight;
    }
    let mut left = 1200;
    for n in 0..left {
        nodes.write_line(&format!(
            "HSET h {n} {n}|SADD s {n}|ZADD z 1 {n}|SET {{k}}{n} 1"
        ));
    }
    for kept in [400, 100, 5] {
        for n in kept..std::mem::replace(&mut left, kept) {
            nodes.write_line(&format!("HDEL h {n}|SREM s {n}|ZREM z {n}|DEL {{k}}{n}"));
        }
        nodes.restart();
        nodes.write_line(&format!("HSET h -{kept} 1|SADD s -{kept}"));
        for line in ["HKEYS h", "HVALS h", "SMEMBERS s", "SINTER s s", "KEYS *"] {
            nodes.agreed(line);
        }
        for scan in ["HSCAN h", "SSCAN s", "ZSCAN z", "SCAN"] {
            let mut cursor = "0".to_owned();
            loop {
                let reply = nodes.agreed(&format!("{scan} {cursor} COUNT 2"));
                cursor = reply.split(r"\r\n").nth(2).unwrap().to_owned();
                if cursor == "0" {
                    break;
                }
            }
        }
    }
}

#[test]
fn a_write_that_logs_nothing_changes_no_order() {
    let mut nodes = Nodes::new();
    for n in 0..200 {
        nodes.write_line(&format!("SADD s {n}"));
    }
    nodes.set_thresholds(2);
    nodes.write_line("SADD s 1");
    nodes.agreed("SMEMBERS s");
    let leader = &mut nodes.all[0];
    leader.keyspace.open_undo_log();
    leader.execute_unreplicated(&[b"SADD", b"s", b"text"]);
    drop(leader.keyspace.undo());
    nodes.agreed("SMEMBERS s");
}

/// The leader, a node that replays, and one that also restarts.
struct Nodes {
    all: [Harness; 3],
    table: CommandTable,
}

impl Nodes {
    fn new() -> Self {
        Self {
            all: [(); 3].map(|()| Harness::new()),
            table: CommandTable::default(),
        }
    }

    fn set_thresholds(&mut self, count: usize) {
        for node in &mut self.all {
            node.keyspace.set_thresholds(Encodings {
                hash_max_listpack_entries: count,
                set_max_intset_entries: count,
                zset_max_listpack_entries: count,
                stream_node_max_entries: count,
                ..Encodings::default()
            });
        }
    }

    fn write_line(&mut self, commands: &str) {
        for line in commands.split('|') {
            self.write(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
            assert_eq!(self.all[0].outcome.error, None, "{line}");
        }
    }

    fn write(&mut self, words: &[&[u8]]) {
        let [leader, followers @ ..] = &mut self.all;
        leader.execute_unreplicated(words);
        let (batch, now_ms) = (leader.effects.take(), leader.keyspace.now_ms());
        for follower in followers {
            replay(&mut follower.keyspace, &self.table, &batch, now_ms).unwrap();
        }
    }

    /// Each node removes the expired keys that it meets, so nothing is replayed.
    fn read(&mut self, words: &[&[u8]]) -> [String; 3] {
        self.all.each_mut().map(|node| {
            let mut reply = node.execute_unreplicated(words);
            node.effects.take();
            let text = reply.joined().escape_ascii().to_string();
            // This figure of TS.INFO may differ.
            match text.split_once(r"memoryUsage\r\n:") {
                Some((head, rest)) => [head, rest.trim_start_matches(char::is_numeric)].concat(),
                None => text,
            }
        })
    }

    fn agreed(&mut self, line: &str) -> String {
        let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        let [leader, replayed, loaded] = self.read(&words);
        assert_eq!((&replayed, &loaded), (&leader, &leader), "{line}");
        leader
    }

    fn restart(&mut self) {
        let keyspace = &mut self.all[2].keyspace;
        let mut loaded = keyspace.replacement();
        for database in (0..keyspace.databases_count()).map(DatabaseIndex) {
            for entry in keyspace.iter(database) {
                let value = saved_and_loaded(entry.value(), &keyspace.encodings);
                let (at_ms, access) = (entry.expires_at_ms(), entry.access());
                let key = ArrivingKey::new(database, entry.key(), value, at_ms, access);
                assert!(loaded.put(key).is_ok());
            }
        }
        for field in Field::all_of(keyspace) {
            loaded.put_field(&field);
        }
        keyspace.install(loaded);
        for Harness { keyspace, .. } in &mut self.all {
            let indexes: Vec<_> = keyspace.unbuilt_indexes().map(Vec::from).collect();
            for name in indexes {
                keyspace.build_index(&name, 1000);
            }
        }
    }
}

fn saved_and_loaded(value: ValueRef<'_>, encodings: &Encodings) -> Value {
    let mut file = Vec::new();
    let mut writer = RdbWriter::new(&mut file, Compression::None).unwrap();
    saved::write_key_prefix(value, &mut writer).unwrap();
    saved::write_stock_value(value, writer.key(b"k", KeyAttributes::default()).unwrap()).unwrap();
    writer.finish().unwrap();
    let mut reader = RdbReader::new(&file[..], None).unwrap();
    let (mut prefix, mut builder) = (KeyPrefix::default(), SnapshotValue::new(encodings));
    while let Some(Record::Aux { name, value }) = reader.next_record().unwrap() {
        prefix.take(&name, value);
    }
    reader.read_value(&mut builder).unwrap();
    let mut loaded = builder.finish().unwrap();
    prefix.give(&mut loaded, encodings.seed).unwrap();
    loaded
}

fn slices(words: &[Vec<u8>]) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}
