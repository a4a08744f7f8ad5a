//! Conditional writes, MSETEX and INCREX. The replies are those of Redis 8.8, and of Valkey 9.1 for
//! DELIFEQ.

use crate::commands::testing::Harness;

const SYNTAX: &str = "-ERR syntax error";
const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value";
const DIGEST_LENGTH: &str = "-ERR must be exactly 16 hexadecimal characters";

#[test]
fn set_compares_the_value_or_its_digest_and_logs_no_condition() {
    let mut harness = Harness::new();
    harness.expect_logged(&[
        ("SET k v IFEQ v", "$-1", ""),
        ("SET k v IFDEQ short", "$-1", ""),
        ("SET k v IFNE v", "+OK", "SET k v"),
        (
            "SET k w IFEQ v GET PX 5",
            "$1|v",
            "SET k w PXAT 1700000000005",
        ),
        ("SET k x IFEQ v GET", "$1|w", ""),
        ("SET k w IFEQ x IFEQ w KEEPTTL", "+OK", "SET k w KEEPTTL"),
        ("SET k x IFEQ w NX", "$-1", ""),
        ("DIGEST k", "$16|aceee8f5de193e29", ""),
        ("SET k x IFDNE aceee8f5de193e29", "$-1", ""),
        ("SET k 12 IFDEQ ACEEE8F5DE193E29", "+OK", "SET k 12"),
        ("DIGEST k", "$16|7ecd2e572c949f74", ""),
        ("SET k 13 IFEQ 012", "$-1", ""),
        ("SET k 13 IFEQ 12", "+OK", "SET k 13"),
        ("DIGEST none", "$-1", ""),
    ]);
}

#[test]
fn bad_conditions_are_refused_in_the_order_of_redis() {
    let mut harness = Harness::new();
    harness.expect(&[
        ("SET k v", "+OK"),
        ("RPUSH l a", ":1"),
        ("SET k w IFEQ", SYNTAX),
        ("SET k w IFEQ v IFNE x", SYNTAX),
        ("SET k w XX IFEQ v", SYNTAX),
        ("SET k w IFDEQ a GET", DIGEST_LENGTH),
        (
            "SET l w IFDEQ a EX 0",
            "-ERR invalid expire time in 'set' command",
        ),
        ("SET l w IFDEQ a", WRONG_TYPE),
        ("DIGEST l", WRONG_TYPE),
        ("DELIFEQ l a", WRONG_TYPE),
        (
            "DELEX k IFEQ",
            "-ERR wrong number of arguments for 'delex' command",
        ),
        ("DELEX none BAD a", ":0"),
        (
            "DELEX l BAD a",
            "-ERR Key should be of string type if conditions are specified",
        ),
        (
            "DELEX k BAD a",
            "-ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE",
        ),
        ("DELEX k IFDNE a", DIGEST_LENGTH),
        ("GET k", "$1|v"),
    ]);
}

#[test]
fn conditional_deletes_log_a_del() {
    let mut harness = Harness::new();
    harness.expect_logged(&[
        ("MSET a w b w c w", "+OK", "MSET a w b w c w"),
        ("DELEX a IFNE w", ":0", ""),
        ("DELEX a IFDEQ aceee8f5de193e29", ":1", "DEL a"),
        ("DELEX a IFNE w", ":0", ""),
        ("DELIFEQ b x", ":0", ""),
        ("DELIFEQ b w", ":1", "DEL b"),
        ("DELEX c", ":1", "DEL c"),
    ]);
}

#[test]
fn a_failed_condition_waits_for_the_write_that_it_saw() {
    for line in [
        "SET k 2 IFEQ 0",
        "SET k 2 IFDEQ 0123456789abcdef",
        "DELEX k IFNE 1",
        "DELIFEQ k 0",
        "MSETEX 2 other 2 k 2 NX",
        "INCREX k UBOUND 1",
    ] {
        let mut harness = Harness::new();
        harness.run("SET k 1");
        let write = harness.outcome.need;
        assert!(write > 0);
        assert!(!harness.changes(line), "{line}");
        assert_eq!(harness.outcome.need, write, "{line}");
    }
}

#[test]
fn an_expired_value_is_not_compared() {
    for (line, reply, logged) in [
        ("SET k 2 IFEQ 1", "$-1", "DEL k"),
        ("SET k 2 IFNE 1 KEEPTTL", "+OK", "DEL k; SET k 2 KEEPTTL"),
        ("DELEX k IFEQ 1", ":0", "DEL k"),
        ("MSETEX 1 k 2 KEEPTTL", ":1", "DEL k; SET k 2 KEEPTTL"),
        ("INCREX k", "*2|:1|:1", "DEL k; SET k 1 KEEPTTL"),
    ] {
        let mut harness = Harness::new();
        harness.run("SET k 1 PX 5");
        harness.wait_ms(6);
        harness.expect_logged(&[(line, reply, logged)]);
    }
}

#[test]
fn msetex_sets_all_keys_or_none() {
    let mut harness = Harness::new();
    harness.expect_logged(&[
        (
            "MSETEX 2 a 1 b 2 NX PX 5",
            ":1",
            "SET a 1 PXAT 1700000000005; SET b 2 PXAT 1700000000005",
        ),
        ("MSETEX 2 c 1 b 2 NX", ":0", ""),
        ("MSETEX 2 a 1 c 2 XX", ":0", ""),
        ("MSETEX 1 a NX KEEPTTL XX", ":1", "SET a NX KEEPTTL"),
        ("MSETEX 0 a 1", "-ERR invalid numkeys value", ""),
        ("MSETEX 3000000000 a 1", "-ERR invalid numkeys value", ""),
        ("MSETEX 2 a 1 b", "-ERR wrong number of key-value pairs", ""),
        ("MSETEX 1 a 1 GET", SYNTAX, ""),
        ("MSETEX 1 a 1 NX XX", SYNTAX, ""),
        (
            "MSETEX 1 a 1 EX 0",
            "-ERR invalid expire time in 'msetex' command",
            "",
        ),
    ]);
}

#[test]
fn increx_rejects_or_saturates_at_its_bounds() {
    let mut harness = Harness::new();
    harness.expect_logged(&[
        ("INCREX n UBOUND 0", "*2|:0|:0", ""),
        (
            "INCREX n BYINT 10 PX 5 ENX",
            "*2|:10|:10",
            "SET n 10 PXAT 1700000000005",
        ),
        ("INCREX n PX 9 ENX", "*2|:11|:1", "SET n 11 KEEPTTL"),
        ("INCREX n UBOUND 11 PX 9", "*2|:11|:0", ""),
        ("INCREX n UBOUND 5 SATURATE PERSIST", "*2|:5|:-6", "SET n 5"),
        ("INCREX n BYINT 9223372036854775807", "*2|:5|:0", ""),
        (
            "INCREX n LBOUND 50 SATURATE",
            "*2|:50|:45",
            "SET n 50 KEEPTTL",
        ),
        ("INCREX n EXAT 1", "*2|:51|:1", "DEL n"),
        (
            "INCREX f BYFLOAT 1.1",
            "*2|$3|1.1|$3|1.1",
            "SET f 1.1 KEEPTTL",
        ),
        ("INCREX f BYFLOAT 1 UBOUND 2", "*2|$3|1.1|$1|0", ""),
        (
            "INCREX f BYFLOAT -9 LBOUND -2.5 SATURATE",
            "*2|$4|-2.5|$4|-3.6",
            "SET f -2.5 KEEPTTL",
        ),
    ]);
}

#[test]
fn increx_checks_its_arguments_in_the_order_of_redis() {
    let mut harness = Harness::new();
    harness.expect(&[
        ("INCREX n BYINT 1 BYFLOAT 1", SYNTAX),
        ("INCREX n PERSIST ENX", SYNTAX),
        ("INCREX n EX 1 EX 1", SYNTAX),
        ("INCREX n LBOUND x BAD", SYNTAX),
        (
            "INCREX n BYINT x BAD",
            "-ERR Increment is not an integer or out of range",
        ),
        (
            "INCREX n BYFLOAT inf",
            "-ERR BYFLOAT increment cannot be Infinity",
        ),
        (
            "INCREX n UBOUND x LBOUND 1.5",
            "-ERR LBOUND is not an integer or out of range",
        ),
        (
            "INCREX n UBOUND x BYFLOAT 1",
            "-ERR UBOUND is not a valid float",
        ),
        (
            "INCREX n ENX LBOUND 5 UBOUND 4",
            "-ERR LBOUND can't be greater than UBOUND",
        ),
        (
            "INCREX n BYFLOAT 1 LBOUND inf",
            "-ERR LBOUND can't be greater than UBOUND",
        ),
        ("INCREX n ENX", "-ERR ENX flag requires an expiration"),
        (
            "INCREX n EX 0",
            "-ERR invalid expire time in 'increx' command",
        ),
        ("MSET n 9223372036854775807 i inf f 1e4932", "+OK"),
        (
            "INCREX n SATURATE UBOUND -5",
            "-ERR applied increment would overflow",
        ),
        ("INCREX i", "-ERR value is not an integer or out of range"),
        ("INCREX i BYFLOAT 1", "-ERR value cannot be Infinity"),
        (
            "INCREX f BYFLOAT 1e4932 SATURATE UBOUND inf",
            "-ERR applied increment would be Infinity",
        ),
    ]);
}

#[test]
fn events_are_those_of_redis() {
    let mut harness = Harness::new();
    harness.listen();
    for (line, heard) in [
        ("MSETEX 1 k 1 EX 9", "expire k, set k"),
        ("INCREX k PERSIST", "incrby k, persist k"),
        ("INCREX k PERSIST", "incrby k"),
        ("INCREX k BYFLOAT 1 EX 9", "incrbyfloat k, expire k"),
        ("INCREX k UBOUND 0", ""),
        ("DELEX k IFEQ 4", "del k"),
    ] {
        harness.run(line);
        assert_eq!(harness.heard(), heard, "{line}");
    }
}
