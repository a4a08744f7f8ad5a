//! The notification classes of Redis 8. The expected messages are those of Redis 8.8.

use super::publish;
use crate::commands::testing::Harness;
use crate::notify::NotifyClasses;

fn listening(letters: &str) -> Harness {
    let mut harness = Harness::new();
    harness.keyspace.notify = NotifyClasses::parse(letters).expect("the letters are valid");
    harness
}

/// Runs a line, and returns each message as its channel and payload.
fn published(harness: &mut Harness, line: &str) -> Vec<String> {
    harness.run(line);
    let (notices, mut found) = (std::mem::take(&mut harness.keyspace.notices), Vec::new());
    publish(&notices, harness.keyspace.notify, |channel, payload| {
        found.push(String::from_utf8_lossy(&[channel, payload].join(&b' ')).into_owned());
    });
    found
}

#[test]
fn letters_are_printed_in_the_order_of_redis() {
    for (given, shown) in [("aKmn$dtoc", "$tdanocKm"), ("VITSEKaAc", "AcKESTIV")] {
        let letters = NotifyClasses::parse(given).map(NotifyClasses::letters);
        assert_eq!(letters.as_deref(), Some(shown));
    }
}

#[test]
fn replacing_a_whole_value_is_an_overwrite() {
    let mut harness = listening("Eocg");
    for (line, heard) in [
        ("SET k 1", ""),
        ("SADD s a", ""),
        ("MSET k 2", "overwritten k"),
        ("INCRBYFLOAT k 1", ""),
        ("BITOP NOT k k", "overwritten k"),
        ("SUNIONSTORE k s", "overwritten k, type_changed k"),
        ("ZUNIONSTORE k 1 s", "overwritten k, type_changed k"),
        ("SORT s ALPHA STORE k", "overwritten k, type_changed k"),
        (
            "COPY s k REPLACE",
            "copy_to k, overwritten k, type_changed k",
        ),
        ("RENAME s k", "rename_from s, rename_to k, overwritten k"),
        ("SUNIONSTORE k none", "del k"),
    ] {
        harness.run(line);
        assert_eq!(harness.heard(), heard, "{line}");
    }
}

#[test]
fn each_subkey_class_has_its_channel() {
    let mut harness = listening("KESTIVh");
    assert_eq!(
        published(&mut harness, "HSET h a 1 \"\" 2"),
        [
            "__keyspace@0__:h hset",
            "__keyevent@0__:hset h",
            "__subkeyspace@0__:h hset|1:a,0:",
            "__subkeyevent@0__:hset 1:h|1:a,0:",
            "__subkeyspaceitem@0__:h\na hset",
            "__subkeyspaceitem@0__:h\n hset",
            "__subkeyspaceevent@0__:hset|h 1:a,0:",
        ]
    );
    assert_eq!(
        published(&mut listening("Ih"), "HSET \"a\\nb\" f 1"),
        [""; 0]
    );
    assert_eq!(published(&mut listening("STIV"), "HSET h f 1"), [""; 0]);
}

#[test]
fn hash_events_name_the_fields_that_they_concern() {
    let mut harness = listening("Sh");
    for (line, payloads) in [
        ("HSET h a 1 b 2 a 3", "hset|1:a,1:b,1:a"),
        ("HDEL h a x a", "hdel|1:a"),
        ("HINCRBY h n 1", "hincrby|1:n"),
        ("HSETEX h EX 9 FIELDS 1 a 1", "hset|1:a hexpire|1:a"),
        ("HPERSIST h FIELDS 2 a b", "hpersist|1:a"),
        (
            "HSETEX h EXAT 1 FIELDS 2 a 1 z 2",
            "hset|1:a,1:z hdel|1:a,1:z",
        ),
        ("HPEXPIRE h 1 FIELDS 2 b x", "hexpire|1:b"),
        ("HGETDEL h FIELDS 2 n n", "hexpired|1:b hdel|1:n"),
    ] {
        let found = published(&mut harness, line).join(" ");
        assert_eq!(
            found.replace("__subkeyspace@0__:h ", ""),
            payloads,
            "{line}"
        );
        harness.wait_ms(2);
    }
}
