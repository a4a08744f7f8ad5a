//! The TTLs of set members: replies, effects, events and payloads. Replies were compared with Redis 8.12.

use crate::commands::testing::Harness;
use crate::keyspace::DatabaseIndex;
use crate::pieces::{SharedValue, Upload};

/// Integers, a block, and a table.
const SIZES: [usize; 3] = [3, 20, 700];

/// A set `s` of the numbers below `len`. The even ones expire in a second.
fn half_expiring(len: usize) -> Harness {
    let mut harness = Harness::new();
    let numbers = |step| Vec::from_iter((0..len).step_by(step).map(|it| it.to_string())).join(" ");
    harness.run(&format!("SADD s {}", numbers(1)));
    harness.run(&format!(
        "SEXPIRE s 1 MEMBERS {} {}",
        len.div_ceil(2),
        numbers(2)
    ));
    harness
}

#[test]
fn effects_have_absolute_times_and_only_the_changed_members() {
    Harness::new().expect_logged(&[
        (
            "SADDEX s PX 500 MEMBERS 2 a b",
            ":1",
            "SADDEX s PXAT 1700000000500 MEMBERS 2 a b",
        ),
        ("SADDEX s PX 500 MEMBERS 1 a", ":0", ""),
        ("SADDEX s MNX EX 9 MEMBERS 2 a c", ":0", ""),
        (
            "SADDEX s KEEPTTL MEMBERS 2 a c",
            ":1",
            "SADDEX s MEMBERS 1 c",
        ),
        ("SADD s a", ":0", ""),
        ("SPTTL s MEMBERS 3 a c none", "*3|:500|:-1|:-2", ""),
        (
            "SEXPIRE s 2 GT MEMBERS 3 a c none",
            "*3|:1|:0|:-2",
            "SPEXPIREAT s 1700000002000 MEMBERS 1 a",
        ),
        ("SEXPIRETIME s MEMBERS 1 a", "*1|:1700000002", ""),
        (
            "SPERSIST s MEMBERS 2 b c",
            "*2|:1|:-1",
            "SPERSIST s MEMBERS 1 b",
        ),
        ("SPEXPIREAT s 1 MEMBERS 1 b", "*1|:2", "SREM s b"),
        ("SMOVE s t a", ":1", "SMOVE s t a"),
        ("SPTTL t MEMBERS 1 a", "*1|:2000", ""),
    ]);
}

#[test]
fn expired_members_are_hidden_until_their_removal_is_logged() {
    for len in SIZES {
        let mut harness = half_expiring(len);
        harness.wait_ms(1000);
        harness.keyspace.hides_only = true;
        let left = format!(":{}", len / 2);
        harness.expect_logged(&[
            ("SCARD s", &left, ""),
            ("SUNIONCARD 2 s s", &left, ""),
            ("SDIFFCARD 2 s none", &left, ""),
            ("SMISMEMBER s 0 1", "*2|:0|:1", ""),
            ("STTL s MEMBERS 2 0 1", "*2|:-2|:-1", ""),
        ]);
        harness.keyspace.hides_only = false;
        while harness.expire_due(100) > 0 {
            assert!(harness.logged.starts_with("SREM s "), "{}", harness.logged);
        }
        harness.wait_ms(-1000);
        assert_eq!(harness.run("SCARD s"), left);
    }
}

#[test]
fn a_stored_result_keeps_the_ttls() {
    let mut harness = Harness::new();
    for line in [
        "SADDEX a PX 5 MEMBERS 3 x y z",
        "SADDEX b PX 9 MEMBERS 1 x",
        "SADD b y w",
    ] {
        harness.run(line);
    }
    for (line, ttls) in [
        ("SUNIONSTORE d a b", "*4|:9|:5|:5|:-1"),
        ("SINTERSTORE d b a", "*4|:5|:5|:-2|:-2"),
        ("SDIFFSTORE d a b", "*4|:-2|:-2|:5|:-2"),
    ] {
        harness.run(line);
        assert_eq!(harness.run("SPTTL d MEMBERS 4 x y z w"), ttls, "{line}");
        harness.keyspace.check_indexes(line);
    }
}

#[test]
fn the_key_goes_with_its_last_member() {
    let mut harness = Harness::new();
    harness.listen();
    harness.run("SADDEX s PX 5 MEMBERS 1 a");
    assert_eq!(harness.heard(), "sadd s, sexpire s");
    harness.wait_ms(5);
    harness.expire_due(10);
    assert_eq!(harness.heard(), "sexpired s, del s");
    harness.expect(&[("DBSIZE", ":0")]);
}

#[test]
fn payloads_and_pieces_keep_the_ttls_from_level_ten_on() {
    for len in SIZES {
        let mut source = half_expiring(len);
        let payload = source.dumped("s");
        let entry = source.keyspace.iter(DatabaseIndex(0)).next().unwrap();
        let value = SharedValue::of(entry.value());
        for (mut target, is_new) in [(Harness::new(), true), (Harness::at_level_nine(), false)] {
            let upload = Upload::new(DatabaseIndex(0), b"pieces", b"1");
            let mut run = |words: &[&[u8]]| match target.run_words(words) {
                reply if reply == "+OK" => Ok(()),
                error => Err(error),
            };
            let whole = run(&[b"RESTORE", b"whole", b"0", &payload]);
            let staged = upload.stage(&value, &mut run);
            let in_pieces = staged.and_then(|()| upload.end(value.length(), None, &[], run));
            for (key, result) in [("whole", whole), ("pieces", in_pieces)] {
                match is_new {
                    true => assert_eq!(target.dumped(key), payload),
                    false => assert!(result.unwrap_err().contains("format level 10")),
                }
            }
        }
    }
}

#[test]
fn level_nine_gets_no_member_ttls() {
    let refusal =
        "-ERR TTLs of set members need format level 10; upgrade all nodes, then run RAFT UPGRADE";
    Harness::at_level_nine().expect_logged(&[
        ("SADD s a", ":1", "SADD s a"),
        ("SADDEX s MEMBERS 1 b", refusal, ""),
        ("SEXPIRE s 9 MEMBERS 1 a", refusal, ""),
        ("SPERSIST s MEMBERS 1 a", "*1|:-1", ""),
    ]);
}
