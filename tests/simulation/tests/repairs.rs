//! Self-repair: each scenario passes, and each guard is missed when it is taken out.
//! `cargo xtask long` runs the ignored tests, and many more seeds.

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

fn assert_passes(mishap: Mishap) {
    assert_eq!(violations(mishap, 1, None), Vec::<String>::new());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn lost_disks_are_replaced_amid_other_faults() {
    assert_passes(Mishap::DisksFail);
}

#[test]
fn a_member_that_answers_keeps_its_place() {
    assert_passes(Mishap::TwinAsks);
}

#[test]
fn a_leader_that_answers_keeps_its_place() {
    assert_eq!(violations(Mishap::TwinAsks, 2, None), Vec::<String>::new());
}

#[test]
fn a_removed_node_stays_out() {
    assert_passes(Mishap::RemovedNodeAsks);
}

#[test]
fn without_a_majority_no_file_moves_and_no_empty_database_serves() {
    assert_passes(Mishap::AllDisksFail);
}

#[test]
fn a_dying_disk_ends_in_an_alarm() {
    assert_passes(Mishap::DiskKeepsFailing);
}

#[test]
fn a_majority_on_old_copies_leaves_the_last_good_one_alone() {
    for seed in [0, 3, 4, 5] {
        let found = violations(Mishap::OldCopiesElect, seed, None);
        assert_eq!(found, Vec::<String>::new(), "seed {seed}");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn a_missing_guard_is_detected() {
    use Regression::*;
    for (mishap, regression, symptom) in [
        (Mishap::TwinAsks, RepairDisplacesMember, "is displaced"),
        (Mishap::RemovedNodeAsks, RemovedNodeReturns, "by itself"),
        (Mishap::AllDisksFail, SetAsideBeforeRemoval, "is a member"),
        (Mishap::AllDisksFail, ReplacementFoundsCluster, "empty"),
    ] {
        let found = violations(mishap, 1, Some(regression));
        let has_symptom = found.first().is_some_and(|it| it.contains(symptom));
        assert!(has_symptom, "{regression:?}: {found:?}");
    }
}
