//! The steps of a slot move on two keyspaces, at moments that a client cannot choose.

use std::assert_matches;

use holdfast_engine::captured::CapturedKeys;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::effects::Effects;
use holdfast_engine::error::MoveError;
use holdfast_engine::hashing::HashSeed;
use holdfast_engine::keyspace::{DatabaseIndex, EvictionPolicy, ONCE_RECORD_TAG, STAGING, Walk};
use holdfast_engine::replay::replay;
use holdfast_engine::slots::moves::{self, OpenMove, Step};
use holdfast_engine::slots::transfer::{self, Piece};
use holdfast_engine::slots::{self, SlotMap};
use holdfast_engine::values::encodings::Encodings;
use holdfast_engine::{Caller, Engine, Keyspace};
use holdfast_resp::Reply;

const SERVED: DatabaseIndex = DatabaseIndex(0);
/// The move of the slot of `{a}`, as each side logs it.
const GIVING: &str = "giving 00000000000000ab 15495-15495 2 2 7";
const EXPECTING: &str = "expecting 00000000000000ab 15495-15495 1 2 0";

/// A leader with `databases 1`.
struct Shard {
    keyspace: Keyspace,
    effects: Effects,
    table: CommandTable,
}

fn keyspace(seed: u64) -> Keyspace {
    let mut keyspace = Keyspace::new(1, Encodings::default(), seed);
    keyspace.reseed(HashSeed(seed));
    keyspace
}

fn open(text: &str) -> OpenMove {
    OpenMove::parse(text.as_bytes()).expect(text)
}

impl Shard {
    fn new(id: u32) -> Self {
        let (mut keyspace, mut effects) = (keyspace(id.into()), Effects::default());
        let map = SlotMap::parse(format!("ab {id} strict 0-16383:1:1").as_bytes());
        slots::log(&mut keyspace, &mut effects, map.expect("a map"));
        let table = CommandTable::default();
        Self {
            keyspace,
            effects,
            table,
        }
    }

    fn parts(&mut self) -> (Engine<'_>, &CommandTable) {
        let (keyspace, effects) = (&mut self.keyspace, &mut self.effects);
        (Engine { keyspace, effects }, &self.table)
    }

    fn run(&mut self, line: &str) {
        self.run_words(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    }

    fn run_words(&mut self, words: &[&[u8]]) {
        let line = words.join(&b' ').escape_ascii().to_string();
        let (mut engine, table) = self.parts();
        let (handler, skip) = table.find(words).expect(&line);
        let (caller, mut reply) = (Caller::default(), Reply::default());
        let outcome = engine.execute(handler, words, skip, SERVED, caller, &mut reply);
        assert_eq!(outcome.error, None, "{line}");
    }

    fn log(&mut self, step: Step, text: &str) {
        moves::log(&mut self.keyspace, &mut self.effects, step, open(text));
    }

    fn stage(&mut self, piece: &Piece) -> Result<(), MoveError> {
        let (mut engine, table) = self.parts();
        let piece = (&piece.body[..], piece.check.as_bytes());
        transfer::stage(&mut engine, table, open(EXPECTING).slots(), piece)
    }

    fn changes(&mut self) -> Result<Vec<Piece>, MoveError> {
        let (mut engine, table) = self.parts();
        transfer::take_changes(&mut engine, table, open(GIVING).slots())
    }

    /// Checks that a follower gets the same state from everything that was logged.
    fn check_replay(mut self) {
        let mut follower = keyspace(9);
        replay(&mut follower, &self.table, &self.effects.take(), 1).expect("valid effects");
        assert_eq!(digest::of_keys(&follower), digest::of_keys(&self.keyspace));
        assert_eq!(follower.slots, self.keyspace.slots);
    }
}

/// A source with three keys, and a target that has staged the two of the moving slot.
fn copied() -> (Shard, Shard) {
    let (mut source, mut target) = (Shard::new(1), Shard::new(2));
    for line in ["SET b 1", "SET {a}brief 1 PXAT 100", "RPUSH {a}list x"] {
        source.run(line);
    }
    target.log(Step::Expect, EXPECTING);
    source.effects.start_tap(open(GIVING).slots(), 1000);
    for part in transfer::capture(&source.keyspace, open(GIVING).slots()) {
        assert_eq!(target.stage(&part.encode()), Ok(()));
    }
    (source, target)
}

#[test]
fn the_stored_format_of_a_move_does_not_change() {
    let mut source = Shard::new(1);
    source.effects.take();
    source.log(Step::Give, GIVING);
    let effect =
        format!("@\0\0\0\0*3\r\n$13\r\nHOLDFAST.MOVE\r\n$4\r\nGIVE\r\n$41\r\n{GIVING}\r\n");
    assert_eq!(source.effects.take(), effect.as_bytes());
    let ranges = "0-15494:1:1 15495-15495:2:2 15496-16383:1:1";
    let state = format!("{:032x} 1 strict {ranges}\nmove {GIVING}", 0xab);
    assert_eq!(source.keyspace.slots, SlotMap::parse(state.as_bytes()));
    assert_eq!(source.keyspace.slots.map(|it| it.to_string()), Some(state));
}

#[test]
fn staged_keys_outlast_expiry_eviction_and_flushall_and_follow_later_writes() {
    let (mut source, mut target) = copied();
    target.keyspace.set_now_ms(200);
    assert_eq!(target.keyspace.expire_due(&mut target.effects, 10), 0);
    let policy = EvictionPolicy::AllKeysRandom;
    assert_eq!(
        target.keyspace.evict_one(&mut target.effects, policy, 5),
        None
    );
    target.run("FLUSHALL");
    for line in ["PERSIST {a}brief", "INCR b", "COPY {a}list {a}copy DB 0"] {
        source.run(line);
    }
    for piece in source.changes().expect("none is missed") {
        assert_eq!(target.stage(&piece), Ok(()));
    }
    assert_eq!([SERVED, STAGING].map(|it| target.keyspace.len(it)), [0, 3]);
    let moving = digest::of_slot(&source.keyspace, SERVED, open(GIVING).first);
    source.log(Step::Give, GIVING);
    target.log(Step::Take, EXPECTING);
    source.log(Step::Done, GIVING);
    assert_eq!(digest::of_keys(&target.keyspace), moving);
    assert_eq!(source.keyspace.keys_count(), 1);
    source.check_replay();
    target.check_replay();
}

#[test]
fn eviction_spares_a_once_record_that_has_moved() {
    let (mut source, mut target) = (Shard::new(1), Shard::new(2));
    source.run("SET {a}cache 1 PXAT 200");
    source.run_words(&[b"SET", b"{a}record", ONCE_RECORD_TAG, b"PXAT", b"100"]);
    target.log(Step::Expect, EXPECTING);
    for part in transfer::capture(&source.keyspace, open(GIVING).slots()) {
        assert_eq!(target.stage(&part.encode()), Ok(()));
    }
    target.log(Step::Take, EXPECTING);
    let policy = EvictionPolicy::VolatileTtl;
    let evicted = [(); 2].map(|()| target.keyspace.evict_one(&mut target.effects, policy, 5));
    assert_eq!(evicted, [Some((SERVED, b"{a}cache"[..].into())), None]);
}

#[test]
fn a_running_snapshot_keeps_the_keys_where_they_were() {
    for (step, text) in [
        (Step::Give, GIVING),
        (Step::Take, EXPECTING),
        (Step::Drop, EXPECTING),
    ] {
        let (source, target) = copied();
        let mut shard = if step == Step::Give { source } else { target };
        let before = digest::of_keys(&shard.keyspace);
        shard.keyspace.begin_capture(usize::MAX);
        shard.log(step, text);
        while shard.keyspace.walk_capture(1) == Walk::Underway {}
        let captured = shard.keyspace.take_captured(CapturedKeys::default());
        let digests = captured.iter().map(|key| key.digest());
        assert_eq!(digests.fold(Digest::default(), Digest::plus), before);
        assert_eq!(shard.keyspace.len(STAGING), 0);
        shard.check_replay();
    }
}

#[test]
fn after_the_freeze_only_expiry_goes_unnoticed() {
    let (mut source, _) = copied();
    source.effects.tap().expect("it runs").skip_expiry();
    source.keyspace.set_now_ms(200);
    assert_eq!(source.keyspace.expire_due(&mut source.effects, 10), 1);
    assert_eq!(source.effects.tap().map(|tap| tap.bytes()), Ok(0));
    source.run("DEL {a}list");
    source.effects.take();
    assert_eq!(source.effects.tap().map(|tap| tap.bytes()), Ok(26));
}

#[test]
fn a_write_that_the_target_cannot_reproduce_ends_the_move() {
    let large = format!("SET {{a}}large {}", "x".repeat(1000));
    for (line, error) in [
        ("FLUSHALL", MoveError::Changed),
        (&*large, MoveError::Backlog),
    ] {
        let (mut source, _) = copied();
        source.run(line);
        assert_eq!(source.changes().err(), Some(error));
    }
    let (mut source, mut target) = copied();
    source.run("RPUSH {a}list y");
    let pieces = source.changes().expect("none is missed");
    assert_eq!(target.stage(&pieces[0]), Ok(()));
    let repeated = target.stage(&pieces[0]);
    assert_matches!(repeated, Err(MoveError::Differs { .. }));
    let outside = Piece {
        body: "*2\r\n$3\r\nDEL\r\n$1\r\nb\r\n".into(),
        check: String::new(),
    };
    assert_eq!(target.stage(&outside), Err(MoveError::Malformed));
}
