//! Every type must arrive unchanged, and a failed upload must change nothing.

use holdfast_formats::rdb::{Compression, KeyAttributes, RdbReader, RdbWriter, Record};

use super::*;
use crate::commands::testing::Harness;
use crate::digest::{Digest, of_value};
use crate::saved::{self, KeyPrefix, StreamState};

const DATABASE: DatabaseIndex = DatabaseIndex(0);
const NAMES: [&str; 5] = ["list", "set", "hash", "zset", "stream"];
const COUNT: usize = 6000;

/// A large key of each type, on the leader only.
fn source() -> Harness {
    let mut harness = target();
    let mut run = |line: String| {
        harness.execute_unreplicated(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        assert_eq!(harness.outcome.error, None, "{line}");
    };
    for number in 1..=COUNT {
        let text = format!("{number:x<200}");
        run(format!("RPUSH list {text} {number}"));
        run(format!("SADD set {text} {number}"));
        run(format!("HSET hash {number} {text}"));
        run(format!("ZADD zset {}.5 {text}", number % 100));
        run(format!("XADD stream 2000000000000-{number} text {text}"));
        run(format!(
            "XIDMPRECORD stream {} {text} 2000000000000-{number}",
            number % 30
        ));
        if number % 7 == 0 {
            run(format!("HEXPIRE hash {number} FIELDS 1 {number}"));
        }
    }
    for line in [
        "XADD stream IDMP producer id * a b",
        "XGROUP CREATE stream idle $",
        "XGROUP CREATE stream busy 0",
        "XGROUP CREATECONSUMER stream busy nobody",
        "XREADGROUP GROUP busy one COUNT 5000 STREAMS stream >",
        "XREADGROUP GROUP busy two STREAMS stream >",
        "XNACK stream busy FAIL IDS 2 2000000000000-5500 2000000000000-3",
        "XDEL stream 2000000000000-9",
    ] {
        run(line.to_owned());
    }
    harness
}

fn target() -> Harness {
    Harness::new()
}

fn value<'h>(harness: &'h Harness, name: &str) -> ValueRef<'h> {
    let key = harness.keyspace.key(name.as_bytes());
    harness.keyspace.stored(DATABASE, key).unwrap().value()
}

fn state(value: ValueRef<'_>) -> (Digest, Option<StreamState>) {
    match value {
        ValueRef::Stream(stream) => (of_value(value), Some(StreamState::of(stream))),
        _ => (of_value(value), None),
    }
}

fn pieces(value: ValueRef<'_>) -> Vec<Vec<u8>> {
    let mut pieces = Vec::new();
    let Ok(()) = SharedValue::of(value).cut(&mut |piece| {
        assert!(piece.len() < PIECE_BYTES_MAX + 8192, "{}", piece.len());
        pieces.push(piece);
        Ok::<(), !>(())
    });
    pieces
}

fn stage(harness: &mut Harness, pieces: &[Vec<u8>]) -> Upload {
    let (upload, mut step) = (Upload::new(DATABASE, b"key", b"1"), Step::Begin);
    for piece in pieces {
        assert_eq!(
            harness.run_words(&upload.command(step.advance(), piece)),
            "+OK"
        );
    }
    upload
}

fn end(harness: &mut Harness, length: u64) -> String {
    harness.run(&format!("RESTORE key 0 {length} PIECES END 1 REPLACE"))
}

#[test]
fn every_type_appears_at_once_also_after_a_snapshot_in_between() {
    let source = source();
    for name in NAMES {
        let (original, mut target) = (value(&source, name), target());
        let pieces = pieces(original);
        assert!(is_large(original) && pieces.len() > 3, "{name}");
        target.run("SET key old");
        let (last, others) = pieces.split_last().unwrap();
        let upload = stage(&mut target, others);

        let mut writer = RdbWriter::new(Vec::new(), Compression::None).unwrap();
        let replica = &mut target.replica;
        std::mem::take(&mut replica.uploads)
            .capture()
            .write(&mut writer, 0)
            .unwrap();
        let file = writer.finish().unwrap();
        let mut reader = RdbReader::new(&file[..], None).unwrap();
        while let Some(record) = reader.next_record().unwrap() {
            if let Record::Aux { value, .. } = record {
                replica
                    .uploads
                    .load_field(&value, &replica.encodings)
                    .unwrap();
            }
        }

        assert_eq!(target.run_words(&upload.command(Step::Add, last)), "+OK");
        target.expect(&[("GET key", "$3|old"), ("DBSIZE", ":1")]);
        assert_eq!(end(&mut target, length(original).unwrap()), "+OK");
        assert_eq!(state(value(&target, "key")), state(original), "{name}");
        assert_eq!(target.replica.uploads.values().count(), 0);
    }
}

#[test]
fn the_fragments_of_a_saved_value_add_up_to_it() {
    let source = source();
    for name in NAMES {
        let original = value(&source, name);
        let mut writer = RdbWriter::new(Vec::new(), Compression::None).unwrap();
        saved::write_key_prefix(original, &mut writer).unwrap();
        saved::write_stock_value(
            original,
            writer.key(b"key", KeyAttributes::default()).unwrap(),
        )
        .unwrap();
        let file = writer.finish().unwrap();

        let (mut reader, mut prefix) = (
            RdbReader::new(&file[..], None).unwrap(),
            KeyPrefix::default(),
        );
        while let Some(Record::Aux { name, value }) = reader.next_record().unwrap() {
            prefix.take(&name, value);
        }
        let (mut checksum, mut all) = (Checksum::default(), Vec::new());
        let mut emit = |fragment: crate::value::Value| {
            assert_ne!(Checksum::of(&SharedValue::of(original)), checksum);
            assert!(length(fragment.as_ref()) < length(original));
            checksum.add(&SharedValue::of(fragment.as_ref()));
            all.extend(pieces(fragment.as_ref()));
            Ok(())
        };
        let mut splitter = Splitter::new(&source.keyspace.encodings, prefix, &mut emit);
        reader.read_value(&mut splitter).unwrap();
        let last = splitter.finish().unwrap();
        emit(last).unwrap();
        assert_eq!(checksum, Checksum::of(&SharedValue::of(original)), "{name}");

        let mut target = target();
        stage(&mut target, &all);
        assert_eq!(end(&mut target, length(original).unwrap()), "+OK");
        assert_eq!(state(value(&target, "key")), state(original), "{name}");
    }
}

#[test]
fn a_repeated_foreign_or_damaged_piece_ends_the_upload() {
    let source = source();
    let list = pieces(value(&source, "list"));
    for name in &NAMES[1..] {
        let own = pieces(value(&source, name));
        for bad in [&own[0], &list[0], &own[1][1..]] {
            let mut target = target();
            let upload = stage(&mut target, &own[..1]);
            assert!(end(&mut target, COUNT as u64).contains("do not add up"));
            assert!(
                target
                    .run_words(&upload.command(Step::Add, bad))
                    .starts_with("-ERR")
            );
            assert!(
                target
                    .run_words(&upload.command(Step::Add, &own[1]))
                    .starts_with("-NOUPLOAD")
            );
            assert!(target.keyspace.uploads.abandoned(|_| true).eq([&upload]));
            target.expect(&[("RESTORE key 0 '' PIECES DROP 1", "+OK"), ("DBSIZE", ":0")]);
            assert_eq!(target.replica.uploads.values().count(), 0);
        }
    }
}

/// A target that has staged a set of one member.
fn with_upload() -> Harness {
    let mut target = target();
    target.run("SADD key old");
    let piece = target.dumped("key");
    stage(&mut target, &[piece]);
    target
}

#[test]
fn neither_another_leader_nor_a_rolled_back_client_continues() {
    let mut target = with_upload();
    std::mem::swap(&mut target.keyspace, &mut target.replica);
    assert!(end(&mut target, 1).starts_with("-NOUPLOAD"));

    let mut target = with_upload();
    target.run("DEL key");
    let mark = target.effects.mark();
    target.keyspace.open_undo_log();
    target.execute_unreplicated(&[b"RESTORE", b"key", b"0", b"1", b"PIECES", b"END", b"1"]);
    drop(target.keyspace.undo());
    target.effects.truncate(mark);
    assert!(end(&mut target, 1).starts_with("-NOUPLOAD"));
    assert_eq!(target.keyspace.uploads.abandoned(|_| true).count(), 1);
}

#[test]
fn the_end_follows_the_rules_of_restore() {
    let mut target = with_upload();
    assert!(
        target
            .run("RESTORE key 0 1 PIECES END 1")
            .starts_with("-BUSYKEY")
    );
    target.expect(&[
        ("RESTORE key 5 1 PIECES END 1 ABSTTL REPLACE", "+OK"),
        ("DBSIZE", ":0"),
    ]);
    assert_eq!(target.replica.uploads.values().count(), 0);
    with_upload().expect(&[
        ("RESTORE key 5000 1 PIECES END 1 REPLACE", "+OK"),
        ("PTTL key", ":5000"),
    ]);
}
