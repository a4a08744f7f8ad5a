//! The files that Redis 8.12 and Valkey 9.2 have written, whole and damaged.

use std::fs;
use std::path::Path;

use serde_json::json;
use tempfile::TempDir;

use crate::inputs::{folder_of, image, keys_of, run};
use crate::samples::newest;

const LZ4: &str = "valkey-9.2-lz4.rdb";
const ZSTD: &str = "valkey-9.2-zstd.rdb";
const BASE: &str = "in/a.2.base.aof";
const LOG: &str = "in/a.2.incr.aof";

/// A folder with a copy of a file or directory, named `in`.
fn copy_of(name: &str) -> TempDir {
    let (folder, original) = (folder_of(&[]), newest(name));
    let copy = folder.path().join("in");
    let Ok(entries) = original.read_dir() else {
        fs::copy(original, copy).expect("a fixture");
        return folder;
    };
    fs::create_dir(&copy).expect("a folder");
    for entry in entries.flatten() {
        fs::copy(entry.path(), copy.join(entry.file_name())).expect("a fixture");
    }
    folder
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("a file");
    change(&mut bytes);
    fs::write(path, bytes).expect("a file");
}

fn replace_text(path: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(path).expect("text");
    assert!(text.contains(old), "{old}");
    fs::write(path, text.replacen(old, new, 1)).expect("a file");
}

#[track_caller]
fn expect(folder: &TempDir, line: &str, status: i32, part: &str) -> String {
    let (found, said) = run(folder.path(), line);
    assert!(found == status && said.contains(part), "{found}: {said}");
    said
}

#[test]
fn each_file_is_intact_and_survives_a_conversion() {
    for (name, count, server, forms) in [
        ("redis-8.12.rdb", 125, "Redis 8.12", "rdb17 json aof"),
        ("redis-8.12", 11, "Redis 8.12", "rdb17"),
        (LZ4, 400, "Valkey 9", "valkey81"),
        (ZSTD, 400, "Valkey 9", "rdb9"),
        ("valkey-9.2-paths.rdb", 80, "Valkey 9", "valkey81 json"),
        ("valkey-checksums", 6, "Valkey 9", "rdb9"),
    ] {
        let folder = copy_of(name);
        let loads = format!("{server}: loads {count} keys");
        let said = expect(&folder, "check in", 0, &loads);
        assert!(!said.contains("no checksum"), "{said}");
        expect(&folder, "inspect in", 0, "");
        for form in forms.split(' ') {
            let line = format!("convert in --to {form} --output {form}");
            expect(&folder, &line, 0, "");
            expect(&folder, &format!("diff in {form}"), 0, "");
        }
    }
}

#[test]
fn the_new_types_have_the_values_that_were_written() {
    let folder = copy_of("redis-8.12.rdb");
    let keys = keys_of(folder.path(), "in");
    let at_ms = 4_102_444_801_000_u64;
    let ttls = &keys["sessions:1"]["member_expires_at_ms"];
    assert_eq!(*ttls, json!({"a1": at_ms, "b1": at_ms}));
    assert_eq!(keys["user:0"]["blessed"], true);
    assert_eq!(keys["user:1"].get("blessed"), None);
    assert_eq!(keys["seen:7"]["value"], "\0".repeat(125) + "\u{1}");
    assert_eq!(keys["runs"]["value"], "\u{ff}".repeat(9000));
    assert_eq!(keys["ann"]["value"], json!({"name": "Ann", "age": "30"}));
    let (status, said) = run(folder.path(), "convert in --to rdb14 --output old");
    assert!(status != 0 && said.contains("BLESS"), "{said}");
}

#[test]
fn a_replay_of_the_new_commands_gives_the_keys_of_the_server() {
    let folder = copy_of("redis-8.12");
    fs::copy(newest("redis-8.12-after.rdb"), folder.path().join("after")).expect("a fixture");
    expect(&folder, "diff in after", 0, "");
}

#[test]
fn version_15_has_templates_but_not_the_types_of_version_17() {
    let dump = fs::read(newest("redis-8.12.rdb")).expect("a fixture");
    let folder = folder_of(&[("in", &image("REDIS0015", &dump[9..dump.len() - 9]))]);
    expect(&folder, "check in", 3, "unknown");
    let folder = folder_of(&[("in", &image("REDIS0015", b"\x00\x01k\x01v"))]);
    expect(&folder, "check in", 0, "Redis 8.12: loads 1 key");
}

/// A directory whose base is the file `in` of `folder`.
fn as_base(folder: &TempDir) -> TempDir {
    let base = fs::read(folder.path().join("in")).expect("a file");
    let manifest = b"file a.1.base.rdb seq 1 type b\n";
    folder_of(&[("a.1.base.rdb", &base), ("a.manifest", manifest)])
}

#[test]
fn a_compressed_base_is_read_like_a_dump() {
    for name in [LZ4, ZSTD] {
        let folder = as_base(&copy_of(name));
        expect(&folder, "check .", 0, "Valkey 9: loads 400 keys");
        assert_eq!(keys_of(folder.path(), ".").len(), 400);
    }
}

#[test]
fn no_good_key_is_wrong_after_damage_to_compressed_data() {
    let truth = keys_of(copy_of(LZ4).path(), "in");
    let cut: fn(&mut Vec<u8>) = |bytes| bytes.truncate(bytes.len() - 500);
    let flip: fn(&mut Vec<u8>) = |bytes| *bytes.iter_mut().nth_back(500).expect("long") ^= 4;
    let flip_sum: fn(&mut Vec<u8>) = |bytes| *bytes.last_mut().expect("long") ^= 4;
    for (name, damage, good_min) in [
        (LZ4, cut, 300),
        (LZ4, flip, 300),
        (LZ4, |bytes| bytes.truncate(100), 0),
        (ZSTD, cut, 200),
        (ZSTD, flip, 0),
        (ZSTD, flip_sum, 0),
    ] {
        let dump = copy_of(name);
        edit(&dump.path().join("in"), damage);
        for (folder, input) in [(as_base(&dump), "."), (dump, "in")] {
            let said = expect(&folder, &format!("check {input}"), 1, "is damaged");
            assert!(!said.contains(": loads"), "{said}");
            assert_eq!(said.contains("keys: 0 good"), good_min == 0, "{said}");
            let line = format!("convert {input} --output all.rdb");
            expect(&folder, &line, 4, "truncated or damaged");
            let line = format!("repair {input} --output out --suspects aside");
            let (_, said) = run(folder.path(), &line);
            let has_output = folder.path().join("out").exists();
            let good = has_output.then(|| keys_of(folder.path(), "out"));
            let good = good.unwrap_or_default();
            assert!(good.len() >= good_min, "{said}");
            assert_eq!(good.is_empty(), good_min == 0, "{said}");
            assert!(good.iter().all(|(name, key)| truth[name] == *key), "{said}");
        }
    }
}

#[test]
fn the_repair_of_a_compressed_dump_takes_its_place() {
    let folder = copy_of(LZ4);
    edit(&folder.path().join("in"), |it| it.truncate(it.len() - 500));
    let damaged = fs::read(folder.path().join("in")).expect("a file");
    let said = expect(&folder, "repair in --output out", 1, "");
    let (_, replace) = said.split_once("run: holdfast-doctor ").expect(&said);
    let onto_itself = replace.trim_end().replace("with out", "with in");
    expect(&folder, &onto_itself, 4, "is not a repair");
    expect(&folder, replace.trim_end(), 0, "kept as in.damaged");
    expect(&folder, "check in", 0, "intact");
    assert_eq!(
        fs::read(folder.path().join("in.damaged")).ok(),
        Some(damaged)
    );
}

#[test]
fn a_checksum_of_an_append_only_file_corrects_changed_bytes() {
    let truth = keys_of(copy_of("valkey-checksums").path(), "in");
    for (file, old, new) in [
        (BASE, "1000", "9000"),
        (LOG, "a-value", "a-vOLUe"),
        (LOG, "INCRBY", "DECRBY"),
        (LOG, "$5\r\nqueue", "$7\r\nqueue"),
        (LOG, "third", "thirt"),
    ] {
        let folder = copy_of("valkey-checksums");
        replace_text(&folder.path().join(file), old, new);
        expect(&folder, "check in", 1, "a checksum has located");
        expect(&folder, "convert in --output all.rdb", 4, "repair it first");
        expect(&folder, "repair in --output out", 1, "6 good, 0 suspect");
        assert_eq!(keys_of(folder.path(), "out"), truth, "{new}");
    }
}

#[test]
fn a_larger_change_makes_the_keys_of_its_block_suspect() {
    for (file, old, new, counts) in [
        (LOG, "another-long", "ANOTHER-LONG", "4 good, 2 suspect"),
        (LOG, "checksum:9037", "checksum:9137", "5 good, 1 suspect"),
        (LOG, "len:35", "len:935", "5 good, 1 suspect"),
        // The list may build on a key whose name has changed.
        (BASE, "somebody", "SOMEBODY", "3 good, 3 suspect"),
    ] {
        let folder = copy_of("valkey-checksums");
        replace_text(&folder.path().join(file), old, new);
        let said = expect(&folder, "repair in --output out --past-damage", 1, counts);
        assert_eq!(said.matches("match this checksum").count(), 1, "{said}");
        expect(&folder, "check out", 0, "intact");
    }
}

#[test]
fn a_header_shows_that_whole_commands_are_missing() {
    let folder = copy_of("valkey-checksums");
    let log = folder.path().join(LOG);
    let text = fs::read_to_string(&log).expect("text");
    let starts = Vec::from_iter(text.match_indices("#HDR").map(|(at, _)| at));
    fs::write(&log, [&text[..starts[1]], &text[starts[2]..]].concat()).expect("a file");
    expect(&folder, "check in", 1, "some before them are missing");
    fs::write(&log, &text[..text.rfind('*').expect("a command")]).expect("a file");
    expect(&folder, "check in", 1, "the end of the file");
}
