//! Deployments of several shards. `simulate --shards 3 --seeds N` runs as many seeds as one likes.

use holdfast_simulation::oracle::MoveCounts;
use holdfast_simulation::{Hazard, Report, Run, Scenario, measure_topology, run_sharded};
use holdfast_wal::mutants::Mutant;

/// The number of groups in a run with random faults.
const GROUPS_COUNT: usize = 3;

/// Without optimisation, openraft's futures need more than a test's stack.
fn on_large_stack<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let builder = std::thread::Builder::new().stack_size(32 << 20);
    let thread = builder.spawn(work).expect("room for a thread");
    thread.join().expect("a run catches its panics")
}

fn simulate(seed: u64, hazard: Option<Hazard>, mutant: Option<Mutant>) -> (Report, MoveCounts) {
    let run = Run {
        seed,
        mutant,
        regression: None,
        only: None,
        staged: hazard.map(|hazard| (Scenario::Moves(hazard), seed)),
        is_loud: false,
    };
    on_large_stack(move || run_sharded(run, GROUPS_COUNT))
}

/// Runs without a mutant, and asserts that keys moved and there was no violation.
fn passes(seed: u64, hazard: Option<Hazard>) -> (Report, MoveCounts) {
    let (report, moves) = simulate(seed, hazard, None);
    let end = report.last_lines.join("\n");
    assert_eq!(
        report.violations,
        Vec::<String>::new(),
        "seed {seed}, in the end:\n{end}"
    );
    assert!(moves.keys_count > 0, "seed {seed}: {moves:?}");
    (report, moves)
}

#[test]
fn slots_move_under_random_faults() {
    passes(1, None);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn no_redirect_lacks_an_address_while_members_change() {
    passes(300_004, None);
    passes(400_002, None);
}

#[test]
fn one_seed_twice_gives_the_same_trace() {
    let [(first, _), (second, _)] =
        [3, 3].map(|seed| passes(seed, Some(Hazard::SourceLosesQuorum)));
    assert_eq!(first.trace, second.trace);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn a_move_ends_when_the_leader_of_its_source_dies_at_any_step() {
    let (_, moves) = passes(0, Some(Hazard::SourceDies));
    assert!(moves.taken_count >= 10, "{moves:?}");
    assert!(moves.dropped_count > 0, "{moves:?}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow; cargo xtask long runs it")]
fn a_move_ends_when_the_leader_of_its_target_dies_at_any_step() {
    let (_, moves) = passes(1, Some(Hazard::TargetDies));
    assert!(moves.taken_count >= 10, "{moves:?}");
    assert!(moves.dropped_count > 0, "{moves:?}");
}

/// Asserts that correct nodes pass the scenario, and that the mutant causes `violation`.
fn assert_convicted(hazard: Hazard, mutant: Mutant, violation: &str) {
    passes(0, Some(hazard));
    let mut seen = Vec::new();
    for seed in 0..8 {
        seen.extend(simulate(seed, Some(hazard), Some(mutant)).0.violations);
        if seen.iter().any(|what| what.starts_with(violation)) {
            return;
        }
    }
    panic!("{hazard:?} shows only {seen:?} of {mutant:?}");
}

#[test]
fn a_source_that_does_not_pause_writes_is_detected() {
    assert_convicted(
        Hazard::WritesDuringMove,
        Mutant::MoveWithoutFreeze,
        "S1: the target lacks the last write",
    );
}

#[test]
fn a_target_that_accepts_an_old_offer_is_detected() {
    assert_convicted(
        Hazard::OfferRepeated,
        Mutant::OfferEpochUnchecked,
        "S2: the offered epoch is not new",
    );
}

#[test]
fn a_target_that_confirms_uncommitted_keys_is_detected() {
    assert_convicted(
        Hazard::TargetLosesQuorum,
        Mutant::CheckBeforeCommit,
        "S1: the target lacks the last write",
    );
}

#[test]
fn a_source_that_announces_an_uncommitted_give_is_detected() {
    assert_convicted(
        Hazard::SourceLosesQuorum,
        Mutant::GiveBeforeCommit,
        "S1: no GIVE of these slots is committed",
    );
}

#[test]
fn a_source_that_answers_aborted_during_its_give_is_detected() {
    assert_convicted(
        Hazard::GiveCommitsLate,
        Mutant::AbortedDuringGive,
        "S1: the target does not expect this move",
    );
}

#[test]
fn a_target_that_drops_the_keys_after_a_timeout_is_detected() {
    assert_convicted(
        Hazard::ShardsCutOff,
        Mutant::DropOnTimeout,
        "S1: the only copy of given slots is dropped",
    );
}

#[test]
fn the_traffic_of_a_node_grows_at_most_linearly_with_the_shards() {
    // Per other shard. Quadratic growth would quadruple it. A quarter more is allowed, because the
    // measured time holds no whole number of polls.
    let [few, many] = [3, 9].map(|shards_count: u64| {
        let traffic = on_large_stack(move || measure_topology(shards_count as usize));
        let traffic = traffic.expect("the deployment forms");
        let sent = [traffic.mean, traffic.busiest].map(|it| [it.bytes, it.messages_count]);
        let sent = sent.concat().into_iter();
        Vec::from_iter(sent.map(|amount| amount as f64 / (shards_count - 1) as f64))
    });
    for (few, many) in few.into_iter().zip(many) {
        assert!(few > 0.0, "the shards do not poll each other");
        assert!(
            many <= few * 1.25,
            "{few} with few shards, {many} with many"
        );
    }
}
