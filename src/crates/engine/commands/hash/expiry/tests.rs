//! Tests of field expiry: replies, effects, notifications and the hiding of expired fields.

use crate::commands::testing::{Harness, START_MS};

#[test]
fn field_ttls_are_set_and_reported() {
    let mut harness = Harness::new();
    harness.run("HSET h a 1 b 2 c 3");
    for (line, reply, logged) in [
        ("HTTL h FIELDS 2 a x", "*2|:-1|:-2", ""),
        ("HTTL none FIELDS 1 a", "*1|:-2", ""),
        (
            "HEXPIRE h 10 FIELDS 3 a x b",
            "*3|:1|:-2|:1",
            "HPEXPIREAT h 1700000010000 FIELDS 2 a b",
        ),
        ("HTTL h FIELDS 1 a", "*1|:10", ""),
        ("HPTTL h FIELDS 1 a", "*1|:10000", ""),
        ("HEXPIRETIME h FIELDS 1 a", "*1|:1700000010", ""),
        ("HPEXPIRETIME h FIELDS 1 a", "*1|:1700000010000", ""),
        (
            "HPEXPIRE h 1001 FIELDS 1 a",
            "*1|:1",
            "HPEXPIREAT h 1700000001001 FIELDS 1 a",
        ),
        ("HTTL h FIELDS 1 a", "*1|:2", ""),
        (
            "HEXPIREAT h 1800000000 FIELDS 1 a",
            "*1|:1",
            "HPEXPIREAT h 1800000000000 FIELDS 1 a",
        ),
        (
            "HPERSIST h FIELDS 3 a c x",
            "*3|:1|:-1|:-2",
            "HPERSIST h FIELDS 1 a",
        ),
        ("HPERSIST none FIELDS 1 a", "*1|:-2", ""),
        ("HPEXPIRE h 0 FIELDS 1 a", "*1|:2", "HDEL h a"),
        ("HPEXPIREAT h 5 FIELDS 2 b c", "*2|:2|:2", "HDEL h b c"),
        ("EXISTS h", ":0", ""),
    ] {
        assert_eq!(harness.run(line), reply, "{line}");
        assert_eq!(harness.logged, logged, "{line}");
    }
}

#[test]
fn hide_only_reads_do_not_delete_expired_fields() {
    let mut harness = Harness::new();
    harness.run("HSET h a 1 b 2");
    harness.run("HPEXPIRE h 10 FIELDS 1 a");
    harness.keyspace.set_now_ms(START_MS + 20);
    harness.keyspace.hides_only = true;
    for (line, reply) in [
        ("HLEN h", ":1"),
        ("HGET h a", "$-1"),
        ("HPTTL h FIELDS 1 a", "*1|:-2"),
    ] {
        assert_eq!(harness.run(line), reply, "{line}");
        assert_eq!(harness.logged, "", "{line}");
    }
    harness.keyspace.hides_only = false;
    assert_eq!(harness.run("HLEN h"), ":1");
    assert_eq!(harness.logged, "HDEL h a");
}

#[test]
fn conditions_and_arguments_are_checked_as_in_redis() {
    Harness::new().expect(&[
        ("HSET h f 1", ":1"),
        ("HEXPIRE h 10 XX FIELDS 1 f", "*1|:0"),
        ("HEXPIRE h 10 GT FIELDS 1 f", "*1|:0"),
        ("HEXPIRE h 10 LT FIELDS 1 f", "*1|:1"),
        ("HEXPIRE h 20 NX FIELDS 1 f", "*1|:0"),
        ("HEXPIRE h 10 GT FIELDS 1 f", "*1|:0"),
        ("HEXPIRE h 10 LT FIELDS 1 f", "*1|:0"),
        ("HEXPIRE h 20 GT FIELDS 1 f", "*1|:1"),
        ("HEXPIRE h 20 XX FIELDS 1 f", "*1|:1"),
        (
            "HEXPIRE h -1 FIELDS 1 f",
            "-ERR invalid expire time, must be >= 0",
        ),
        (
            "HEXPIRE h x FIELDS 1 f",
            "-ERR value is not an integer or out of range",
        ),
        (
            "HEXPIRE h 70368744178 FIELDS 1 f",
            "-ERR invalid expire time in 'hexpire' command",
        ),
        (
            "HPEXPIREAT h 70368744177664 FIELDS 1 f",
            "-ERR invalid expire time in 'hpexpireat' command",
        ),
        ("HPEXPIREAT h 70368744177663 FIELDS 1 f", "*1|:1"),
        (
            "HEXPIRE h 1 FIELD 1 f",
            "-ERR Mandatory argument FIELDS is missing or not at the right position",
        ),
        (
            "HEXPIRE h 1 FIELDS 0 f",
            "-ERR Parameter `numFields` should be greater than 0",
        ),
        (
            "HEXPIRE h 1 FIELDS 2 f",
            "-ERR The `numfields` parameter must match the number of arguments",
        ),
        (
            "HTTL h FIELDS x f",
            "-ERR Number of fields must be a positive integer",
        ),
        ("SET s 1", "+OK"),
        (
            "HTTL s FIELDS 1 f",
            "-WRONGTYPE Operation against a key holding the wrong kind of value",
        ),
        (
            "HEXPIRE s x FIELDS 1 f",
            "-WRONGTYPE Operation against a key holding the wrong kind of value",
        ),
    ]);
}

#[test]
fn a_field_that_has_expired_is_gone_for_every_command() {
    for (line, reply) in [
        ("HGET h a", "$-1"),
        ("HLEN h", ":1"),
        ("HGETALL h", "*2|$1|b|$1|2"),
        ("HRANDFIELD h 5", "*1|$1|b"),
        ("HSCAN h 0", "*2|$1|0|*2|$1|b|$1|2"),
        ("HSETNX h a 5", ":1"),
        ("HINCRBY h a 5", ":5"),
        ("HTTL h FIELDS 1 a", "*1|:-2"),
        ("EXISTS gone", ":0"),
        ("TYPE gone", "+none"),
        ("HSETNX gone a 1", ":1"),
        ("DEL gone", ":0"),
        ("COPY gone other", ":0"),
        ("SORT list BY nosort GET gone->a", "*1|$-1"),
        ("SORT list BY nosort GET gone->a STORE into", ":1"),
    ] {
        let mut harness = Harness::new();
        harness.run("HSET h a 1 b 2");
        harness.run("HSET gone a 1");
        harness.run("RPUSH list x");
        harness.run("HPEXPIRE h 100 FIELDS 1 a");
        harness.run("HPEXPIRE gone 100 FIELDS 1 a");
        harness.wait_ms(100);
        assert_eq!(harness.run(line), reply, "{line}");
    }
}

#[test]
fn field_expiry_is_logged_and_notified() {
    let mut harness = Harness::new();
    harness.run("HSET h a 1 b 2");
    harness.listen();
    harness.run("HPEXPIRE h 100 FIELDS 2 a b");
    harness.run("HPEXPIRE h 200 FIELDS 1 b");
    assert_eq!(harness.heard(), "hexpire h, hexpire h");
    harness.wait_ms(150);
    assert_eq!(harness.run("HEXISTS h a"), ":0");
    assert_eq!(harness.logged, "HDEL h a");
    assert_eq!(harness.heard(), "hexpired h");
    harness.wait_ms(50);
    assert_eq!(harness.expire_due(10), 1);
    assert_eq!(harness.logged, "HDEL h b");
    assert_eq!(harness.heard(), "hexpired h, del h");
    assert_eq!(harness.keyspace.stats.expired_fields, 2);
}

#[test]
fn a_large_fully_expired_hash_is_deleted_as_a_whole() {
    let names: Vec<_> = (0..300).map(|number| format!("f{number}")).collect();
    let hash_after = |last: &str| {
        let mut harness = Harness::new();
        harness.run(&format!("HSET h {} v", names.join(" v ")));
        harness.run(&format!("HPEXPIRE h 100 FIELDS 300 {}", names.join(" ")));
        harness.run(last);
        harness.listen();
        harness.wait_ms(100);
        harness
    };
    for is_met in [true, false] {
        let mut harness = hash_after("HLEN h");
        if is_met {
            assert_eq!(harness.run("HLEN h"), ":0");
        } else {
            assert_eq!(harness.expire_due(10), 10);
        }
        assert_eq!(harness.logged, "DEL h");
        assert!(harness.heard().starts_with("hexpired h, del h"));
        assert_eq!(harness.keyspace.stats.expired_fields, 300);
        assert_eq!(harness.expire_due(10), 0);
    }
    for keeps_one in ["HPERSIST h FIELDS 1 f7", "HPEXPIRE h 101 FIELDS 1 f7"] {
        assert_eq!(hash_after(keeps_one).run("HKEYS h"), "*1|$2|f7");
    }
}

#[test]
fn active_expiry_is_bounded_and_finds_renamed_and_copied_hashes() {
    let mut harness = Harness::new();
    for number in 0..5_u32 {
        let at = START_MS + i64::from(number) + 1;
        harness.run(&format!("HSET h:{number} a 1 b 2 c 3"));
        harness.run(&format!("HPEXPIREAT h:{number} {at} FIELDS 2 a b"));
    }
    harness.run("RENAME h:0 moved");
    harness.run("COPY h:1 copied");
    harness.run("HSET h:2 a 1 b 2");
    harness.run("SET h:3 1");
    harness.run("HSET base x 1");
    harness.run("COPY h:4 base REPLACE");
    harness.wait_ms(10);
    let mut removed = 0;
    loop {
        let count = harness.expire_due(3);
        removed += count;
        if count < 3 {
            break;
        }
    }
    // Two fields each of moved, h:1, copied, h:4 and base.
    assert_eq!(removed, 10);
    assert_eq!(harness.keyspace.expiring_hashes_len(harness.database), 0);
    harness.expect(&[
        ("HLEN moved", ":1"),
        ("HLEN copied", ":1"),
        ("HLEN h:2", ":3"),
        ("HLEN base", ":1"),
    ]);
}

#[test]
fn options_may_follow_the_fields() {
    let mut harness = Harness::new();
    harness.expect_logged(&[
        ("HSETEX h XX FIELDS 1 f v", ":0", ""),
        (
            "HSETEX h FIELDS 1 f v PX 5 NX",
            ":1",
            "HSETEX h PXAT 1700000000005 FIELDS 1 f v",
        ),
        ("HSETEX h NX FIELDS 1 g v", ":0", ""),
        (
            "HSETEX h XX FNX FIELDS 1 NX v",
            ":1",
            "HSETEX h FIELDS 1 NX v",
        ),
        ("HSETEX h NX XX FIELDS 1 g v", "-ERR syntax error", ""),
        (
            "HPEXPIRE h 9 FIELDS 2 f NX NX",
            "*2|:0|:1",
            "HPEXPIREAT h 1700000000009 FIELDS 1 NX",
        ),
        (
            "HGETEX h FIELDS 1 f PERSIST",
            "*1|$1|v",
            "HPERSIST h FIELDS 1 f",
        ),
    ]);
}

#[test]
fn mode_8_has_the_newer_errors_about_fields() {
    let mut harness = Harness::new();
    harness.keyspace.options.compatibility = crate::options::Compatibility::Eight;
    harness.expect(&[
        (
            "HEXPIRE h 1 NX XX FIELDS 1 f",
            "-ERR Multiple condition flags specified",
        ),
        ("HEXPIRE h 1 NX XX x", "-ERR unknown argument: x"),
        ("HEXPIRE h 1 NX NX NX", "-ERR missing FIELDS argument"),
        (
            "HEXPIRE h 1 NX FIELDS 1",
            "-ERR FIELDS requires at least numfields and one field argument",
        ),
        ("HEXPIRE h 1 FIELDS 2 f", "-ERR wrong number of arguments"),
        (
            "HGETEX h FIELDS 1 f FIELDS",
            "-ERR FIELDS keyword specified multiple times",
        ),
        ("HGETEX h FIELDS 0 f", "-ERR invalid number of fields"),
        (
            "HGETEX h EX 1 FIELDS",
            "-ERR wrong number of arguments for 'hgetex' command",
        ),
        ("HSETEX h FIELDS 1 f v EX", "-ERR missing expire time"),
        ("HSETEX h FIELDS 1 f v g", "-ERR unknown argument: g"),
    ]);
}
