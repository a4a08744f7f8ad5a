//! Tests of what a plan drops, and which keys it marks as suspect.

use std::assert_matches;

use super::*;
use crate::inputs::rdb::hash_of;

fn command(line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let word = |word: &&str| format!("${}\r\n{word}\r\n", word.len());
    format!(
        "*{}\r\n{}",
        words.len(),
        words.iter().map(word).collect::<String>()
    )
}

fn plan(text: &str) -> Plan {
    let plan = Plan::of(text.as_bytes(), 0, SuspectKeys::default(), &mut |_| Ok(()));
    plan.expect("nobody stops it")
}

/// The commands that a plan keeps, and its suspect keys.
fn kept(text: &str) -> (Vec<String>, Vec<String>) {
    let plan = plan(text);
    let bytes = plan.kept(text.as_bytes(), 0).collect::<Vec<_>>().concat();
    let mut scan = Scan::new(&bytes, 0);
    let mut commands = Vec::new();
    while let Some(piece) = scan.next_piece() {
        assert_matches!(piece, Piece::Item(..), "what is kept is whole");
        let words: Vec<_> = scan.words().map(String::from_utf8_lossy).collect();
        commands.push(words.join(" "));
    }
    let name = |key: &KeyName| format!("{} {}", key.database, String::from_utf8_lossy(&key.key));
    (commands, plan.doubt.suspects.iter().map(name).collect())
}

fn file(lines: &[&str]) -> String {
    lines.iter().map(|line| command(line)).collect()
}

#[test]
fn a_file_without_damage_is_kept_whole() {
    let lines = [
        "SELECT 0",
        "SET a 1",
        "MULTI",
        "INCR a",
        "EXEC",
        "JSON.SET a $ 1",
    ];
    assert_eq!(
        kept(&file(&lines)),
        (lines.map(str::to_owned).into(), vec![])
    );
}

#[test]
fn the_keys_of_a_damaged_command_are_suspect_until_they_are_set_anew() {
    let damaged = command("APPEND list x").replacen("$4", "$5", 1);
    let text = file(&["SET a 1"]) + &damaged + &file(&["SET b 1", "SET c 1"]);
    let (commands, suspects) = kept(&text);
    assert_eq!(commands, ["SET a 1", "SET b 1", "SET c 1"]);
    assert_eq!(suspects, ["0 list"]);
    let (_, suspects) = kept(&(text + &command("SET list new")));
    assert_eq!(suspects, [""; 0]);
}

#[test]
fn keys_derived_from_lost_keys_are_suspect() {
    let mut doubt = SuspectKeys::default();
    doubt.lose_unnamed([hash_of(&(0u64, b"known"))].into_iter().collect());
    let lines = [
        "SELECT 0",
        "INCR known",
        "HSET lost field 1",
        "SET new 1",
        "INCR new",
        "RENAME lost other",
        "SUNIONSTORE sum known gone",
        "SELECT 1",
        "FLUSHDB",
        "INCR a",
    ];
    let plan = Plan::of(file(&lines).as_bytes(), 0, doubt, &mut |_| Ok(()));
    let doubt = plan.expect("nobody stops it").doubt;
    let names = doubt.suspects.iter().map(|key| &*key.key);
    assert_eq!(names.collect::<Vec<_>>(), [&b"other"[..], b"sum"]);
}

#[test]
fn commands_that_depend_on_the_old_value_keep_keys_suspect() {
    for (lost, next, want) in [
        ("DXL lock", "SET lock B NX", &["0 lock"][..]),
        ("SXT n 1", "SET n 5 XX", &["0 n"]),
        ("PERXIST k", "SET k w KEEPTTL", &["0 k"]),
        ("DXL r", "RESTORE r 0 payload", &["0 r"]),
        ("DXL r", "RESTORE r 0 payload REPLACE", &[]),
        ("RPXSH l 2", "SORT l STORE s", &["0 l", "0 s"]),
        ("RPXSH l 2", "COPY l m DB 3", &["0 l", "3 m"]),
        ("RPXSH l 2", "MOVE l 5", &["0 l", "5 l"]),
        ("RPXSH l 2", "SWAPDB 0 9", &["9 l"]),
        ("BITXP NOT to from", "SET other 1", &["0 from", "0 to"]),
    ] {
        let (_, suspects) = kept(&file(&[lost, next]));
        assert_eq!(suspects, want, "{lost}, {next}");
    }
}

#[test]
fn zeroed_bytes_are_not_reported_as_a_key() {
    let command = command("SET key value");
    let at = command.find("key").expect("it is there");
    let text = file(&["SET a 1"]) + &command[..at] + &"\0".repeat(20) + &file(&["SET b 1"]);
    let (commands, suspects) = kept(&text);
    assert_eq!(commands, ["SET a 1", "SET b 1"]);
    assert_eq!(suspects, [""; 0]);
}

#[test]
fn commands_that_no_server_has_are_dropped() {
    let (commands, _) = kept(&file(&["SET a 1", "BOGUS x", "SET b 1"]));
    assert_eq!(commands, ["SET a 1", "SET b 1"]);
}

#[test]
fn a_transaction_without_its_end_is_dropped_whole() {
    for end in ["", "*3\r\n$3\r\nSET\r\n$1"] {
        let text = file(&["SET a 1", "MULTI", "SET b 1"]) + end;
        assert_eq!(kept(&text).0, ["SET a 1"], "{end:?}");
    }
}

#[test]
fn a_damaged_exec_is_restored_and_an_unmatched_exec_is_dropped() {
    let exec = command("EXEC");
    let lines = file(&[
        "MULTI", "SET a 1", "EXEC", "SET b 1", "MULTI", "SET c 1", "EXEC",
    ]);
    let without_exec = lines.replacen(&exec, &exec.replacen('*', "+", 1), 1);
    let want = [
        "MULTI", "SET a 1", "EXEC", "SET b 1", "MULTI", "SET c 1", "EXEC",
    ];
    assert_eq!(
        kept(&without_exec),
        (want.map(str::to_owned).into(), vec!["0 a".to_owned()])
    );
    let zeroed = lines.replacen(&exec, &"\0".repeat(exec.len()), 1);
    assert_eq!(kept(&zeroed).0.len(), 7, "{:?}", kept(&zeroed));
    let multi = command("MULTI");
    let without_multi = lines.replacen(&multi, &multi.replacen('5', "6", 1), 1);
    let want = ["SET a 1", "SET b 1", "MULTI", "SET c 1", "EXEC"];
    assert_eq!(kept(&without_multi).0, want);
}

#[test]
fn keys_written_after_a_damaged_select_are_suspect() {
    let select = command("SELECT 1");
    let lines = file(&["SET a 1", "SELECT 1", "SET b 1", "SELECT 2", "SET c 1"]);
    let text = lines.replacen(&select, &select.replacen('*', "+", 1), 1);
    let (commands, suspects) = kept(&text);
    assert_eq!(commands, ["SET a 1", "SET b 1", "SELECT 2", "SET c 1"]);
    assert_eq!(suspects, ["0 b"]);
}

#[test]
fn flushes_and_timestamps_are_noted() {
    let start = file(&["SET a 1"]);
    let text = format!("#TS:5\r\n{start}#TS:6\r\n{}", command("FLUSHALL"));
    let plan = plan(&text);
    assert_eq!(plan.timestamps, [(5, 0), (6, 7 + start.len())]);
    assert_eq!(plan.flushes, [14 + start.len()]);
}

#[test]
fn a_torn_transaction_ends_where_the_server_started_again() {
    let lines = |text: &'static str| text.split(", ").collect::<Vec<_>>();
    for (torn, later, suspects) in [
        ("MULTI, DECR a", "SELECT 0, SET c 1", &[][..]),
        (
            "MULTI, DECR a",
            "SELECT 0, SET c 1, MULTI, INCR b, EXEC",
            &[],
        ),
        (
            "MULTI, DECR a",
            "SELECT 1, SET c 1, MULTI, INCR b, EXEC",
            &[],
        ),
        (
            "MULTI, SELECT 0, DECR a",
            "MULTI, SELECT 0, INCR b, EXEC",
            &[],
        ),
        ("MULTI, SELECT 1, DECR a", "SELECT 1, SET c 1", &[]),
        ("MULTI", "SELECT 0, SET c 1, MULTI, INCR b, EXEC", &[]),
        (
            "MULTI, DECR a",
            "SELECT 1, INCR b, SELECT 2, SET c 1, MULTI, EXEC",
            &["1 b", "2 c"],
        ),
    ] {
        let (before, later) = (lines("SELECT 0, SET a 1"), lines(later));
        let found = kept(&(file(&before) + &file(&lines(torn)) + &file(&later)));
        assert_eq!(found.0, [before, later].concat(), "{torn}");
        assert_eq!(found.1, suspects, "{torn}");
    }
}

#[test]
fn only_many_commands_after_multi_and_select_are_taken_for_later_writes() {
    let start = file(&["SELECT 0", "MULTI", "SELECT 0"]);
    assert_eq!(kept(&(start.clone() + &command("DECR a"))).0, ["SELECT 0"]);
    let (commands, suspects) = kept(&(start + &command("INCR c").repeat(17)));
    assert_eq!((commands.len(), suspects), (19, vec!["0 c".to_owned()]));
}
