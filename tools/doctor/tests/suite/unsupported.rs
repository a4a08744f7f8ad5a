//! Unsupported data is never reported as damage, and never skipped or dropped silently.

use std::fs;

use crate::inputs::{commands, folder_of, image, run};

const MANIFEST: &[u8] = b"file a.1.base.rdb seq 1 type b\nfile a.1.incr.aof seq 1 type i\n";

fn assert_no_alarm(line: &str, said: &str) {
    for word in ["damage", "repair", "run:"] {
        assert!(!said.contains(word), "{line}: {said}");
    }
}

#[test]
fn a_newer_version_or_type_is_unsupported_for_every_subcommand() {
    let newer = [
        image("REDIS0099", b"\x00\x01a\x01b"),
        image("REDIS0018", b"\x00\x01a\x01b\xf0\x00\x01k\x01v"),
        b"REDIS0018\x00\x01a\x01b\xff\0\0\0\0\0\0\0\0".to_vec(),
        image("VALKEY082", b"\x18\x01a\x01b"),
        image("REDIS0014", b"\x00\x01a\x01b\x1e\x01k\x01v"),
    ];
    for bytes in newer {
        let tail = commands(&["SET c d"]);
        let folder = folder_of(&[
            ("a.1.base.rdb", &bytes),
            ("a.1.incr.aof", &tail),
            ("a.manifest", MANIFEST),
        ]);
        for input in ["a.1.base.rdb", "."] {
            for line in [
                format!("check {input}"),
                format!("inspect {input}"),
                format!("inspect {input} --keys"),
                format!("memory {input}"),
                format!("diff {input} {input}"),
                format!("convert {input} --output out --allow-loss"),
                format!("repair {input} --output out"),
            ] {
                let (status, said) = run(folder.path(), &line);
                assert_eq!(status, 3, "{line}: {said}");
                assert_no_alarm(&line, &said);
                assert!(!folder.path().join("out").exists(), "{line}");
            }
        }
    }
}

#[test]
fn a_known_type_that_a_newer_version_encodes_differently_is_not_repaired() {
    let folder = folder_of(&[("in", &image("REDIS0018", b"\x10\x01a\x0ba new block"))]);
    for line in ["check in", "repair in --output out"] {
        assert_eq!(run(folder.path(), line).0, 3, "{line}");
    }
}

#[test]
fn an_unknown_type_under_a_wrong_checksum_is_damage() {
    let mut bytes = image("REDIS0014", b"\x00\x01a\x01b\x00\x01k\x01v");
    bytes[14] = 0x1e;
    let folder = folder_of(&[("in", &bytes)]);
    assert_eq!(run(folder.path(), "check in").0, 1);
}

#[test]
fn an_unknown_command_or_option_is_named_and_a_reported_loss() {
    for (new, named) in [
        (&["NEWCOMMAND k v"][..], "`NEWCOMMAND`"),
        (&["TADD k 1", "TADD k 2"], "2 `TADD`"),
        (&["SET k w NEWOPTION"], "`SET` commands that fail"),
        (
            &["MULTI", "SET k w NEWOPTION", "EXEC"],
            "`SET` commands that fail",
        ),
    ] {
        let folder = folder_of(&[("in", &commands(&[&["SET k v"], new].concat()))]);
        let (status, said) = run(folder.path(), "check in");
        assert_eq!(status, 1, "{said}");
        assert!(
            said.starts_with("in is unknown: newer or damaged"),
            "{said}"
        );
        assert!(!said.contains("run:"), "{said}");
        for line in [
            "convert in --to json --output -",
            "split in --by-type --output-prefix part",
            "diff in in",
            "memory in",
            "inspect in --keys",
            "inspect in --key k",
        ] {
            let (status, said) = run(folder.path(), line);
            assert_eq!(status, 1, "{line}: {said}");
            assert!(said.contains(named), "{line}: {said}");
        }
    }
}

#[test]
fn a_command_that_fails_on_its_keys_is_a_loss_in_an_intact_file() {
    let folder = folder_of(&[("in", &commands(&["SET k v", "RPUSH k x"]))]);
    let (status, said) = run(folder.path(), "check in");
    assert_eq!(status, 0, "{said}");
    assert!(said.contains("1 `RPUSH` commands that fail"), "{said}");
    assert_eq!(run(folder.path(), "convert in --output out").0, 1);
}

#[test]
fn only_past_damage_drops_an_unknown_command() {
    let whole = commands(&["SET a 1", "NEWCOMMAND k v", "SET b 1"]);
    let folder = folder_of(&[("in", &[&whole, &b"*3\r\n$3\r\nSE"[..]].concat())]);
    let (status, said) = run(folder.path(), "check in");
    assert_eq!(status, 1, "{said}");
    assert!(!said.contains("run:"), "{said}");
    let read = |name: &str| fs::read(folder.path().join(name)).expect("it was written");
    run(folder.path(), "repair in --output kept");
    assert_eq!(read("kept"), whole);
    run(folder.path(), "repair in --output dropped --past-damage");
    assert_eq!(read("dropped"), commands(&["SET a 1", "SET b 1"]));
}

#[test]
fn a_name_with_a_changed_byte_gets_a_repair() {
    let folder = folder_of(&[("in", &commands(&["SET a 1", "SEU b 1"]))]);
    let (status, said) = run(folder.path(), "check in");
    assert_eq!(status, 1, "{said}");
    assert!(said.contains("run: holdfast-doctor repair"), "{said}");
}

#[test]
fn keys_of_types_that_holdfast_lacks_are_counted_and_survive_a_repair() {
    let whole = commands(&[
        "ARSET array 0 x",
        "VADD vectors VALUES 1 1 one",
        "CF.ADD filter x",
        "CF.ADD gone x",
        "DEL gone",
        "RENAME array renamed",
        "DEL vectors",
    ]);
    let torn = [&whole, &b"*3\r\n$3\r\nSE"[..]].concat();
    let folder = folder_of(&[("in", &whole), ("torn", &torn)]);
    let (status, said) = run(folder.path(), "check in");
    assert_eq!(status, 0, "{said}");
    assert!(said.contains("keys: 2 good"), "{said}");
    assert!(
        said.contains("module that owns the command `CF.ADD`"),
        "{said}"
    );
    assert!(said.contains("Holdfast: does not start"), "{said}");
    run(folder.path(), "repair torn --output out --past-damage");
    assert_eq!(
        fs::read(folder.path().join("out")).expect("it was written"),
        whole
    );
    let (status, said) = run(folder.path(), "convert in --output lacking");
    assert_eq!(status, 1, "{said}");
    assert!(said.contains("key renamed of database 0"), "{said}");
}

#[test]
fn skipped_commands_are_reported_when_keys_spill_to_disk() {
    let value = "v".repeat(1 << 20);
    let large: Vec<String> = (0..24)
        .map(|number| format!("SET big{number} {value}"))
        .collect();
    let mut lines = vec!["SET k w NEWOPTION", "ARSET array 0 x"];
    lines.extend(large.iter().map(String::as_str));
    lines.push("SET k w NEWOPTION");
    let folder = folder_of(&[("in", &commands(&lines))]);
    let (status, said) = run(folder.path(), "memory in --memory 16M");
    assert_eq!(status, 1, "{said}");
    assert!(said.contains("2 `SET` commands that fail"), "{said}");
    assert!(said.contains("1 `ARSET`"), "{said}");
}

#[test]
fn pending_entries_without_a_message_survive_a_conversion_to_commands() {
    let mut lines = vec!["XGROUP CREATE s g 0 MKSTREAM"];
    lines.extend([
        "XADD s 1-1 a 1",
        "XADD s 2-1 a 2",
        "XADD s 3-1 a 3",
        "XADD s 4-1 a 4",
        "XADD s 5-1 a 5",
    ]);
    lines.push("XCLAIM s g c 0 1-1 2-1 3-1 5-1 TIME 5 RETRYCOUNT 1 FORCE JUSTID");
    for removal in [
        &["XTRIM s MAXLEN 4", "XDEL s 3-1 5-1"][..],
        &["XTRIM s MAXLEN 0"],
        // A stream from before Redis 7.0 counts its entries anew.
        &[
            "XTRIM s MAXLEN 3",
            "XDEL s 5-1",
            "XSETID s 6-1 ENTRIESADDED 2",
        ],
    ] {
        let folder = folder_of(&[("in", &commands(&[&lines, removal].concat()))]);
        let (status, said) = run(folder.path(), "convert in --to aof --output out");
        assert_eq!(status, 0, "{said}");
        let (status, said) = run(folder.path(), "diff in out");
        assert_eq!(status, 0, "{said}");
    }
}

#[test]
fn a_replayed_claim_keeps_its_delivery_time_and_expires_nothing() {
    let bytes = commands(&[
        "SET overdue 1 PXAT 5",
        "XADD s 1-1 a 1",
        "XGROUP CREATE s g 0",
        "XCLAIM s g c 0 1-1 TIME 1700000000000 RETRYCOUNT 1 FORCE JUSTID",
        "PERSIST overdue",
    ]);
    let folder = folder_of(&[("in", &bytes)]);
    let (status, said) = run(folder.path(), "convert in --to json --output -");
    assert_eq!(status, 0, "{said}");
    assert!(said.contains(r#""delivered_ms":1700000000000"#), "{said}");
    assert!(said.contains(r#""key":"overdue""#), "{said}");
}

#[test]
fn csv_reports_the_field_ttls_that_it_drops() {
    let bytes = commands(&["HSET h f v", "HPEXPIREAT h 9999999999999 FIELDS 1 f"]);
    let folder = folder_of(&[("in", &bytes)]);
    let (status, said) = run(folder.path(), "convert in --to csv --output -");
    assert_eq!(status, 1, "{said}");
    assert!(said.contains("lost: hash field TTLs"), "{said}");
}

/// As Redis 8.8 logs it. The consumer with the empty name is a real one.
const STREAM_LOG: &[&str] = &[
    "XADD s 1-0 f v",
    "XADD s 2-0 f v",
    "xadd s IDMP p i 9999999999999-0 f v",
    "xadd s IDMP p i * f v",
    "XGROUP CREATE s g 0",
    "XCLAIM s g  0 1-0 2-0 9999999999999-0 TIME 0 RETRYCOUNT 1 FORCE JUSTID",
    "xnack s g SILENT IDS 2 9999999999999-0 1-0",
];

#[test]
fn forms_that_hold_released_entries_and_idempotent_ids_keep_all_of_them() {
    let folder = folder_of(&[("in", &commands(STREAM_LOG))]);
    for form in ["rdb14", "aof", "json"] {
        for line in [
            format!("convert in --to {form} --output {form}"),
            format!("diff in {form}"),
            format!("convert {form} --to json --output {form}.json"),
        ] {
            let (status, said) = run(folder.path(), &line);
            assert_eq!(status, 0, "{line}: {said}");
        }
        let path = folder.path().join(format!("{form}.json"));
        let text = fs::read_to_string(path).expect("the output");
        let key: serde_json::Value = serde_json::from_str(&text).expect("one key");
        let released = serde_json::json!(["9999999999999-0", "1-0"]);
        assert_eq!(key["groups"][0]["released"], released, "{form}");
        let producers = serde_json::json!([{"name": "p", "ids": [["i", "9999999999999-0"]]}]);
        assert_eq!(key["idmp"]["producers"], producers, "{form}");
        assert_eq!(key["idmp"]["duplicates"], 1, "{form}");
    }
}

#[test]
fn an_older_form_reports_the_stream_state_that_it_drops_and_keeps_the_entries_pending() {
    let folder = folder_of(&[("in", &commands(STREAM_LOG))]);
    let (status, said) = run(folder.path(), "convert in --to rdb10 --output out");
    assert_eq!(status, 1, "{said}");
    assert!(said.contains("(IDMP)") && said.contains("XNACK"), "{said}");
    let (status, said) = run(folder.path(), "convert out --to json --output json");
    assert_eq!(status, 0, "{said}");
    let text = fs::read_to_string(folder.path().join("json")).expect("the output");
    assert_eq!(text.matches("\"delivered_ms\":0").count(), 3, "{text}");
}
