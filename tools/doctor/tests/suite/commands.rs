//! Conversions, comparisons and reports as a user calls them.

use std::fs;
use std::path::Path;

use holdfast_formats::rdb::{Compression, KeyAttributes, RdbWriter};

use crate::program::doctor;

fn status(arguments: &[&str], folder: &Path) -> Option<i32> {
    doctor(arguments, folder).status.code()
}

/// An append-only file of some keys.
fn write_file(path: &Path) {
    let lines = [
        "SELECT 0",
        "SET user:1 one",
        "SET user:2 two",
        "PEXPIREAT user:2 4102444800000",
        "RPUSH jobs a b c",
        "HSET h f v",
        "HPEXPIREAT h 4102444800000 FIELDS 1 f",
    ];
    let mut text = String::new();
    for line in lines {
        let words: Vec<&str> = line.split(' ').collect();
        text += &format!("*{}\r\n", words.len());
        for word in words {
            text += &format!("${}\r\n{word}\r\n", word.len());
        }
    }
    fs::write(path, text).expect("a file");
}

#[test]
fn a_lossy_conversion_is_reported_and_exits_with_1() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_file(&folder.join("in.aof"));
    let lossy = doctor(
        &["convert", "in.aof", "--to", "rdb9", "--output", "nine.rdb"],
        folder,
    );
    assert_eq!(lossy.status.code(), Some(1), "{lossy:?}");
    let said = String::from_utf8_lossy(&lossy.stderr).into_owned();
    assert!(
        said.contains("lost: hash field TTLs, so these fields will never expire (1)"),
        "{said}"
    );
    let by_default = doctor(&["convert", "in.aof", "--output", "default.rdb"], folder);
    let said = String::from_utf8_lossy(&by_default.stderr);
    assert!(said.contains("version is rdb9; `--to rdb12`"), "{said}");
    let whole = [
        "convert",
        "in.aof",
        "--to",
        "rdb12",
        "--output",
        "twelve.rdb",
    ];
    assert_eq!(status(&whole, folder), Some(0));
    assert_eq!(status(&["diff", "in.aof", "twelve.rdb"], folder), Some(0));
    let differs = doctor(&["diff", "in.aof", "nine.rdb", "--json"], folder);
    assert_eq!(differs.status.code(), Some(1), "{differs:?}");
    let json: serde_json::Value = serde_json::from_slice(&differs.stdout).expect("JSON");
    assert_eq!(json["equal"], 3);
    assert_eq!(json["different"]["named"][0]["key"], "h");
}

#[test]
fn a_filter_and_text_forms_give_the_wanted_keys() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_file(&folder.join("in.aof"));
    let output = doctor(
        &[
            "filter",
            "in.aof",
            "--to",
            "csv",
            "--output",
            "-",
            "--pattern",
            "user:*",
        ],
        folder,
    );
    let want = "db,key,type,expires_at_ms,element,value\n";
    let text = String::from_utf8(output.stdout).expect("text");
    let mut lines: Vec<&str> = text.strip_prefix(want).expect("a head").lines().collect();
    lines.sort_unstable();
    assert_eq!(
        lines,
        [
            "0,user:1,string,,,one",
            "0,user:2,string,4102444800000,,two"
        ]
    );
    let output = doctor(
        &[
            "convert", "in.aof", "--to", "json", "--output", "-", "--type", "list",
        ],
        folder,
    );
    let json: serde_json::Value = serde_json::from_slice(&output.stdout).expect("one line");
    assert_eq!(json["value"], serde_json::json!(["a", "b", "c"]));
}

#[test]
fn split_and_merge_round_trip() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_file(&folder.join("in.aof"));
    let split = [
        "split",
        "in.aof",
        "--parts",
        "2",
        "--to",
        "rdb12",
        "--output-prefix",
        "part",
    ];
    assert_eq!(status(&split, folder), Some(0));
    let merge = [
        "merge",
        "part-0.rdb",
        "part-1.rdb",
        "--to",
        "rdb12",
        "--output",
        "all.rdb",
    ];
    assert_eq!(status(&merge, folder), Some(0));
    assert_eq!(status(&["diff", "in.aof", "all.rdb"], folder), Some(0));
    // Identical keys in both inputs are written once, and are not a loss.
    let twice = [
        "merge",
        "in.aof",
        "part-0.rdb",
        "--to",
        "rdb12",
        "--output",
        "twice.rdb",
    ];
    assert_eq!(status(&twice, folder), Some(0));
    assert_eq!(status(&["diff", "in.aof", "twice.rdb"], folder), Some(0));
}

#[test]
fn a_file_is_split_by_types_and_by_patterns() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_file(&folder.join("in.aof"));
    let names = |prefix: &str| -> Vec<String> {
        let entries = fs::read_dir(folder).expect("a folder");
        let names = entries.map(|entry| entry.expect("an entry").file_name());
        let names = names.map(|name| name.to_string_lossy().into_owned());
        let mut names: Vec<String> = names.filter(|name| name.starts_with(prefix)).collect();
        names.sort();
        names
    };
    let by_type = ["split", "in.aof", "--by-type", "--to", "json"];
    let to = |prefix| ["--output-prefix", prefix];
    assert_eq!(
        status(&[&by_type[..], &to("type")].concat(), folder),
        Some(0)
    );
    assert_eq!(
        names("type"),
        ["type-hash.json", "type-list.json", "type-string.json"]
    );
    let by_pattern = [
        "split",
        "in.aof",
        "--by-pattern",
        "user:*",
        "--by-pattern",
        "*",
        "--to",
        "json",
    ];
    assert_eq!(
        status(&[&by_pattern[..], &to("key")].concat(), folder),
        Some(0)
    );
    assert_eq!(names("key"), ["key-0.json", "key-1.json", "key-rest.json"]);
    let lines = |file: &str| {
        fs::read_to_string(folder.join(file))
            .expect("text")
            .lines()
            .count()
    };
    assert_eq!(
        ["key-0.json", "key-1.json", "key-rest.json"].map(lines),
        [2, 2, 0]
    );
    // Merging the parts to standard output reproduces the input.
    let merge = [
        "merge",
        "type-hash.json",
        "type-list.json",
        "type-string.json",
        "--to",
        "json",
        "--output",
        "-",
    ];
    fs::write(folder.join("all.json"), doctor(&merge, folder).stdout).expect("a file");
    assert_eq!(status(&["diff", "in.aof", "all.json"], folder), Some(0));
    assert_eq!(
        status(&["split", "in.aof", "--output-prefix", "none"], folder),
        Some(2)
    );
}

#[test]
fn memory_pages_and_completions_are_written() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_file(&folder.join("in.aof"));
    let json = doctor(&["memory", "in.aof", "--as", "json"], folder);
    let json: serde_json::Value = serde_json::from_slice(&json.stdout).expect("JSON");
    assert_eq!(json["total"]["keys"], 4);
    let html = [
        "memory",
        "in.aof",
        "--as",
        "html",
        "--output",
        "memory.html",
    ];
    assert_eq!(status(&html, folder), Some(0));
    assert_eq!(status(&html, folder), Some(4), "nothing is replaced");
    assert_eq!(status(&["man", "pages"], folder), Some(0));
    assert!(folder.join("pages/holdfast-doctor-repair.1").is_file());
    assert_eq!(
        status(&["man", "pages"], folder),
        Some(4),
        "nothing is replaced"
    );
    fs::create_dir(folder.join("man1")).expect("a folder");
    fs::write(folder.join("man1/other.1"), "").expect("a file");
    assert_eq!(status(&["man", "man1"], folder), Some(0));
    assert!(folder.join("man1/holdfast-doctor.1").is_file());
    let bash = doctor(&["completions", "bash"], folder);
    assert!(String::from_utf8_lossy(&bash.stdout).contains("past-damage"));
}

#[test]
fn help_has_examples_and_explains_the_json_byte_encoding() {
    let folder = tempfile::tempdir().expect("a folder");
    let help = |command: &str| {
        let output = doctor(&[command, "--help"], folder.path());
        String::from_utf8(output.stdout).expect("text")
    };
    for command in [
        "check",
        "inspect",
        "convert",
        "split",
        "merge",
        "diff",
        "memory",
        "man",
        "completions",
        "keygen",
        "journal",
        "recover",
        "trial",
        "repair",
        "restore",
    ] {
        let text = help(command);
        assert!(text.contains("Examples:\n  holdfast-doctor"), "{text}");
    }
    assert!(help("convert").contains("one character per byte"));
}

#[test]
fn a_reversed_slot_range_is_a_usage_error() {
    let folder = tempfile::tempdir().expect("a folder");
    write_file(&folder.path().join("in.aof"));
    for arguments in [
        &["inspect", "in.aof", "--keys", "--slots", "9-3"][..],
        &["diff", "in.aof", "in.aof", "--slots", "9-3"],
    ] {
        assert_eq!(status(arguments, folder.path()), Some(2), "{arguments:?}");
    }
}

/// Writes a Holdfast-style snapshot with a script, a user and a hash field TTL in auxiliary fields.
fn write_snapshot(path: &Path) {
    let mut writer = RdbWriter::new(Vec::new(), Compression::Lzf).expect("memory");
    writer.aux(b"hf-keys", b"1").expect("memory");
    writer.aux(b"lua", b"return 1").expect("memory");
    writer
        .aux(
            b"hf-acl-user",
            b"default on sanitize-payload #00 ~* &* +@all",
        )
        .expect("memory");
    writer.select_db(0).expect("memory");
    let deadline = [
        &4_102_444_800_000i64.to_le_bytes()[..],
        &1u32.to_le_bytes(),
        b"f",
    ]
    .concat();
    writer
        .aux(b"hf-field-deadlines", &deadline)
        .expect("memory");
    let mut value = writer.key(b"h", KeyAttributes::default()).expect("memory");
    value.hash_pairs(2).expect("memory");
    value.pair(b"f", b"v").expect("memory");
    value.pair(b"g", b"w").expect("memory");
    value.finish();
    fs::write(path, writer.finish().expect("memory")).expect("a file");
}

#[test]
fn auxiliary_data_is_kept_in_rdb_and_its_loss_in_json_is_reported() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_snapshot(&folder.join("in.rdb"));
    let convert = |from: &str, to: &str, output: &str| {
        let done = doctor(&["convert", from, "--to", to, "--output", output], folder);
        let said = String::from_utf8_lossy(&done.stderr).into_owned();
        (done.status.code(), said)
    };
    assert_eq!(
        convert("in.rdb", "rdb12", "out.rdb"),
        (Some(0), "1 keys written\n".to_owned())
    );
    let bytes = fs::read(folder.join("out.rdb")).expect("a file");
    for kept in ["return 1", "hf-acl-user", "default on sanitize-payload"] {
        let mut windows = bytes.windows(kept.len());
        assert!(windows.any(|window| window == kept.as_bytes()), "{kept}");
    }
    // File metadata is not copied.
    assert!(!bytes.windows(7).any(|window| window == b"hf-keys"));
    assert_eq!(status(&["diff", "in.rdb", "out.rdb"], folder), Some(0));

    let (status, said) = convert("out.rdb", "json", "out.json");
    assert_eq!(status, Some(1), "{said}");
    for lost in ["lost: a loaded script (1)", "lost: an ACL user"] {
        assert!(said.contains(lost), "{said}");
    }
    let json = fs::read_to_string(folder.join("out.json")).expect("a file");
    assert!(json.contains("4102444800000"), "{json}");
}

#[test]
fn filters_parts_and_merged_files_keep_users_and_scripts_once() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_snapshot(&folder.join("in.rdb"));
    let count = |file: &str, wanted: &str| {
        let bytes = fs::read(folder.join(file)).expect("a file");
        let windows = bytes.windows(wanted.len());
        windows
            .filter(|window| *window == wanted.as_bytes())
            .count()
    };
    let filter = [
        "filter",
        "in.rdb",
        "--to",
        "rdb12",
        "--output",
        "few.rdb",
        "--pattern",
        "none*",
    ];
    assert_eq!(status(&filter, folder), Some(1));
    let split = [
        "split",
        "in.rdb",
        "--parts",
        "2",
        "--to",
        "rdb12",
        "--output-prefix",
        "part",
    ];
    assert_eq!(status(&split, folder), Some(0));
    let merge = [
        "merge",
        "part-0.rdb",
        "part-1.rdb",
        "in.rdb",
        "--to",
        "rdb12",
        "--output",
        "all.rdb",
    ];
    // The key is in a part and in the whole file, and the same in both.
    assert_eq!(status(&merge, folder), Some(0));
    for file in ["few.rdb", "part-0.rdb", "part-1.rdb", "all.rdb"] {
        for wanted in ["hf-acl-user", "return 1"] {
            assert_eq!(count(file, wanted), 1, "{wanted} in {file}");
        }
    }
    assert_eq!(status(&["diff", "in.rdb", "all.rdb"], folder), Some(0));
}

#[test]
fn append_only_files_are_inspected_like_images() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_file(&folder.join("in.aof"));
    for (arguments, wanted) in [
        (&["--keys", "--type", "list"][..], "0: jobs (list"),
        (&["--key", "jobs"], "  b\n"),
        (&["--key", "user:1", "--json"], "\"value\":\"one\""),
        (&["--commands"], "in.aof 0: SELECT 0"),
        (&["--offset", "60"], "SET"),
    ] {
        let output = doctor(&[&["inspect", "in.aof"], arguments].concat(), folder);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        assert!(text.contains(wanted), "{arguments:?}: {text}");
    }
    let listed = doctor(&["inspect", "in.aof", "--keys", "--type", "list"], folder);
    let text = String::from_utf8_lossy(&listed.stdout).into_owned();
    // A replayed key has no file offset, so its memory size is shown.
    assert_eq!(text, "0: jobs (list, quicklist, 136 bytes in memory)\n");
    let summary = doctor(&["inspect", "in.aof", "--json"], folder);
    let summary: serde_json::Value = serde_json::from_slice(&summary.stdout).expect("JSON");
    assert_eq!(summary["by_database"]["0"], 4);
    assert_eq!(summary["by_type"]["hash, listpack"]["keys"], 1);
    assert_eq!(summary["by_bytes"]["256"], 1);
    assert_eq!(summary["by_time_left"][5], serde_json::json!(["longer", 1]));
    assert_eq!(summary["largest"][0][2], "jobs");
}

#[test]
fn suspect_aof_keys_go_to_a_separate_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_file(&folder.join("in.aof"));
    let mut text = fs::read(folder.join("in.aof")).expect("a file");
    // Damage the first push to `jobs`, which makes that list suspect.
    let at = text
        .windows(5)
        .position(|word| word == b"RPUSH")
        .expect("it is there");
    text[at - 4] = b'!';
    text.extend(b"*3\r\n$5\r\nRPUSH\r\n$4\r\njobs\r\n$1\r\nd\r\n");
    fs::write(folder.join("in.aof"), text).expect("a file");
    let repair = |output: &str, more: &[&str]| {
        let arguments = ["repair", "in.aof", "--past-damage", "--output", output];
        let output = doctor(&[&arguments, more].concat(), folder);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
    };
    repair("all.aof", &[]);
    repair("good.aof", &["--suspects", "suspects.rdb"]);
    let difference = doctor(&["diff", "all.aof", "good.aof", "--json"], folder);
    let json: serde_json::Value = serde_json::from_slice(&difference.stdout).expect("JSON");
    let only_first = json["only_first"].to_string();
    assert!(
        only_first.contains("jobs") && !only_first.contains("user"),
        "{json}"
    );
    let apart = doctor(&["inspect", "suspects.rdb", "--key", "jobs"], folder);
    assert!(
        String::from_utf8_lossy(&apart.stdout).ends_with("  d\n"),
        "{apart:?}"
    );
    let timeless = [
        "repair",
        "in.aof",
        "--until",
        "1700000000",
        "--output",
        "then.aof",
    ];
    assert_eq!(status(&timeless, folder), Some(3), "it has no timestamps");
}

#[test]
fn functions_and_equal_keys_of_two_files_are_compared() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_file(&folder.join("in.aof"));
    let mut text = fs::read(folder.join("in.aof")).expect("a file");
    let code = "#!lua name=f\nredis.register_function('f', function() return 1 end)";
    let load = format!(
        "*3\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n${}\r\n{code}\r\n",
        code.len()
    );
    text.extend(load.as_bytes());
    fs::write(folder.join("more.aof"), text).expect("a file");
    let differs = doctor(&["diff", "in.aof", "more.aof"], folder);
    assert_eq!(differs.status.code(), Some(1), "{differs:?}");
    let merge = [
        "merge", "in.aof", "more.aof", "--to", "rdb12", "--output", "both.rdb",
    ];
    assert_eq!(status(&merge, folder), Some(0), "equal keys are no loss");
    assert_eq!(status(&["diff", "both.rdb", "more.aof"], folder), Some(0));
}
