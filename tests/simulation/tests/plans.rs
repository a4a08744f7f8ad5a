//! The project's plans, and the search for new ones. Without optimization, the `long` plans are left out;
//! `cargo xtask long` has them all.

use std::process::Command;

use holdfast_simulation::generator::{Bias, generate};
use holdfast_simulation::runner::{self, Runner};
use holdfast_simulation::{measure_topology, plan};

const SIMULATE: &str = env!("CARGO_BIN_EXE_simulate");

/// The exit code and the output.
fn simulate(arguments: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(SIMULATE)
        .args(arguments)
        .output()
        .expect("it starts");
    (
        output.status.code(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

#[test]
fn every_plan_ends_as_it_says() {
    let (code, output) = simulate(if cfg!(debug_assertions) {
        &["check", "--short"]
    } else {
        &["check"]
    });
    assert_eq!(code, Some(0), "{output}");
}

#[test]
fn a_plan_replays_exactly() {
    let runner = Runner(SIMULATE.into());
    for seed in 1..=if cfg!(debug_assertions) { 3 } else { 100 } {
        let plan = generate(seed, &Bias::default());
        let [first, second] = [(); 2].map(|()| runner.run(&plan).unwrap());
        assert_eq!(first, second, "{plan}");
        assert_ne!(first.trace, 0);
    }
}

#[test]
fn a_campaign_finds_a_bug_and_saves_a_smaller_plan_that_shows_it() {
    let out = tempfile::tempdir().unwrap();
    let words = "campaign --from 1 --plans 50 --jobs 1 --shrink-runs 8 --bug acknowledged-early --with logins --out";
    let (code, output) = simulate(&Vec::from_iter(words.split(' ').chain(out.path().to_str())));
    assert_eq!(code, Some(1), "{output}");
    let (_, saved) = plan::read_all(out.path()).unwrap().remove(0);
    assert!(saved.steps_count() < 10, "{saved}");
    assert!(
        Runner(SIMULATE.into())
            .run(&saved)
            .unwrap()
            .violation
            .is_some(),
        "{saved}"
    );
}

#[test]
fn a_plan_that_should_fail_and_passes_is_reported() {
    let plan = "nodes 1\nfails log\ncatches no-end-mark history\n+0 save n1"
        .parse()
        .unwrap();
    let wanted = [
        "it should violate log, and passes",
        "with no-end-mark, it should violate history, and passes",
    ];
    assert_eq!(Runner(SIMULATE.into()).check(&plan).unwrap(), wanted);
}

#[test]
fn a_node_that_is_told_to_be_late_misses_its_deadline() {
    let debug = "option all enable-debug-command yes\n+0 lead n1\n+0 tell n1 DEBUG";
    // It refuses ONCE, whose records would be overdue before a hold is.
    let evicts = "option all maxmemory 1gb\noption all maxmemory-policy volatile-lru";
    let patient = "+0 lead n1\n+0 tell group CONFIG SET holdfast-leader-wait-ms 60000\n+100";
    for (name, plan) in [
        (
            "key-expiry",
            format!("{debug} SET-ACTIVE-EXPIRE 0 ; SET far-key 1 PX 300"),
        ),
        (
            "hold-expiry",
            format!("workload ledger 20\n{evicts}\n{debug} PAUSE-CRON 1\n+1500 quiet\n+5000 heal"),
        ),
        (
            "cut-off-reply",
            format!("{patient} cut n2 all\n+0 send client n2 GET far-key\n+7000 heal"),
        ),
        (
            "any-reply",
            format!("{patient} stall-disk group\n+0 send client n1 INCR far-key\n+11000 heal"),
        ),
        (
            "priority-zero",
            "option n1 replica-priority 0\n+0 tell n1 CONFIG SET replica-priority 1\n+0 lead n1"
                .to_owned(),
        ),
    ] {
        let report = Runner(SIMULATE.into()).run(&plan.parse().unwrap()).unwrap();
        let found = report.violation.expect(name).to_string();
        assert!(found.starts_with(&format!("deadline: {name};")), "{found}");
    }
}

#[test]
fn a_hang_is_no_unknown_outcome() {
    let plan = "+0 send client n1 BLPOP far-key 0\n+0 expect client UNKNOWN for 100";
    let report = Runner(SIMULATE.into()).run(&plan.parse().unwrap()).unwrap();
    let found = report.violation.expect("no reply comes").text;
    assert!(found.ends_with("the reply is SILENT"), "{found}");
}

#[test]
fn the_traffic_of_a_node_grows_at_most_linearly_with_the_shards() {
    // Per other shard. Quadratic growth would quadruple it. A quarter more is allowed, because the
    // measured time holds no whole number of polls.
    let [few, many] = [3, 9].map(|shards_count: u64| {
        let traffic = runner::spawn(move || measure_topology(shards_count))
            .unwrap()
            .join()
            .unwrap();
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
