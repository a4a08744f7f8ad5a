//! Steps are bounded, agree between equal nodes, and together cover every element.

use std::assert_matches;
use std::collections::BTreeMap;

use super::*;
use crate::commands::CommandTable;
use crate::commands::testing::{Harness, START_MS};
use crate::hashing::HashSeed;
use crate::replay::{ReplayError, replay};
use crate::table::position_of;

const LEN: usize = 12_000;

/// A leader, and a follower with the same seed but other encodings.
fn nodes() -> Harness {
    let mut harness = Harness::new();
    harness.replica.reseed(harness.keyspace.encodings.seed);
    let level = harness.keyspace.format_level();
    harness.replica.raise_format_level(level);
    harness
}

fn execute(harness: &mut Harness, line: &str) {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    harness.execute_unreplicated(&words);
    assert!(harness.outcome.changed, "{line:.60}");
}

/// Runs `line` on both nodes, with each number up to `count` in place of `#`.
fn fill(harness: &mut Harness, line: &str, count: usize) {
    for number in 1..=count {
        execute(harness, &line.replace('#', &number.to_string()));
    }
    harness.follow();
}

/// Whether the follower agrees with each step of a round.
fn verdicts(harness: &mut Harness, round: u64) -> Vec<bool> {
    let (table, mut verdicts) = (CommandTable::default(), Vec::new());
    let mut cursor = Cursor {
        round,
        ..Cursor::default()
    };
    while cursor.round == round {
        let mut effects = Effects::default();
        log_step(&harness.keyspace, &mut cursor, &mut effects);
        let result = replay(&mut harness.replica, &table, &effects.take(), START_MS);
        assert_matches!(
            result,
            Ok(1) | Err(ReplayError::Differs(ComparisonError::Differs { .. }))
        );
        verdicts.push(result.is_ok());
    }
    verdicts
}

#[test]
fn a_divergence_within_a_large_value_or_slot_is_found() {
    let group = "XGROUP CREATE k g 0 MKSTREAM";
    for (first, each, last, change) in [
        ("", "SET {slot}# v", "", "SET {slot}# w"),
        ("", "SET {slot}# v", "", "EXPIRE {slot}# 9"),
        ("", "SETRANGE k #00 v", "", "SETRANGE k #00 w"),
        ("RPUSH k v", "RPUSH k v", "", "LSET k # w"),
        ("", "HSET k # v", "", "HSET k # w"),
        ("", "HSET k # v", "", "HEXPIRE k 9 FIELDS 1 #"),
        ("", "SADD k #", "", "SREM k #"),
        ("", "ZADD k # #", "", "ZINCRBY k 0.5 #"),
        (
            group,
            "XADD k # f v",
            "XREADGROUP GROUP g c STREAMS k >",
            "XACK k g #",
        ),
        (
            group,
            "XGROUP CREATECONSUMER k g #",
            "",
            "XGROUP DELCONSUMER k g #",
        ),
        ("", "TS.ADD k # 1", "", "TS.ADD k # 2 ON_DUPLICATE LAST"),
        (
            "BF.RESERVE k 0.0001 400000",
            "BF.ADD k #",
            "",
            "BF.ADD k new#",
        ),
        (
            "JSON.SET k $ [[0]]",
            "JSON.ARRAPPEND k $[0] 1",
            "",
            "JSON.SET k $[0][#] 2",
        ),
        (
            "JSON.SET k $ {}",
            "JSON.SET k $.m# [1]",
            "",
            "JSON.SET k $.m#[0] 2",
        ),
    ] {
        let mut harness = nodes();
        for (line, count) in [(first, 1), (each, LEN), (last, 1)] {
            fill(&mut harness, line, if line.is_empty() { 0 } else { count });
        }
        for number in [1, LEN / 2, LEN] {
            let equal = verdicts(&mut harness, 0);
            assert!(
                equal.len() >= 3 && !equal.contains(&false),
                "{each}: {equal:?}"
            );
            execute(&mut harness, &change.replace('#', &number.to_string()));
            assert!(
                verdicts(&mut harness, 0).contains(&false),
                "{change}: {number}"
            );
            harness.follow();
        }
    }
}

#[test]
fn one_different_entry_of_a_journal_is_found() {
    for (different, ours, theirs) in [
        (1, "IDMP p a * f v", "IDMP p a * f w"),
        (LEN / 2, "IDMP p a * f v", "IDMP p a * g v"),
        (LEN, "IDMP p a * f v", "IDMP p b * f v"),
    ] {
        let [mut leader, follower] = [ours, theirs].map(|entry| {
            let mut harness = nodes();
            fill(&mut harness, "XADD k * f v", different - 1);
            fill(&mut harness, &format!("XADD k {entry}"), 1);
            fill(&mut harness, "XADD k * f v", LEN - different);
            harness
        });
        leader.replica = follower.replica;
        let verdicts = verdicts(&mut leader, 0);
        assert_eq!(
            verdicts.iter().filter(|agrees| !**agrees).count(),
            1,
            "{theirs}"
        );
    }
}

#[test]
fn a_long_element_is_covered_in_successive_rounds() {
    let mut harness = nodes();
    let long = "x".repeat(200_000);
    fill(&mut harness, &format!("HSET k f {long}a"), 1);
    execute(&mut harness, &format!("HSET k f {long}b"));
    let found: Vec<bool> = (0..4)
        .flat_map(|round| verdicts(&mut harness, round))
        .collect();
    assert_eq!(found, [true, true, true, false]);
}

#[test]
fn a_stream_that_outgrows_the_check_does_not_hold_it_up() {
    let (mut harness, mut cursor) = (nodes(), Cursor::default());
    for _ in 0..3 {
        fill(&mut harness, "XADD k * f v", LEN);
        log_step(&harness.keyspace, &mut cursor, &mut harness.effects);
    }
    assert_eq!(cursor.round, 1);
}

#[test]
fn only_databases_with_keys_are_visited() {
    let mut harness = nodes();
    harness.database = DatabaseIndex(7);
    execute(&mut harness, "SET k v");
    assert_eq!(verdicts(&mut harness, 0), [true, false]);
}

/// Two names in one slot that have the same SCAN position.
fn colliding_names(seed: HashSeed) -> [String; 2] {
    let name = |number: u32| format!("{{slot}}{number}");
    let mut seen = BTreeMap::new();
    let mut pairs = (0..).filter_map(|number| {
        let position = position_of(seed.hash(name(number).as_bytes()));
        Some([seen.insert(position, number)?, number])
    });
    pairs.next().unwrap().map(name)
}

#[test]
fn steps_end_at_the_same_place_whatever_the_encodings_and_the_order_of_ties() {
    let names = colliding_names(nodes().keyspace.encodings.seed);
    let [one, other] = [[0, 1], [1, 0]].map(|order| {
        let mut harness = nodes();
        for at in order {
            fill(&mut harness, &format!("RPUSH {} #", names[at]), 5 + at);
            fill(&mut harness, &format!("HSET h {} {at} # v", names[at]), 9);
        }
        for line in ["SADD s #", "ZADD z # #", "XADD x # f #"] {
            fill(&mut harness, line, 9);
        }
        harness
    });
    for work in [1, 100, 333] {
        let mut next = Some(Place::default());
        while let Some(start) = next {
            let range = Range {
                start,
                work,
                round: 0,
            };
            let step = |keyspace| of_range(keyspace, DatabaseIndex(0), &range);
            assert_eq!(step(&one.keyspace), step(&other.keyspace));
            assert_eq!(step(&one.keyspace), step(&other.replica));
            next = step(&one.keyspace).1;
            assert!(next.as_ref().is_none_or(|next| *next > range.start));
        }
    }
}

#[test]
fn a_replay_with_another_seed_passes_over_the_check() {
    let mut harness = Harness::new();
    fill(&mut harness, "HSET k # v", LEN);
    assert_eq!(verdicts(&mut harness, 0), [true; 3]);
}

#[test]
fn malformed_arguments_are_refused() {
    for line in [
        "d",
        "d 1 1 1",
        "d 1 1 1 x",
        "d 1 1 1 9007199254740992",
        "d 1 1 1 1 -1",
    ] {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        assert_eq!(
            Logged::parse(&words).err(),
            Some(ComparisonError::Malformed),
            "{line}"
        );
    }
}
