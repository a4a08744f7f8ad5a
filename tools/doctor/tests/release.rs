//! Checks the current doctor against the releases: it restores the archives, backups and data
//! directories of each with all their contents, and accepts all command lines of the last one.

#[path = "../../../tests/release/fixtures.rs"]
mod fixtures;
mod program;

use std::fs;
use std::path::Path;

use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::model::Item;
use holdfast_doctor::ops::source::Source;
use holdfast_engine::values::time_series::TimeSeries;
use serde_json::Value as Json;

use fixtures::{
    FIRST_RELEASE, NEWEST_RELEASE, RELEASES, json_lines, releases_since, unpack, words,
};
use program::doctor;

const ARCHIVE: &str = "release-0.1.0/archive";
/// No version has this format level.
const FUTURE_LEVEL: u8 = 99;
const THREE_NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

#[test]
fn the_archive_restores_all_its_contents_from_a_snapshot() {
    check_restore(ARCHIVE, &["log", "--snapshot", "snapshot.rdb"]);
}

#[test]
fn the_archive_restores_all_its_contents_from_its_first_entry() {
    check_restore(ARCHIVE, &["log"]);
}

/// The fixture was archived after a purge. Its base is entry 6, and entry 9 is a FLUSHALL.
#[test]
fn an_archive_with_a_base_restores_by_itself() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/history-1");
    let scratch = tempfile::tempdir().expect("a temporary folder");
    let output = scratch.path().join("restored.rdb");
    let output = output.to_str().expect("a plain path");
    for arguments in [
        &["check", "archive"][..],
        &["restore", "archive", "--to-index", "8", "--output", output],
        &["diff", output, "expected.rdb"],
    ] {
        let ran = doctor(arguments, &fixture);
        assert!(ran.status.success(), "{ran:?}");
    }
}

#[test]
fn a_journal_archive_returns_its_entries_and_names_its_gaps() {
    check_journal("journal-1");
    for release in releases_since("0.4.0") {
        check_journal(&format!("{release}/journal"));
    }
}

/// An archive is compressed already, so these fixtures are read in place.
fn check_journal(fixture: &str) {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
    let fixture = fixtures.join(fixture);
    let expected = fs::read(fixture.join("expected.jsonl")).expect("the fixture has it");
    for archive in [&["plain"][..], &["encrypted", "--key-file", "test.key"]] {
        let read = [&["journal", "read"][..], archive, &["journal"]].concat();
        let read = doctor(&read, &fixture);
        assert_eq!((read.status.code(), &read.stdout), (Some(1), &expected));
        let checked = doctor(&[&["check"][..], archive].concat(), &fixture);
        let report = String::from_utf8_lossy(&checked.stdout);
        for text in ["is intact", "entries: 5", "1 lost", "gap before 9-0"] {
            assert!(report.contains(text), "{checked:?}");
        }
    }
}

#[test]
fn the_archive_of_a_ledger_returns_the_entries_that_were_trimmed() {
    // Later releases have volumes.
    for part in ["single", "cluster", "shard-1", "shard-2", "history"] {
        check_ledger_archive(&format!("release-0.7.0/{part}/ledger"));
    }
}

fn check_ledger_archive(fixture: &str) {
    check_intact(fixture, &["archive"]);
    let scratch = tempfile::tempdir().expect("a temporary folder");
    unpack(fixture, scratch.path());
    for pair in json_lines(&format!("{fixture}/archived.jsonl.zst")) {
        let [journal, entries] = words(&pair)[..] else {
            panic!("not a pair: {pair}");
        };
        let read = doctor(&["journal", "read", "archive", journal], scratch.path());
        assert!(read.status.success(), "{fixture}: {read:?}");
        assert_eq!(String::from_utf8_lossy(&read.stdout), entries, "{fixture}");
    }
}

#[test]
fn a_data_directory_restores_all_its_contents() {
    for release in RELEASES {
        check_restore(&format!("{release}/single"), &["node-1"]);
    }
}

#[test]
fn a_history_restores_all_that_a_flush_has_removed() {
    for release in releases_since("0.2.0") {
        let fixture = format!("{release}/history");
        check_restore(&fixture, &["node-1", "--before-flush"]);
        check_restore(&fixture, &["node-1/history", "--before-flush"]);
    }
}

#[test]
fn a_backup_restores_all_that_a_flush_has_removed() {
    for release in releases_since("0.2.0") {
        check_restore(&format!("{release}/history"), &["backup", "--before-flush"]);
    }
    let encrypted = ["encrypted", "--key-file", "backup.key", "--before-flush"];
    for release in releases_since("0.3.0") {
        check_restore(&format!("{release}/history"), &encrypted);
    }
}

#[test]
fn a_backup_that_was_taken_over_restores_both_generations() {
    for release in releases_since("0.5.0") {
        let fixture = &format!("{release}/history");
        // The successor has imported the data, which marks its change rules as recovered.
        check_restore_against(fixture, &["taken-over"], "successor/dump.rdb");
        check_restore(fixture, &["taken-over/generations/1", "--before-flush"]);
    }
}

#[test]
fn the_files_of_a_takeover_and_of_self_repairs_are_intact() {
    for release in releases_since("0.5.0") {
        check_intact(&format!("{release}/history"), &["taken-over", "successor"]);
        check_intact(&format!("{release}/repaired"), &THREE_NODES);
    }
}

#[test]
fn the_directories_of_a_promoted_copy_are_intact() {
    for release in releases_since("0.6.0") {
        check_intact(&format!("{release}/migrated"), &THREE_NODES);
    }
}

fn check_intact(fixture: &str, inputs: &[&str]) {
    let scratch = tempfile::tempdir().expect("a temporary folder");
    unpack(fixture, scratch.path());
    for input in inputs {
        let checked = doctor(&["check", input], scratch.path());
        assert!(checked.status.success(), "{fixture}/{input}: {checked:?}");
    }
}

#[test]
fn the_history_has_every_audit_record_and_the_sender_of_a_purge() {
    for release in releases_since("0.6.0") {
        check_audit_records(&format!("{release}/migrated"));
    }
}

fn check_audit_records(fixture: &str) {
    let scratch = tempfile::tempdir().expect("a temporary folder");
    unpack(fixture, scratch.path());
    let ran = doctor(
        &["history", "node-1", "--audit", "--json", "--raw"],
        scratch.path(),
    );
    assert!(ran.status.success(), "{ran:?}");
    let text = String::from_utf8(ran.stdout).expect("JSON is text");
    let recorded = json_lines(&format!("{fixture}/audit.jsonl"));
    assert_eq!(text.lines().count(), recorded.len(), "{text}");
    for (line, recorded) in text.lines().zip(&recorded) {
        let found: Json = serde_json::from_str(line).expect("each line is JSON");
        // A record may gain members.
        for (name, value) in recorded.as_object().expect("an object") {
            assert_eq!(found.get(name), Some(value), "{name} in {line}");
        }
    }
    let summary = String::from_utf8_lossy(&ran.stderr);
    assert!(
        summary.contains("user default from 127.0.0.1:"),
        "{summary}"
    );
}

#[test]
fn two_shards_are_recovered_to_what_the_released_doctor_wrote() {
    releases_since("0.4.0").for_each(check_recovery);
}

fn check_recovery(release: &str) {
    let scratch = tempfile::tempdir().expect("a temporary folder");
    unpack(
        format!("{release}/recovered"),
        &scratch.path().join("released"),
    );
    for shard in ["shard-1", "shard-2"] {
        unpack(format!("{release}/{shard}"), &scratch.path().join(shard));
    }
    for line in [
        &[
            "recover",
            "shard-1/node-1",
            "shard-2/node-1",
            "--output",
            "new",
        ][..],
        &["diff", "new/shard-1.rdb", "released/shard-1.rdb"],
        &["diff", "new/shard-2.rdb", "released/shard-2.rdb"],
        &["check", "released/node-1"],
    ] {
        let ran = doctor(line, scratch.path());
        assert!(ran.status.success(), "{line:?}: {ran:?}");
    }
}

#[test]
fn the_history_the_backup_and_the_directories_of_members_are_intact() {
    for release in releases_since("0.2.0") {
        check_intact(&format!("{release}/history"), &["node-1", "backup"]);
        check_intact(&format!("{release}/cluster"), &["node-2"]);
        check_intact(&format!("{release}/shard-1"), &["node-1"]);
        check_intact(&format!("{release}/shard-2"), &["node-1"]);
    }
}

#[test]
fn the_version_names_the_commit_where_it_is_known() {
    let commit: Option<&str> = holdfast_commit::commit!("tools/doctor/");
    let mut expected = format!("holdfast-doctor {}", env!("CARGO_PKG_VERSION"));
    expected.extend(commit.map(|commit| format!(" commit {commit}")));
    let line = String::from_utf8(doctor(&["--version"], Path::new(".")).stdout).expect("text");
    // The two programs are not always compiled at the same time.
    let clean = |text: &str| text.trim_end().trim_end_matches("-dirty").to_owned();
    assert_eq!(clean(&line), clean(&expected));
}

#[test]
fn a_file_of_a_newer_format_is_unsupported_and_not_damaged() {
    let snapshot = "node-1/snapshot-00000000000000000277.rdb";
    let cases: [(&str, Raise); 3] = [
        ("node-1/identity", raise_identity),
        ("node-1/wal/0000000000000003.seg", |file| {
            raise_segment(file);
        }),
        (snapshot, |file| raise_snapshot(file)),
    ];
    for (name, raise) in cases {
        let scratch = tempfile::tempdir().expect("a temporary folder");
        unpack("release-0.1.0/single", scratch.path());
        let mut file = fs::read(scratch.path().join(name)).expect("the fixture has it");
        raise(&mut file);
        fs::write(scratch.path().join(name), file).expect("written");
        expect_newer(scratch.path(), "node-1");
        if !name.ends_with("identity") {
            expect_newer(scratch.path(), name);
        }
    }
}

#[test]
fn an_archive_of_a_newer_format_is_unsupported_and_not_damaged() {
    let scratch = tempfile::tempdir().expect("a temporary folder");
    unpack(ARCHIVE, scratch.path());
    let path = scratch.path().join("log/c90316a9d8d99924e680710c4cfcd559");
    let path = path.join("0000000000000002.00000000000000000223-00000000000000000457.seg.zst");
    let packed = fs::read(&path).expect("the fixture has it");
    let mut segment = zstd::decode_all(packed.as_slice()).expect("it is intact");
    raise_segment(&mut segment);
    let packed = zstd::encode_all(segment.as_slice(), 1).expect("memory");
    fs::write(path, packed).expect("written");
    expect_newer(scratch.path(), "log");
}

/// Gives a file a newer version mark.
type Raise = fn(&mut Vec<u8>);

fn raise_identity(file: &mut Vec<u8>) {
    let rest = file.strip_prefix(b"holdfast-identity 1").expect("level 1");
    *file = [format!("holdfast-identity {FUTURE_LEVEL}").as_bytes(), rest].concat();
}

fn raise_segment(file: &mut [u8]) {
    for at in [0, 2048] {
        file[at + 7] += 1;
        let checksum = crc32fast::hash(&file[at..at + 88]);
        file[at + 88..at + 92].copy_from_slice(&checksum.to_le_bytes());
    }
}

fn raise_snapshot(file: &mut [u8]) {
    let field = b"hf-format\xc0";
    let at = file.windows(field.len()).position(|bytes| bytes == field);
    file[at.expect("the field exists") + field.len()] = FUTURE_LEVEL;
    let (body, checksum) = file.split_last_chunk_mut::<8>().expect("a checksum");
    *checksum = holdfast_formats::crc64(0, body).to_le_bytes();
}

fn expect_newer(folder: &Path, input: &str) {
    for line in [
        &["check", input][..],
        &["inspect", input],
        &["repair", input, "--output", "out.rdb"],
        &["restore", input, "--output", "out.rdb"],
    ] {
        let output = doctor(line, folder);
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(3), "{line:?}: {text}");
        assert!(
            text.contains("is newer") && !text.contains("damage"),
            "{text}"
        );
    }
}

#[test]
fn the_archive_is_intact_and_its_commands_can_be_selected() {
    let scratch = tempfile::tempdir().expect("a temporary folder");
    unpack(ARCHIVE, scratch.path());
    let said = |line: &[&str]| {
        let output = doctor(line, scratch.path());
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let checked = said(&["check", "log"]);
    assert!(checked.starts_with("log is intact\n"), "{checked}");
    assert!(
        !checked.contains("damage") && !checked.contains("lost"),
        "{checked}"
    );
    let all = said(&["inspect", "log", "--commands"]);
    let none = said(&["inspect", "log", "--commands", "--pattern", "no such key"]);
    assert!(all.contains(": SET ") && !none.contains(": SET "), "{none}");
}

#[test]
fn every_subcommand_flag_and_value_is_accepted() {
    // Arguments before `--help` are checked, and nothing runs.
    let accepts = |line: &[&str]| {
        let output = doctor(&[line, &["--help"]].concat(), Path::new("."));
        output.status.success()
    };
    assert!(!accepts(&["no-such-subcommand"]));
    assert!(!accepts(&["check", "--no-such-flag"]));
    assert!(!accepts(&["convert", "--to", "no-such-format"]));
    for line in json_lines(&format!("{NEWEST_RELEASE}/doctor-flags.jsonl")) {
        assert!(accepts(&words(&line)), "{line} is refused");
    }
}

/// Compares what `restore` writes with the released server's own snapshot of the same state, and
/// with the keys that the released doctor read from that snapshot.
fn check_restore(fixture: &str, inputs: &[&str]) {
    check_restore_against(fixture, inputs, "expected.rdb");
}

/// Likewise, but the state other than keys must be that of `snapshot`.
fn check_restore_against(fixture: &str, inputs: &[&str], snapshot: &str) {
    let scratch = tempfile::tempdir().expect("a temporary folder");
    let folder = scratch.path();
    unpack(fixture, folder);

    // Later releases have stream state that the default format lacks. Each third of a workload
    // has a script and a library. Its users, change rules and indexes depend on the release.
    let (format, others_count): (&[&str], _) = match fixture.split('/').next() {
        Some(FIRST_RELEASE) => (&[], 12),
        Some("release-0.2.0") => (&["--to", "rdb14"], 15),
        Some("release-0.7.0") => (&["--to", "rdb14"], 28),
        Some("release-0.8.0") => (&["--to", "rdb14"], 31),
        _ => (&["--to", "rdb14"], 25),
    };
    let restore = [&["restore"], inputs, format, &["--output", "restored.rdb"]].concat();
    let restored = doctor(&restore, folder);
    assert!(restored.status.success(), "{restored:?}");
    let diff = doctor(&["diff", "restored.rdb", "expected.rdb"], folder);
    assert!(diff.status.success(), "{diff:?}");

    // Redis cannot load a time series in the encoding of snapshots.
    let has_own_series = |name: &str| {
        let bytes = fs::read(folder.join(name)).expect("it was read before");
        bytes
            .windows(8)
            .any(|id| id == TimeSeries::MODULE_ID.to_be_bytes())
    };
    assert!(has_own_series("expected.rdb"));
    assert!(!has_own_series("restored.rdb"));

    let expected = other_than_keys(&folder.join(snapshot));
    assert_eq!(expected.len(), others_count, "{expected:?}");
    assert_eq!(other_than_keys(&folder.join("restored.rdb")), expected);

    let convert = [
        "convert",
        "restored.rdb",
        "--to",
        "json",
        "--raw",
        "--output",
        "-",
    ];
    let text = String::from_utf8(doctor(&convert, folder).stdout).expect("JSON is text");
    let parse = |line| serde_json::from_str(line).expect("each line is JSON");
    let found = normalized(text.lines().map(parse).collect());
    let recorded = normalized(json_lines(&format!("{fixture}/keys.jsonl.zst")));
    assert_eq!(found.len(), recorded.len());
    for (found, recorded) in found.iter().zip(&recorded) {
        assert_eq!(found.to_string(), recorded.to_string());
    }
}

/// The function libraries, scripts, users, change rules and indexes of an RDB file, sorted.
fn other_than_keys(file: &Path) -> Vec<String> {
    let mut found = Vec::new();
    let source = Source::open(file).expect("an RDB file");
    let read = source.for_each(&Interrupt::default(), &mut |item| {
        match item {
            Item::Function(code) => found.push(code.escape_ascii().to_string()),
            Item::Beside(field) => found.push(field.value.escape_ascii().to_string()),
            Item::Key(_) | Item::Note(_) => {}
        }
        Ok(())
    });
    read.expect("the file is intact");
    found.sort();
    found
}

/// Sorts keys and the members of sets, whose order in a file is arbitrary. Drops the consumers'
/// activity times, which are not logged.
fn normalized(mut keys: Vec<Json>) -> Vec<Json> {
    for key in keys.iter_mut().filter(|key| key["type"] == "set") {
        let members = key["value"].as_array_mut().expect("a set is an array");
        members.sort_by_key(Json::to_string);
    }
    for group in keys.iter_mut().flat_map(|key| elements(key, "groups")) {
        for consumer in elements(group, "consumers") {
            consumer["active_ms"] = Json::Null;
            consumer["seen_ms"] = Json::Null;
        }
    }
    keys.sort_by_key(|key| (key["db"].as_u64(), key["key"].to_string()));
    keys
}

fn elements<'a>(object: &'a mut Json, name: &str) -> impl Iterator<Item = &'a mut Json> + use<'a> {
    let array = object.get_mut(name).and_then(Json::as_array_mut);
    array.into_iter().flatten()
}
