//! Some seeds in every test run. `cargo simulate --seeds N` runs any number.
//!
//! Without optimization, the tests that would take minutes are ignored, and the others have fewer
//! runs. `cargo xtask long` has them all.

use holdfast_simulation::{Report, Run, Scenario, run};
use holdfast_wal::mutants::{Mutant, Regression};

/// Executes the runs, two at a time.
fn run_all(runs: &[Run]) -> Vec<Report> {
    let one = |it: Run| {
        let named = std::thread::Builder::new().stack_size(32 << 20);
        named.spawn(move || run(it)).expect("room for a thread")
    };
    let mut reports = Vec::new();
    for some in runs.chunks(2) {
        let threads: Vec<_> = some.iter().map(|it| one(*it)).collect();
        let joined = threads.into_iter().map(std::thread::JoinHandle::join);
        reports.extend(joined.map(|report| report.expect("a run catches its panics")));
    }
    reports
}

fn of_seed(seed: u64, mutant: Option<Mutant>) -> Run {
    Run {
        seed,
        mutant,
        regression: None,
        only: None,
        staged: None,
        is_loud: false,
    }
}

/// All runs with optimization, and only the first without.
fn affordable(runs: &[Run]) -> &[Run] {
    if cfg!(debug_assertions) {
        &runs[..1]
    } else {
        runs
    }
}

#[test]
fn random_faults_violate_no_invariant() {
    // The first has overlapping frames.
    let runs = [103, 101, 102, 104].map(|seed| of_seed(seed, None));
    for report in run_all(affordable(&runs)) {
        let (seed, end) = (report.seed, report.last_lines.join("\n"));
        assert_eq!(
            report.violations,
            Vec::<String>::new(),
            "seed {seed}, in the end:\n{end}"
        );
        let (simulated_ms, count) = (report.simulated_ms, report.operations_count);
        assert!(simulated_ms >= 60_000, "seed {seed}: {simulated_ms} ms");
        assert!(count >= 500, "seed {seed}: {count} operations");
        println!("seed {seed}: {count} operations, {:?}", report.counts.kinds);
    }
}

#[test]
fn a_node_restarts_with_a_snapshot_saved_before_its_log_was_cut() {
    assert_guarded(
        Scenario::SnapshotOvertakesLog,
        Regression::OvertakenLogKept,
        "in the log and term",
    );
}

#[test]
fn a_leader_is_elected_after_a_disk_was_lost_while_a_promotion_was_in_one_log() {
    assert_guarded(
        Scenario::PromotionInOneLog,
        Regression::LearnerDefendsLog,
        "no leader after the loss of a disk",
    );
}

#[test]
fn logins_see_every_acknowledged_change_of_their_user() {
    let symptom = "ignores an acknowledged change";
    assert_guarded(Scenario::UsersChange, Regression::LoginsUnchecked, symptom);
}

#[test]
fn a_deleted_user_does_not_write_as_the_default_user_through_a_slow_follower() {
    let reports = run_all(&[of_seed(1_639_082, None)]);
    assert_eq!(reports[0].violations, Vec::<String>::new());
}

#[test]
fn a_slow_follower_does_not_deny_a_retried_write_by_outdated_rules() {
    let reports = run_all(&[of_seed(1_657_294, None)]);
    assert_eq!(reports[0].violations, Vec::<String>::new());
}

#[test]
fn a_paused_leader_answers_no_setup_command_with_unknown() {
    let reports = run_all(&[of_seed(1_657_253, None)]);
    assert_eq!(reports[0].violations, Vec::<String>::new());
}

#[test]
fn a_subscriber_gets_every_message_or_is_closed() {
    let regression = Regression::SubscriberSkipsGap;
    assert_guarded(Scenario::SubscribersMove, regression, "misses message");
}

#[test]
fn a_watch_outlasts_its_leader_and_fails_only_for_a_changed_key() {
    let regressions = [
        (Regression::WatchEndsWithTerm, "for a kept key"),
        (Regression::WatchSkipsGap, "for a changed key"),
    ];
    assert_guarded_from_all(Scenario::WatchesMove, &regressions);
}

#[test]
fn a_tracking_client_keeps_no_stale_value() {
    let regression = Regression::CacheSkipsGap;
    assert_guarded(Scenario::CachesMove, regression, "keeps a stale value");
}

#[test]
fn a_first_password_closes_a_follower_that_is_behind() {
    let symptom = "and not NOAUTH";
    assert_guarded(
        Scenario::FirstPassword,
        Regression::LoginsUnchecked,
        symptom,
    );
}

#[test]
fn a_trunk_that_carries_nothing_is_replaced_and_its_writes_run_once() {
    assert_guarded(
        Scenario::LinksFallSilent,
        Regression::SilentTrunkKept,
        "UNKNOWN no reply",
    );
}

#[test]
fn a_follower_that_cannot_connect_to_its_leader_is_not_ready() {
    assert_guarded(
        Scenario::FollowerCannotDial,
        Regression::ReadyWithoutRoute,
        "is None, and not",
    );
}

#[test]
fn an_endless_script_ends_with_its_leader() {
    assert_guarded(
        Scenario::EndlessScript,
        Regression::BusyScriptRetried,
        "UNKNOWN no reply",
    );
}

#[test]
fn a_database_that_a_member_lacks_neither_stops_it_nor_redirects_a_write() {
    let regressions = [
        (Regression::MemberLacksDatabase, "cannot go on"),
        (Regression::ForwardedSelectFails, "a write to database 8"),
    ];
    assert_guarded_from_all(Scenario::OptionsDiffer, &regressions);
}

#[test]
fn a_setting_without_a_quorum_is_dropped_or_logged_once_over_the_state_that_its_node_saw() {
    let regressions = [
        (Regression::PendingSettingForgotten, "expected: "),
        (Regression::PendingSettingUnchecked, "the log has"),
    ];
    assert_guarded_from_all(Scenario::SettingsWithoutQuorum, &regressions);
}

#[test]
fn locks_outlast_restarts_after_the_clocks_were_corrected() {
    assert_guarded(
        Scenario::ClocksCorrected,
        Regression::TermStartsAtWallClock,
        "is taken twice",
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn logins_survive_random_faults() {
    // In the last one, a leader dies after it has told a follower that its rules differ.
    let runs = [60, 61, 62, 63, 705_637_798].map(|seed| of_seed(seed, None));
    assert_eq!(violations(&run_all(&runs)), Vec::<&String>::new());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn nodes_with_different_options_violate_no_invariant() {
    let runs = [80, 81].map(|seed| of_seed(seed, None));
    assert_eq!(violations(&run_all(&runs)), Vec::<&String>::new());
}

#[test]
fn absolute_expiry_times_follow_the_clock_after_a_start_with_one_far_ahead() {
    assert_guarded(
        Scenario::StartedAhead,
        Regression::DeadlinesInLogTime,
        "after TIME",
    );
}

#[test]
fn a_leader_whose_clock_is_outvoted_uses_the_time_of_the_others() {
    assert_guarded(
        Scenario::LeaderOutvoted,
        Regression::LeaderKeepsOwnClock,
        "by the clock of most nodes",
    );
}

#[test]
fn no_node_inherits_the_distance_of_a_wrong_clock() {
    let reports = run_all(affordable(&staged(Scenario::OneClockWrong, None)));
    assert_eq!(violations(&reports), Vec::<&String>::new());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn locks_last_under_random_clock_steps_and_a_term_at_the_wall_clock_is_detected() {
    let mut runs = [40, 41, 42, 43].map(|seed| of_seed(seed, None));
    assert_eq!(violations(&run_all(&runs)), Vec::<&String>::new());
    for run in &mut runs {
        run.regression = Some(Regression::TermStartsAtWallClock);
    }
    assert!(any_shows(&runs, |reports| {
        violations(reports)
            .iter()
            .any(|it| it.contains("is taken twice"))
    }));
}

#[test]
fn a_command_that_waited_across_a_leader_change_ends_with_its_client() {
    for scenario in [
        Scenario::ClientsLeavePausedLeader,
        Scenario::ClientsLeaveInTransfer,
        Scenario::ClientsLeaveFollower,
    ] {
        let symptom = "started after its client had gone";
        assert_guarded(scenario, Regression::AbandonedCommandRuns, symptom);
    }
}

#[test]
fn a_resumed_leader_forwards_the_writes_of_clients_that_stay() {
    assert_guarded(
        Scenario::ClientsLeavePausedLeader,
        Regression::WriteWithoutLease,
        "is answered with UNKNOWN",
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn connections_see_one_server_under_random_faults_and_the_old_faults_are_detected() {
    let seeds = || (305..400).step_by(6).map(|seed| of_seed(seed, None));
    let sound = run_all(&Vec::from_iter(seeds().take(1)));
    assert_eq!(violations(&sound), Vec::<&String>::new());
    for (regression, symptom) in [
        (Regression::AbandonedCommandRuns, "was abandoned"),
        (Regression::WriteWithoutLease, "is answered with UNKNOWN"),
        (Regression::SubscriberSkipsGap, "misses message"),
        (Regression::WatchSkipsGap, "after its watched key"),
        (Regression::WatchEndsWithTerm, "for the untouched key"),
        (Regression::CacheSkipsGap, "keeps a stale value"),
        (Regression::SilentTrunkKept, "gets no reply"),
    ] {
        let shows = |mut run: Run| {
            run.regression = Some(regression);
            let reports = run_all(&[run]);
            violations(&reports).iter().any(|it| it.contains(symptom))
        };
        assert!(seeds().any(shows), "{regression:?} passes");
    }
}

fn assert_guarded(scenario: Scenario, regression: Regression, symptom: &str) {
    assert_guarded_from_all(scenario, &[(regression, symptom)]);
}

/// Asserts that each run of the scenario passes, and fails with each regression's symptom without its fix.
fn assert_guarded_from_all(scenario: Scenario, regressions: &[(Regression, &str)]) {
    let mut runs = affordable(&staged(scenario, None)).to_vec();
    assert_eq!(violations(&run_all(&runs)), Vec::<&String>::new());
    for &(regression, symptom) in regressions {
        for run in &mut runs {
            run.regression = Some(regression);
        }
        for report in run_all(&runs) {
            let (seed, found) = (report.seed, report.violations);
            let has_symptom = found.first().is_some_and(|it| it.contains(symptom));
            assert!(has_symptom, "{regression:?}, seed {seed}: {found:?}");
        }
    }
}

#[test]
fn one_seed_twice_gives_the_same_trace() {
    let reports = run_all(&[of_seed(16, None), of_seed(16, None)]);
    assert_eq!(reports[0].trace, reports[1].trace);
    assert_ne!(reports[0].trace, (0, 0));
}

fn has_violations(reports: &[Report]) -> bool {
    reports.iter().any(|report| !report.violations.is_empty())
}

/// Executes the runs, two at a time, until their reports satisfy `what`.
fn any_shows(runs: &[Run], what: impl Fn(&[Report]) -> bool) -> bool {
    runs.chunks(2).any(|some| what(&run_all(some)))
}

/// Whether any of twelve seeds detects the mutant.
fn is_convicted(mutant: Mutant) -> bool {
    let seeds = 200..212;
    let runs: Vec<Run> = seeds.map(|seed| of_seed(seed, Some(mutant))).collect();
    any_shows(&runs, has_violations)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn replies_before_the_commit_are_detected() {
    assert!(is_convicted(Mutant::AcknowledgedEarly));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn a_change_commits_with_its_stream_entry_and_a_late_entry_is_detected() {
    let runs = |mutant| [20, 21, 22, 23, 24, 25].map(|seed| of_seed(seed, mutant));
    assert_eq!(violations(&run_all(&runs(None))), Vec::<&String>::new());
    let wrong = runs(Some(Mutant::ChangeInNextBatch));
    assert!(any_shows(&wrong, |reports| {
        let mut all = violations(reports).into_iter();
        all.any(|what| what.starts_with("the change stream has"))
    }));
}

/// The runs of a scenario with a range of delays.
fn staged(scenario: Scenario, mutant: Option<Mutant>) -> Vec<Run> {
    let step_ms = match scenario {
        // With busy clients any timing hits the critical case, and a run costs more.
        Scenario::LeaderKilled | Scenario::LeaderLosesPower | Scenario::ConnectionsBreak => 125,
        Scenario::SessionsExpire | Scenario::FollowerAppliesFirst => 250,
        // These wait for each of their steps.
        Scenario::SnapshotOvertakesLog | Scenario::PromotionInOneLog => 250,
        Scenario::LinksFallSilent | Scenario::FollowerCannotDial | Scenario::EndlessScript => 250,
        Scenario::UsersChange | Scenario::FirstPassword => 250,
        Scenario::SubscribersMove | Scenario::WatchesMove | Scenario::CachesMove => 250,
        Scenario::OptionsDiffer | Scenario::SettingsWithoutQuorum => 250,
        Scenario::ClocksCorrected | Scenario::OneClockWrong | Scenario::StartedAhead => 250,
        Scenario::ClientsLeavePausedLeader | Scenario::ClientsLeaveInTransfer => 250,
        Scenario::ClientsLeaveFollower | Scenario::LeaderOutvoted => 250,
        _ => 20,
    };
    let moments = (0..500).step_by(step_ms);
    let at = |late_ms| Run {
        staged: Some((scenario, late_ms)),
        ..of_seed(late_ms, mutant)
    };
    moments.map(at).collect()
}

fn violations(reports: &[Report]) -> Vec<&String> {
    let all = reports.iter().flat_map(|report| &report.violations);
    all.collect()
}

fn has_stale_read(reports: &[Report]) -> bool {
    let mut all = violations(reports).into_iter();
    all.any(|what| what.contains("is stale"))
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn a_batch_after_a_gap_is_stale_and_applying_it_is_detected() {
    let sound = run_all(&staged(Scenario::GapInAnEpoch, None));
    assert_eq!(violations(&sound), Vec::<&String>::new());
    let void_count: u64 = sound.iter().map(|report| report.void_count).sum();
    assert!(void_count > 0, "no batch was proposed behind a gap");
    let wrong = staged(Scenario::GapInAnEpoch, Some(Mutant::GapsAccepted));
    assert!(any_shows(&wrong, has_violations));
}

/// Asserts that correct nodes pass the scenario at every delay, and that the mutant is detected.
fn assert_convicted(scenario: Scenario, mutant: Mutant, by: fn(&[Report]) -> bool) {
    let sound = run_all(&staged(scenario, None));
    assert_eq!(violations(&sound), Vec::<&String>::new());
    let wrong = staged(scenario, Some(mutant));
    assert!(any_shows(&wrong, by), "{mutant:?} passes {scenario:?}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn a_vote_right_after_a_restart_makes_reads_stale_and_is_detected() {
    assert_convicted(
        Scenario::LeaseAfterRestart,
        Mutant::VotesAtOnce,
        has_stale_read,
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn a_leader_that_gave_its_leadership_away_answers_no_reads() {
    assert_convicted(
        Scenario::ReadsAfterHandOver,
        Mutant::LeaseGivenAway,
        has_violations,
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn a_leader_that_wakes_up_answers_no_reads_and_one_without_a_lease_is_detected() {
    assert_convicted(
        Scenario::ReadsAfterPause,
        Mutant::ReadsWithoutLease,
        has_stale_read,
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn a_read_index_covers_what_another_follower_has_shown_and_a_lower_one_is_detected() {
    assert_convicted(
        Scenario::FollowerAppliesFirst,
        Mutant::ReadIndexOnlyApplied,
        has_stale_read,
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn sessions_expire_on_time_and_for_good_and_followers_that_decide_alone_are_detected() {
    let sound = run_all(&staged(Scenario::SessionsExpire, None));
    assert_eq!(violations(&sound), Vec::<&String>::new());
    for (mutant, text) in [
        (Mutant::FollowerReadsAtLogTime, "outlives its TTL"),
        (Mutant::FollowerHidesOverdue, "is seen again"),
    ] {
        let shows = |reports: &[Report]| violations(reports).iter().any(|it| it.contains(text));
        let wrong = staged(Scenario::SessionsExpire, Some(mutant));
        assert!(any_shows(&wrong, shows), "{mutant:?} passes");
    }
}

/// Whether a write was applied twice.
fn has_double(reports: &[Report]) -> bool {
    let mut all = violations(reports).into_iter();
    all.any(|what| what.contains("was executed more than once"))
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn clients_of_followers_survive_a_kill_of_the_leader_and_a_late_receipt_is_detected() {
    assert_convicted(
        Scenario::LeaderKilled,
        Mutant::ReceiptInNextBatch,
        has_double,
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn clients_of_followers_survive_a_leader_that_loses_power() {
    let reports = run_all(&staged(Scenario::LeaderLosesPower, None));
    assert_eq!(violations(&reports), Vec::<&String>::new());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn clients_survive_a_broken_trunk_and_a_retry_without_the_end_mark_is_detected() {
    assert_convicted(Scenario::ConnectionsBreak, Mutant::NoEndMark, has_double);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn a_trunk_executes_nothing_in_a_later_term_and_one_that_does_is_detected() {
    assert_convicted(
        Scenario::LeaderReturns,
        Mutant::TrunkOutlivesTerm,
        has_double,
    );
}
