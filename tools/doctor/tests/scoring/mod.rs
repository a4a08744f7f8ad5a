//! Scores the repair of a damaged RDB file against the file that it was made from.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::report::KeyName;
use holdfast_doctor::inputs::rdb::{RepairPaths, contents, repair};
use serde_json::Value as Json;

/// The keys of a file, with a digest of each value and TTL.
pub(crate) type Contents = BTreeMap<KeyName, u64>;

/// Counts for one repair, or their sums.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Score {
    pub(crate) files: u64,
    /// Files for which `--output` is not written.
    pub(crate) unwritten: u64,
    /// Files whose output equals the original byte for byte.
    pub(crate) exact: u64,
    /// Keys whose bytes the damage did not touch, and how many of them have their true value in the
    /// output, or among the suspects.
    pub(crate) untouched: u64,
    pub(crate) good: u64,
    pub(crate) suspect: u64,
    /// All keys in the output, those with another value, and those that the original lacks.
    pub(crate) written: u64,
    pub(crate) wrong: u64,
    pub(crate) ghosts: u64,
    pub(crate) suspect_ghosts: u64,
}

impl Score {
    /// Repairs `damaged`, a copy of `original` in which the keys `touched` were hit.
    pub(crate) fn of(damaged: &Path, original: &Path, touched: &HashSet<KeyName>) -> Self {
        let scratch = tempfile::tempdir().expect("a folder");
        let [output, suspects] = ["good", "suspects"].map(|name| scratch.path().join(name));
        let paths = RepairPaths {
            output: Some(output.clone()),
            suspects: Some(suspects.clone()),
            ..RepairPaths::default()
        };
        let repaired = repair(damaged, &paths, &Interrupt::default());
        repaired.unwrap_or_else(|error| panic!("{}: {error}", damaged.display()));
        let (truth, good, suspects) = (read(original), read(&output), read(&suspects));
        let untouched = || truth.iter().filter(|(name, _)| !touched.contains(name));
        let saved = |keys: &Contents| {
            let saved = untouched().filter(|(name, value)| keys.get(name) == Some(value));
            saved.count() as u64
        };
        let ghosts = |keys: &Contents| keys.keys().filter(|name| !truth.contains_key(name)).count();
        let is_wrong =
            |(name, value): &(&KeyName, &u64)| truth.get(name).is_some_and(|want| want != *value);
        Self {
            files: 1,
            unwritten: u64::from(!output.exists()),
            exact: u64::from(fs::read(&output).ok() == fs::read(original).ok()),
            untouched: untouched().count() as u64,
            good: saved(&good),
            suspect: saved(&suspects),
            written: good.len() as u64,
            wrong: good.iter().filter(is_wrong).count() as u64,
            ghosts: ghosts(&good) as u64,
            suspect_ghosts: ghosts(&suspects) as u64,
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.files += other.files;
        self.unwritten += other.unwritten;
        self.exact += other.exact;
        self.untouched += other.untouched;
        self.good += other.good;
        self.suspect += other.suspect;
        self.written += other.written;
        self.wrong += other.wrong;
        self.ghosts += other.ghosts;
        self.suspect_ghosts += other.suspect_ghosts;
    }
}

impl fmt::Display for Score {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = |part: u64, whole: u64| 100.0 * part as f64 / whole.max(1) as f64;
        write!(
            out,
            "{} files, {} without output, {} exact; of {} untouched keys {:.2} % good, {:.2} % suspect; \
             among {} good keys {} wrong and {} ghosts ({:.3} %); {} ghosts among the suspects",
            self.files,
            self.unwritten,
            self.exact,
            self.untouched,
            percent(self.good, self.untouched),
            percent(self.suspect, self.untouched),
            self.written,
            self.wrong,
            self.ghosts,
            percent(self.wrong + self.ghosts, self.written),
            self.suspect_ghosts
        )
    }
}

/// What a file holds; nothing if it was not written.
fn read(path: &Path) -> Contents {
    match path.exists() {
        true => contents(path).expect("a file").expect("an intact file"),
        false => Contents::new(),
    }
}

/// A damaged file of an external set of samples.
pub(crate) struct Sample {
    /// The kind of damage.
    pub(crate) fault: String,
    pub(crate) path: PathBuf,
    touched: HashSet<KeyName>,
}

impl Sample {
    /// All samples under `corrupt`. Each subdirectory also has a `base.rdb` and a `damage.json`.
    pub(crate) fn all(corrupt: &Path) -> Vec<Self> {
        let mut samples = Vec::new();
        for entry in fs::read_dir(corrupt).expect("the folder of damaged samples") {
            let folder = entry.expect("an entry").path();
            let damage = fs::read(folder.join("damage.json")).expect("what was damaged");
            let damage: BTreeMap<String, Json> = serde_json::from_slice(&damage).expect("JSON");
            samples.extend(damage.into_iter().map(|(fault, what)| {
                Self {
                    path: folder.join(format!("{fault}.rdb")),
                    fault,
                    touched: what["lost"]
                        .as_array()
                        .expect("keys")
                        .iter()
                        .map(key_name)
                        .collect(),
                }
            }));
        }
        samples.sort_by(|one, other| one.path.cmp(&other.path));
        samples
    }

    pub(crate) fn score(&self) -> Score {
        let original = self.path.with_file_name("base.rdb");
        Score::of(&self.path, &original, &self.touched)
    }
}

fn key_name(pair: &Json) -> KeyName {
    let characters = pair[1].as_str().expect("a key").chars();
    KeyName {
        database: pair[0].as_u64().expect("a database"),
        key: characters
            .map(|one| u8::try_from(one).expect("a byte"))
            .collect(),
    }
}
