//! Finds the files of real servers that tests read: the small set in `tests/fixtures/samples`, or the
//! external set that `tests/samples/run` names in `HOLDFAST_SAMPLES`. A missing file fails the test.

use std::path::{Path, PathBuf};

const EXTERNAL_VARIABLE: &str = "HOLDFAST_SAMPLES";

/// The root of the set in use.
fn root() -> PathBuf {
    match std::env::var_os(EXTERNAL_VARIABLE) {
        Some(folder) => folder.into(),
        None => bundled_root(),
    }
}

/// The root of the set in the repository.
pub(crate) fn bundled_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures/samples")
}

/// Picks what applies to the set in use, such as a file name or the expected number of files.
pub(crate) fn bundled_or_external<T>(bundled: T, external: T) -> T {
    match std::env::var_os(EXTERNAL_VARIABLE) {
        Some(_) => external,
        None => bundled,
    }
}

/// The path of one sample.
pub(crate) fn path(name: &str) -> PathBuf {
    root().join("public").join(name)
}

/// The samples in these folders whose names end in `end`, sorted. There is at least one.
pub(crate) fn files(folders: &[&str], end: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for folder in folders {
        collect(&path(folder), end, &mut found);
    }
    assert!(!found.is_empty(), "no {end} file in {folders:?}");
    found.sort();
    found
}

fn collect(folder: &Path, end: &str, found: &mut Vec<PathBuf>) {
    let entries = std::fs::read_dir(folder);
    for entry in entries.unwrap_or_else(|error| panic!("{}: {error}", folder.display())) {
        let path = entry.expect("the folder is readable").path();
        if path.is_dir() {
            collect(&path, end, found);
        } else if path.to_string_lossy().ends_with(end) {
            found.push(path);
        }
    }
}
