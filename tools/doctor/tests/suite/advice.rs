//! The commands that the doctor suggests work, and never serve a part of the data as the whole.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::inputs::{commands, image, run};

/// A folder with the append-only directory `dir`, and a copy of its incremental file.
fn server_folder() -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    fs::create_dir_all(folder.path().join("dir/sub")).expect("a folder");
    let manifest = b"file a.2.base.rdb seq 2 type b\nfile a.2.incr.aof seq 2 type i\n";
    let base = image("REDIS0010", b"\xfe\x00\x00\x06wallet\x041000");
    let log = commands(&["SELECT 0", "INCRBY wallet 5", "SET order paid"]);
    for (name, bytes) in [
        ("dir/a.manifest", &manifest[..]),
        ("dir/a.2.base.rdb", &base),
        ("dir/a.2.incr.aof", &log),
        ("a.2.incr.aof", &log),
    ] {
        fs::write(folder.path().join(name), bytes).expect("a file");
    }
    folder
}

#[test]
fn the_last_words_about_a_part_lead_to_the_whole_directory() {
    let (base, log, copy) = ("dir/a.2.base.rdb", "dir/a.2.incr.aof", "a.2.incr.aof");
    for (verb, input, options, want) in [
        ("repair", base, " --for redis-7.0 --output out", 1),
        ("repair", base, " --output out", 0),
        ("repair", log, " --output out", 0),
        ("repair", copy, " --output out", 0),
        ("repair", copy, " --for redis-7.0 --output out", 0),
        (
            "convert",
            base,
            " --for redis-7.0 --output out --allow-loss",
            1,
        ),
        (
            "convert",
            copy,
            " --for redis-7.0 --output out --allow-loss",
            0,
        ),
        ("check", base, "", 0),
        ("check", copy, "", 0),
        ("inspect", log, "", 0),
        ("memory", base, "", 0),
    ] {
        let folder = server_folder();
        if (verb, input) == ("repair", base) {
            let mut bytes = fs::read(folder.path().join(base)).expect("a file");
            bytes[0] ^= 1;
            fs::write(folder.path().join(base), bytes).expect("a file");
        }
        let line = format!("{verb} {input}{options}");
        // Both streams go to one file, in the order that a terminal shows.
        let screen = fs::File::create(folder.path().join("screen")).expect("a file");
        let status = Command::new(env!("CARGO_BIN_EXE_holdfast-doctor"))
            .args(line.split(' '))
            .current_dir(folder.path())
            .stdout(screen.try_clone().expect("a descriptor"))
            .stderr(screen)
            .status()
            .expect("it starts");
        let said = fs::read_to_string(folder.path().join("screen")).expect("text");
        assert_eq!(status.code(), Some(want), "{line}: {said}");
        let whole = if input == copy { "DIRECTORY" } else { "dir" };
        let last: Vec<&str> = said.lines().rev().take(2).collect();
        assert!(last[1].contains("only a part"), "{line}: {said}");
        let command = format!("holdfast-doctor check {whole}");
        assert!(last[0].ends_with(&command), "{line}: {said}");
        for wrong in ["nothing is lost", "--dir", "--for", "doctor replace"] {
            assert!(!said.contains(wrong), "{line}: {said}");
        }
    }
}

#[test]
fn a_directory_is_put_in_place_however_its_path_ends() {
    for (inside, input) in [
        ("dir", "."),
        ("dir", "./"),
        ("dir", "a.manifest"),
        ("dir/sub", ".."),
        ("", "dir/"),
        ("", "dir/."),
        ("", "dir/sub/.."),
    ] {
        let folder = server_folder();
        let log = folder.path().join("dir/a.2.incr.aof");
        let bytes = fs::read(&log).expect("a file");
        fs::write(&log, [&bytes[..], b"*3\r\n$3"].concat()).expect("a file");
        let here = folder.path().join(inside);
        let (_, said) = run(&here, &format!("check {input}"));
        let repair = said.split_once("run: holdfast-doctor ").expect(&said).1;
        let (_, said) = run(&here, repair.trim_end());
        let replace = said.split_once("run: holdfast-doctor ").expect(&said).1;
        let (status, said) = run(&here, replace.trim_end());
        assert_eq!(status, 0, "{input}: {said}");
        assert_eq!(fs::read(&log).expect("a file"), bytes, "{input}: {said}");
        assert!(folder.path().join("dir.damaged/a.manifest").exists());
    }
}

#[test]
fn a_cluster_node_is_started_in_cluster_mode() {
    let nodes = "ab :7000@17000 myself,master - 0 0 0 connected 0-99\nvars currentEpoch 0\n";
    for verb in ["convert", "repair"] {
        let folder = server_folder();
        let line = |output: &str| format!("{verb} dir --for redis-7.0 --output {output}");
        let (_, said) = run(folder.path(), &line("plain"));
        assert!(said.contains("--dir plain --appendonly yes\n"), "{said}");
        fs::write(folder.path().join("nodes-7000.conf"), nodes).expect("a file");
        let (_, said) = run(folder.path(), &line("node"));
        let want = "yes --cluster-enabled yes --cluster-config-file nodes-7000.conf\n";
        assert!(said.contains(want), "{said}");
    }
}

#[test]
fn a_repair_that_writes_no_data_says_so() {
    for input in ["dir", "dump.rdb"] {
        for (options, is_dry) in [("", true), (" --report r", true), (" --output o", false)] {
            let folder = server_folder();
            fs::write(folder.path().join("dump.rdb"), image("REDIS0010", b"")).expect("a file");
            let (status, said) = run(folder.path(), &format!("repair {input}{options}"));
            assert_eq!((status, said.contains("dry run")), (0, is_dry), "{said}");
        }
    }
}

#[test]
fn an_input_for_another_command_leads_to_that_command() {
    let folder = server_folder();
    fs::create_dir_all(folder.path().join("backup/generations")).expect("a folder");
    fs::create_dir(folder.path().join("redis")).expect("a folder");
    let [from, to] = ["dir", "redis/appendonlydir"].map(|it| folder.path().join(it));
    fs::rename(from, to).expect("a rename");
    for (line, want) in [
        ("restore redis --before-flush", "`repair --before-flush`"),
        ("history redis/appendonlydir", "`inspect --commands`"),
        ("memory backup", "`restore --output`"),
        ("convert backup --output out", "`restore --output`"),
    ] {
        let (status, said) = run(folder.path(), line);
        assert_eq!(status, 3, "{line}: {said}");
        assert!(said.contains(want), "{line}: {said}");
    }
}

#[test]
fn a_time_from_the_log_of_redis_is_translated() {
    let output = Command::new(env!("CARGO_BIN_EXE_holdfast-doctor"))
        .args(["repair", "dir", "--until", "04 Jan 2027 01:12:51.370"])
        .env("TZ", "EST5")
        .output()
        .expect("it starts");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains("2027-01-04T01:12:51.370-05:00"), "{said}");
}
