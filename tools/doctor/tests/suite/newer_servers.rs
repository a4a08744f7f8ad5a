//! What a newer server has written is no damage, and a repair keeps it. Without a mark of such a
//! server it is unknown. All commands, options, codes and versions here are made up.

use std::fs;
use std::path::Path;

use holdfast_formats::crc64;
use serde_json::Value;
use tempfile::TempDir;

use crate::inputs::{commands, folder_of, image, run};
use crate::program::doctor;

const MANIFEST: &[u8] = b"file a.1.base.rdb seq 1 type b\nfile a.1.incr.aof seq 1 type i\n";
const UNKNOWN: &str = "unknown: newer or damaged";
const TORN: &[u8] = b"*3\r\n$3\r\nSE";
const KEY: &[u8] = b"\x00\x05key:1\x01v";
/// A key of a type that no server has.
const NEW_TYPE: &[u8] = b"\x63\x05key:2\x02ab";
const NEW_OPCODE: &[u8] = b"\xc8\x00";
const READERS: [&str; 4] = [
    "convert in --to json --output -",
    "diff in in",
    "memory in",
    "inspect in --keys",
];
const NEW_COMMANDS: [&[&str]; 8] = [
    &["QUUXIFY k v"],
    // One byte from HPEXPIREAT.
    &["QPEXPIREAT k 5"],
    &["SET k w QUUX"],
    &["XGROUP QUUX k g"],
    &["FUNCTION QUUX"],
    &["CLUSTER QUUX 0 5"],
    &["MULTI", "QSET k", "QUUX", "SET j 1", "EXEC"],
    &["QPUSH list x", "LSET list 0 y"],
];

fn field(name: &str, value: &str) -> Vec<u8> {
    let length = |text: &str| [u8::try_from(text.len()).expect("a short text")];
    let (name_length, value_length) = (length(name), length(value));
    [
        b"\xfa",
        &name_length[..],
        name.as_bytes(),
        &value_length,
        value.as_bytes(),
    ]
    .concat()
}

fn marked_image(records: &[u8]) -> Vec<u8> {
    let mark = field("redis-ver", "40.2.1");
    image("REDIS0012", &[&mark, records].concat())
}

fn without_checksum(mut image: Vec<u8>) -> Vec<u8> {
    let at = image.len() - 8;
    image[at..].fill(0);
    image
}

/// A folder whose `in` is an append-only directory.
fn directory(base: &[u8], log: &[u8]) -> TempDir {
    let folder = folder_of(&[]);
    let dir = folder.path().join("in");
    fs::create_dir(&dir).expect("a directory");
    for (name, bytes) in [
        ("a.1.base.rdb", base),
        ("a.1.incr.aof", log),
        ("a.manifest", MANIFEST),
    ] {
        fs::write(dir.join(name), bytes).expect("a file");
    }
    folder
}

fn log_with(new: &[&str]) -> Vec<u8> {
    commands(&[&["SELECT 0", "SET k v"], new, &["SET last 1"]].concat())
}

fn read(folder: &TempDir, name: &str) -> Vec<u8> {
    fs::read(folder.path().join(name)).expect("it was written")
}

fn assert_says(folder: &Path, line: &str, status: i32, text: &str) -> String {
    let (found, said) = run(folder, line);
    assert!(
        found == status && said.contains(text),
        "{line}: {found}: {said}"
    );
    said
}

fn assert_newer(folder: &Path, line: &str, status: i32) {
    let said = assert_says(folder, line, status, "a newer server");
    for word in ["damage", "run:"] {
        assert!(!said.contains(word), "{line}: {said}");
    }
}

fn verdict(folder: &Path) -> Value {
    let output = doctor(&["check", "in", "--json"], folder);
    let report: Value = serde_json::from_slice(&output.stdout).expect("a report");
    if report["verdict"] == "unsupported" {
        assert_eq!(report["may_lack_more"], true, "{report}");
    }
    report["verdict"].clone()
}

/// Runs the repair that `check` advises, which writes `in.repaired`.
fn follow_advice(folder: &Path) -> String {
    let said = assert_says(folder, "check in", 1, "in is damaged");
    let (_, line) = said.split_once("run: holdfast-doctor ").expect("advice");
    assert_says(folder, line.trim(), 1, "kept as it is")
}

#[test]
fn new_commands_under_a_mark_are_no_damage_and_stay_in_a_repair() {
    for new in NEW_COMMANDS {
        let folder = directory(&marked_image(KEY), &log_with(new));
        assert_eq!(verdict(folder.path()), "unsupported", "{new:?}");
        for line in [
            "check in",
            "inspect in",
            "repair in --output plain",
            "repair in --output past --past-damage",
        ] {
            assert_newer(folder.path(), line, 3);
        }
        for line in READERS {
            assert_newer(folder.path(), line, 1);
        }
        for output in ["plain/a.1.incr.aof", "past/a.1.incr.aof"] {
            assert_eq!(read(&folder, output), log_with(new), "{new:?}");
        }
    }
}

#[test]
fn each_mark_holds_for_a_directory_its_parts_and_a_single_file() {
    let log = log_with(&["QPEXPIREAT k 5"]);
    for base in [
        image("REDIS0030", KEY),
        image("VALKEY099", KEY),
        image("REDIS0011", &field("valkey-ver", "40.0.0")),
        image("REDIS0017", &field("redis-ver", "255.255.255")),
    ] {
        let folder = directory(&base, &log);
        let single = [base, log.clone()].concat();
        fs::write(folder.path().join("one"), &single).expect("a file");
        for input in ["in", "in/a.1.incr.aof", "one"] {
            assert_says(
                folder.path(),
                &format!("check {input}"),
                3,
                "a newer server",
            );
        }
        for (input, want) in [("in/a.1.incr.aof", &log), ("one", &single)] {
            let line = format!("repair {input} --output out --past-damage");
            assert_says(folder.path(), &line, 3, "a newer server");
            assert_eq!(read(&folder, "out"), *want);
            fs::remove_file(folder.path().join("out")).expect("it is there");
        }
    }
}

#[test]
fn new_commands_without_a_mark_are_unknown() {
    let base = image("REDIS0010", &field("redis-ver", "7.0.15"));
    for new in NEW_COMMANDS {
        let folder = directory(&base, &log_with(new));
        assert_eq!(verdict(folder.path()), "unknown", "{new:?}");
        assert_says(folder.path(), "check in", 1, &format!("in is {UNKNOWN}"));
        let others = ["inspect in", "repair in", "repair in --past-damage"];
        for line in READERS.into_iter().chain(others) {
            assert_says(folder.path(), line, 1, UNKNOWN);
        }
    }
}

#[test]
fn the_advised_repair_of_real_damage_keeps_the_new_commands() {
    let (before, behind) = (log_with(&["QSET k"]), commands(&["QUUXIFY k", "QDEL k"]));
    let whole = [&before[..], &behind].concat();
    for log in [
        [&whole, TORN].concat(),
        [&before[..], &[0; 40], &behind].concat(),
    ] {
        let folder = directory(&marked_image(KEY), &log);
        follow_advice(folder.path());
        assert_eq!(read(&folder, "in.repaired/a.1.incr.aof"), whole);
        assert_newer(folder.path(), "check in.repaired", 3);
    }
}

#[test]
fn no_suspect_key_is_deleted_behind_a_new_command() {
    let mut damaged = commands(&["APPEND k x"]);
    damaged[0] = b'+';
    let (before, behind) = (log_with(&[]), commands(&["QUUXIFY k"]));
    let folder = directory(
        &marked_image(KEY),
        &[&before[..], &damaged, &behind].concat(),
    );
    let line = "repair in --output out --past-damage --suspects apart.rdb";
    assert_says(
        folder.path(),
        line,
        1,
        "the suspect keys stay in the output",
    );
    assert_eq!(read(&folder, "out/a.1.incr.aof"), [before, behind].concat());
}

#[test]
fn no_converted_repair_is_advised_that_lacks_a_new_command() {
    let log = [&log_with(&["QUUXIFY k"]), TORN].concat();
    let folder = directory(&marked_image(KEY), &log);
    let line = "repair in --output out --for redis-8.8";
    let said = assert_says(folder.path(), line, 1, "the converted output lacks");
    assert!(!said.contains("run:"), "{said}");
}

#[test]
fn a_changed_exec_is_no_new_command() {
    let log = log_with(&["MULTI", "SET a 1", "EXEB"]);
    let folder = directory(&marked_image(KEY), &log);
    assert_says(
        folder.path(),
        "repair in --output out --past-damage",
        1,
        UNKNOWN,
    );
    let want = log_with(&["MULTI", "SET a 1", "EXEC"]);
    assert_eq!(read(&folder, "out/a.1.incr.aof"), want);
}

#[test]
fn the_checksum_of_a_payload_tells_a_newer_one_from_a_changed_one() {
    let payload = |body: &[u8]| [body, &crc64(0, body).to_le_bytes()].concat();
    let restore = |payload: &[u8], option: &str| {
        let head = format!(
            "*5\r\n$7\r\nRESTORE\r\n$1\r\nk\r\n$1\r\n0\r\n${}\r\n",
            payload.len()
        );
        let end = format!("\r\n${}\r\n{option}\r\n", option.len());
        [head.as_bytes(), payload, end.as_bytes()].concat()
    };
    for body in [&b"\x63\x01v\x0a\x00"[..], b"\x00\x01v\xe7\x03"] {
        let log = restore(&payload(body), "REPLACE");
        let folder = folder_of(&[("in", &log), ("value", &payload(body))]);
        assert_newer(folder.path(), "check in", 3);
        assert_newer(folder.path(), "check value", 3);
        assert_newer(folder.path(), READERS[0], 1);
    }
    let mut known = payload(b"\x00\x01v\x0a\x00");
    let folder = directory(&marked_image(KEY), &restore(&known, "QUUX"));
    assert_newer(folder.path(), "check in", 3);
    known[2] ^= 1;
    let folder = directory(&marked_image(KEY), &restore(&known, "REPLACE"));
    assert_says(folder.path(), "check in", 1, "does not match its checksum");
}

/// Images that the doctor cannot read, and that show no damage.
fn unread_images() -> Vec<Vec<u8>> {
    vec![
        image("REDIS0010", &[KEY, NEW_TYPE].concat()),
        image("REDIS0010", &[NEW_OPCODE, KEY].concat()),
        image("REDIS0900", KEY),
        without_checksum(marked_image(&[KEY, NEW_TYPE].concat())),
        without_checksum(image("REDIS0030", &[NEW_OPCODE, KEY].concat())),
    ]
}

#[test]
fn new_records_under_a_mark_or_a_valid_checksum_are_no_damage() {
    let compressed = b"VCS\x07\x07\x00\x01 a later codec".to_vec();
    for bytes in unread_images().into_iter().chain([compressed]) {
        for folder in [
            folder_of(&[("in", &bytes)]),
            directory(&bytes, &log_with(&[])),
        ] {
            assert_eq!(verdict(folder.path()), "unsupported");
            let others = ["check in", "inspect in", "repair in --output out"];
            for line in READERS.into_iter().chain(others) {
                assert_newer(folder.path(), line, 3);
            }
            assert!(!folder.path().join("out").exists());
        }
    }
}

#[test]
fn a_base_that_cannot_be_read_stays_in_the_repair_of_a_torn_tail() {
    let log = log_with(&[]);
    let compressed = [
        b"VCS\x07\x07\x00\x01 a later codec".to_vec(),
        b"\xfd7zXZ\0 a packed base".to_vec(),
    ];
    for base in unread_images().into_iter().chain(compressed) {
        let folder = directory(&base, &[&log, TORN].concat());
        follow_advice(folder.path());
        assert_eq!(read(&folder, "in.repaired/a.1.base.rdb"), base);
        assert_eq!(read(&folder, "in.repaired/a.1.incr.aof"), log);
    }
    for preamble in unread_images() {
        let whole = [&preamble[..], &log].concat();
        let folder = folder_of(&[("in", &[&whole, TORN].concat())]);
        follow_advice(folder.path());
        assert_eq!(read(&folder, "in.repaired"), whole);
    }
}

#[test]
fn a_truncated_dump_with_a_new_record_gets_no_repair_that_drops_it() {
    let keys = |numbers: std::ops::Range<u8>| -> Vec<u8> {
        let key = |number: u8| [&b"\x00\x05key:"[..], &[b'a' + number], b"\x01v"].concat();
        numbers.flat_map(key).collect()
    };
    let on_each_key = |number: u8| [NEW_OPCODE, &keys(number..number + 1)].concat();
    let prefixed: Vec<u8> = (20..26).flat_map(on_each_key).collect();
    for (new, end) in [(NEW_TYPE, 20), (NEW_OPCODE, 20), (&prefixed[..], 9)] {
        let bytes = marked_image(&[&keys(0..9), new, &keys(9..end)].concat());
        let folder = folder_of(&[("in", &bytes[..bytes.len() - 12])]);
        let others = ["check in", "inspect in", "repair in --output out"];
        for line in READERS.into_iter().chain(others) {
            let said = assert_says(folder.path(), line, 3, "also truncated or damaged");
            assert!(!said.contains("run:"), "{line}: {said}");
        }
        assert!(!folder.path().join("out").exists());
    }
}

#[test]
fn new_records_without_a_mark_or_a_checksum_are_unknown() {
    for new in [NEW_TYPE, NEW_OPCODE] {
        let bytes = without_checksum(image("REDIS0014", &[KEY, new].concat()));
        let folder = folder_of(&[("in", &bytes)]);
        assert_eq!(verdict(folder.path()), "unknown");
        let others = [
            "check in",
            "inspect in",
            "inspect in --offset 18",
            "repair in",
        ];
        for line in READERS.into_iter().chain(others) {
            assert_says(folder.path(), line, 1, UNKNOWN);
        }
    }
}

#[test]
fn a_changed_type_that_the_checksum_locates_is_damage_even_under_a_mark() {
    let whole = marked_image(KEY);
    let mut bytes = whole.clone();
    bytes[whole.len() - 9 - KEY.len()] = 0x63;
    let folder = folder_of(&[("in", &bytes)]);
    assert_eq!(verdict(folder.path()), "damaged");
    assert_says(
        folder.path(),
        "repair in --output out",
        0,
        "nothing is lost",
    );
    assert_eq!(read(&folder, "out"), whole);
}
