//! Checks the promises of the release against the current doctor: it restores the release's archive
//! and data directory with all their contents, and accepts all of the release's command lines.

#[path = "../../../tests/release/fixtures.rs"]
mod fixtures;
mod program;

use std::path::Path;

use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::model::Item;
use holdfast_doctor::ops::source::Source;
use serde_json::Value as Json;

use fixtures::{json_lines, unpack, words};
use program::doctor;

#[test]
fn the_archive_restores_all_its_contents_from_a_snapshot() {
    check_restore("archive", &["log", "--snapshot", "snapshot.rdb"]);
}

#[test]
fn the_archive_restores_all_its_contents_from_its_first_entry() {
    check_restore("archive", &["log"]);
}

#[test]
fn a_data_directory_restores_all_its_contents() {
    check_restore("single", &["node-1"]);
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
    for line in json_lines("doctor-flags.jsonl") {
        assert!(accepts(&words(&line)), "{line} is refused");
    }
}

/// Compares what `restore` writes with the released server's own snapshot of the same state, and
/// with the keys that the released doctor read from that snapshot.
fn check_restore(fixture: &str, inputs: &[&str]) {
    let scratch = tempfile::tempdir().expect("a temporary folder");
    let folder = scratch.path();
    unpack(fixture, folder);

    let restore = [&["restore"], inputs, &["--output", "restored.rdb"]].concat();
    let restored = doctor(&restore, folder);
    assert!(restored.status.success(), "{restored:?}");
    let diff = doctor(&["diff", "restored.rdb", "expected.rdb"], folder);
    assert!(diff.status.success(), "{diff:?}");

    let expected = other_than_keys(&folder.join("expected.rdb"));
    // Three each of scripts and libraries, and six users.
    assert_eq!(expected.len(), 12, "{expected:?}");
    assert_eq!(other_than_keys(&folder.join("restored.rdb")), expected);

    let convert = ["convert", "restored.rdb", "--to", "json", "--output", "-"];
    let text = String::from_utf8(doctor(&convert, folder).stdout).expect("JSON is text");
    let parse = |line| serde_json::from_str(line).expect("each line is JSON");
    let found = normalized(text.lines().map(parse).collect());
    let recorded = normalized(json_lines(&format!("{fixture}/keys.jsonl.zst")));
    assert_eq!(found.len(), recorded.len());
    for (found, recorded) in found.iter().zip(&recorded) {
        assert_eq!(found.to_string(), recorded.to_string());
    }
}

/// The function libraries, scripts and users of an RDB file, sorted.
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
