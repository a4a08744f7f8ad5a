//! The copy has the keys as they were at its start, whatever is written between its portions.

use super::*;
use crate::commands::testing::Harness;

fn run(harness: &mut Harness, lines: &[&str], number: usize) {
    for line in lines {
        let line = line.replace('#', &number.to_string());
        harness.execute_unreplicated(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        assert_eq!(harness.outcome.error, None, "{line}");
    }
}

#[test]
fn strings_arrive_with_their_ttls_even_if_overdue() {
    let (slot, table) = (hash_slot(b"c"), CommandTable::default());
    let (mut source, mut target) = (Harness::new(), Harness::new());
    let writes = [
        "SET {c}a 007",
        "SET {c}b 7 PX 5",
        "SET {c}c v EX 99",
        "SETRANGE {c}d 9999 x",
    ];
    run(&mut source, &writes, 0);
    target.keyspace.set_now_ms(source.keyspace.now_ms() + 10);
    for piece in capture(&source.keyspace, slot..=slot)
        .into_iter()
        .map(CopyPart::encode)
    {
        stage(
            &mut target.engine(),
            &table,
            slot..=slot,
            (&piece.body, piece.check.as_bytes()),
        )
        .unwrap();
    }
    target.keyspace.adopt_staged(slot..=slot);
    assert_eq!(
        digest::of_keys(&target.keyspace),
        digest::of_keys(&source.keyspace)
    );
}

#[test]
fn writes_between_portions_do_not_reach_the_copy() {
    let (slot, table) = (hash_slot(b"c"), CommandTable::default());
    let (mut source, mut target) = (Harness::new(), Harness::new());
    // The tags `b` and `a` have a lower and a higher slot.
    let others = ["INCR {b}#", "INCR {a}#"];
    let writes = [
        "INCR {c}#",
        "HINCRBY {c}h # 1",
        "HSETEX {c}e EX 9# FIELDS 1 # v",
        "ZINCRBY {c}z 1 #",
        "SADD {c}s m#",
        "RPUSH {c}l #",
    ];
    (0..12_000).for_each(|number| run(&mut source, &writes, number));
    run(&mut source, &others, 0);
    let before = digest::of_slot(&source.keyspace, DatabaseIndex(0), slot);

    assert_eq!(source.keyspace.begin_slot_copy(slot..=slot), 12_005);
    let (mut copier, mut round, mut compared) = (Copier::default(), 0, 0);
    while copier.fill(&mut source.keyspace).unwrap() {
        let completed = copier.encode(|piece| {
            assert!(piece.body.len() < 2 * PIECE_BYTES_TARGET);
            stage(
                &mut target.engine(),
                &table,
                slot..=slot,
                (&piece.body, piece.check.as_bytes()),
            )
        });
        if let Some(key) = completed.unwrap() {
            assert_eq!(
                KeyToCompare::staged(&target.keyspace, key.name())
                    .unwrap()
                    .digest(),
                key.digest()
            );
            compared += 1;
        }
        round += 1;
        for number in (round..13_000).step_by(100) {
            run(
                &mut source,
                &[&writes[..], &others, &["DEL {c}1# {c}s", "HDEL {c}e 2#"]].concat(),
                number,
            );
        }
    }
    assert_eq!((compared, copier.keys_count()), (5, 12_005));
    target.keyspace.adopt_staged(slot..=slot);
    assert_eq!(digest::of_keys(&target.keyspace), before);

    source.keyspace.begin_slot_copy(slot..=slot);
    run(&mut source, &["FLUSHALL"], 0);
    assert_eq!(copier.fill(&mut source.keyspace), Err(MoveError::Changed));
}
