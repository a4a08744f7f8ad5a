//! Hash fields that have expired but are still stored when a command arrives.

use crate::command::Flags;
use crate::commands::testing::Harness;
use crate::digest;
use crate::notify::NotifyClasses;

const READS: &[&str] = &[
    "HGET h gone",
    "HGET h kept",
    "HMGET h gone kept 7",
    "HGETALL h",
    "HKEYS h",
    "HVALS h",
    "HLEN h",
    "HEXISTS h gone",
    "HEXISTS h 7",
    "HSTRLEN h gone",
    "HSCAN h 0 COUNT 10000",
    "HRANDFIELD h",
    "HRANDFIELD h 1",
    "HRANDFIELD h 5 WITHVALUES",
    "HRANDFIELD h -5",
    "HTTL h FIELDS 2 gone kept",
    "HPTTL h FIELDS 2 gone kept",
    "HEXPIRETIME h FIELDS 2 gone kept",
    "HPEXPIRETIME h FIELDS 2 gone kept",
    "SORT_RO list BY nosort GET *->gone GET *->kept",
    "EXISTS h",
    "TYPE h",
    "PTTL h",
    "KEYS h",
    "SCAN 0 MATCH h COUNT 100000",
];

/// A hash with expired fields, and the field `kept` if `kept` creates it.
fn with_expired(filler_count: usize, kept: &str) -> Harness {
    let mut harness = Harness::new();
    harness.run("RPUSH list h");
    harness.run("HSETEX h PX 10 FIELDS 2 gone secret 7 secret");
    for number in 0..filler_count {
        harness.run(&format!("HSETEX h PX 10 FIELDS 1 f{number} secret"));
    }
    harness.run(kept);
    harness.wait_ms(10);
    harness
}

#[test]
fn hidden_fields_read_like_removed_fields() {
    let others = ["HSET h kept 1", "HSETEX h EX 9 FIELDS 1 kept 1", "EXISTS h"];
    for (filler_count, kept) in [0, 600].into_iter().flat_map(|n| others.map(|it| (n, it))) {
        let mut hiding = with_expired(filler_count, kept);
        hiding.keyspace.hides_only = true;
        let mut removed = with_expired(filler_count, kept);
        removed.expire_due(usize::MAX);
        for line in READS {
            let case = format!("{line} after {kept} with {filler_count} more");
            assert_eq!(hiding.run(line), removed.run(line), "{case}");
            assert_eq!(hiding.logged, "", "{case}");
        }
        // The encodings of the two dumps may differ, so compare what they restore to.
        let restored = [hiding.dumped("h"), removed.dumped("h")].map(|payload| {
            let mut target = Harness::new();
            target.run_words(&[b"RESTORE", b"h", b"0", &payload]);
            digest::of_keyspace(&target.keyspace)
        });
        assert_eq!(restored[0], restored[1], "{kept} with {filler_count} more");
    }
}

#[test]
fn every_hash_read_is_among_the_cases() {
    let reads = super::COMMANDS.iter();
    for command in reads.filter(|it| it.spec.flags.has(Flags::READONLY)) {
        let prefix = format!("{} ", command.spec.name.to_ascii_uppercase());
        assert!(READS.iter().any(|it| it.starts_with(&prefix)), "{prefix}");
    }
}

#[test]
fn randomkey_skips_hashes_whose_fields_have_all_expired() {
    let mut harness = Harness::new();
    for number in 0..2_000 {
        harness.run(&format!("HSETEX h{number} PX 10 FIELDS 1 f v"));
    }
    harness.wait_ms(10);
    harness.keyspace.hides_only = true;
    harness.expect(&[("RANDOMKEY", "$-1"), ("SET k v EX 9", "+OK")]);
    harness.expect(&[("RANDOMKEY", "$1|k"); 20]);
}

/// Whether the key and its TTL survive is as in Redis 8.8. The harness replays each command's
/// effects on a follower and compares the digests.
#[test]
fn a_write_over_an_expired_last_field_keeps_the_key_where_redis_does() {
    for (line, reply, events, ttl) in [
        ("HSETEX h FNX FIELDS 1 a 2", ":1", "hexpired hset", 100),
        (
            "HSETEX h FNX EX 9 FIELDS 1 a 2",
            ":1",
            "hexpired hset hexpire",
            100,
        ),
        ("HSETEX h FNX FIELDS 1 b 2", ":1", "hexpired hset", 100),
        ("HSETEX h KEEPTTL FIELDS 1 a 2", ":1", "hexpired hset", 100),
        ("HSETEX h FXX FIELDS 1 a 2", ":0", "hexpired del", -2),
        (
            "HSETEX h FNX PXAT 1 FIELDS 1 a 2",
            ":1",
            "hexpired hset hdel del",
            -2,
        ),
        ("HSET h a 2", ":1", "hexpired hset", 100),
        ("HMSET h b 2", "+OK", "hexpired hset", 100),
        ("HSETNX h b 2", ":1", "hexpired hset", 100),
        ("HINCRBY h b 2", ":2", "hexpired hincrby", 100),
        ("HINCRBYFLOAT h b 2", "$1|2", "hexpired hincrbyfloat", 100),
        ("HSETNX h a 2", ":1", "hexpired del new hset", -1),
        ("HINCRBY h a 2", ":2", "hexpired del new hincrby", -1),
        (
            "HINCRBYFLOAT h a 2",
            "$1|2",
            "hexpired del new hincrbyfloat",
            -1,
        ),
        ("HGETDEL h FIELDS 1 a", "*1|$-1", "hexpired del", -2),
    ] {
        let mut harness = Harness::new();
        harness.run("HSETEX h PX 10 FIELDS 1 a 1");
        harness.run("EXPIRE h 100");
        harness.wait_ms(10);
        harness.keyspace.notify = NotifyClasses::ALL.with(NotifyClasses::NEW);
        assert_eq!(harness.run(line), reply, "{line}");
        assert_eq!(
            harness.heard().replace(" h,", ""),
            format!("{events} h"),
            "{line}"
        );
        assert_eq!(harness.run("TTL h"), format!(":{ttl}"), "{line}");
    }
}

#[test]
fn a_kept_key_is_logged_with_its_ttl() {
    for (filler_count, removal) in [(0, "HDEL h "), (600, "DEL h;")] {
        let mut harness = with_expired(filler_count, "PEXPIREAT h 1800000000000");
        harness.expect(&[("HSETEX h FNX FIELDS 1 gone 2", ":1")]);
        let rest = "; HSETEX h FIELDS 1 gone 2; PEXPIREAT h 1800000000000";
        assert!(harness.logged.starts_with(removal), "{}", harness.logged);
        assert!(harness.logged.ends_with(rest), "{}", harness.logged);
        harness.compare();
        harness.wait_ms(1_000);
        assert_eq!(harness.expire_due(usize::MAX), 0);
        harness.expect(&[("HGETALL h", "*2|$4|gone|$1|2")]);
    }
}
