//! Finds the files of real servers that tests read: the small set in `tests/fixtures/samples`, or the
//! external set that `tests/samples/run` names in `HOLDFAST_SAMPLES`. A missing file fails the test.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const EXTERNAL_VARIABLE: &str = "HOLDFAST_SAMPLES";

/// A row of the set's index, by column name.
pub(crate) type Row = BTreeMap<String, String>;

/// The path of a file that the index names.
pub(crate) fn path(name: &str) -> PathBuf {
    let root = match std::env::var_os(EXTERNAL_VARIABLE) {
        Some(folder) => folder.into(),
        None => Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/samples"),
    };
    root.join(name)
}

/// A file or directory that one of the newest servers has written.
pub(crate) fn newest(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/newest-servers");
    folder.join(name)
}

/// Picks what applies to the set in use, such as the expected number of files.
pub(crate) fn bundled_or_external<T>(bundled: T, external: T) -> T {
    match std::env::var_os(EXTERNAL_VARIABLE) {
        Some(_) => external,
        None => bundled,
    }
}

/// The rows of these classes. There is at least one.
pub(crate) fn rows(classes: &[&str]) -> Vec<Row> {
    let index = path("index.tsv");
    let text = std::fs::read_to_string(&index);
    let text = text.unwrap_or_else(|error| panic!("{}: {error}", index.display()));
    let mut lines = text.lines().map(|line| line.split('\t').map(str::to_owned));
    let header: Vec<_> = lines.next().expect("the index has a header").collect();
    let mut rows: Vec<Row> = lines
        .map(|cells| header.iter().cloned().zip(cells).collect())
        .collect();
    rows.retain(|row| classes.contains(&row["class"].as_str()));
    assert!(!rows.is_empty(), "no sample of the classes {classes:?}");
    rows
}
