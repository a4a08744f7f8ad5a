//! The doctor says where it guesses: the database after damage, and the data set of a directory.

use std::fs;
use std::path::Path;

use holdfast_formats::rdb::{Compression, KeyAttributes, RdbWriter};

use crate::program::doctor;

/// Encodes commands that are separated by commas. `HOLE` is a bad sector that begins inside a
/// command, and a leading `+` replaces a command's first byte.
fn commands(lines: &str) -> String {
    let encode = |line: &str| {
        let words: Vec<&str> = line.trim_start_matches('+').split(' ').collect();
        let word = |word: &&str| format!("${}\r\n{word}\r\n", word.len());
        let first = if line.starts_with('+') { '+' } else { '*' };
        let rest: String = words.iter().map(word).collect();
        match line {
            "HOLE" => format!(
                "*3\r\n$3\r\nSET\r\n$1\r\n{}\r\n$1\r\nv\r\n",
                "\0".repeat(512)
            ),
            _ => format!("{first}{}\r\n{rest}", words.len()),
        }
    };
    lines.split(", ").map(encode).collect()
}

fn said(arguments: &[&str], folder: &Path) -> (Option<i32>, String) {
    let output = doctor(arguments, folder);
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    (output.status.code(), text)
}

/// The report, the keys of the output as `db:key`, and the suspect or lost ones.
fn repaired(lines: &str) -> (String, String, String) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path();
    fs::write(path.join("in.aof"), commands(lines)).expect("a file");
    let repair = "repair in.aof --past-damage --output out.aof --report report";
    let (status, text) = said(&repair.split(' ').collect::<Vec<_>>(), path);
    assert_eq!(status, Some(1), "{text}");
    let converted = said(
        &["convert", "out.aof", "--to", "json", "--output", "j"],
        path,
    );
    assert_eq!(converted.0, Some(0), "{converted:?}");
    let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).expect("JSON");
    let read = |name: &str| fs::read_to_string(path.join(name)).expect("a file");
    let names = |keys: &[serde_json::Value], database: &str| {
        let name = |it: &serde_json::Value| format!("{}:{}", it[database], it["key"]);
        let mut names: Vec<_> = keys.iter().map(name).collect();
        names.sort();
        names.join(" ").replace('"', "")
    };
    let keys: Vec<_> = read("j").lines().map(json).collect();
    let report = json(&read("report"));
    let suspects = report["suspects"].as_array().expect("a list");
    (text, names(&keys, "db"), names(suspects, "database"))
}

const TWO_DATABASES: &str = "SELECT 3, SET cache 1, SET both 3, SELECT 0, SET user 1, SET both 0";

#[test]
fn a_deletion_in_an_unknown_database_is_withheld() {
    let all = "0:both 0:user 3:both 3:cache";
    for (later, want_keys, want_suspects) in [
        ("HOLE, FLUSHDB", all, all),
        ("+SELECT 3, FLUSHDB", all, all),
        ("SELXCT 3, MULTI, FLUSHDB, EXEC", all, all),
        ("HOLE, DEL both", all, "0:both 3:both"),
        (
            "HOLE, FLUSHDB, SELECT 3, FLUSHDB, SELECT 0, SET user 2, RPUSH new 1",
            "0:both 0:new 0:user",
            "0:both",
        ),
    ] {
        let (text, keys, suspects) = repaired(&format!("{TWO_DATABASES}, {later}"));
        assert_eq!((&*keys, &*suspects), (want_keys, want_suspects), "{later}");
        assert!(text.contains("whose database is unknown"), "{text}");
        assert!(!text.contains("doctor replace"), "{text}");
    }
}

#[test]
fn a_write_in_an_unknown_database_is_suspect_in_each() {
    for (later, want_keys, want_suspects) in [
        ("HOLE, DEL cache", "0:both 0:user 3:both 3:cache", "3:cache"),
        ("HOLE, DEL user", "0:both 3:both 3:cache", "0:user"),
        (
            "HOLE, SET both 9",
            "0:both 0:user 3:both 3:cache",
            "0:both 3:both",
        ),
        ("HOLE, SELECT 3, FLUSHDB", "0:both 0:user", ""),
    ] {
        let (_, keys, suspects) = repaired(&format!("{TWO_DATABASES}, {later}"));
        assert_eq!((&*keys, &*suspects), (want_keys, want_suspects), "{later}");
    }
}

#[test]
fn with_one_database_every_command_runs() {
    let value = "v".repeat(2000);
    let lines = format!("SELECT 3, SET old 1, HOLE, FLUSHDB, SET new {value}, SELECT 3, SET z 1");
    let (text, keys, suspects) = repaired(&lines);
    assert_eq!((&*keys, &*suspects), ("3:new 3:z", ""));
    for part in [
        "may hide a SELECT",
        "has emptied database 3",
        "doctor replace",
    ] {
        assert!(text.contains(part), "{text}");
    }
}

fn dump(keys: usize, value_bytes: usize, second: &str) -> Vec<u8> {
    let mut writer = RdbWriter::new(Vec::new(), Compression::None).expect("memory");
    writer.aux(b"ctime", second.as_bytes()).expect("memory");
    writer.select_db(0).expect("memory");
    for number in 0..keys {
        let name = format!("key:{number}");
        let value = writer.key(name.as_bytes(), KeyAttributes::default());
        let mut value = value.expect("memory");
        value.string(&vec![b'v'; value_bytes]).expect("memory");
        value.finish();
    }
    writer.finish().expect("memory")
}

#[test]
fn a_fuller_or_newer_data_set_beside_the_chosen_one_is_named_and_stops_convert() {
    let counter = ["INCR n"; 2000].join(", ");
    let many = Some("has about 100 keys");
    for (name, other, log, want) in [
        ("dump.rdb", dump(100, 1, "5"), &*counter, many),
        ("temp-7.rdb", dump(100, 1, "5"), "SET a 1", many),
        ("dump.rdb", dump(4, 1, "5"), "FLUSHALL", Some("has about 4")),
        ("dump.rdb", dump(4, 9000, "5"), "SET a 1", Some("has 36")),
        ("dump.rdb", dump(4, 1, "105"), "", Some("was saved 100 s")),
        ("dump.rdb", dump(4, 1, "105"), "SET key:1 2", None),
        (
            "dump.rdb",
            dump(5, 1, "6"),
            "SET a 1",
            Some("was saved later, with about 1 keys"),
        ),
        ("dump.rdb", dump(5, 1, "6"), "RENAME key:0 key:4", None),
        ("dump.rdb", dump(5, 1, "6"), "SET key:4 1, DEL key:4", None),
        ("dump.rdb", dump(5, 1, "4"), "SET a 1", None),
        ("dump.rdb", dump(8, 1, "5"), "MSET a 1 b 2 c 3", None),
    ] {
        let folder = tempfile::tempdir().expect("a folder");
        let data = folder.path().join("data");
        fs::create_dir(&data).expect("a folder");
        fs::write(data.join(name), other).expect("a file");
        let log = if log.is_empty() {
            String::new()
        } else {
            commands(log)
        };
        let file = [dump(4, 1, "5"), log.into_bytes()].concat();
        fs::write(data.join("appendonly.aof"), file).expect("a file");
        let (status, text) = said(&["convert", "data", "--output", "all.rdb"], folder.path());
        assert_eq!(status, Some(if want.is_some() { 4 } else { 0 }), "{text}");
        assert_eq!(folder.path().join("all.rdb").exists(), want.is_none());
        for line in [
            "check data",
            "repair data --for redis-7.0 --output repaired",
            "convert data --output converted.rdb --allow-loss",
        ] {
            let (status, text) = said(&line.split(' ').collect::<Vec<_>>(), folder.path());
            assert_eq!(status, Some(0), "{line}: {text}");
            let warning = format!(
                "warning: data/{name} is not used, but {}",
                want.unwrap_or("")
            );
            assert_eq!(text.contains(&warning), want.is_some(), "{line}: {text}");
        }
    }
}
