//! Helpers that build small inputs and capture the doctor's output.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use holdfast_formats::aof::AofWriter;
use holdfast_formats::crc64;

use crate::program::doctor;

/// Runs a command line without quotes in a folder. Returns its status and all that it printed.
pub(crate) fn run(folder: &Path, line: &str) -> (i32, String) {
    let output = doctor(&line.split(' ').collect::<Vec<_>>(), folder);
    let said = [output.stdout, output.stderr].concat();
    let status = output.status.code().expect("no signal");
    (status, String::from_utf8_lossy(&said).into_owned())
}

/// The keys of a file by name, as JSON lines show them.
pub(crate) fn keys_of(folder: &Path, file: &str) -> BTreeMap<String, serde_json::Value> {
    let words = [
        "convert",
        file,
        "--to",
        "json",
        "--output",
        "-",
        "--allow-loss",
    ];
    let output = doctor(&words, folder);
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let keys = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let named = |key: serde_json::Value| (key["key"].as_str().expect("a name").to_owned(), key);
    keys.map(|key| named(key.expect("JSON"))).collect()
}

/// An append-only file of commands whose words are separated by spaces.
pub(crate) fn commands(lines: &[&str]) -> Vec<u8> {
    let mut writer = AofWriter::new(Vec::new());
    for line in lines {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        writer.command(&words).expect("memory");
    }
    writer.finish().expect("memory")
}

/// An RDB file of these records, with the right checksum.
pub(crate) fn image(header: &str, records: &[u8]) -> Vec<u8> {
    let mut bytes = [header.as_bytes(), records, b"\xff"].concat();
    bytes.extend(crc64(0, &bytes).to_le_bytes());
    bytes
}

/// A folder with these files.
pub(crate) fn folder_of(files: &[(&str, &[u8])]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    for (name, bytes) in files {
        fs::write(folder.path().join(name), bytes).expect("a file");
    }
    folder
}
