//! Reads `tests/fixtures`, in which files named `*.zst` are compressed. The doctor's tests include
//! this file too.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

/// The folders of all releases, oldest first.
pub(crate) const RELEASES: [&str; 8] = [
    "release-0.1.0",
    "release-0.2.0",
    "release-0.3.0",
    "release-0.4.0",
    "release-0.5.0",
    "release-0.6.0",
    "release-0.7.0",
    "release-0.8.0",
];
pub(crate) const FIRST_RELEASE: &str = RELEASES[0];
pub(crate) const NEWEST_RELEASE: &str = RELEASES[RELEASES.len() - 1];

/// The folders of release `version` and of all later ones.
pub(crate) fn releases_since(version: &str) -> impl Iterator<Item = &'static str> + use<> {
    let first = RELEASES.iter().position(|it| it.ends_with(version));
    RELEASES.into_iter().skip(first.expect("a release"))
}

/// The content of a fixture file.
fn read(name: impl AsRef<Path>) -> Vec<u8> {
    let path = path_of(name);
    let bytes = fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    if is_compressed(&path) {
        zstd::decode_all(bytes.as_slice()).expect("the fixture is intact")
    } else {
        bytes
    }
}

/// The lines of a fixture file; there is at least one.
pub(crate) fn lines(name: &str) -> Vec<String> {
    let text = String::from_utf8(read(name)).expect("the fixture is text");
    assert!(!text.is_empty(), "{name} is empty");
    text.lines().map(str::to_owned).collect()
}

/// A fixture file with one JSON value on each line.
pub(crate) fn json_lines(name: &str) -> Vec<Json> {
    let parse = |line: &String| serde_json::from_str(line).expect("the fixture is JSON");
    lines(name).iter().map(parse).collect()
}

/// The strings of a JSON array.
pub(crate) fn words(array: &Json) -> Vec<&str> {
    let items = array.as_array().expect("an array").iter();
    items.map(|word| word.as_str().expect("a string")).collect()
}

/// Decompresses a fixture folder into `target`.
pub(crate) fn unpack(folder: impl AsRef<Path>, target: &Path) {
    fs::create_dir_all(target).expect("the target is writable");
    for entry in fs::read_dir(path_of(folder)).expect("the fixture exists") {
        let source = entry.expect("the fixture is readable").path();
        let mut copy = target.join(source.file_name().expect("an entry has a name"));
        if source.is_dir() {
            unpack(&source, &copy);
            continue;
        }
        if is_compressed(&source) {
            copy.set_extension("");
        }
        fs::write(copy, read(&source)).expect("the target is writable");
    }
}

fn is_compressed(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "zst")
}

fn path_of(name: impl AsRef<Path>) -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut candidates = package
        .ancestors()
        .map(|folder| folder.join("tests/fixtures"));
    let root = candidates.find(|folder| folder.join(FIRST_RELEASE).is_dir());
    root.expect("the repository has the fixtures").join(name)
}
