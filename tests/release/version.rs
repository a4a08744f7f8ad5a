//! `--version`, the first log line, INFO and the build metric all name the same build.

use std::process::Command;

use crate::nodes::Nodes;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const COMMIT: Option<&str> = holdfast_commit::commit!("");

fn version_line() -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    let output = command.arg("--version").output().expect("the server runs");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn every_place_gives_the_version_and_the_commit() {
    let mut nodes = Nodes::single(crate::fixtures::NEWEST_RELEASE);
    let client = &mut nodes.clients()[0];
    assert_eq!(client.info_field("holdfast_version"), VERSION);
    let commit = client.info_field("holdfast_commit");
    // The two programs are not always compiled at the same time.
    let hash = |commit: &str| commit.trim_end_matches("-dirty").to_owned();
    assert_eq!(hash(&commit), hash(COMMIT.unwrap_or_default()));

    let metric = format!("holdfast_build_info{{version=\"{VERSION}\",commit=\"{commit}\"}} 1\n");
    let metrics = nodes.get(1, "/metrics").body;
    assert!(metrics.contains(&metric), "{metrics}");

    let mut start = format!("holdfast {VERSION} (speaks Redis 7.0.15)");
    let mut fields = format!("starting Holdfast version=\"{VERSION}\"");
    if COMMIT.is_some() {
        start += &format!(" commit {commit}");
        fields += &format!(" commit=\"{commit}\"");
    }
    let (line, log) = (version_line(), nodes.log_of_start());
    assert!(line.starts_with(&start), "{line}");
    assert!(log.lines().take(1).any(|it| it.contains(&fields)), "{log}");
}

/// `cargo test` builds the server without them, and `cargo test --workspace` with both.
#[test]
fn only_a_build_with_test_features_says_that_it_has_them() {
    let log = Nodes::single(crate::fixtures::NEWEST_RELEASE).log_of_start();
    let has_mutants = holdfast_wal::mutants::ARE_BUILT_IN;
    let has_simulation = cfg!(feature = "simulation");
    for line in [&version_line(), log.lines().next().expect("a log line")] {
        let says = |word| line.contains("TEST BUILD") && line.contains(word);
        let said = [says(""), says("mutants"), says("simulation")];
        let expected = [has_mutants || has_simulation, has_mutants, has_simulation];
        assert_eq!(said, expected, "{line}");
    }
}
