//! Scores the repair of every damaged RDB sample, and the accuracy of the server verdicts that
//! `check` gives for the intact ones.
//!
//! `cargo run -p holdfast-doctor --example score -- SAMPLES [--verdicts | [--each] [FAULT]...]`, where
//! SAMPLES is the folder that holds `public/corrupt`. A FAULT such as `trunc` selects the files whose
//! names begin with it.

#[path = "../tests/scoring/mod.rs"]
mod scoring;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::target::{Action, Target};
use holdfast_doctor::inputs::rdb::check;

use scoring::{Sample, Score};

fn main() {
    let mut arguments = std::env::args().skip(1);
    let samples = PathBuf::from(arguments.next().expect("the folder of samples"));
    let (options, faults): (Vec<_>, Vec<_>) = arguments.partition(|word| word.starts_with("--"));
    let has = |option: &str| options.iter().any(|given| given == option);
    if has("--verdicts") {
        return verdicts(&samples);
    }
    let mut by_fault: BTreeMap<String, Score> = BTreeMap::new();
    for sample in Sample::all(&samples.join("public/corrupt")) {
        if !faults.is_empty() && !faults.iter().any(|fault| sample.fault.starts_with(fault)) {
            continue;
        }
        let score = sample.score();
        if has("--each") && (score.good < score.untouched || score.wrong + score.ghosts > 0) {
            println!("{}: {score}", sample.path.display());
        }
        by_fault.entry(sample.fault).or_default().add(&score);
    }
    let mut sum = Score::default();
    for (fault, score) in &by_fault {
        println!("{fault}: {score}");
        sum.add(score);
    }
    println!("all: {sum}");
}

/// Compares verdicts with the real server behavior recorded in the samples' index.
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
