//! Read leases: each scenario passes, and each rule is missed when it is taken out.
//! `cargo xtask long` runs the ignored tests, and many more seeds.

use holdfast_simulation::{
    Hazard, LEASE_SEEDS_FROM, LeaseCase, Report, Run, Scenario, run_sharded,
};
use holdfast_wal::mutants::Regression;

const STALE: &str = "is stale";
const FORGOTTEN: &str = "uses a read lease that has ended";
const OUTLASTS: &str = "leads while";

/// Each rule, the case that needs it, and what happens without it.
const RULES: &[(Regression, LeaseCase, &str)] = {
    use LeaseCase::*;
    use Regression::*;
    &[
        (CommitIgnoresHolders, NoticeIsLate, STALE),
        (ReadLeaseChecksFirstKey, SecondKeyChanges, STALE),
        (NoticeNamesOnlyKeys, DatabasesSwap, STALE),
        (FloorOmitsBatchesInFlight, GrantDuringBatch, STALE),
        (FloorKeptAfterGap, WriteBetweenLeases, STALE),
        (ReadLeaseCountsFromGrant, GrantIsLate, FORGOTTEN),
        (ReadLeaseWithoutMargin, HolderClockIsSlow, FORGOTTEN),
        (ReadLeaseOutlastsLeaders, LeaderKeepsLearner, OUTLASTS),
        (SoleVoterGrantsLeases, VotersShrink, STALE),
        (VotersChangeDuringReadLeases, VotersShrink, STALE),
        (VotesDuringReadLeases, HigherTerm, OUTLASTS),
        (TransferDuringReadLeases, TransferPastHolder, OUTLASTS),
        (ClosedTrunkEndsLease, TrunkEndsAtLeader, FORGOTTEN),
        (OptionEndsReadLeases, OptionTurnedOff, FORGOTTEN),
        (ReturnedLeaseRevived, RecallCrossesRequest, FORGOTTEN),
        (PauseKeepsReadLeases, ClientsPause, "holds all reads"),
        (SlowHolderRenewed, HoldersDelayWrites, "delays writes once"),
        (ReadLeaseIgnoresExpiry, KeyExpires, "outlives its TTL"),
    ]
};

fn report(
    number: u64,
    scenario: Option<Scenario>,
    regression: Option<Regression>,
    shards: usize,
) -> Report {
    let run = Run {
        seed: LEASE_SEEDS_FROM + number,
        mutant: None,
        regression,
        only: None,
        staged: scenario.map(|scenario| (scenario, number)),
        is_loud: false,
    };
    let thread = std::thread::Builder::new().stack_size(32 << 20);
    let thread = thread.spawn(move || run_sharded(run, shards).0);
    let ended = thread.expect("room for a thread").join();
    ended.expect("a run catches its panics")
}

fn assert_passes(report: &Report, what: impl std::fmt::Debug) {
    let seed = report.seed;
    assert_eq!(report.violations, [""; 0], "{what:?}, seed {seed}");
}

fn assert_needed(&(regression, case, symptom): &(Regression, LeaseCase, &str), number: u64) {
    let scenario = Some(Scenario::Leases(case));
    assert_passes(&report(number, scenario, None, 1), case);
    let found = report(number, scenario, Some(regression), 1).violations;
    let has_symptom = found.first().is_some_and(|it| it.contains(symptom));
    assert!(has_symptom, "{regression:?}, {number}: {found:?}");
}

#[test]
fn a_commit_waits_for_holders_and_their_leader_elects_nobody_meanwhile() {
    use Regression::{CommitIgnoresHolders, VotesDuringReadLeases};
    let is_chosen = |it: &&(_, _, _)| matches!(it.0, CommitIgnoresHolders | VotesDuringReadLeases);
    for rule in RULES.iter().filter(is_chosen) {
        assert_needed(rule, 0);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn every_rule_is_needed() {
    for rule in RULES {
        assert_needed(rule, 0);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn every_case_passes_at_every_point_of_a_renewal() {
    for case in LeaseCase::ALL {
        for number in (1..100).step_by(11) {
            let scenario = Some(Scenario::Leases(case));
            assert_passes(&report(number, scenario, None, 1), case);
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn random_faults_leave_reads_linearizable_and_a_commit_that_does_not_wait_is_detected() {
    // One seed for each workload, with and without a learner.
    let numbers = [1, 22, 47, 64, 81];
    for (number, shards) in numbers.map(|it| (it, 1)).into_iter().chain([(2, 3)]) {
        let sound = report(number, None, None, shards);
        assert_passes(&sound, shards);
        assert!(sound.leased_reads_count > 100, "{number}: too few reads");
    }
    let is_detected = |number| {
        let found = report(number, None, Some(Regression::CommitIgnoresHolders), 1).violations;
        found.iter().any(|it| it.contains(STALE))
    };
    assert!(numbers.into_iter().any(is_detected));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn other_scenarios_pass_with_leases() {
    for scenario in [
        Scenario::SessionsExpire,
        Scenario::FollowerAppliesFirst,
        Scenario::LeaderKilled,
        Scenario::Moves(Hazard::WritesDuringMove),
        Scenario::Moves(Hazard::SourceDies),
        Scenario::Moves(Hazard::GiveCommitsLate),
    ] {
        assert_passes(&report(0, Some(scenario), None, 1), scenario);
    }
}
