//! Releases 0.1.0 and 0.2.0 did not record their compatibility mode. The first start of this version
//! says what it can, and records it.

use crate::fixtures::FIRST_RELEASE;
use crate::nodes::Nodes;

const EIGHT: &[&str] = &["--holdfast-compatibility", "8"];

/// Restarts the node, and returns the lines of its log that name the risk.
fn start(nodes: &mut Nodes, options: &[&'static str]) -> Vec<String> {
    nodes.restart_with(options);
    let log = nodes.log_of_start();
    let lines = log.lines().filter(|line| line.contains("member 19.99"));
    lines.map(str::to_owned).collect()
}

#[test]
fn the_first_start_on_data_of_a_release_names_the_risk_once() {
    for (release, options, level, text) in [
        (FIRST_RELEASE, EIGHT, "WARN", "from release 0.1.0"),
        (
            FIRST_RELEASE,
            &[],
            "INFO",
            "it was holdfast-compatibility 7",
        ),
        (
            "release-0.2.0",
            EIGHT,
            "INFO",
            "it was holdfast-compatibility 8",
        ),
    ] {
        let mut nodes = Nodes::unpack(&format!("{release}/single"), 1);
        let lines = start(&mut nodes, options);
        assert!(
            matches!(&lines[..], [line] if line.contains(level) && line.contains(text)),
            "{release} {options:?}: {lines:?}"
        );
        assert_eq!(start(&mut nodes, options), [""; 0]);
    }
}
