//! The content of reports, and the encoding of names and values in text, CSV and JSON lines.

use std::fs;

use holdfast_formats::crc64;

use crate::inputs::{commands, folder_of, image, run};

#[test]
fn check_opens_with_its_verdict_and_does_not_count_an_unknown_loss() {
    let whole = image("REDIS0009", b"\x00\x01a\x01b\x00\x01c\x01d");
    let folder = folder_of(&[("whole", &whole), ("cut", &whole[..14])]);
    let (_, said) = run(folder.path(), "check whole");
    assert!(said.starts_with("whole is intact\n"), "{said}");
    assert!(said.contains("Holdfast: loads 2 keys"), "{said}");
    for line in ["check cut", "repair cut"] {
        let (status, said) = run(folder.path(), line);
        assert_eq!(status, 1, "{said}");
        assert!(
            said.contains("1 good, 0 suspect, an unknown number lost"),
            "{said}"
        );
    }
    let (_, said) = run(folder.path(), "check cut --json");
    let report: serde_json::Value = serde_json::from_str(&said).expect("JSON");
    assert_eq!(report["verdict"], "damaged");
    assert_eq!(report["may_lack_more"], true);
}

#[test]
fn where_every_key_is_suspect_one_printed_command_writes_them() {
    let mut bytes = image("REDIS0009", b"\x00\x01a\x0aplain text\x00\x01c\x01d");
    bytes[13..23].make_ascii_uppercase();
    for line in ["check in", "repair in", "repair in --output in.repaired"] {
        let folder = folder_of(&[("in", &bytes)]);
        let (status, said) = run(folder.path(), line);
        assert_eq!(status, 1, "{said}");
        assert!(said.contains("The risk is"), "{said}");
        let printed = said
            .lines()
            .filter_map(|line| line.strip_prefix("run: holdfast-doctor "));
        let [command] = printed.collect::<Vec<_>>()[..] else {
            panic!("{said}");
        };
        assert_eq!(run(folder.path(), command).0, 1);
        let (status, said) = run(folder.path(), "check in.repaired");
        assert_eq!(status, 0, "{said}");
        assert!(said.contains("keys: 2 good"), "{said}");
    }
}

#[test]
fn a_torn_command_names_its_key_only_if_all_of_the_name_is_there() {
    let bytes = commands(&["SET late:2 old", "SET late:29 value"]);
    let name_end = bytes.len() - "\r\n$5\r\nvalue\r\n".len();
    for (end, want) in [
        (name_end + 1, true),
        (name_end, true),
        (name_end - 1, false),
    ] {
        let folder = folder_of(&[("in", &bytes[..end])]);
        let (_, said) = run(folder.path(), "check in");
        assert_eq!(said.contains("key late:29 of database 0"), want, "{said}");
        assert!(said.contains("keys: 1 good, 0 suspect"), "{said}");
    }
}

#[test]
fn converted_line_ends_are_named_and_cost_no_key() {
    let text = String::from_utf8(commands(&["SET a 1", "SET b 2"])).expect("text");
    let folder = folder_of(&[("in", text.replace("\r\n", "\n").as_bytes())]);
    let (status, said) = run(folder.path(), "check in");
    assert_eq!(status, 1, "{said}");
    assert!(said.contains("line ends"), "{said}");
    assert!(said.contains("2 good, 0 suspect, 0 lost"), "{said}");
}

#[test]
fn utf8_keys_are_shown_as_text() {
    let folder = folder_of(&[("in", &commands(&["SET größe:1 a", "SET 商品:1 b"]))]);
    for line in [
        "memory in",
        "memory in --as csv",
        "memory in --as html",
        "inspect in --keys",
        "inspect in --keys --json",
        "memory in --json",
        "convert in --to json --output -",
        "inspect in --commands",
    ] {
        let (_, said) = run(folder.path(), line);
        assert!(
            said.contains("größe:1") && said.contains("商品:1"),
            "{line}: {said}"
        );
        assert!(!said.contains('Ã'), "{line}: {said}");
    }
}

#[test]
fn json_lines_are_text_unless_the_line_or_the_user_says_bytes() {
    let line = |key, value| {
        format!(r#"{{"db":0,"key":"{key}","type":"string","value":"{value}"}}"#) + "\n"
    };
    let zoe = line("k", "Zoë");
    let marked = |charset| zoe.replace('}', &format!(r#","charset":"{charset}"}}"#));
    let (text, bytes) = (Some("Zoë".as_bytes()), Some(&b"Zo\xeb"[..]));
    for (file, flags, want) in [
        (zoe.clone(), "", text),
        (zoe.clone(), " --raw", bytes),
        (marked("utf-8"), "", text),
        (marked("UTF-8"), " --raw", text),
        (marked("bytes"), "", bytes),
        (marked("latin-1"), "", None),
        (line("k", r"Zo\u00eb"), "", text),
        (line("k", r"\ud83d\ude00"), "", Some("😀".as_bytes())),
        (line("k", r"\ud83d"), "", None),
        (line("k", "ZoÃ«"), "", Some("ZoÃ«".as_bytes())),
        (line("k", "ZoÃ«"), " --raw", text),
        (line("k", "商品"), " --raw", None),
        (line("other", "ZoÃ«") + &zoe, "", text),
        (line("other", r"\u0000ÿ") + &zoe, "", text),
    ] {
        let folder = folder_of(&[("in", file.as_bytes())]);
        let (status, said) = run(
            folder.path(),
            &format!("convert in --pattern k --output out.resp{flags}"),
        );
        let written = fs::read(folder.path().join("out.resp")).ok();
        let value = written
            .as_deref()
            .and_then(|it| it.trim_ascii_end().rsplit(|byte| *byte == b'\n').next());
        assert_eq!(
            (status, value),
            (if want.is_some() { 0 } else { 4 }, want),
            "{file}{flags}: {said}"
        );
    }
}

#[test]
fn json_lines_in_another_encoding_are_refused() {
    let line = b"{\"db\":0,\"key\":\"Zo\xeb\",\"type\":\"string\",\"value\":\"v\"}\n";
    let folder = folder_of(&[("in", line)]);
    let (status, said) = run(folder.path(), "convert in --output out.rdb");
    assert_eq!(status, 4, "{said}");
    assert!(said.contains("line 1: byte 18 is not UTF-8"), "{said}");
}

#[test]
fn the_error_of_a_json_line_keeps_its_accents() {
    let line = r#"{"db":0,"key":"k","type":"string","value":"v","größe":1}"#;
    let folder = folder_of(&[("in", line.as_bytes())]);
    let (_, said) = run(folder.path(), "convert in --output out.rdb");
    assert!(said.contains("unknown field `größe`"), "{said}");
}

#[test]
fn data_after_the_end_of_an_rdb_file_is_not_passed_over() {
    let one = image("REDIS0009", b"\x00\x01a\x01b");
    let two = [one.clone(), image("REDIS0009", b"\x00\x01c\x01d")].concat();
    let folder = folder_of(&[("one", &one), ("two", &two)]);
    for line in [
        "diff one two",
        "memory two",
        "inspect two --keys --min-length 1",
        "convert two --output out.rdb",
    ] {
        let (status, said) = run(folder.path(), line);
        assert_eq!(status, 1, "{line}: {said}");
        assert!(said.contains("bytes after the end"), "{line}: {said}");
    }
}

#[test]
fn a_report_in_json_says_how_a_name_is_encoded() {
    let names = b"\x00\x04Zo\xc3\xab\x01a\x00\x03Zo\xeb\x01b";
    let folder = folder_of(&[("in", &image("REDIS0009", names)), ("empty", b"")]);
    let (_, said) = run(folder.path(), "diff in empty --json");
    let report: serde_json::Value = serde_json::from_str(&said).expect("JSON");
    let name = |charset| serde_json::json!({"database": 0, "key": "Zoë", "charset": charset});
    assert_eq!(
        report["only_first"]["named"],
        serde_json::json!([name("utf-8"), name("bytes")])
    );
}

#[test]
fn a_file_for_a_pipe_may_have_blank_lines() {
    let [one, two] = ["SET a 1", "RPUSH b 2"].map(|line| commands(&[line]));
    let plain = [&one[..], &two].concat();
    for (before, blank) in [("", "\n"), ("", "\r\n"), ("\r\n", "\n\n")] {
        let file = [
            before.as_bytes(),
            &one,
            blank.as_bytes(),
            &two,
            blank.as_bytes(),
        ]
        .concat();
        let folder = folder_of(&[
            ("load.resp", &file),
            ("appendonly.aof", &file),
            ("plain", &plain),
        ]);
        let (status, said) = run(folder.path(), "diff load.resp plain");
        assert!(status == 0 && said.contains("2 keys are equal"), "{said}");
        let (status, said) = run(folder.path(), "check load.resp");
        assert!(
            status == 0 && said.contains("Holdfast: does not start"),
            "{said}"
        );
        assert_ne!(run(folder.path(), "check appendonly.aof").0, 0);
    }
}

#[test]
fn utf16_text_is_named() {
    let line = r#"{"db":0,"key":"k","type":"string","value":"v"}"#;
    for text in [line.to_owned(), format!("\u{feff}{line}")] {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let folder = folder_of(&[("in", &Vec::from_iter(text.encode_utf16().flat_map(order)))]);
            let (status, said) = run(folder.path(), "convert in --output out");
            assert!(status == 3 && said.contains("UTF-16"), "{said}");
        }
    }
}

#[test]
fn a_filter_that_matches_nothing_is_no_success() {
    let folder = folder_of(&[("in", &commands(&["SET journal 1"]))]);
    for line in [
        "diff in in",
        "convert in --output -",
        "merge in in --output -",
        "split in --by-type --output-prefix",
    ] {
        for (pattern, want) in [("journal", 0), ("jornal", 1)] {
            let prefix = if line.starts_with("split") {
                format!(" {pattern}")
            } else {
                String::new()
            };
            let (status, said) = run(
                folder.path(),
                &format!("{line}{prefix} --pattern {pattern}"),
            );
            assert_eq!(status, want, "{line} {pattern}: {said}");
        }
    }
}

#[test]
fn a_dump_is_not_replaced_beside_append_only_files() {
    let mut dump = image("REDIS0009", b"\x00\x01a\x01b");
    dump[13] ^= 1;
    for other in ["appendonly.aof", "appendonlydir/appendonly.aof.manifest"] {
        let folder = folder_of(&[("dump.rdb", &dump)]);
        let other = folder.path().join(other);
        fs::create_dir_all(other.parent().expect("a folder")).expect("a folder");
        fs::write(other, b"").expect("a file");
        let (_, said) = run(folder.path(), "repair dump.rdb --output saved.rdb");
        let [command] = Vec::from_iter(said.lines().filter_map(|it| it.strip_prefix("run: ")))[..]
        else {
            panic!("{said}");
        };
        let (status, said) = run(
            folder.path(),
            command.strip_prefix("holdfast-doctor ").expect("no mv"),
        );
        assert!(status == 0 && said.contains("--appendonly yes"), "{said}");
    }
}

#[test]
fn json_written_as_utf8_keeps_binary_values_and_reads_back_either_way() {
    let records = [
        &b"\x00\x01a\x06"[..],
        "商品".as_bytes(),
        b"\x00\x01b\x03Zo\xeb",
    ]
    .concat();
    let folder = folder_of(&[("in", &image("REDIS0009", &records))]);
    run(folder.path(), "convert in --to json --output out");
    let written = fs::read_to_string(folder.path().join("out")).expect("text");
    assert!(written.contains(r#""value":"商品""#), "{written}");
    for line in ["diff in out", "diff in out --raw"] {
        let (status, said) = run(folder.path(), line);
        assert_eq!(status, 0, "{said}");
        assert!(!said.contains("warning"), "{said}");
    }
}

#[test]
fn formulas_are_escaped_unless_raw_is_given() {
    let folder = folder_of(&[("in", &commands(&["SET =1+1:x -5"]))]);
    let (_, said) = run(folder.path(), "memory in --as csv");
    assert!(
        said.contains("prefix,\"'=1+1:\"") && said.contains("key,\"'=1+1:x\""),
        "{said}"
    );
    for (flags, row) in [
        ("", "0,'=1+1:x,string,,,-5\n"),
        (" --raw", "0,=1+1:x,string,,,-5\n"),
    ] {
        let (status, said) = run(
            folder.path(),
            &format!("convert in --to csv --output -{flags}"),
        );
        assert!(status == 0 && said.contains(row), "{said}");
    }
}

#[test]
fn listed_commands_are_those_that_change_the_wanted_keys() {
    let lines = [
        "SET user:1 a",
        "SET job:1 b",
        "SELECT 2",
        "MSET job:2 c user:2 d",
        "FLUSHALL",
    ];
    let folder = folder_of(&[("in", &commands(&lines))]);
    let listed = |options: &str| -> Vec<String> {
        let (_, said) = run(folder.path(), &format!("inspect in --commands {options}"));
        let commands = said.lines().filter_map(|line| line.split_once(": "));
        commands.map(|(_, command)| command.to_owned()).collect()
    };
    let want = [
        "db 0: SET user:1 a",
        "db 2: MSET job:2 c user:2 d",
        "db 2: FLUSHALL",
    ];
    assert_eq!(listed("--pattern user:*"), want);
    assert_eq!(listed("--pattern user:* --db 2"), want[1..]);
}

#[test]
fn split_reports_a_duplicate_key_and_writes_it_once() {
    let folder = folder_of(&[("in", &image("REDIS0009", b"\0\x01k\x01a\0\x01k\x01b"))]);
    let (status, said) = run(
        folder.path(),
        "split in --by-type --to json --output-prefix out",
    );
    assert_eq!(status, 1, "{said}");
    let (status, said) = run(folder.path(), "split in --by-type --output-prefix out");
    assert_eq!(status, 1, "{said}");
    assert_eq!(run(folder.path(), "check out-string.rdb").0, 0);
}

#[test]
fn the_memory_csv_counts_a_relative_ttl_from_now() {
    let folder = folder_of(&[("in", &commands(&["SELECT 20", "SETEX k 7200 v"]))]);
    let (_, said) = run(folder.path(), "memory in --as csv");
    for start in ["key,\"k\",1,", "ttl,\"a day\",1,"] {
        let row = said.lines().find(|row| row.starts_with(start));
        assert!(row.is_some_and(|row| row.ends_with(",1")), "{said}");
    }
}

#[test]
fn a_repaired_payload_is_not_passed_off_as_another_format() {
    let mut payload = b"\0\x05value\x09\0".to_vec();
    payload.extend(crc64(0, &payload).to_le_bytes());
    payload[3] ^= 1;
    let folder = folder_of(&[("in", &payload)]);
    assert_eq!(run(folder.path(), "repair in --output out --to json").0, 2);
    assert_eq!(run(folder.path(), "repair in --output out").0, 0);
}
