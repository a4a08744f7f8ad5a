//! Loads and repairs append-only files of real servers, intact and damaged, and compares the result
//! with what those servers held.

use std::collections::BTreeSet;
use std::path::Path;

use holdfast_doctor::base::memory_bound::MemoryBound;
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::report::KeyName;
use holdfast_doctor::base::target::Target;
use holdfast_doctor::inputs::aof::check;
use holdfast_doctor::inputs::aof::layout::Layout;
use holdfast_doctor::inputs::aof::loader::start;
use holdfast_doctor::inputs::aof::plan::UnknownCommands;
use holdfast_doctor::inputs::aof::salvage::{Salvage, SalvageOptions, salvage};

use crate::samples;
use crate::samples::{bundled_or_external, rows};
use crate::truth::Truth;

/// The server that is nearest to the one that wrote a sample.
fn target_of(file: &str) -> Target {
    let kind = file.split('/').nth(2).expect("public/aof/<kind>/…");
    match kind {
        "resp-2.8" | "preamble-5.0" | "resp-6.2" | "preamble-6.2" => Target::Redis6_2,
        "mp-rdb-7.0" | "mp-resp-7.0" => Target::Redis7_0,
        "mp-ts-7.2" => Target::Redis7_2,
        "mp-rdb-8.6" => Target::Redis8,
        "mp-rdb-vk8.1" => Target::Valkey8,
        "mp-rdb-vk9.1" => Target::Valkey9,
        other => panic!("no server is known for {other}"),
    }
}

#[test]
fn simulated_servers_load_what_servers_load() {
    let (mut right, mut wrong) = (0, Vec::new());
    for row in rows(&["corrupt-aof"]) {
        let file = &row["file"];
        let layout = Layout::of(&samples::path(file)).expect("append-only files");
        let started = start(
            target_of(file),
            &layout,
            MemoryBound::NONE,
            &Interrupt::default(),
        )
        .expect("readable");
        let truth = Truth::read(&samples::path(&format!(
            "{}.truth.json",
            row["base_for_score"]
        )));
        let found = match &started.state {
            None => "refused".to_owned(),
            Some(state) => {
                let mut equal = 0;
                let count = state.for_each_key(&mut |key| {
                    equal += u64::from(truth.holds(&key));
                    Ok(())
                });
                count.expect("never fails");
                equal.to_string()
            }
        };
        let want = &row["aof_keys_server_loads_as_is"];
        if *want == found {
            right += 1;
        } else {
            wrong.push(format!(
                "{file}: {found} instead of {want}: {:?}",
                started.action
            ));
        }
    }
    let count = right + wrong.len();
    eprintln!("{right} of {count} equal:\n{}", wrong.join("\n"));
    assert!(wrong.len() * 100 <= count, "{}", wrong.join("\n"));
}

#[test]
fn a_check_predicts_what_a_full_simulation_finds() {
    let damaged = rows(&["corrupt-aof"]);
    let intact: BTreeSet<_> = damaged.iter().map(|it| &it["base_for_score"]).collect();
    assert!(!intact.is_empty());
    for file in intact {
        let (path, interrupt) = (samples::path(file), Interrupt::default());
        let report = check(&path, MemoryBound::NONE, &interrupt).expect("readable");
        let layout = Layout::of(&path).expect("append-only files");
        for target in Target::ALL {
            let started = start(target, &layout, MemoryBound::NONE, &interrupt).expect("readable");
            let verdict = report.verdicts.iter().find(|it| it.target == target);
            let action = verdict.map(|it| &it.action);
            assert_eq!(action, Some(&started.action), "{file} {target:?}");
        }
    }
}

/// Counts the keys that match the ground truth, and those that differ without being suspect.
fn equal_and_wrong(salvage: &Salvage, truth: &Truth) -> (u64, u64) {
    let (mut equal, mut wrong) = (0, 0);
    let each = salvage.state.for_each_key(&mut |key| {
        let name = KeyName {
            database: key.database,
            key: key.name.clone(),
        };
        match truth.holds(&key) {
            true => equal += 1,
            false => wrong += u64::from(!salvage.suspects.contains(&name)),
        }
        Ok(())
    });
    each.expect("never fails");
    (equal, wrong)
}

fn salvaged(folder: &Path, wish: SalvageOptions) -> Salvage {
    let layout = Layout::of(folder).expect("append-only files");
    salvage(
        UnknownCommands::Dropped,
        &layout,
        wish,
        MemoryBound::NONE,
        &Interrupt::default(),
    )
    .expect("readable")
}

#[test]
fn repair_recovers_99_percent_of_the_recoverable_keys() {
    let (mut found, mut possible, mut wrong, mut below) = (0, 0, 0, Vec::new());
    for row in rows(&["corrupt-aof"]) {
        let file = &row["file"];
        let Ok(want) = row["aof_keys_equal_dropping_only_damaged_commands"].parse::<u64>() else {
            continue;
        };
        let truth = Truth::read(&samples::path(&format!(
            "{}.truth.json",
            row["base_for_score"]
        )));
        let salvage = salvaged(&samples::path(file), SalvageOptions::ALL);
        let (equal, undoubted) = equal_and_wrong(&salvage, &truth);
        found += equal;
        possible += want;
        wrong += undoubted;
        if equal < want || undoubted > 0 {
            below.push(format!("{file}: {equal} of {want}, {undoubted} wrong"));
        }
    }
    eprintln!(
        "{found} of {possible}, {wrong} wrong:\n{}",
        below.join("\n")
    );
    assert!(found * 1000 >= possible * 990, "{}", below.join("\n"));
}

#[test]
fn manifests_that_are_damaged_or_lost_cost_no_key() {
    let mut count = 0;
    for row in rows(&["corrupt-aof"]) {
        let file = &row["file"];
        if !file.contains("/manifest-") {
            continue;
        }
        let truth = Truth::read(&samples::path(&format!(
            "{}.truth.json",
            row["base_for_score"]
        )));
        let (equal, wrong) =
            equal_and_wrong(&salvaged(&samples::path(file), SalvageOptions::ALL), &truth);
        assert_eq!((equal as usize, wrong), (truth.0.len(), 0), "{file}");
        count += 1;
    }
    assert_eq!(count, bundled_or_external(3, 30));
}

#[test]
fn repair_until_a_timestamp_gives_the_state_at_that_second() {
    for row in rows(&["aof-point-in-time"]) {
        for truth in row["expected_json"].split(' ') {
            let seconds = truth
                .split("truth-at-")
                .nth(1)
                .and_then(|rest| rest.strip_suffix(".json"))
                .and_then(|seconds| seconds.parse().ok())
                .expect("a second");
            let wish = SalvageOptions {
                until_seconds: Some(seconds),
                ..SalvageOptions::ALL
            };
            let salvage = salvaged(&samples::path(&row["file"]), wish);
            let truth = Truth::read(&samples::path(truth));
            let (equal, wrong) = equal_and_wrong(&salvage, &truth);
            assert_eq!((equal as usize, wrong), (truth.0.len(), 0), "{seconds}");
        }
    }
}
