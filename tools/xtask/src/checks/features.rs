//! A feature's state is used only by that feature and the modules above it.
//!
//! `core.features.shards` needs no import, so `layers` does not see it.

use super::layers::{FEATURES_FILE, modules};
use crate::finding::Finding;
use crate::paths::field_uses;
use crate::tree::Tree;

/// The server's modules from `node` to the last feature, lowest first.
const ORDER: &[&str] = &[
    "node",
    "shards",
    "sentinel",
    "repair",
    "migration",
    "monitoring",
];

pub(super) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    for (file, module) in modules(tree, "src") {
        let Some(rank) = ORDER.iter().position(|it| *it == module[0]) else {
            continue;
        };
        for (line, field) in field_uses(&file.text, "features") {
            if file.path != FEATURES_FILE && ORDER[rank + 1..].contains(&field.as_str()) {
                let message = format!(
                    "the state of `{field}` is above this module: add a function to {FEATURES_FILE}"
                );
                findings.push(Finding::new(&file.path, line, message));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_features_file_uses_the_state_of_a_higher_feature() {
        let text = "fn f() { core\n.features\n.repair.due(); }";
        for (path, want) in [
            ("src/node/exec.rs", vec![2]),
            ("src/shards/moves.rs", vec![2]),
            (FEATURES_FILE, vec![]),
            ("src/repair/mod.rs", vec![]),
            ("src/monitoring/report.rs", vec![]),
            ("src/server/cron.rs", vec![]),
        ] {
            let mut findings = Vec::new();
            check(&Tree::of(&[(path, text)]), &mut findings);
            let lines = Vec::from_iter(findings.iter().map(|it| it.line));
            assert_eq!(lines, want, "{path}");
        }
    }
}
