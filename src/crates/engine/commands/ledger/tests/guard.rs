//! Which other commands the server refuses.

use super::{Harness, START_MS, old_wallet, wallet};
use crate::commands::CommandTable;
use crate::ledger::guard;

fn is_refused(harness: &Harness, line: &str) -> bool {
    let line = line.replace('#', "hf-ledger:{w}:");
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let (command, _) = CommandTable::default().resolve(&words).unwrap();
    guard::check(&harness.keyspace, harness.database, &command.spec, &words).is_err()
}

#[test]
fn only_reads_and_consumers_reach_a_ledger_of_any_format() {
    let (harness, old) = (wallet(), old_wallet());
    for line in [
        "DEL other w",
        "SET w x",
        "RENAME other w",
        "RENAME w other",
        "MOVE w 1",
        "COPY other w REPLACE",
        "COPY other #ids DB 3",
        "SORT other STORE w",
        "PEXPIRE #accounts 1",
        "HSET #holds a b",
        "XADD #journal * a b",
        "XDEL #journal 1-1",
        "XACKDEL #journal g IDS 1 1-1",
        "XSETID #journal 9-9",
        "XTRIM #journal MAXLEN 0",
        "XGROUP CREATE #holds g 0 MKSTREAM",
        "HSET hf-ledger:{unborn}:accounts a b",
        "FLUSHDB",
        "FLUSHALL",
        "SWAPDB 1 0",
    ] {
        assert!(is_refused(&harness, line), "{line}");
        assert!(is_refused(&old, line), "{line}");
    }
    for line in [
        "GET w",
        "SET other w",
        "COPY w other",
        "COPY other w DB 1",
        "SWAPDB 1 2",
        "PERSIST w",
        "XGROUP CREATE #journal g 0",
        "XREADGROUP GROUP g c STREAMS #journal >",
        "XACK #journal g 1-1",
        "XAUTOCLAIM #journal g c 0 0",
        "LEDGER.DROP w",
    ] {
        assert!(!is_refused(&harness, line), "{line}");
    }
}

#[test]
fn a_journal_is_trimmed_only_up_to_the_mark_of_its_archive() {
    let mut harness = wallet();
    let key = "hf-ledger:{w}:journal";
    harness.run(&format!(
        "XGROUP CREATE {key} {} {START_MS}-1",
        guard::ARCHIVER_GROUP
    ));
    for (bound, wanted) in [
        ("MAXLEN 2", false),
        ("MAXLEN ~ 1", true),
        ("MINID 1700000000000-2 ACKED", false),
        ("MINID 1700000000000-3", true),
    ] {
        assert_eq!(
            is_refused(&harness, &format!("XTRIM {key} {bound}")),
            wanted,
            "{bound}"
        );
    }
}

#[test]
fn a_value_that_only_looks_like_a_head_is_not_guarded() {
    let mut harness = wallet();
    let head = harness.dumped("w");
    harness.run("LEDGER.DROP w");
    harness.run_words(&[b"RESTORE", b"w", b"0", &head]);
    assert!(!is_refused(&harness, "DEL w") && !is_refused(&harness, "FLUSHALL"));
    assert_eq!(
        crate::ledger::damage(&harness.keyspace, harness.database, b"w"),
        None
    );
}
