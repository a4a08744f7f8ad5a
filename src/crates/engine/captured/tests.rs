//! Large collections are captured as they were at the start, and verified from their parts.

use holdfast_formats::rdb::{KeyAttributes, RdbReader, Record};

use super::*;
use crate::commands::testing::Harness;
use crate::digest::streamed::StreamedDigest;
use crate::keyspace::Walk;
use crate::values::encodings::Encodings;

const LEN: usize = 1500;

/// Completes the running capture, and runs `between` before each piece. Checks the streamed digest
/// of the resulting file, and returns the logical one.
pub(crate) fn finish_capture(
    harness: &mut Harness,
    mut between: impl FnMut(&mut Harness),
) -> Digest {
    let mut writer = RdbWriter::new(Vec::new(), Compression::None).unwrap();
    let mut sum = Digests::default();
    while harness.keyspace.walk_capture(usize::MAX) == Walk::Underway {}
    for key in harness
        .keyspace
        .take_captured(CapturedKeys::default())
        .iter()
    {
        let attributes = KeyAttributes {
            expires_at_ms: key.expires_at_ms(),
            ..KeyAttributes::default()
        };
        writer.select_db(key.database().0.into()).unwrap();
        key.write_before(&mut writer).unwrap();
        key.write(writer.key(key.key(), attributes).unwrap())
            .unwrap();
        sum = sum.plus(key.digests());
    }
    let mut next = || {
        between(harness);
        harness.keyspace.capture_piece()
    };
    while let Some(first) = next() {
        writer.select_db(first.database().0.into()).unwrap();
        sum = sum.plus(
            first
                .write_key(&mut writer, &mut || Ok(next().unwrap()))
                .unwrap(),
        );
    }
    assert_eq!(harness.keyspace.uncaptured_pieces_bytes(), 0);
    assert_eq!(harness.keyspace.end_capture().unwrap().missed_count, 0);
    assert_eq!(digest_of_file(&writer.finish().unwrap()), sum.streamed);
    sum.logical
}

fn digest_of_file(file: &[u8]) -> Digest {
    let encodings = Encodings::default();
    let mut reader = RdbReader::new(file, None).unwrap();
    let (mut sum, mut database) = (Digest::default(), DatabaseIndex(0));
    let mut value = StreamedDigest::new(&encodings);
    while let Some(record) = reader.next_record().unwrap() {
        match record {
            Record::SelectDb(number) => database.0 = number.try_into().unwrap(),
            Record::Aux { name, value: field } => value.prefix(&name, field).unwrap(),
            Record::Key(key) => {
                reader.read_value(&mut value).unwrap();
                let found = value.finish().unwrap();
                sum = sum.plus(digest::of_key(database, &key.key, key.expires_at_ms, found));
                value = StreamedDigest::new(&encodings);
            }
            other => panic!("{other:?}"),
        }
    }
    sum
}

/// Runs the lines with `number` in place of `#`.
fn run(harness: &mut Harness, lines: &[&str], number: usize) {
    for line in lines {
        let line = line.replace('#', &number.to_string());
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        harness.execute_unreplicated(&words);
        assert!(harness.outcome.error.is_none(), "{line}");
    }
}

/// Starts to capture a collection of each kind. Returns their digest too.
fn capturing() -> (Harness, Digest) {
    let mut harness = Harness::new();
    let lines = [
        "HSET h # #",
        "HSETEX e PX 1# FIELDS 1 # #",
        "SADD s m#",
        "ZADD z # m#",
    ];
    (0..LEN).for_each(|number| run(&mut harness, &lines, number));
    harness.keyspace.begin_capture(100);
    let digest = digest::of_keys(&harness.keyspace);
    (harness, digest)
}

#[test]
fn packed_values_verify_and_each_has_a_digest_of_its_own() {
    let disputed = "x".repeat(16_378);
    let lines = [
        "HSET k a 1",
        "HSET k a 2",
        "HSET k a 1 b 2",
        "HSET k a 1;HPEXPIRE k 50 FIELDS 1 a",
        "HSET k a 1;HPEXPIRE k 60 FIELDS 1 a",
        "HSET k a 3;HPEXPIRE k 60 FIELDS 1 a;HPERSIST k FIELDS 1 a",
        &format!("HSET k a {disputed}"),
        "ZADD k 1 a",
        "ZADD k 0 a -0 b inf c 1e18 d 0.1 7",
        &format!("ZADD k 1 {disputed}"),
        "SADD k 1",
        "SADD k 1 70000;SREM k 1",
        "SADD k a 1",
    ];
    let mut seen = Vec::new();
    for line in lines {
        let mut harness = Harness::new();
        harness.keyspace.encodings.hash_max_listpack_value = 20_000;
        harness.keyspace.encodings.zset_max_listpack_value = 20_000;
        run(&mut harness, &Vec::from_iter(line.split(';')), 0);
        let captured = CapturedKeys::of(&harness.keyspace, DatabaseIndex(0), &[b"k"]);
        let digests = captured.iter().next().unwrap().digests();
        assert!(!seen.contains(&digests.streamed), "{line:.40}");
        seen.push(digests.streamed);
        harness.keyspace.begin_capture(100);
        let logical = finish_capture(&mut harness, |_| ());
        assert_eq!(logical, digest::of_keys(&harness.keyspace), "{line:.40}");
    }
}

fn change_items(harness: &mut Harness, round: usize) {
    let lines = [
        "HINCRBY h # 1",
        "HDEL h 1#",
        "HSET h new# 1",
        "HPEXPIRE h 5 FIELDS 1 #1",
        "HPERSIST e FIELDS 1 #",
        "HGETDEL e FIELDS 1 #2",
        "HSETEX e PX 9 FIELDS 1 #3 x",
        "SPOP s",
        "SADD s new#",
        "ZINCRBY z 7 m#",
        "ZPOPMAX z 2",
        "ZREMRANGEBYRANK z # #",
        "EXPIRE z 100",
    ];
    run(harness, &lines, round);
    harness.keyspace.open_undo_log();
    run(harness, &["HDEL h #4", "ZREM z m#4"], round);
    drop(harness.keyspace.undo());
    harness.keyspace.set_now_ms(harness.keyspace.now_ms() + 2);
    harness.keyspace.expire_due(&mut harness.effects, 1);
}

#[test]
fn changed_items_cost_only_their_before_images() {
    let (mut harness, before) = capturing();
    let mut round = 0;
    let found = finish_capture(&mut harness, |harness| {
        let held = harness.keyspace.uncaptured_pieces_bytes();
        change_items(harness, round);
        let grown = harness.keyspace.uncaptured_pieces_bytes() - held;
        assert!(grown < 4_000, "{grown} bytes in round {round}");
        round += 1;
    });
    assert_eq!(found, before);
    assert!(round >= 5 * LEN / 110, "{round} pieces");
}

#[test]
fn a_key_may_go_between_any_two_pieces() {
    for lines in [
        &["DEL e h s z"][..],
        &["FLUSHALL"],
        &["SWAPDB 0 1"],
        &["RENAME e h", "MOVE z 1"],
    ] {
        for at in (0..75).step_by(11) {
            let (mut harness, before) = capturing();
            let mut round = 0;
            let found = finish_capture(&mut harness, |harness| {
                if round <= at {
                    change_items(harness, round);
                }
                if round == at {
                    run(harness, lines, 0);
                    run(harness, &["HSET e 1 other", "SET z other"], 0);
                }
                round += 1;
            });
            assert_eq!(found, before, "{lines:?} before piece {at}");
        }
    }
}

#[test]
fn pieces_stay_small_when_most_items_were_removed() {
    let (mut harness, before) = capturing();
    let lines = ["HDEL h #", "HDEL e #", "SREM s m#", "ZREM z m#"];
    (10..LEN).for_each(|number| run(&mut harness, &lines, number));
    let mut pieces_count = 0;
    assert_eq!(finish_capture(&mut harness, |_| pieces_count += 1), before);
    assert!(pieces_count >= 5 * LEN / 110, "{pieces_count}");
}

#[test]
fn before_images_do_not_grow_without_bound() {
    let (mut harness, before) = capturing();
    let held = [0..4000, 4000..5000].map(|numbers| {
        numbers.for_each(|number| run(&mut harness, &["HSET h # new"], number));
        harness.keyspace.uncaptured_pieces_bytes()
    });
    assert_eq!(held[0], held[1]);
    assert_eq!(finish_capture(&mut harness, |_| ()), before);
}
