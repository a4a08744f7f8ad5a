//! Tests that a capture yields the keyspace as of its start, despite interleaved commands.

use super::*;
use crate::commands::CommandTable;
use crate::context::Caller;
use crate::digest::{self, Digest};
use crate::effects::Effects;
use crate::execute::Engine;
use crate::keyspace::EvictionPolicy;
use crate::values::encodings::Encodings;
use holdfast_resp::{Protocol, Reply};

fn keyspace() -> Keyspace {
    let encodings = Encodings {
        hash_max_listpack_entries: 8,
        zset_max_listpack_entries: 8,
        set_max_intset_entries: 8,
        list_max_listpack_size: 8,
        ..Encodings::default()
    };
    let mut keyspace = Keyspace::new(3, encodings, 7);
    keyspace.set_now_ms(1_000_000);
    keyspace
}

fn run(keyspace: &mut Keyspace, table: &CommandTable, database: u32, words: &[&[u8]]) {
    let (handler, skip) = table.find(words).expect("a command of the engine");
    let mut engine = Engine {
        keyspace,
        effects: &mut Effects::default(),
    };
    engine.execute(
        handler,
        words,
        skip,
        DatabaseIndex(database),
        Caller::default(),
        &mut Reply::new(Protocol::Resp2),
    );
}

/// A seeded pseudo-random number generator.
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

/// The key names that a test uses.
#[derive(Clone, Copy, Debug)]
struct Names {
    prefix: &'static str,
    count: u64,
}

/// Few keys, so that commands often share one. Most are in different hash slots.
const SCATTERED: Names = Names {
    prefix: "key:",
    count: 400,
};
/// More keys than fit in one table segment, all in one hash slot.
const TOGETHER: Names = Names {
    prefix: "{slot}:",
    count: 4000,
};

/// One random command.
fn random_command(keyspace: &mut Keyspace, table: &CommandTable, dice: &mut Dice, names: Names) {
    let database = u32::try_from(dice.below(3)).expect("small");
    let key = format!("{}{}", names.prefix, dice.below(names.count));
    let other = format!("{}{}", names.prefix, dice.below(names.count));
    let number = dice.below(3000).to_string();
    let line = match dice.below(100) {
        // A few large values force their segment to be traversed key by key.
        0 => format!("SET {key} {}", "long".repeat(80_000)),
        1..20 => format!("SET {key} value-{number}"),
        20..30 => format!("APPEND {key} {number}"),
        30..40 => format!("DEL {key}"),
        40..50 => format!("SADD s{key} {number} m{number}"),
        50..56 => format!("HSET h{key} f{number} {number}"),
        56..60 => format!("HSETEX h{key} PX {number} FIELDS 1 f{number} {number}"),
        60..70 => format!("ZADD z{key} {number} m{number}"),
        70..78 => format!("RPUSH l{key} {number} e{number}"),
        78..82 => format!("LPOP l{key}"),
        82..85 => format!("ZREM z{key} m{number}"),
        85..88 => format!("SREM s{key} {number}"),
        88..90 => format!("HDEL h{key} f{number}"),
        90..93 => format!("PEXPIREAT {key} 5{number}000"),
        93..95 => format!("RENAME {key} {other}"),
        95..97 => format!("PERSIST {key}"),
        97 => format!("MOVE {key} {}", dice.below(3)),
        98 if dice.below(4) == 0 => "FLUSHDB".to_owned(),
        _ => format!("SWAPDB {} {}", dice.below(3), dice.below(3)),
    };
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    run(keyspace, table, database, &words);
}

fn collect(keyspace: &mut Keyspace, into: &mut (Digest, usize)) {
    let captured = keyspace.take_captured(CapturedKeys::default());
    for key in captured.iter() {
        into.0 = into.0.plus(key.digest());
        into.1 += 1;
    }
}

/// Gives or takes a random range of slots.
fn random_handover(keyspace: &mut Keyspace, dice: &mut Dice) {
    let [one, other] = [(); 2].map(|()| match dice.below(8) {
        0 => 0,
        1 => LAST_SLOT,
        _ => dice.below(LAST_SLOT.into()) as u16,
    });
    let slots = one.min(other)..=one.max(other);
    match dice.below(2) {
        0 => keyspace.remove_slots(slots),
        _ => keyspace.adopt_staged(slots),
    }
    keyspace.check_indexes("after a handover");
}

#[test]
fn a_capture_is_point_in_time_under_random_commands() {
    let table = CommandTable::default();
    for seed in 1..49 {
        let names = if seed % 2 == 0 { SCATTERED } else { TOGETHER };
        let mut dice = Dice(seed * 0x9e37_79b9);
        let mut keyspace = keyspace();
        for _ in 0..3 * names.count.max(1000) {
            random_command(&mut keyspace, &table, &mut dice, names);
        }
        let before = digest::of_keyspace(&keyspace);
        let counts = keyspace.begin_capture(usize::MAX);
        let total: usize = counts.iter().map(|(keys, _)| keys).sum();
        let mut found = (Digest::default(), 0);
        let mut steps = 0;
        loop {
            for _ in 0..dice.below(60) {
                random_command(&mut keyspace, &table, &mut dice, names);
            }
            if seed > 24 && steps < 10 {
                random_handover(&mut keyspace, &mut dice);
            }
            let step = usize::try_from(dice.below(20)).expect("small");
            let walked = keyspace.walk_capture(step);
            collect(&mut keyspace, &mut found);
            if walked == Walk::Done {
                break;
            }
            steps += 1;
            if steps == 10 {
                // Installing a snapshot from another node replaces the whole keyspace.
                let fresh = keyspace.replacement();
                keyspace.install(fresh);
            }
        }
        let end = keyspace.end_capture().expect("one was begun");
        assert_eq!(
            (end.missed_count, end.keys_count),
            (0, total),
            "seed {seed}"
        );
        assert_eq!(found, (before, total), "seed {seed}");
    }
}

#[test]
fn later_writes_do_not_change_captured_large_collections() {
    let table = CommandTable::default();
    let mut keyspace = keyspace();
    for number in 0..20_000 {
        for line in [
            format!("ZADD zset {} member-{number}", number % 100),
            format!("HSET hash field-{number} {number}"),
            format!("SADD set member-{number}"),
            format!("RPUSH list element-{number}"),
        ] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            run(&mut keyspace, &table, 0, &words);
        }
    }
    let before = digest::of_keyspace(&keyspace);
    keyspace.begin_capture(usize::MAX);
    // The first change to a key captures it. No change may affect the captured copy.
    for number in 0..20_000 {
        for line in [
            format!("ZADD zset 5000 member-{number}"),
            format!("HSET hash field-{number} changed"),
            format!("SREM set member-{number}"),
            format!("LSET list {number} changed"),
        ] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            run(&mut keyspace, &table, 0, &words);
        }
    }
    let mut found = (Digest::default(), 0);
    while keyspace.walk_capture(1) == Walk::Underway {}
    collect(&mut keyspace, &mut found);
    assert_eq!(found, (before, 4));
    assert_ne!(digest::of_keyspace(&keyspace), before);
}

#[test]
fn idle_time_is_captured_under_an_lru_policy() {
    let table = CommandTable::default();
    let mut keyspace = keyspace();
    keyspace.access.policy = EvictionPolicy::AllKeysLru;
    run(&mut keyspace, &table, 0, &[b"SET", b"key", b"value"]);
    keyspace.set_now_ms(1_100_000);
    keyspace.begin_capture(usize::MAX);
    assert_eq!(keyspace.capture_progress(), Some((0, 1)));
    assert_eq!(keyspace.walk_capture(10), Walk::Done);
    let captured = keyspace.take_captured(CapturedKeys::default());
    let idle: Vec<_> = captured
        .iter()
        .map(|key| key.usage().idle_seconds)
        .collect();
    assert_eq!(idle, [Some(100)]);
}

#[test]
fn a_handover_at_any_point_leaves_the_capture_complete() {
    let (table, slot) = (CommandTable::default(), crate::hashing::hash_slot(b"slot"));
    for steps in 0..24 {
        let mut keyspace = keyspace();
        for database in 0..2 {
            for number in 0..3000 {
                let name = format!("{{slot}}{database}:{number}");
                let name = name.as_bytes();
                run(&mut keyspace, &table, database, &[b"SET", name, b"v"]);
                run(
                    &mut keyspace,
                    &table,
                    database,
                    &[b"HSET", b"{slot}", name, b"v"],
                );
            }
        }
        keyspace.begin_capture(100);
        for _ in 0..steps {
            keyspace.walk_capture(1);
        }
        let progress = keyspace.capture_progress();
        keyspace.adopt_staged(slot..=slot);
        assert_eq!(keyspace.capture_progress(), progress, "it copies no key");
        while keyspace.walk_capture(64) == Walk::Underway {}
        assert_eq!(keyspace.uncaptured_pieces_bytes(), 0, "it clones no hash");
        while keyspace.capture_piece().is_some() {}
        let end = keyspace.end_capture().expect("a capture");
        assert_eq!((end.keys_count, end.missed_count), (6002, 0), "{steps}");
    }
}

#[test]
fn a_slot_with_few_or_most_keys_comes_and_goes_during_a_capture() {
    let (table, slot) = (CommandTable::default(), crate::hashing::hash_slot(b"slot"));
    for moved_count in [3, 300] {
        let mut keyspace = keyspace();
        for (database, tag, count) in [(0, "other", 30), (1, "slot", moved_count)] {
            for number in 0..count {
                let name = format!("{{{tag}}}{number}");
                run(
                    &mut keyspace,
                    &table,
                    database,
                    &[b"SETEX", name.as_bytes(), b"99", b"v"],
                );
            }
        }
        let lengths = |it: &Keyspace| [0, 1].map(|number| it.len(DatabaseIndex(number)));
        keyspace.begin_capture(100);
        keyspace.adopt_staged(slot..=slot);
        keyspace.check_indexes("taken");
        assert_eq!(lengths(&keyspace), [30 + moved_count, 0]);
        keyspace.remove_slots(slot..=slot);
        keyspace.check_indexes("given");
        assert_eq!(lengths(&keyspace), [30, 0]);
        while keyspace.walk_capture(64) == Walk::Underway {}
        let captured = keyspace.take_captured(CapturedKeys::default());
        assert_eq!(captured.len(), 30 + moved_count);
    }
}
