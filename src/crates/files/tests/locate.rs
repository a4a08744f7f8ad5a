//! Which data set a directory stands for.

use std::assert_matches;
use std::fs::File;
use std::time::{Duration, SystemTime};

use super::{SET, directory, rdb};
use crate::{DataSet, FilesError, Names, locate};

type Files = Vec<(String, Vec<u8>)>;

const KEY: &[u8] = b"\x00\x01k\x01v";
const MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";

fn file(name: &str) -> Files {
    vec![(name.to_owned(), rdb(5, KEY))]
}

/// A multi-part AOF that began empty at second `ctime`. The manifest comes first.
fn aof_at(ctime: u8, folder: &str, prefix: &str, commands: &[u8]) -> Files {
    let manifest =
        format!("file {prefix}.1.base.rdb seq 1 type b\nfile {prefix}.1.incr.aof seq 1 type i\n");
    vec![
        (format!("{folder}/{prefix}.manifest"), manifest.into_bytes()),
        (format!("{folder}/{prefix}.1.base.rdb"), rdb(ctime, b"")),
        (format!("{folder}/{prefix}.1.incr.aof"), commands.to_vec()),
    ]
}

fn aof(folder: &str, prefix: &str) -> Files {
    aof_at(1, folder, prefix, SET)
}

fn usual() -> Files {
    aof("appendonlydir", "appendonly.aof")
}

fn names(rdb: &str, append_dir: &str, append_file: &str) -> Names {
    let given = |name: &str| (!name.is_empty()).then(|| name.as_bytes().to_vec());
    Names {
        rdb: given(rdb),
        append_file: given(append_file),
        append_dir: given(append_dir),
    }
}

/// The chosen path, its defect, or the error. Paths are relative to the directory.
fn answer(files: &[Files], names: &Names) -> String {
    let files: Vec<_> = files
        .iter()
        .flatten()
        .map(|(name, bytes)| (&name[..], &bytes[..]))
        .collect();
    let dir = directory(&files);
    // Equal times, however slowly the files were written.
    for (name, _) in &files {
        let file = File::open(dir.path().join(name)).expect("a file");
        file.set_modified(SystemTime::UNIX_EPOCH).expect("a time");
    }
    let text = match locate(dir.path(), names).map(|located| located.data) {
        Ok(DataSet::MultiPart(files)) => files
            .defect()
            .unwrap_or_else(|| files.manifest_path().display().to_string()),
        Ok(data) => data.path().display().to_string(),
        Err(error) => error.to_string(),
    };
    let dir = dir.path().display().to_string();
    text.replace(&format!("{dir}/"), "").replace(&dir, "DIR")
}

#[test]
fn the_data_set_is_the_one_that_its_server_would_load() {
    let none = Names::default();
    let apple = vec![(
        "appendonlydir/._appendonly.aof.manifest".to_owned(),
        b"\0\x05".to_vec(),
    )];
    for (files, names, want) in [
        (vec![usual(), file("dump.rdb")], &none, MANIFEST),
        (
            vec![usual(), apple, file("._dump.rdb"), file("temp-1.rdb")],
            &none,
            MANIFEST,
        ),
        (vec![usual(), file("appendonly.aof")], &none, MANIFEST),
        (
            vec![usual(), aof("appendonlydir.damaged", "appendonly.aof")],
            &none,
            MANIFEST,
        ),
        (
            vec![file("appendonly.aof"), file("dump.rdb")],
            &none,
            "appendonly.aof",
        ),
        (
            vec![file("dump.rdb"), file("backup.rdb"), file("dump.rdb.gz")],
            &none,
            "dump.rdb",
        ),
        (vec![file("dump-6379.rdb")], &none, "dump-6379.rdb"),
        (vec![aof("aof", "a.aof")], &none, "aof/a.aof.manifest"),
        (
            vec![file("dump.rdb"), file("data")],
            &names("data", "", ""),
            "data",
        ),
        (
            vec![file("dump.rdb"), file("b.rdb")],
            &names("dump.rdb", "", ""),
            "dump.rdb",
        ),
        (
            vec![file("dump.rdb")],
            &names("own.rdb", "", ""),
            "dump.rdb",
        ),
        (
            vec![aof("aof", "appendonly.aof"), file("dump.rdb")],
            &names("", "aof", ""),
            "aof/appendonly.aof.manifest",
        ),
        (
            vec![usual(), aof("appendonlydir", "b.aof")],
            &names("", "", "b.aof"),
            "appendonlydir/b.aof.manifest",
        ),
    ] {
        assert_eq!(answer(&files, names), want);
    }
}

#[test]
fn an_unclear_directory_is_refused_with_its_candidates() {
    let later = |commands| aof_at(9, "appendonlydir", "appendonly.aof", commands);
    for (files, reason, candidates) in [
        (
            vec![aof("aof", "appendonly.aof"), file("dump.rdb")],
            "other names",
            "aof/appendonly.aof.manifest, dump.rdb",
        ),
        (
            vec![file("a.aof"), file("dump.rdb")],
            "other names",
            "a.aof, dump.rdb",
        ),
        (
            vec![usual(), aof("appendonlydir", "b.aof")],
            "several",
            "appendonly.aof.manifest, appendonlydir/b.aof.manifest",
        ),
        (
            vec![file("dump.rdb"), file("dump-6380.rdb")],
            "several",
            "dump-6380.rdb, dump.rdb",
        ),
        (
            vec![later(b""), file("dump.rdb")],
            "are empty",
            "manifest, dump.rdb",
        ),
        (
            vec![later(SET), file("dump.rdb")],
            "began empty",
            "manifest, dump.rdb",
        ),
    ] {
        let answer = answer(&files, &Names::default());
        assert!(
            answer.contains(reason) && answer.ends_with(candidates),
            "{answer}"
        );
    }
    let answer = answer(&[file("b.rdb")], &names("a.rdb", "", ""));
    assert!(answer.contains("configured name"), "{answer}");
}

#[test]
fn an_rdb_file_does_not_stand_in_for_a_defective_aof() {
    let without = |index| {
        let mut files = usual();
        files.remove(index);
        files
    };
    let with = |index: usize, bytes: &[u8]| {
        let mut files = usual();
        files[index].1 = bytes.to_vec();
        files
    };
    for (files, want) in [
        (
            without(0),
            "the manifest of appendonly.aof.1.base.rdb, appendonly.aof.1.incr.aof is missing",
        ),
        (
            without(2),
            "the manifest names appendonly.aof.1.incr.aof, which is missing",
        ),
        (
            with(0, b"file appendonly.aof.1.base.rdb seq 1 type b\n"),
            "the manifest is incomplete: it does not name appendonly.aof.1.incr.aof",
        ),
        (with(0, b""), "manifest line 1: the manifest is empty"),
        (
            with(1, b""),
            "the base file appendonly.aof.1.base.rdb is empty",
        ),
    ] {
        assert_eq!(answer(&[files, file("dump.rdb")], &Names::default()), want);
    }
}

#[test]
fn a_much_newer_rdb_file_is_a_candidate() {
    let dir = directory(&[("appendonly.aof", SET), ("dump.rdb", &rdb(5, KEY))]);
    let aof = File::open(dir.path().join("appendonly.aof")).expect("a file");
    aof.set_modified(SystemTime::now() - Duration::from_hours(1))
        .expect("a time");
    let located = locate(dir.path(), &Names::default());
    assert_matches!(located, Err(FilesError::Ambiguous { .. }));
}
