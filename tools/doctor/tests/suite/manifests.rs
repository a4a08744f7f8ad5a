//! Which append-only files a repair uses, and that it never reports a guess as certain.

use std::fs::{self, File};
use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;
use tempfile::TempDir;

use crate::inputs::{commands, folder_of, image, keys_of, run};

/// A directory `dir` of files like `2b@10`, a base made in second 10, and `2i@15`, an incremental file
/// last written in second 15. Each adds its name to the list `q`, unless it ends in `e`. The manifest
/// lists those that begin with `+`, and one that ends in `x` is missing.
fn directory(files: &str) -> TempDir {
    let folder = folder_of(&[]);
    let dir = folder.path().join("dir");
    fs::create_dir(&dir).expect("a folder");
    let mut manifest = String::new();
    for file in files.split(' ') {
        let (id, second) = file
            .trim_matches(['+', 'e', 'x'])
            .split_once('@')
            .expect("a time");
        let (number, role) = id.split_at(1);
        let ctime = format!("\x05ctime\x02{second}");
        let list = format!("\x01\x01q\x01\x02{id}");
        let base = |keys: &str| {
            let records = [b"\xfa", ctime.as_bytes(), b"\xfe\x00", keys.as_bytes()];
            image("REDIS0010", &records.concat())
        };
        let (ending, bytes) = match (role, file.ends_with('e')) {
            ("b", true) => ("base.rdb", base("")),
            ("b", false) => ("base.rdb", base(&list)),
            (_, true) => ("incr.aof", Vec::new()),
            (_, false) => (
                "incr.aof",
                commands(&["SELECT 0", &format!("RPUSH q {id}")]),
            ),
        };
        let name = format!("a.{number}.{ending}");
        if file.starts_with('+') {
            manifest += &format!("file {name} seq {number} type {role}\n");
            fs::write(dir.join("a.manifest"), &manifest).expect("a file");
        }
        if !file.ends_with('x') {
            fs::write(dir.join(&name), bytes).expect("a file");
            let time = UNIX_EPOCH + Duration::from_secs(second.parse().expect("a number"));
            let written = File::open(dir.join(name)).expect("a file");
            written.set_modified(time).expect("it is ours");
        }
    }
    folder
}

/// Repairs such a directory, asserts the files that are used, and returns what the doctor said.
fn repaired(files: &str, want: &str) -> (TempDir, String) {
    let folder = directory(files);
    let (_, said) = run(folder.path(), "repair dir --output out");
    let used: Vec<&str> = want.split(' ').collect();
    assert_eq!(
        keys_of(folder.path(), "out")["q"]["value"],
        json!(used),
        "{files}: {said}"
    );
    for entry in fs::read_dir(folder.path().join("dir")).expect("a folder") {
        let name = entry
            .expect("a file")
            .file_name()
            .into_string()
            .expect("text");
        let is_kept = folder.path().join("out").join(&name).exists();
        assert!(is_kept || said.contains(&name), "{files}: {name}: {said}");
    }
    (folder, said)
}

#[test]
fn files_that_belong_together_are_repaired_without_loss() {
    for (files, want) in [
        ("2b@10 2i@20", "2b 2i"),
        ("2b@10 2i@10e", "2b"),
        // Rewrites that failed, and those of a replica.
        ("2b@10 2i@20 3i@30", "2b 2i 3i"),
        ("3b@10 4i@20", "3b 4i"),
        ("3b@10 1i@20 2i@30", "3b 1i 2i"),
        // The base has replaced older files, whatever their numbers.
        ("2b@10 2i@15 3b@20 3i@30", "3b 3i"),
        ("2b@10 2i@12 3i@15 3b@20 4i@30", "3b 4i"),
        ("2i@15 3b@20 3i@30", "3b 3i"),
        // A manifest that has lost a line, or is outdated.
        ("+2b@10 +2i@20 3i@30", "2b 2i 3i"),
        ("2b@10 2i@20 +3i@30", "2b 2i 3i"),
        ("+2b@10x +2i@15x 3b@20 3i@30", "3b 3i"),
        ("2b@10 2i@40 +3b@20 +3i@30", "3b 3i"),
        // A server has started without the manifest, and got no writes.
        ("4b@10 4i@20 +1b@30e +1i@30e", "4b 4i"),
    ] {
        let (_, said) = repaired(files, want);
        assert!(said.contains(" 0 suspect, 0 lost"), "{files}: {said}");
        assert!(said.contains("doctor replace"), "{files}: {said}");
    }
}

#[test]
fn a_guess_is_never_reported_as_certain() {
    for (files, want) in [
        // Two histories.
        ("4b@10 4i@20 +2b@30 +2i@40", "2b 2i"),
        ("2b@10 2i@20 +1b@30e +1i@40", "1i"),
        ("2i@20 +1b@30e +1i@40", "1i"),
        ("4b@10 4i@20 1b@30e 1i@40", "4b 4i"),
        ("+4b@10 +4i@20 2b@30 2i@40", "4b 4i"),
        ("4b@10 +1b@30e +1i@40", "4b 1i"),
        // A rewrite that ended before its manifest was written.
        ("+2b@10 +2i@20 +3i@40 3b@30", "2b 2i 3i"),
        // The times do not show what the base has replaced.
        ("2b@10 2i@20 3b@20 3i@30", "3b 3i"),
        ("2i@50 3b@20 3i@30", "3b 3i"),
        ("2b@10 3i@20 3b@20 4i@30", "3b 3i 4i"),
        // A number is missing.
        ("2b@10 2i@20 4i@30", "2b 2i 4i"),
    ] {
        let (_, said) = repaired(files, want);
        assert!(said.contains("an unknown number lost"), "{files}: {said}");
        assert!(said.contains("not certain"), "{files}: {said}");
        assert!(!said.contains("doctor replace"), "{files}: {said}");
    }
}

#[test]
fn the_printed_commands_merge_two_histories_and_no_suspect_fragment_wins() {
    for (files, used, want) in [
        ("4b@10 4i@20 +2b@30 +2i@40", "2b 2i", ["4b", "4i"]),
        ("4b@10 4i@20 +1b@30e +1i@40", "1i", ["4b", "4i"]),
        ("4b@10 4i@20 1b@30e 1i@40", "4b 4i", ["4b", "4i"]),
        // The newer files have a base of their own, so their list is good.
        ("+4b@10 +4i@20 2b@30 2i@40", "4b 4i", ["2b", "2i"]),
    ] {
        let (folder, mut said) = repaired(files, used);
        let doctor = format!("'{}' ", env!("CARGO_BIN_EXE_holdfast-doctor"));
        // The first round separates the suspect keys, and the second merges.
        for _ in 0..2 {
            let lines = Vec::from_iter(said.lines().filter_map(|it| it.strip_prefix("run: ")));
            let script = lines.join("\n").replace("holdfast-doctor ", &doctor);
            let mut shell = std::process::Command::new("sh");
            let done = shell.args(["-c", &script]).current_dir(&folder).output();
            said = String::from_utf8(done.expect("a shell").stdout).expect("text");
            assert!(!said.contains("doctor replace"), "{said}");
        }
        let keys = keys_of(folder.path(), "dir.server");
        assert_eq!(keys["q"]["value"], json!(want), "{files}: {said}");
    }
}

#[test]
fn a_base_without_an_incremental_file_is_complete_only_if_a_manifest_says_so() {
    for (files, want) in [
        ("2b@20", "an unknown number lost"),
        ("1i@10 2b@20", "an unknown number lost"),
        ("+2b@20", " 0 lost"),
    ] {
        let (_, said) = repaired(files, "2b");
        assert!(said.contains(want), "{files}: {said}");
    }
}

#[test]
fn an_end_that_the_files_do_not_have_is_reported() {
    let log = [&b"#TS:200\r\n"[..], &commands(&["SET a 1"])].concat();
    let later_base = [
        image("REDIS0010", b"\xfa\x05ctime\x03150\x00\x01k\x01v"),
        log.clone(),
    ];
    for (bytes, option, want) in [
        (&log, "--before-flush", "changed nothing"),
        (&log, "--until 200000", "changed nothing"),
        (&log, "--until 100", "has no keys"),
        (&later_base.concat(), "--until 100", "state of second 150"),
    ] {
        let folder = folder_of(&[("in.aof", bytes)]);
        let (_, said) = run(
            folder.path(),
            &format!("repair in.aof --output out {option}"),
        );
        assert!(
            said.contains(want) && !said.contains("doctor replace"),
            "{option}: {said}"
        );
    }
}

#[test]
fn a_directory_for_a_server_comes_with_a_note_on_the_file_names() {
    let folder = directory("+2b@10 +2i@20");
    let (_, said) = run(folder.path(), "convert dir --for redis-7.0 --output out");
    assert!(
        said.contains("appendfilename, such as the input's `a`"),
        "{said}"
    );
}
