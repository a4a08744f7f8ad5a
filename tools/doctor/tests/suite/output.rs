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
        "inspect in --keys --json --utf8",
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
fn json_is_read_as_bytes_unless_utf8_is_given() {
    for value in ["Zoë", r"Zo\u00eb"] {
        let line = format!(r#"{{"db":0,"key":"k","type":"string","value":"{value}"}}"#);
        let folder = folder_of(&[("in", line.as_bytes())]);
        let (status, said) = run(folder.path(), "convert in --to resp --output -");
        assert_eq!(status, 0, "{said}");
        assert!(said.contains("$3\r\nZo\u{fffd}\r\n"), "{said}");
        let (_, said) = run(folder.path(), "convert in --to resp --output - --utf8");
        assert!(
            said.contains("$4\r\nZoë\r\n") && !said.contains("warning"),
            "{said}"
        );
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
    run(folder.path(), "convert in --to json --output out --utf8");
    let written = fs::read_to_string(folder.path().join("out")).expect("text");
    assert!(written.contains(r#""value":"商品""#), "{written}");
    for line in ["diff in out", "diff in out --utf8"] {
        let (status, said) = run(folder.path(), line);
        assert_eq!(status, 0, "{said}");
        assert!(!said.contains("warning"), "{said}");
    }
}

#[test]
fn formulas_are_escaped_in_reports_and_on_request_in_data() {
    let folder = folder_of(&[("in", &commands(&["SET =1+1:x -5"]))]);
    let (_, said) = run(folder.path(), "memory in --as csv");
    assert!(
        said.contains("prefix,\"'=1+1:\"") && said.contains("key,\"'=1+1:x\""),
        "{said}"
    );
    let (status, said) = run(folder.path(), "convert in --to csv --output -");
    assert_eq!(status, 0, "{said}");
    assert!(
        said.contains("0,=1+1:x,string,,,-5\n") && said.contains("--escape-formulas"),
        "{said}"
    );
    let (_, said) = run(
        folder.path(),
        "convert in --to csv --output - --escape-formulas",
    );
    assert!(
        said.contains("0,'=1+1:x,string,,,-5\n") && !said.contains("warning"),
        "{said}"
    );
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
