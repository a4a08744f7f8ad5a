//! The logged forms are those of Redis 8.8 and Valkey 9.1, and so are the expected results.

use std::assert_matches;

use super::{Omitted, Translation, translate};
use crate::commands::testing::Harness;
use crate::keyspace::DatabaseIndex;

fn translated(harness: &Harness, line: &str) -> Option<Translation> {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    translate(&harness.keyspace, DatabaseIndex(0), &words)
}

/// Replays the lines of `log`, and returns the reply to `question` without its RESP headers.
fn after(log: &str, question: &str) -> String {
    let mut harness = Harness::new();
    for line in log.split("; ") {
        let replies = match translated(&harness, line) {
            None => vec![harness.run(line)],
            Some(Translation { commands, .. }) => commands
                .iter()
                .map(|(_, words)| {
                    harness.run_words(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())
                })
                .collect(),
        };
        assert!(
            !replies.iter().any(|reply| reply.starts_with('-')),
            "{line}: {replies:?}"
        );
    }
    let reply = harness.run(question);
    let words = reply
        .split('|')
        .filter(|word| !word.starts_with(['*', '$']));
    words.collect::<Vec<_>>().join(" ")
}

#[test]
fn translated_slot_flushes_match_the_source_server() {
    for (log, question, want) in [
        (
            "SET k1 a; SET k2 b; CLUSTER FLUSHSLOT 12706",
            "KEYS *",
            "k2",
        ),
        (
            "SET k1 a; SET k2 b; TRIMSLOTS RANGES 1 0 1000",
            "KEYS *",
            "k1",
        ),
    ] {
        assert_eq!(after(log, question), want, "{log}");
    }
}

#[test]
fn valkeys_xx_applies_together_with_gt_or_lt() {
    const BEFORE: &str = "HSET h a 1 b 2; HPEXPIREAT h 4000000000005 FIELDS 1 a";
    for (line, want) in [
        (
            "hpexpireat h 4000000000009 XX GT FIELDS 2 a b",
            ":4000000000009 :-1",
        ),
        (
            "hpexpireat h 4000000000001 lt xx FIELDS 2 a b",
            ":4000000000001 :-1",
        ),
    ] {
        let log = format!("{BEFORE}; {line}");
        assert_eq!(after(&log, "HPEXPIRETIME h FIELDS 2 a b"), want, "{line}");
    }
}

#[test]
fn translated_stream_commands_match_the_source_server() {
    // Entry 1 is pending, entry 2 is acknowledged, and entry 3 is unread.
    const BEFORE: &str = "XADD s 1-0 f v; XADD s 2-0 f v; XADD s 3-0 f v; XGROUP CREATE s g 0; \
        XREADGROUP GROUP g c COUNT 2 STREAMS s >; XACK s g 2-0";
    for (line, entries, pending) in [
        (
            "xadd s KEEPREF MAXLEN 2 4-0 f v",
            "3-0 4-0",
            ":1 1-0 1-0 c 1",
        ),
        (
            "xadd s MINID = 3-0 LIMIT 10 4-0 f v",
            "3-0 4-0",
            ":1 1-0 1-0 c 1",
        ),
        (
            "xadd s NOMKSTREAM DELREF MAXLEN = 2 4-0 f v",
            "3-0 4-0",
            ":0",
        ),
        ("xtrim s MAXLEN 0 ACKED", "1-0 3-0", ":1 1-0 1-0 c 1"),
        ("xadd s IDMP p i * f v", "1-0 2-0 3-0", ":1 1-0 1-0 c 1"),
        ("xdelex s IDS 1 1-0", "2-0 3-0", ":1 1-0 1-0 c 1"),
        (
            "xdelex s ACKED IDS 3 1-0 2-0 3-0",
            "1-0 3-0",
            ":1 1-0 1-0 c 1",
        ),
        ("xackdel s g ACKED IDS 2 1-0 2-0", "2-0 3-0", ":0"),
        ("xnack s g FAIL IDS 1 1-0", "1-0 2-0 3-0", ":1 1-0 1-0"),
    ] {
        let log = format!("{BEFORE}; {line}");
        assert_eq!(
            after(&log, "XRANGE s - +").replace(" f v", ""),
            entries,
            "{line}"
        );
        assert_eq!(after(&log, "XPENDING s g"), pending, "{line}");
    }
}

#[test]
fn logged_idempotent_additions_keep_their_ids() {
    // The server had forgotten `i` before the third line, and logs the repetition in the fourth.
    let log = "xadd s IDMP p i 1700000000000-1 f v; xadd s IDMPAUTO p MAXLEN = 0 LIMIT 9 1700000000000-2 f v; \
        xadd s IDMP p i 1700000000000-3 f v; xadd s IDMP p i * f v";
    for (question, want) in [
        ("XADD s IDMP p i * f w", "1700000000000-3"),
        ("XADD s IDMPAUTO p * f v", "1700000000000-2"),
        ("XLEN s", ":1"),
    ] {
        assert_eq!(after(log, question), want, "{question}");
    }
    let info = after(log, "XINFO STREAM s");
    assert!(info.contains("iids-added :3 iids-duplicates :1 "), "{info}");
}

#[test]
fn a_last_id_that_redis_7_0_lowered_below_a_deleted_entry_is_kept() {
    let log = "XADD s 1 f v; XADD s 5 f v; XDEL s 5; XSETID s 3";
    assert_eq!(after(log, "XADD s 3-* f v"), "3-1");
}

#[test]
fn unsupported_data_is_reported_as_omitted() {
    let harness = Harness::new();
    for (line, name) in [
        ("arset a 0 x", "array"),
        ("VADD v VALUES 1 1 e", "vector set"),
    ] {
        let omitted = translated(&harness, line).and_then(|translation| translation.omitted);
        assert_matches!(omitted, Some(Omitted::Data(what)) if what.contains(name), "{line}");
    }
}

#[test]
fn old_and_unknown_forms_are_left_to_the_engine() {
    let harness = Harness::new();
    for line in [
        "SET k v LATER x",
        "XADD s MAXLEN 2 1-0 KEEPREF v",
        "XADD s KEEPREF LATER 1-0 f v",
        "XTRIM s MAXLEN 2 KEEPREF LATER",
        "XADD",
        "xdelex s LATER IDS 1 1-0",
        "xcfgset s LATER 1",
        "CLUSTER FLUSHSLOT 16384",
    ] {
        assert_eq!(translated(&harness, line), None, "{line}");
    }
}
