//! The written plans that random ones begin with. Each brings about one promise of the manual, and demands it
//! with its time limit. It then leaves three nodes as it has found them, but for its own keys.

use std::collections::BTreeSet;

macro_rules! plans {
    ($($name:literal,)*) => {
        &[$(include_str!(concat!("../../plans/trial-", $name, ".plan")),)*]
    };
}

pub(super) const TRIALS: &[&str] = plans![
    "blocked-command-outlasts-leader",
    "blocked-commands-keep-timeout",
    "change-stream-is-trimmed",
    "clients-idle-and-pause",
    "follower-is-away",
    "keys-expire-unasked",
    "leader-drains",
    "leader-wait-is-shortened",
    "leaders-disk-is-full",
    "leaders-sync-hangs",
    "lease-holder-stalls",
    "nothing-commits",
    "priority-is-zero",
    "quorum-is-lost",
    "quorum-needs-full-disk",
    "quorum-needs-hanging-disk",
    "refusals-change-nothing",
    "sentinels-name-next-leader",
    "snapshots-are-scheduled",
    "too-few-replicas",
];

/// The steps of a written plan, and those that close its connections.
pub(super) fn steps_of(plan: &str) -> Vec<String> {
    let steps = Vec::from_iter(plan.lines().filter(|it| it.starts_with('+')));
    let name_in = |step: &&str| match Vec::from_iter(step.split(' '))[..] {
        [_, "send" | "ask", name, ..] => Some(format!("+0 close {name}")),
        _ => None,
    };
    let closings = BTreeSet::from_iter(steps.iter().filter_map(name_in));
    steps
        .into_iter()
        .map(str::to_owned)
        .chain(closings)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_trial_is_drawn_and_has_only_steps() {
        for (path, plan) in crate::plan::read_all(&crate::plan::folder()).unwrap() {
            let name = path.file_name().unwrap().to_string_lossy();
            let text = plan.to_string();
            assert_eq!(
                TRIALS.contains(&&*text),
                name.starts_with("trial-"),
                "{name}"
            );
        }
        for line in TRIALS.iter().flat_map(|it| it.lines()) {
            assert!(line.is_empty() || line.starts_with(['+', '#']), "{line}");
        }
    }
}
