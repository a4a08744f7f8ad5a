//! The steps of a rollback that are easy to leave out. The server passes each check, and the mutant
//! that lacks the step fails it.

use holdfast::raft_group::savepoint::Savepoint;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::effects::Effects;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::replay::replay;
use holdfast_engine::slots::transfer;
use holdfast_engine::values::encodings::Encodings;
use holdfast_engine::{Caller, Engine, Keyspace, Outcome, control, digest};
use holdfast_resp::Reply;
use holdfast_wal::mutants::{Mutant, choose_for_this_thread};

const START_MS: i64 = 1_700_000_000_000;
const ALL_SLOTS: std::ops::RangeInclusive<u16> = 0..=16_383;

/// A leader's keyspace and open batch, and a follower that replays its batches.
struct Group {
    keyspace: Keyspace,
    effects: Effects,
    table: CommandTable,
    follower: Keyspace,
}

impl Group {
    fn new() -> Self {
        let keyspace = || Keyspace::new(1, Encodings::default(), 1);
        let mut group = Self {
            keyspace: keyspace(),
            effects: Effects::default(),
            table: CommandTable::default(),
            follower: keyspace(),
        };
        group.keyspace.set_now_ms(START_MS);
        control::log_level(&mut group.keyspace, &mut group.effects, FormatLevel::NEWEST);
        group.commit();
        group
    }

    fn engine(&mut self) -> Engine<'_> {
        Engine {
            keyspace: &mut self.keyspace,
            effects: &mut self.effects,
        }
    }

    fn run(&mut self, line: &str) -> Outcome {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (handler, skip) = self.table.find(&words).expect("a known command");
        let (database, caller, reply) =
            (DatabaseIndex(0), Caller::default(), &mut Reply::default());
        self.engine()
            .execute(handler, &words, skip, database, caller, reply)
    }

    /// Seals and commits the open batch. As in the server, an empty one stays open.
    fn commit(&mut self) {
        if self.effects.is_empty() {
            return;
        }
        let (body, now_ms) = (self.effects.take(), self.keyspace.now_ms());
        replay(&mut self.follower, &self.table, &body, now_ms).expect("the effects replay");
        let dirty = &mut self.keyspace.dirty;
        let seq = dirty.filling();
        dirty.fill(seq + 1);
        dirty.commit(seq);
    }
}

fn assert_convicted(mutant: Mutant, holds: impl Fn() -> bool) {
    assert!(holds(), "the server fails the check for {mutant:?}");
    choose_for_this_thread(Some(mutant));
    assert!(!holds(), "{mutant:?} passes");
    choose_for_this_thread(None);
}

#[test]
fn no_reply_waits_forever_after_a_rollback_and_an_empty_batch_is_detected() {
    assert_convicted(Mutant::RollbackLeavesBatchEmpty, || {
        let mut group = Group::new();
        let savepoint = Savepoint::new(group.engine());
        let error_waits_for = group.run("INCR a").need;
        savepoint.roll_back(group.engine());
        let read_waits_for = group.run("GET a").need;
        group.commit();
        error_waits_for.max(read_waits_for) < group.keyspace.dirty.filling()
    });
}

#[test]
fn a_move_sends_no_effect_that_was_rolled_back_and_a_tap_that_keeps_it_is_detected() {
    assert_convicted(Mutant::RollbackKeepsTap, || {
        let mut group = Group::new();
        group.run("SET brief 1 PX 10");
        group.keyspace.set_now_ms(START_MS + 20);
        group.effects.start_tap(ALL_SLOTS, usize::MAX);
        // At the end of a move, the tap reads the open batch at each expiry.
        group.effects.tap().expect("no fault").skip_expiry();
        let savepoint = Savepoint::new(group.engine());
        group.run("INCR a");
        group.run("GET brief");
        savepoint.roll_back(group.engine());
        let table = CommandTable::default();
        let pieces = transfer::take_changes(&mut group.engine(), &table, ALL_SLOTS);
        pieces.iter().flatten().all(|piece| piece.body.is_empty())
    });
}

#[test]
fn a_move_outlasts_a_rollback_that_its_tap_has_not_seen() {
    let mut group = Group::new();
    group.effects.start_tap(ALL_SLOTS, usize::MAX);
    group.run("INCR a");
    let kept_bytes = group.effects.tap().expect("no fault").bytes();
    let savepoint = Savepoint::new(group.engine());
    group.run("INCR b");
    savepoint.roll_back(group.engine());
    assert_eq!(group.effects.tap().expect("no fault").bytes(), kept_bytes);
}

#[test]
fn expiry_survives_a_rollback_and_a_revived_key_is_detected() {
    for (writes, read) in [
        (["SET a 1", "PEXPIRE a 10"], "GET a"),
        (["HSET a f 1", "HPEXPIRE a 10 FIELDS 1 f"], "HGET a f"),
    ] {
        assert_convicted(Mutant::RollbackRevivesExpired, || {
            let mut group = Group::new();
            for line in writes {
                group.run(line);
            }
            group.commit();
            group.keyspace.set_now_ms(START_MS + 20);
            let savepoint = Savepoint::new(group.engine());
            group.run(read);
            savepoint.roll_back(group.engine());
            group.commit();
            let [leader, follower] = [&group.keyspace, &group.follower].map(digest::of_keyspace);
            assert_eq!(leader, follower);
            // Otherwise a next leader with a slower clock would show it again.
            group.follower.is_empty()
        });
    }
}
