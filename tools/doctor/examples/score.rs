//! Scores the repair of every damaged RDB file of the samples, and what `check` says that servers would
//! do with the good ones, in the terms of the tool's promises.
//!
//! `cargo run -p holdfast-doctor --example score -- SAMPLES [--each | --verdicts]`, where SAMPLES is
//! the folder that holds `public/corrupt`. A key counts as saved if its true value stands in the output or among the
//! suspects; as wrong only if another value stands in the output, where it is called good.

use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};

use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::report::KeyName;
use holdfast_doctor::base::target::{Action, Target};
use holdfast_doctor::inputs::rdb::{RepairPaths, check, contents, repair};
use serde_json::Value as Json;

/// Faults whose damage lies within three adjacent bytes.
const ADJACENT: &[&str] = &[
    "flip1-0", "flip1-1", "flip1-2", "flip1-3", "byte1", "burst3",
];
/// Bases whose files have no checksum.
const WITHOUT_CHECKSUM: &[&str] = &["v1", "v2"];

#[derive(Clone, Copy, Debug, Default)]
struct Score {
    files: u64,
    untouched: u64,
    saved: u64,
    /// Of the saved ones, those that are called good.
    good: u64,
    wrong: u64,
    ghosts: u64,
    ghosts_suspect: u64,
    keys: u64,
    /// Files that the checksum should restore, and those that it did.
    exact_due: u64,
    exact: u64,
}

impl Score {
    fn add(&mut self, other: &Self) {
        self.files += other.files;
        self.untouched += other.untouched;
        self.saved += other.saved;
        self.good += other.good;
        self.wrong += other.wrong;
        self.ghosts += other.ghosts;
        self.ghosts_suspect += other.ghosts_suspect;
        self.keys += other.keys;
        self.exact_due += other.exact_due;
        self.exact += other.exact;
    }

    fn print(&self, name: &str) {
        println!(
            "{name:24} {:5} {:7} {:7} {:7} {:6} {:6} {:7} {:>4}/{}",
            self.files,
            self.untouched,
            self.saved,
            self.good,
            self.wrong,
            self.ghosts,
            self.ghosts_suspect,
            self.exact,
            self.exact_due
        );
    }
}

fn main() {
    let mut arguments = std::env::args().skip(1);
    let samples = PathBuf::from(arguments.next().expect("the folder of samples"));
    let option = arguments.next();
    if option.as_deref() == Some("--verdicts") {
        return verdicts(&samples);
    }
    let each = option.as_deref() == Some("--each");
    let folder = samples.join("public/corrupt");
    let mut by_fault: BTreeMap<String, Score> = BTreeMap::new();
    for kind in sorted(&folder) {
        let base = contents(&kind.join("base.rdb")).expect("a base");
        let base = base.expect("a base that is good");
        let damage = fs::read(kind.join("damage.json")).expect("what was damaged");
        let damage: Json = serde_json::from_slice(&damage).expect("JSON");
        for (fault, what) in damage.as_object().expect("faults") {
            let score = score(&kind, fault, what, &base);
            if each && (score.saved < score.untouched || score.wrong > 0 || score.ghosts > 0) {
                score.print(&format!("{} {fault}", name_of(&kind)));
            }
            by_fault.entry(fault.clone()).or_default().add(&score);
        }
    }
    println!("fault                    files untouch.   saved    good  wrong ghosts suspect exact");
    let mut sum = Score::default();
    for (fault, score) in &by_fault {
        score.print(fault);
        sum.add(score);
    }
    sum.print("all");
    let share = |part: u64, whole: u64| 100.0 * part as f64 / whole as f64;
    println!(
        "untouched keys saved: {:.3} %",
        share(sum.saved, sum.untouched)
    );
    println!("wrong and not suspect: {:.3} %", share(sum.wrong, sum.keys));
    println!(
        "ghosts among the good: {:.3} %",
        share(sum.ghosts, sum.keys)
    );
    println!("restored byte for byte: {} of {}", sum.exact, sum.exact_due);
    verdicts(&samples);
}

/// Compares verdicts with what servers did, as the samples' index has it.
fn verdicts(samples: &Path) {
    let index = fs::read_to_string(samples.join("index.tsv")).expect("the index");
    let mut lines = index
        .lines()
        .map(|line| line.split('\t').collect::<Vec<_>>());
    let names = lines.next().expect("a first line");
    let column = |name: &str| names.iter().position(|found| *found == name);
    let column = |name| column(name).expect("the column");
    let (file, version) = (column("file"), column("format_version"));
    let (mut equal, mut compared) = (0u64, 0u64);
    for row in lines {
        let newest = if row[version].starts_with("VALKEY") {
            Target::Valkey9
        } else {
            Target::Redis8
        };
        let servers = [
            (Target::Redis7_0, row[column("keys_loaded_redis_7.0.15")]),
            (newest, row[column("keys_loaded_newest")]),
        ];
        if servers.iter().all(|(_, did)| did.is_empty()) {
            continue;
        }
        let report = check(&samples.join(row[file]), &Interrupt::default());
        for (target, did) in servers.iter().filter(|(_, did)| !did.is_empty()) {
            let verdicts = report.as_ref().map(|report| &report.verdicts).ok();
            let verdict = verdicts.and_then(|all| all.iter().find(|one| one.target == *target));
            let loads = match verdict.map(|verdict| &verdict.action) {
                Some(Action::Loads { keys, .. }) => Some(*keys),
                _ => None,
            };
            let did_load = did.split(' ').next().and_then(|number| number.parse().ok());
            compared += 1;
            if loads == did_load {
                equal += 1;
            } else {
                let verdict = verdict.map_or_else(|| "no verdict".into(), ToString::to_string);
                println!("{}: {verdict}, it did: {did}", row[file]);
            }
        }
    }
    println!("verdicts equal to what servers did: {equal} of {compared}");
}

fn sorted(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("the folder of damaged samples");
    let mut paths: Vec<PathBuf> = entries
        .map(|entry| entry.expect("an entry").path())
        .collect();
    paths.retain(|path| path.join("damage.json").exists());
    paths.sort();
    paths
}

fn name_of(kind: &Path) -> String {
    kind.file_name()
        .expect("a name")
        .to_string_lossy()
        .into_owned()
}

fn score(kind: &Path, fault: &str, what: &Json, base: &BTreeMap<KeyName, u64>) -> Score {
    let scratch = tempfile::tempdir().expect("a folder");
    let paths = RepairPaths {
        output: Some(scratch.path().join("good.rdb")),
        suspects: Some(scratch.path().join("suspects.rdb")),
        ..RepairPaths::default()
    };
    let input = kind.join(format!("{fault}.rdb"));
    if let Err(error) = repair(&input, &paths, &Interrupt::default()) {
        println!("{}: {}", input.display(), error.with_causes());
    }
    let read = |path: &Option<PathBuf>| {
        let path = path.as_ref().expect("given above");
        let read = contents(path).ok().and_then(Result::ok);
        read.unwrap_or_default()
    };
    let (good, suspects) = (read(&paths.output), read(&paths.suspects));
    let is_exact_due =
        ADJACENT.contains(&fault) && !WITHOUT_CHECKSUM.contains(&name_of(kind).as_str());
    let output = fs::read(paths.output.as_ref().expect("given above")).unwrap_or_default();
    let is_exact = is_exact_due && output == fs::read(kind.join("base.rdb")).expect("the base");
    let touched = touched(what);
    let mut score = Score {
        files: 1,
        keys: base.len() as u64,
        exact_due: is_exact_due.into(),
        exact: is_exact.into(),
        ..Score::default()
    };
    for (name, value) in base {
        let is_good = good.get(name) == Some(value);
        score.wrong += u64::from(good.contains_key(name) && !is_good);
        if !touched.contains(name) {
            score.untouched += 1;
            score.good += u64::from(is_good);
            score.saved += u64::from(is_good || suspects.get(name) == Some(value));
        }
    }
    let ghosts = |keys: &BTreeMap<KeyName, u64>| {
        let ghosts = keys.keys().filter(|name| !base.contains_key(name));
        ghosts.count() as u64
    };
    score.ghosts = ghosts(&good);
    score.ghosts_suspect = ghosts(&suspects);
    score
}

/// The keys that the damage touched.
fn touched(what: &Json) -> HashSet<KeyName> {
    let name = |pair: &Json| KeyName {
        database: pair[0].as_u64().expect("a database"),
        key: pair[1]
            .as_str()
            .expect("a key")
            .chars()
            .map(|character| u8::try_from(character).expect("a byte"))
            .collect(),
    };
    what["lost"]
        .as_array()
        .expect("keys")
        .iter()
        .map(name)
        .collect()
}
