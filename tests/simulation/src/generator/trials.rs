//! The written plans that random ones begin with. Each brings about one promise of the manual, and demands it
//! with its time limit. It then leaves three nodes as it has found them, but for its own keys.

use std::collections::BTreeSet;

pub(super) const TRIALS: &[&str] = &[
    include_str!("../../plans/trial-blocked-command-outlasts-leader.plan"),
    include_str!("../../plans/trial-blocked-commands-keep-timeout.plan"),
    include_str!("../../plans/trial-change-stream-is-trimmed.plan"),
    include_str!("../../plans/trial-clients-idle-and-pause.plan"),
    include_str!("../../plans/trial-follower-is-away.plan"),
    include_str!("../../plans/trial-keys-expire-unasked.plan"),
    include_str!("../../plans/trial-leader-drains.plan"),
    include_str!("../../plans/trial-leader-wait-is-shortened.plan"),
    include_str!("../../plans/trial-leaders-disk-is-full.plan"),
    include_str!("../../plans/trial-leaders-sync-hangs.plan"),
    include_str!("../../plans/trial-lease-holder-stalls.plan"),
    include_str!("../../plans/trial-nothing-commits.plan"),
    include_str!("../../plans/trial-priority-is-zero.plan"),
    include_str!("../../plans/trial-quorum-is-lost.plan"),
    include_str!("../../plans/trial-quorum-needs-full-disk.plan"),
    include_str!("../../plans/trial-quorum-needs-hanging-disk.plan"),
    include_str!("../../plans/trial-refusals-change-nothing.plan"),
    include_str!("../../plans/trial-sentinels-name-next-leader.plan"),
    include_str!("../../plans/trial-snapshots-are-scheduled.plan"),
    include_str!("../../plans/trial-too-few-replicas.plan"),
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
