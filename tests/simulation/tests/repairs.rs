//! Self-repair: each scenario passes, and each guard is missed when it is taken out.
//! `cargo xtask long` runs many more seeds.

use holdfast_simulation::{Mishap, Run, Scenario, run};
use holdfast_wal::mutants::Regression;

fn violations(mishap: Mishap, seed: u64, regression: Option<Regression>) -> Vec<String> {
    let staged = Run {
        seed,
        mutant: None,
        regression,
        only: None,
        staged: Some((Scenario::Repairs(mishap), seed)),
        is_loud: false,
    };
    let thread = std::thread::Builder::new().stack_size(32 << 20);
    let thread = thread
        .spawn(move || run(staged))
        .expect("room for a thread");
    thread.join().expect("a run catches its panics").violations
}

/// Asserts that the scenario passes, and that each regression gives its symptom.
fn assert_guarded(mishap: Mishap, regressions: &[(Regression, &str)]) {
    assert_eq!(violations(mishap, 1, None), Vec::<String>::new());
    for (regression, symptom) in regressions {
        let found = violations(mishap, 1, Some(*regression));
        let has_symptom = found.first().is_some_and(|it| it.contains(symptom));
        assert!(has_symptom, "{regression:?}: {found:?}");
    }
}

#[test]
fn lost_disks_are_replaced_amid_other_faults() {
    assert_guarded(Mishap::DisksFail, &[]);
}

#[test]
fn a_member_that_answers_keeps_its_place() {
    let displaces = (Regression::RepairDisplacesMember, "is displaced");
    assert_guarded(Mishap::TwinAsks, &[displaces]);
}

#[test]
fn a_removed_node_stays_out() {
    let returns = (Regression::RemovedNodeReturns, "a member by itself");
    assert_guarded(Mishap::RemovedNodeAsks, &[returns]);
}

#[test]
fn without_a_majority_no_file_moves_and_no_empty_database_serves() {
    let regressions = [
        (Regression::SetAsideBeforeRemoval, "while it is a member"),
        (Regression::ReplacementFoundsCluster, "an empty database"),
    ];
    assert_guarded(Mishap::AllDisksFail, &regressions);
}

#[test]
fn a_dying_disk_ends_in_an_alarm() {
    assert_guarded(Mishap::DiskKeepsFailing, &[]);
}
