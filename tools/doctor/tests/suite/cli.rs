//! The program as a user calls it: its output and its exit status.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_formats::rdb::{Compression, DumpWriter, KeyAttributes, RdbWriter};
use holdfast_formats::{Listpack, crc64};

use crate::program::doctor;

/// A file of `keys` strings.
fn write_file(folder: &Path, keys: u32) -> PathBuf {
    let mut writer = RdbWriter::new(Vec::new(), Compression::Lzf).expect("memory");
    writer.select_db(0).expect("memory");
    for number in 0..keys {
        let key = format!("key:{number}");
        let mut value = writer
            .key(key.as_bytes(), KeyAttributes::default())
            .expect("memory");
        value
            .string(format!("value of {number}").as_bytes())
            .expect("memory");
        value.finish();
    }
    let path = folder.join("dump.rdb");
    fs::write(&path, writer.finish().expect("memory")).expect("a file");
    path
}

#[test]
fn check_tells_good_from_damaged_by_its_status() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = write_file(folder.path(), 10);
    let good = doctor(&["check", "--json", "dump.rdb"], folder.path());
    assert_eq!(good.status.code(), Some(0), "{good:?}");
    let report: serde_json::Value = serde_json::from_slice(&good.stdout).expect("JSON");
    assert_eq!(report["keys"]["good"], 10);

    let mut bytes = fs::read(&path).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x10;
    fs::write(&path, bytes).expect("a file");
    let damaged = doctor(&["check", "dump.rdb"], folder.path());
    assert_eq!(damaged.status.code(), Some(1), "{damaged:?}");
}

#[test]
fn wrong_usage_unknown_files_and_missing_files_have_their_own_status() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("picture"), b"<svg></svg>").expect("a file");
    for (arguments, want) in [
        (&["check"][..], 2),
        (&["heal", "picture"], 2),
        (&["check", "picture"], 3),
        (&["check", "absent"], 4),
    ] {
        let output = doctor(arguments, folder.path());
        assert_eq!(output.status.code(), Some(want), "{arguments:?} {output:?}");
    }
}

/// Runs `repair` on `dump.rdb` with all its outputs.
fn repair(folder: &Path) -> (Option<i32>, serde_json::Value) {
    let arguments = [
        "repair",
        "dump.rdb",
        "--output",
        "good.rdb",
        "--suspects",
        "suspects.rdb",
        "--report",
        "loss.json",
    ];
    let output = doctor(&arguments, folder);
    let report = fs::read(folder.join("loss.json")).unwrap_or_else(|_| panic!("{output:?}"));
    let report = serde_json::from_slice(&report).expect("JSON");
    (output.status.code(), report)
}

#[test]
fn repair_corrects_small_damage_exactly_from_the_checksum() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = write_file(folder.path(), 50);
    let whole = fs::read(&path).expect("a file");
    for at in [3, 40, whole.len() / 2, whole.len() - 9, whole.len() - 4] {
        let mut bad = whole.clone();
        bad[at] ^= 0x5a;
        bad[at - 1] ^= 0xff;
        fs::write(&path, &bad).expect("a file");
        let (status, report) = repair(folder.path());
        assert_eq!(status, Some(0), "{at}");
        assert_eq!(report["method"], "undone", "{at}");
        assert_eq!(
            fs::read(&path).expect("a file"),
            bad,
            "the input is not touched"
        );
        let output = folder.path().join("good.rdb");
        assert!(fs::read(&output).expect("a file") == whole, "{at}");
        fs::remove_file(output).expect("was there");
        fs::remove_file(folder.path().join("loss.json")).expect("was there");
    }
}

#[test]
fn repair_of_a_cut_file_keeps_every_whole_record_and_says_what_is_lost() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = write_file(folder.path(), 50);
    let whole = fs::read(&path).expect("a file");
    fs::write(&path, &whole[..whole.len() - 40]).expect("a file");
    let (status, report) = repair(folder.path());
    assert_eq!(status, Some(1));
    assert_eq!(report["method"], "collected");
    let good = report["keys"]["good"].as_u64().expect("a count");
    let suspect = report["keys"]["suspect"].as_u64().expect("a count");
    assert_eq!(good + suspect, 48, "{report}");
    let named = report["suspects"].as_array().expect("a list");
    assert_eq!(named.len() as u64, suspect, "{report}");
    let check = doctor(&["check", "good.rdb"], folder.path());
    assert_eq!(check.status.code(), Some(0), "{check:?}");
}

#[test]
fn repair_without_an_output_writes_nothing_and_with_an_existing_one_refuses() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = write_file(folder.path(), 5);
    let dry = doctor(&["repair", "dump.rdb"], folder.path());
    assert_eq!(dry.status.code(), Some(0), "{dry:?}");
    assert_eq!(fs::read_dir(folder.path()).expect("a folder").count(), 1);
    let before = fs::read(&path).expect("a file");
    let refused = doctor(
        &["repair", "dump.rdb", "--output", "dump.rdb"],
        folder.path(),
    );
    assert_eq!(refused.status.code(), Some(4), "{refused:?}");
    assert_eq!(fs::read(&path).expect("a file"), before);
}

#[test]
fn check_says_what_each_server_would_do() {
    let folder = tempfile::tempdir().expect("a folder");
    write_file(folder.path(), 10);
    let output = doctor(&["check", "--json", "dump.rdb"], folder.path());
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let verdicts: Vec<_> = report["verdicts"]
        .as_array()
        .expect("verdicts")
        .iter()
        .map(|one| {
            (
                one["target"].as_str(),
                one["action"].as_str(),
                one["keys"].as_u64(),
            )
        })
        .collect();
    let loads = |target| (Some(target), Some("loads"), Some(10));
    assert_eq!(
        verdicts,
        [
            (Some("redis-6.2"), Some("refuses"), None),
            loads("redis-7.0"),
            loads("redis-7.2"),
            loads("redis-8"),
            loads("valkey-8"),
            loads("valkey-9"),
            loads("holdfast"),
        ]
    );
}

#[test]
fn inspect_shows_a_summary_a_listing_a_key_and_an_offset() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = write_file(folder.path(), 10);
    let run = |arguments: &[&str]| {
        let arguments = [&["inspect", "dump.rdb"], arguments].concat();
        let output = doctor(&arguments, folder.path());
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let summary: serde_json::Value = serde_json::from_str(&run(&["--json"])).expect("JSON");
    assert_eq!(summary["keys"], 10);
    assert_eq!(summary["by_database"]["0"], 10);
    let listed = run(&["--keys", "--pattern", "key:[78]", "--json"]);
    let listed: Vec<serde_json::Value> = listed
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    let names: Vec<_> = listed.iter().map(|key| key["key"].as_str()).collect();
    assert_eq!(names, [Some("key:7"), Some("key:8")]);
    assert_eq!(run(&["--keys", "--type", "hash"]), "");
    assert_eq!(run(&["--keys", "--persistent"]).lines().count(), 10);
    assert!(run(&["--key", "key:3"]).contains("\n  value of 3\n"));
    let offset = listed[0]["offset"].as_u64().expect("a number");
    let explained = run(&["--offset", &offset.to_string()]);
    let marked: Vec<_> = explained
        .lines()
        .filter(|line| line.starts_with('>'))
        .collect();
    assert!(marked[0].contains("key key:7, string"), "{explained}");
    assert_eq!(marked.len(), 2, "{explained}");
    let bytes = fs::read(&path).expect("a file");
    fs::write(&path, &bytes[..bytes.len() / 2]).expect("a file");
    let cut = doctor(&["inspect", "dump.rdb"], folder.path());
    assert_eq!(cut.status.code(), Some(1), "{cut:?}");
}

#[test]
fn a_dump_payload_is_checked_and_inspected_as_its_value() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut writer = DumpWriter::new(Compression::None);
    writer.value().string(b"a value").expect("memory");
    let payload = writer.finish();
    fs::write(folder.path().join("my-key"), &payload).expect("a file");
    let check = doctor(&["check", "--json", "my-key"], folder.path());
    assert_eq!(check.status.code(), Some(0), "{check:?}");
    let report: serde_json::Value = serde_json::from_slice(&check.stdout).expect("JSON");
    assert_eq!(report["keys"]["good"], 1);
    assert_eq!(report["verdicts"][1]["action"], "loads");
    let inspect = doctor(&["inspect", "--key", "my-key", "my-key"], folder.path());
    let text = String::from_utf8_lossy(&inspect.stdout);
    assert!(text.contains("a value"), "{text}");
    // The summary shows the payload's own version and encoding, not those of a converted copy.
    let mut writer = DumpWriter::new(Compression::None);
    let mut fields = Listpack::new();
    fields.push_back(b"field");
    fields.push_back(b"value");
    writer.value().hash_packed(fields.view()).expect("memory");
    let mut hash = writer.finish();
    fs::write(folder.path().join("hash"), &hash).expect("a file");
    let inspect = doctor(&["inspect", "hash"], folder.path());
    let whole = String::from_utf8(inspect.stdout).expect("text");
    assert!(whole.contains("header: REDIS0010\n"), "{whole}");
    assert!(whole.contains("  hash, listpack: 1 keys"), "{whole}");
    assert!(!whole.contains("created-by"), "{whole}");
    hash[10] ^= 0x11;
    fs::write(folder.path().join("hash"), &hash).expect("a file");
    let inspect = doctor(&["inspect", "hash"], folder.path());
    assert_eq!(inspect.status.code(), Some(1), "{inspect:?}");
    assert_eq!(String::from_utf8(inspect.stdout).expect("text"), whole);
    let said = String::from_utf8_lossy(&inspect.stderr).into_owned();
    assert!(said.contains("damaged at byte 10"), "{said}");
    // A version that no server has.
    let mut newer = payload[..payload.len() - 10].to_vec();
    newer.extend_from_slice(&60u16.to_le_bytes());
    let sum = crc64(0, &newer).to_le_bytes();
    newer.extend_from_slice(&sum);
    fs::write(folder.path().join("newer"), newer).expect("a file");
    let check = doctor(&["check", "newer"], folder.path());
    let text = String::from_utf8_lossy(&check.stdout);
    assert!(!text.contains("loads 1 keys"), "{check:?}");
}

#[test]
fn a_zeroed_range_loses_few_keys_without_resizedb_records() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = write_file(folder.path(), 500);
    let mut bytes = fs::read(&path).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle..middle + 100].fill(0);
    fs::write(&path, bytes).expect("a file");
    let (status, report) = repair(folder.path());
    assert_eq!(status, Some(1));
    let good = report["keys"]["good"].as_u64().expect("a count");
    assert!((490..500).contains(&good), "{report}");
}

#[test]
fn an_unlocated_checksum_mismatch_makes_every_key_suspect() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = write_file(folder.path(), 500);
    let mut bytes = fs::read(&path).expect("a file");
    let at = bytes
        .windows(8)
        .position(|text| text == b"value of")
        .expect("a value");
    bytes[at..at + 5].copy_from_slice(b"VALUE");
    fs::write(&path, bytes).expect("a file");
    let (status, report) = repair(folder.path());
    assert_eq!(status, Some(1));
    assert_eq!(
        report["keys"],
        serde_json::json!({"good": 0, "suspect": 500, "lost": 0})
    );
    assert!(
        !folder.path().join("good.rdb").exists(),
        "a file without keys"
    );
    let suspects = doctor(&["check", "suspects.rdb"], folder.path());
    assert_eq!(suspects.status.code(), Some(0), "{suspects:?}");
}

#[test]
fn repair_suggests_no_replacement_for_unrecoverable_or_intact_files() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("dump.rdb"), [7; 4000]).expect("a file");
    let output = doctor(
        &["repair", "dump.rdb", "--output", "good.rdb"],
        folder.path(),
    );
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    assert!(
        !String::from_utf8_lossy(&output.stdout).contains("run:"),
        "{output:?}"
    );
    write_file(folder.path(), 3);
    let whole = doctor(
        &["repair", "dump.rdb", "--output", "good.rdb"],
        folder.path(),
    );
    assert_eq!(whole.status.code(), Some(0), "{whole:?}");
    assert!(
        !String::from_utf8_lossy(&whole.stdout).contains("run:"),
        "{whole:?}"
    );
}

#[test]
fn repair_writes_the_requested_format() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = write_file(folder.path(), 500);
    let mut bytes = fs::read(&path).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle..middle + 100].fill(0);
    fs::write(&path, bytes).expect("a file");
    let repair = |to: &str| {
        let arguments = ["repair", "dump.rdb", "--output", to, "--to", to];
        let output = doctor(&arguments, folder.path());
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        fs::read(folder.path().join(to)).expect("a file")
    };
    assert!(repair("rdb9").starts_with(b"REDIS0009"));
    assert!(repair("rdb12").starts_with(b"REDIS0012"));
    let equal = doctor(&["diff", "rdb9", "rdb12"], folder.path());
    assert_eq!(equal.status.code(), Some(0), "{equal:?}");
    let lines = repair("json").split(|byte| *byte == b'\n').count();
    assert!(lines > 490, "{lines}");
    let left = fs::read_dir(folder.path()).expect("a folder").count();
    assert_eq!(left, 4, "the input and what was asked for");
}

#[test]
fn output_that_cannot_be_written_is_an_error_and_no_panic() {
    let folder = tempfile::tempdir().expect("a folder");
    write_file(folder.path(), 3);
    for arguments in [
        &["check", "dump.rdb"][..],
        &["inspect", "dump.rdb", "--keys"],
        &["memory", "dump.rdb"],
        &["completions", "bash"],
    ] {
        let full = fs::OpenOptions::new()
            .write(true)
            .open("/dev/full")
            .expect("a device");
        let status = Command::new(env!("CARGO_BIN_EXE_holdfast-doctor"))
            .args(arguments)
            .current_dir(folder.path())
            .stdout(full)
            .stderr(std::process::Stdio::null())
            .status();
        assert_eq!(status.expect("it runs").code(), Some(4), "{arguments:?}");
    }
}

#[test]
fn inspect_decodes_an_offset_field_by_field() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = write_file(folder.path(), 3);
    let bytes = fs::read(&path).expect("a file");
    let at = bytes
        .windows(10)
        .position(|text| text == b"value of 1")
        .expect("a value");
    let output = doctor(
        &["inspect", "dump.rdb", "--offset", &at.to_string()],
        folder.path(),
    );
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    for part in ["key key:1, string", "text of 10 bytes: value of 1"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let behind = doctor(&["inspect", "dump.rdb", "--offset", "9999"], folder.path());
    assert_eq!(behind.status.code(), Some(4), "{behind:?}");
}
