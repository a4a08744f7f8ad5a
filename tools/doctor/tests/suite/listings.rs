//! Key filters, the CSV of keys, the values in a `diff`, and dates for `--until`.

use serde_json::{Value, json};

use crate::inputs::{commands, folder_of, keys_of, run};

#[test]
fn every_command_leaves_out_the_same_keys() {
    let log = commands(&[
        "SET user:1 a",
        "SADD user:x a",
        "SET old a PXAT 5",
        "SELECT 2",
        "SET größe a",
    ]);
    for (options, want) in [
        (r"--regex ^user:\d+$ --regex r..e", &["größe", "user:1"][..]),
        ("--exclude user:* --exclude-db 2", &["old"]),
        ("--pattern user:* --exclude-regex [0-9]", &["user:x"]),
        ("--exclude-expired --exclude-type set", &["größe", "user:1"]),
    ] {
        let folder = folder_of(&[("in", &log), ("none", b"")]);
        run(folder.path(), "convert in --output dump");
        run(
            folder.path(),
            &format!("split in --parts 1 --output-prefix part {options}"),
        );
        assert_eq!(keys_of(folder.path(), "part-0.rdb").len(), want.len());
        for line in [
            "convert in --to csv --output -",
            "merge in dump --to csv --output -",
            "diff in none",
            "memory in --keys",
            "inspect dump --keys",
        ] {
            let (_, said) = run(folder.path(), &format!("{line} {options}"));
            let mut names = vec!["größe", "old", "user:1", "user:x"];
            names.retain(|name| said.contains(name));
            assert_eq!(names, want, "{line} {options}: {said}");
        }
    }
}

#[test]
fn options_that_cannot_apply_are_wrong_usage() {
    let folder = folder_of(&[("in", &commands(&["SET a 1"]))]);
    for (line, want) in [
        ("memory in --regex (", "unclosed group"),
        ("memory in --keys --as html", "writes CSV"),
        ("inspect in --exclude a", "need --keys"),
        ("repair in --until yesterday", "expected a time"),
    ] {
        let (status, said) = run(folder.path(), line);
        assert!(status == 2 && said.contains(want), "{said}");
    }
}

#[test]
fn the_csv_line_of_a_key_keeps_its_name_as_text() {
    let folder = folder_of(&[("in", &commands(&["SELECT 2", "SET =a,\"\n abc PXAT 5"]))]);
    let (_, report) = run(folder.path(), "memory in --as json");
    let bytes = &serde_json::from_str::<Value>(&report).expect("JSON")["total"]["bytes"];
    let want = format!(
        "db,key,type,bytes,encoding,length,expires_at_ms,ttl_ms\n2,\"'=a,\"\"\\x0a\",string,{bytes},embstr,3,5,0\n"
    );
    assert_eq!(run(folder.path(), "memory in --keys"), (0, want));
}

#[test]
fn a_diff_shows_only_the_elements_that_differ() {
    for (first, second, want) in [
        (
            "HSET k a 1 b 2",
            "HSET k b 3 a 1",
            json!([["b: 2"], ["b: 3"]]),
        ),
        (
            "RPUSH k a b b",
            "RPUSH k b b b c",
            json!([["a"], ["b", "c"]]),
        ),
        (
            "RPUSH k a b c",
            "RPUSH k a c b",
            json!([["b", "c"], ["c", "b"]]),
        ),
        (
            "XADD k 1-0 f a",
            "XADD k 1-0 f b",
            json!([["1-0 / f: a"], ["1-0 / f: b"]]),
        ),
        (
            "SET k a",
            "SADD k a",
            json!([["(type string)"], ["(type set)"]]),
        ),
        (
            "SET k a",
            "SET k a PXAT 5",
            json!([["(no TTL)"], ["(expires at 5 ms)"]]),
        ),
    ] {
        let folder = folder_of(&[("a", &commands(&[first])), ("b", &commands(&[second]))]);
        let (status, said) = run(folder.path(), "diff a b --values --json");
        let found = &serde_json::from_str::<Value>(&said).expect("JSON")["values"][0];
        assert_eq!(
            (status, json!([found["first"], found["second"]])),
            (1, want)
        );
    }
}

#[test]
fn a_diff_fails_if_its_filter_selects_nothing() {
    let log = commands(&["SET k v"]);
    let folder = folder_of(&[("a", &log), ("b", &log)]);
    for (filter, fails) in [("--db 1", true), ("--exclude k", true), ("--db 0", false)] {
        let (status, said) = run(folder.path(), &format!("diff a b {filter}"));
        assert_eq!(
            (status, said.contains("NOTHING")),
            (fails.into(), fails),
            "{filter}"
        );
    }
}

#[test]
fn a_diff_lists_all_names_on_request() {
    let log =
        |value| Vec::from_iter((0..150).flat_map(|it| commands(&[&format!("SET {it} {value}")])));
    let folder = folder_of(&[("a", &log("old")), ("b", &log("new"))]);
    for (line, count) in [("diff a b --values", 100), ("diff a b --values --all", 150)] {
        let (_, said) = run(folder.path(), line);
        assert_eq!(
            ["\n! 0 ", "< old\n  > new"].map(|it| said.matches(it).count()),
            [count; 2]
        );
        assert_eq!(said.contains("50 more; --all"), count == 100);
    }
}

#[test]
fn until_takes_the_times_that_restore_takes() {
    let write = |second| [format!("#TS:{second}\r\n").into(), commands(&["INCR n"])].concat();
    let log = Vec::from_iter((1_795_577_399..1_795_577_402u64).flat_map(write));
    for time in ["1795577400", "1795577400250", "2026-11-25T04:30:00+01:00"] {
        let folder = folder_of(&[("in", &log)]);
        run(
            folder.path(),
            &format!("repair in --output out --until {time}"),
        );
        assert_eq!(keys_of(folder.path(), "out")["n"]["value"], "2", "{time}");
    }
}
