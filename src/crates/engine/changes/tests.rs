//! The entries of single commands and blocks. `commands/random_tests/mirror.rs` covers every command.

use std::collections::BTreeMap;

use holdfast_formats::rdb::StreamId;

use super::*;
use crate::args::Args;
use crate::commands::testing::{Harness, START_MS};
use crate::keyspace::EvictionPolicy;
use crate::slots::{self, SlotMap};
use crate::values::direction::Direction;
use crate::values::stream::Bound;

/// The escaped fields of an entry, and its `id`.
pub(crate) type Fields = BTreeMap<String, String>;

pub(crate) fn create(harness: &mut Harness, arguments: &str) -> Result<(), CommandError> {
    let words: Vec<_> = arguments.split(' ').map(str::as_bytes).collect();
    let rule = Rule::parse(harness.database, &mut Args::new(&words, 0))?;
    let created = super::create(&mut harness.engine(), rule);
    harness.follow();
    created
}

/// Reads and removes the entries of a stream.
pub(crate) fn take_entries(
    harness: &mut Harness,
    database: DatabaseIndex,
    name: &str,
) -> Vec<Fields> {
    let key = harness.keyspace.key(name.as_bytes());
    let stream = streams::get_mut(&mut harness.keyspace, database, key).unwrap();
    let text = |bytes: Vec<u8>| bytes.escape_ascii().to_string();
    let entries = stream
        .range(StreamId::MIN, StreamId::MAX, Direction::Forward)
        .map(|entry| {
            let fields = entry
                .pairs()
                .map(|(name, value)| (text(name.to_vec()), text(value.to_vec())));
            fields
                .chain([("id".to_owned(), entry.id.to_string())])
                .collect()
        });
    let entries: Vec<_> = entries.collect();
    if !entries.is_empty() {
        streams::trim(&mut harness.engine(), database, key, Bound::Length(0));
        harness.follow();
    }
    entries
}

fn with_rule(arguments: &str) -> Harness {
    let mut harness = Harness::new();
    create(&mut harness, arguments).unwrap();
    harness
}

/// Runs each block of commands, and compares the ops, keys and values of its entries in `log`.
fn expect(harness: &mut Harness, cases: &[(&str, &str)]) {
    for (block, want) in cases {
        for line in block.split("; ") {
            harness.execute_unreplicated(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        }
        harness.follow();
        let entries = take_entries(harness, DatabaseIndex(0), "log");
        let shown = entries.iter().map(|entry| {
            let values = ["old", "new", "omitted"].into_iter().flat_map(|label| {
                let fields = entry
                    .iter()
                    .filter(move |(name, _)| name.starts_with(label));
                fields.map(|(name, value)| format!("{name}={value}"))
            });
            let head = ["op", "key"]
                .into_iter()
                .filter_map(|it| entry.get(it).cloned());
            head.chain(values).collect::<Vec<_>>().join(" ")
        });
        assert_eq!(shown.collect::<Vec<_>>().join("; "), *want, "{block}");
    }
}

fn trim_acknowledged(engine: &mut Engine<'_>) {
    while trim_step(engine) {}
}

#[test]
fn a_block_gives_one_entry_for_each_key_that_it_changes() {
    let mut harness = with_rule("log PREFIX a PREFIX b VALUES BOTH OPS put,ttl,del");
    expect(
        &mut harness,
        &[
            ("SET a 1; INCRBY a 30; SET other 1", "put a new=31"),
            ("SET a 31", "put a old=31 new=31"),
            ("SETNX a 2; LPUSH a 1; DEL b", ""),
            ("SET b 1; DEL b", ""),
            ("GETEX a EX 100", "ttl a old=31 new=31"),
            ("RENAME a b", "del a old=31; put b new=31"),
            ("DEL b; HSET b f 1", "put b old=31 new:f=1"),
            ("HDEL b none; EXPIRE b 100", "ttl b old:f=1 new:f=1"),
            ("XGROUP CREATE a g 0 MKSTREAM", "put a omitted=new"),
            ("XGROUP CREATE a other 0", ""),
            (
                "SET a 1; FLUSHALL; SET a 2; FLUSHDB; SET b 3",
                "flush; put b new=3",
            ),
        ],
    );
}

#[test]
fn expiry_gets_its_own_entry_whichever_command_meets_it() {
    for (setup, block, want) in [
        ("SET a 1 PX 5", "GET a", "expired a old=1"),
        (
            "HSETEX a PX 5 FIELDS 1 f 1",
            "SET a 2",
            "expired a old:f=1; put a new=2",
        ),
        ("SET a 1 PX 5", "DEL a", "expired a old=1"),
        ("SET a 1 PX 5", "SET a 2", "expired a old=1; put a new=2"),
        ("SET a 1 PX 5", "MSET a 2; DEL a", "expired a old=1"),
        ("SET a 1 PX 5", "INCR a", "expired a old=1; put a new=1"),
        (
            "HSETEX a PX 5 FIELDS 1 f 1",
            "HGET a f",
            "expired a old:f=1",
        ),
        (
            "HSETEX a PX 5 FIELDS 1 f 1",
            "HSET a f 2",
            "expired a old:f=1; put a new:f=2",
        ),
    ] {
        let mut harness = Harness::new();
        harness.run(setup);
        create(&mut harness, "log PREFIX a VALUES BOTH").unwrap();
        harness.wait_ms(10);
        expect(&mut harness, &[(block, want)]);
    }
}

#[test]
fn an_overdue_key_does_not_expire_while_expiry_is_paused() {
    let mut harness = with_rule("log PREFIX a VALUES BOTH");
    expect(&mut harness, &[("SET a 1 PX 5", "put a new=1")]);
    harness.wait_ms(10);
    harness.keyspace.pause_expiry();
    expect(&mut harness, &[("INCR a", "put a old=1 new=2")]);
}

#[test]
fn an_expired_key_that_a_new_stream_replaces_gets_its_entry() {
    let mut harness = with_rule("log PREFIX a OPS expired");
    harness.run("SET audit 1 PX 5");
    harness.wait_ms(10);
    create(&mut harness, "audit PREFIX b").unwrap();
    expect(&mut harness, &[("XLEN audit", "expired audit")]);
}

#[test]
fn a_rule_keeps_its_stream_when_the_ids_pass_the_limit_for_adoption() {
    let mut harness = Harness::new();
    harness.run(&format!("XADD log MAXLEN 0 {0}-{0} f v", (1_u64 << 62) - 1));
    create(&mut harness, "log PREFIX a").unwrap();
    expect(&mut harness, &[("SET a 1", "put a new=1")]);
    create(&mut harness, "other PREFIX b").unwrap();
    expect(&mut harness, &[("SET a 2", "put a new=2")]);
}

#[test]
fn a_value_over_the_limit_is_omitted_whole() {
    let mut harness = with_rule("log PREFIX a VALUES BOTH");
    harness.keyspace.options.changes.value_bytes_max = 5;
    expect(
        &mut harness,
        &[
            ("SET a 12345", "put a new=12345"),
            ("APPEND a 6", "put a old=12345 omitted=new"),
            ("APPEND a 7", "put a omitted=both"),
            (
                "DEL a; HSET a f 1 g 22",
                "put a new:f=1 new:g=22 omitted=old",
            ),
            ("HSET a g 333", "put a old:f=1 old:g=22 omitted=new"),
            ("JSON.SET aj $ [1,2]", "put aj new=[1,2]"),
            ("JSON.SET aj $ [1,22]", "put aj old=[1,2] omitted=new"),
        ],
    );
}

#[test]
fn ids_go_on_rising_after_a_flush() {
    let mut harness = with_rule("log PREFIX a");
    harness.run("MSET a1 1 a2 2");
    harness.run("FLUSHALL");
    let entries = take_entries(&mut harness, DatabaseIndex(0), "log");
    assert_eq!(entries[0]["id"], format!("{START_MS}-2"));
}

#[test]
fn eviction_takes_every_key_but_the_streams() {
    for policy in [EvictionPolicy::AllKeysRandom, EvictionPolicy::AllKeysLru] {
        let mut harness = with_rule("log PREFIX a");
        for number in 1..16 {
            create(&mut harness, &format!("log{number} PREFIX b")).unwrap();
        }
        for number in 0..50 {
            harness.run(&format!("SET a{number} 1"));
            let Engine { keyspace, effects } = harness.engine();
            let (_, evicted) = keyspace.evict_one(effects, policy, 5).unwrap();
            assert_eq!(*evicted, *format!("a{number}").as_bytes());
            assert_eq!(keyspace.evict_one(effects, policy, 5), None);
        }
    }
}

#[test]
fn only_what_every_group_has_acknowledged_is_trimmed() {
    let mut harness = with_rule("log PREFIX a");
    for (line, length) in [
        ("MSET a1 1 a2 2 a3 3", 3),
        ("XGROUP CREATE log one 0", 3),
        ("XGROUP CREATE log two 0", 3),
        ("XREADGROUP GROUP one c NOACK STREAMS log >", 3),
        ("XREADGROUP GROUP two c COUNT 2 STREAMS log >", 3),
        (format!("XACK log two {START_MS}-1").as_str(), 3),
        (format!("XACK log two {START_MS}-0").as_str(), 1),
        ("XGROUP DESTROY log two", 0),
    ] {
        harness.run(line);
        trim_acknowledged(&mut harness.engine());
        assert_eq!(harness.run("XLEN log"), format!(":{length}"), "{line}");
    }
}

#[test]
fn a_long_backlog_is_trimmed_in_steps() {
    let mut harness = with_rule("log PREFIX a");
    harness.keyspace.encodings.stream_node_max_entries = 1;
    let pairs: String = (0..5000).map(|number| format!(" a{number} 1")).collect();
    harness.run(&format!("MSET{pairs}"));
    harness.run("XGROUP CREATE log all $");
    for (has_more, length) in [(true, ":904"), (false, ":0")] {
        assert_eq!(trim_step(&mut harness.engine()), has_more);
        assert_eq!(harness.run("XLEN log"), length);
    }
}

#[test]
fn a_stream_follows_the_slots_of_its_shard_and_overwrites_no_key() {
    let mut harness = with_rule("log PREFIX a");
    harness.run("SET log:{06S} taken");
    for (ranges, want) in [
        ("0-0:2:2 1-16383:1:1", Some("log")),
        ("0-16383:2:2", None),
        ("0-0:1:3 1-16383:2:2", Some("log:{06S}:2")),
        ("0-16383:1:3", Some("log:{06S}:2")),
    ] {
        let map = SlotMap::parse(format!("ab 1 strict {ranges}").as_bytes()).unwrap();
        slots::log(&mut harness.keyspace, &mut harness.effects, map);
        harness.follow();
        let stream = harness.keyspace.change_rules.streams().next();
        assert_eq!(
            stream.map(|(_, key)| key),
            want.map(str::as_bytes),
            "{ranges}"
        );
    }
}

#[test]
fn only_a_shard_without_slots_inherits_groups() {
    let mut source = with_rule("log PREFIX a");
    let without_groups = source.keyspace.change_rules.clone();
    for group in ["audit", "warehouse"] {
        source.run(&format!("XGROUP CREATE log {group} 0"));
    }
    trim_acknowledged(&mut source.engine());
    let offered = &source.keyspace.change_rules;
    assert!(offered.know_more_groups_than(&without_groups));
    assert!(!without_groups.know_more_groups_than(offered));
    assert!(!offered.know_more_groups_than(offered));

    let set_slots = |harness: &mut Harness, ranges: &str| {
        let map = SlotMap::parse(format!("ab 1 strict {ranges}").as_bytes()).unwrap();
        slots::log(&mut harness.keyspace, &mut harness.effects, map);
        harness.follow();
    };
    for (ranges, want) in [
        ("0-16383:2:2", &["audit", "warehouse"][..]),
        ("0-0:1:2 1-16383:2:2", &[]),
    ] {
        let mut target = with_rule("log PREFIX a");
        set_slots(&mut target, ranges);
        inherit_groups(&mut target.engine(), offered);
        target.follow();
        set_slots(&mut target, "0-9:1:3 10-16383:2:2");
        let rule = target.keyspace.change_rules.iter().next().unwrap();
        let awaited = rule.awaited_groups(&target.keyspace);
        assert!(awaited.eq(want.iter().map(|it| it.as_bytes())), "{ranges}");
    }
}

#[test]
fn rules_keep_their_stored_form() {
    let rules = with_rule("log PREFIX \r\n MAXLEN 7 OPS DEL")
        .keyspace
        .change_rules;
    let stored =
        b"*11\r\n$1\r\n0\r\n$3\r\nlog\r\n$3\r\nlog\r\n$6\r\nPREFIX\r\n$2\r\n\r\n\r\n$3\r\nOPS\r\n\
        $9\r\ndel,flush\r\n$6\r\nVALUES\r\n$3\r\nnew\r\n$6\r\nMAXLEN\r\n$1\r\n7\r\n";
    assert_eq!(rules.encode(), stored);
    assert_eq!(Rules::decode(stored), Some(rules));
    assert!((1..stored.len()).all(|end| Rules::decode(&stored[..end]).is_none()));
}

#[test]
fn an_older_rule_does_not_trim_the_entries_of_an_application() {
    let mut harness = Harness::new();
    harness.run("XADD s 1-1 amount 30");
    let mut stored = bytes::BytesMut::new();
    let words = ["0", "s", "s", "PREFIX", "a", "MAXLEN", "1"].map(str::as_bytes);
    holdfast_resp::encode_command(&words, &mut stored);
    replace(&mut harness.engine(), &Rules::decode(&stored).unwrap());
    harness.run("MSET a1 1 a2 2");
    harness.run("XGROUP CREATE s g $");
    trim_acknowledged(&mut harness.engine());
    assert_eq!(harness.run("XLEN s"), ":3");
    harness.run("XDEL s 1-1");
    trim_acknowledged(&mut harness.engine());
    assert_eq!(harness.run("XLEN s"), ":0");
}
