//! Append-only files after a crash: a torn end, a stale copy, and lost settings.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use serde_json::json;

use crate::inputs::{commands, folder_of, image, keys_of, run};

const MANIFEST: &[u8] = b"file a.1.incr.aof seq 1 type i\nfile a.2.incr.aof seq 2 type i\n";

/// The commands after `RPUSH jobs 1`, without their last bytes.
fn torn(lines: &[&str]) -> Vec<u8> {
    let mut bytes = commands(&[&["SELECT 0", "RPUSH jobs 1"], lines].concat());
    bytes.truncate(bytes.len() - 4);
    bytes
}

#[test]
fn a_torn_end_leaves_good_keys() {
    let zeroed = [torn(&["RPUSH jobs torn"]), vec![0; 100]].concat();
    for (file, counts) in [
        (torn(&["RPUSH jobs torn"]), "an unknown number lost"),
        (zeroed, "an unknown number lost"),
        (torn(&["SET new torn"]), "at least 1 lost"),
        (
            torn(&["MULTI", "SET new 1", "RPUSH jobs torn"]),
            "at least 1 lost",
        ),
    ] {
        let folder = folder_of(&[("a.aof", &file)]);
        for line in [
            "check a.aof",
            "repair a.aof --past-damage --suspects s.rdb --output out.aof",
        ] {
            let (status, said) = run(folder.path(), line);
            assert_eq!(status, 1, "{said}");
            assert!(
                said.contains(&format!("1 good, 0 suspect, {counts}")),
                "{said}"
            );
            assert!(!said.contains("suspect: key"), "{said}");
        }
        assert_eq!(
            keys_of(folder.path(), "out.aof")["jobs"]["value"],
            json!(["1"])
        );
    }
}

#[test]
fn a_length_that_points_past_later_commands_is_no_torn_end() {
    let long = format!("RPUSH jobs {}", "x".repeat(100));
    let file = commands(&["SELECT 0", &long, "RPUSH jobs 2", "RPUSH jobs 3"]);
    let file = String::from_utf8_lossy(&file).replace("$100", "$900");
    let folder = folder_of(&[("a.aof", file.as_bytes())]);
    let (_, said) = run(folder.path(), "repair a.aof --past-damage");
    assert!(said.contains("0 good, 1 suspect"), "{said}");
}

#[test]
fn a_torn_end_leaves_suspect_keys_if_a_later_file_has_writes() {
    let first = torn(&["MULTI", "INCR n", "RPUSH jobs torn"]);
    for (later, count) in [(&[][..], 0), (&["SELECT 0", "INCR n"], 2)] {
        let folder = folder_of(&[
            ("a.manifest", MANIFEST),
            ("a.1.incr.aof", &first),
            ("a.2.incr.aof", &commands(later)),
        ]);
        let (_, said) = run(folder.path(), "repair a.manifest --past-damage");
        assert_eq!(said.matches("suspect: key").count(), count, "{said}");
    }
}

#[test]
fn a_repair_of_stale_append_only_files_names_the_newer_dump() {
    let manifest = b"file appendonly.aof.1.incr.aof seq 1 type i\n";
    for (place, log) in [
        ("appendonlydir", "appendonlydir/appendonly.aof.1.incr.aof"),
        ("appendonly.aof", "appendonly.aof"),
    ] {
        let folder = folder_of(&[("dump.rdb", &image("REDIS0010", b"\x00\x01k\x01v"))]);
        let dir = folder.path();
        if place != log {
            fs::create_dir(dir.join(place)).expect("a folder");
            fs::write(dir.join(place).join("appendonly.aof.manifest"), manifest).expect("a file");
        }
        fs::write(dir.join(log), torn(&["SET new torn"])).expect("a file");
        let file = File::open(dir.join(log)).expect("a file");
        let earlier = SystemTime::now() - Duration::from_hours(1);
        file.set_modified(earlier).expect("it is ours");
        let (_, said) = run(dir, &format!("repair {place} --output repaired"));
        assert!(said.contains("dump.rdb may have the data"), "{said}");
        assert!(said.contains("s after the append-only files"), "{said}");
        fs::rename(dir.join(place), dir.join(format!("{place}.damaged"))).expect("renamed");
        fs::rename(dir.join("repaired"), dir.join(place)).expect("renamed");
        let (status, said) = run(dir, "check .");
        assert_eq!(status, 0, "{said}");
    }
}

#[test]
fn predictions_are_for_the_default_number_of_databases() {
    let base = image("REDIS0010", b"\xfe\x14\x00\x01k\x01v");
    for (file, want) in [
        (
            commands(&["SET a 0", "SELECT 20", "SET a 20"]),
            "starts with 1 keys and loses",
        ),
        (
            commands(&["SET a 0", "COPY a b DB 20"]),
            "starts with 1 keys and loses",
        ),
        ([base, commands(&["SET a 0"])].concat(), "does not start"),
    ] {
        let folder = folder_of(&[("a.aof", &file)]);
        let (_, said) = run(folder.path(), "check a.aof");
        let verdict = said
            .lines()
            .find(|it| it.contains("Redis 7.0: "))
            .expect(&said);
        assert!(verdict.contains(want), "{said}");
        assert!(verdict.contains("set `databases 21`"), "{said}");
        let (_, said) = run(folder.path(), "repair a.aof --for redis-7.0 --output out");
        assert!(said.contains("--appendonly yes --databases 21\n"), "{said}");
    }
}

#[test]
fn a_directory_of_expired_keys_gets_a_hint() {
    let file = image("REDIS0010", b"\xfc\x01\0\0\0\0\0\0\0\x00\x01k\x01v");
    let folder = folder_of(&[("dump.rdb", &file)]);
    let (status, said) = run(
        folder.path(),
        "repair dump.rdb --for redis-7.0 --output out",
    );
    assert_eq!(status, 0, "{said}");
    assert!(said.contains("so the server keeps only 0"), "{said}");
}

#[test]
fn damage_inside_a_transaction_is_not_taken_for_a_crash() {
    let before = commands(&["SELECT 0", "SET a 1", "MULTI", "INCR a"]);
    let after = commands(&["INCR b", "EXEC", "SET c 1"]);
    let folder = folder_of(&[("a.aof", &[&before[..], &[0; 64], &after].concat())]);
    let (_, said) = run(folder.path(), "repair a.aof");
    assert!(said.contains("the end of the output, at byte"), "{said}");
    assert!(!said.contains("crashed"), "{said}");
}

#[test]
fn the_writes_of_a_server_that_was_turning_appendonly_on_are_named() {
    let folder = folder_of(&[("dump.rdb", &image("REDIS0010", b"\x00\x01k\x01v"))]);
    let log = "./appendonlydir/temp-appendonly.aof.incr";
    fs::create_dir(folder.path().join("appendonlydir")).expect("a folder");
    fs::write(folder.path().join(log), b"").expect("a file");
    assert!(!run(folder.path(), "check .").1.contains(log));
    fs::write(folder.path().join(log), commands(&["SET later 1"])).expect("a file");
    let (_, said) = run(folder.path(), "check .");
    let (_, command) = said.rsplit_once("  holdfast-doctor ").expect(&said);
    let (_, listed) = run(folder.path(), command.trim_end());
    assert!(
        command.contains(log) && listed.contains("later"),
        "{listed}"
    );
}
