//! Files of the newest servers, with data that older servers or the doctor do not support.

use std::fs;
use std::path::Path;

use holdfast_formats::crc64;
use holdfast_formats::rdb::{ModuleWriter, module_id};

use crate::program::doctor;

/// Writes an RDB file of these records, with a valid checksum.
fn write_file(path: &Path, header: &[u8], records: &[&[u8]]) {
    let mut bytes = [header, b"\xfe\x00", &records.concat(), b"\xff"].concat();
    bytes.extend(crc64(0, &bytes).to_le_bytes());
    fs::write(path, bytes).expect("a file");
}

/// Converts `in.rdb`, and returns the exit status and standard error.
fn convert(form: &str, folder: &Path) -> (Option<i32>, String) {
    let arguments = ["convert", "in.rdb", "--to", form, "--output", form];
    let converted = doctor(&arguments, folder);
    let said = String::from_utf8_lossy(&converted.stderr).into_owned();
    (converted.status.code(), said)
}

const TEXT: &[u8] = b"\x00\x04text\x05value";

/// A string with module metadata, and a stream with an idempotent producer.
fn newest_records() -> [Vec<u8>; 2] {
    // One class of metadata, whose value is 7.
    let metadata = [b"\xf3\x01\x01\x02\x03\x04\x02\x07\x00", TEXT].concat();
    // No entries and groups; one producer with one addition.
    let stream = b"\x1a\x06stream\x00\x00\x05\x01\x00\x00\x00\x00\x01\x00\x40\x64\x40\x64\x01\x01p\x01\x01i\x05\x01\x01\x00";
    [metadata, stream.to_vec()]
}

#[test]
fn a_vector_set_is_left_out_for_servers_that_would_refuse_the_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    let mut values = ModuleWriter::default();
    values.unsigned(3);
    let id = module_id(*b"vectorset", 0).to_be_bytes();
    let vectors = [&b"\x07\x07vectors\x81"[..], &id, &values.finish()].concat();
    write_file(&folder.join("in.rdb"), b"REDIS0012", &[TEXT, &vectors]);
    for form in ["rdb9", "rdb10", "rdb11", "valkey80"] {
        let (status, said) = convert(form, folder);
        assert_eq!(status, Some(1), "{form}: {said}");
        let lost = "lost: vector sets, which only Redis 8 has (1)\n  of key vectors";
        assert!(said.contains(lost), "{form}: {said}");
        assert!(said.contains("1 keys written"), "{form}: {said}");
        let listed = doctor(&["inspect", form, "--keys"], folder);
        let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
        assert!(listed.contains("text") && !listed.contains("vectors"));
    }
    assert_eq!(convert("rdb12", folder).0, Some(0));
}

#[test]
fn dropped_key_metadata_and_idmp_state_are_reported_and_show_in_diff() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    let records = newest_records();
    let records: Vec<&[u8]> = records.iter().map(Vec::as_slice).collect();
    write_file(&folder.join("in.rdb"), b"REDIS0013", &records);
    for (form, differing) in [
        ("rdb12", 2),
        ("valkey80", 2),
        ("rdb14", 1),
        ("aof", 1),
        ("json", 1),
    ] {
        let (status, said) = convert(form, folder);
        assert_eq!(status, Some(1), "{form}: {said}");
        let metadata = "module metadata of keys (KEY_META) (1)\n  of key text";
        assert!(said.contains(metadata), "{form}: {said}");
        let producers = "the idempotent ids of streams (IDMP), so a retried XADD may add a duplicate (1)\n  of key stream";
        assert_eq!(said.contains(producers), differing == 2, "{form}: {said}");
        let differs = doctor(&["diff", "in.rdb", form], folder);
        let found = String::from_utf8_lossy(&differs.stdout).into_owned();
        assert!(
            found.contains(&format!("{differing} keys differ")),
            "{form}: {found}"
        );
    }
    let itself = doctor(&["diff", "in.rdb", "in.rdb"], folder);
    assert_eq!(itself.status.code(), Some(0), "{itself:?}");
}

#[test]
fn preamble_data_dropped_by_replay_is_reported_as_lost() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("in.rdb");
    let records = newest_records();
    let records: Vec<&[u8]> = records.iter().map(Vec::as_slice).collect();
    write_file(&path, b"REDIS0013\xfa\x0caof-preamble\xc0\x01", &records);
    let mut bytes = fs::read(&path).expect("a file");
    bytes.extend(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n");
    fs::write(&path, bytes).expect("a file");
    for form in ["rdb12", "json"] {
        let (status, said) = convert(form, folder.path());
        assert_eq!(status, Some(1), "{form}: {said}");
        assert!(said.contains("3 keys written"), "{form}: {said}");
        let metadata = "module metadata of keys (KEY_META), in 1 keys (the first is text)";
        assert!(said.contains(metadata), "{form}: {said}");
        let producers = "the idempotent ids of streams (IDMP), so a retried XADD may add a duplicate (1)\n  of key stream";
        assert_eq!(said.contains(producers), form == "rdb12", "{form}: {said}");
    }
}

#[test]
fn an_unknown_type_is_unsupported_with_a_valid_checksum_and_damage_otherwise() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("in.rdb");
    // Parsed as a key name, the bytes after the type would run past the end of the file.
    write_file(&path, b"REDIS0012", &[TEXT, b"\x6b\x40\x43\x00\x01a"]);
    let unknown = doctor(&["check", "in.rdb"], folder.path());
    assert_eq!(unknown.status.code(), Some(3), "{unknown:?}");
    let said = String::from_utf8_lossy(&unknown.stderr).into_owned();
    assert!(
        said.contains("unknown type 107 at byte 23: not supported"),
        "{said}"
    );

    let mut bytes = fs::read(&path).expect("a file");
    for at in [14, 18, 22] {
        bytes[at] ^= 1;
    }
    fs::write(&path, bytes).expect("a file");
    let damaged = doctor(&["check", "in.rdb"], folder.path());
    assert_eq!(damaged.status.code(), Some(1), "{damaged:?}");
}
