//! Makes a failing plan smaller: deletes steps, workloads and settings while the same violation remains.

use std::io;
use std::ops::Range;

use crate::{Plan, Report};

/// How many runs a plan gets, unless the caller says otherwise.
pub const RUNS_COUNT: usize = 150;

/// The smallest plan that `runs_count` runs find with the violation of `report`, and its own report.
///
/// # Errors
/// The first error of `run`.
pub fn shrink(
    plan: &Plan,
    report: &Report,
    runs_count: usize,
    run: impl Fn(&Plan) -> io::Result<Report>,
) -> io::Result<(Plan, Report)> {
    let mut search = Search {
        plan: plan.clone(),
        report: report.clone(),
        runs_left: runs_count,
        run: &run,
    };
    // The first step that was not reached stays, for its delay.
    let count = plan.steps_count();
    search.delete(
        is_step,
        count - report.steps_left.saturating_sub(1)..count,
        Time::Dropped,
    )?;
    loop {
        let before = search.plan.to_string();
        search.delete_runs(is_step, Time::Kept)?;
        search.delete_runs(is_setting, Time::Kept)?;
        search.delete_runs(is_step, Time::Dropped)?;
        if search.plan.to_string() == before {
            return Ok((search.plan, search.report));
        }
    }
}

/// What becomes of the delays of deleted steps.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Time {
    /// The next step gets them, so that the rest of the run changes little.
    Kept,
    Dropped,
}

struct Search<'a> {
    plan: Plan,
    report: Report,
    runs_left: usize,
    run: &'a dyn Fn(&Plan) -> io::Result<Report>,
}

impl Search<'_> {
    /// Tries to delete halves of some lines, then quarters, and so on.
    fn delete_runs(&mut self, is_chosen: fn(&str) -> bool, time: Time) -> io::Result<()> {
        let count = |plan: &Plan| plan.to_string().lines().filter(|it| is_chosen(it)).count();
        let mut length = count(&self.plan).div_ceil(2);
        while length > 0 {
            for first in (0..count(&self.plan)).step_by(length).rev() {
                self.delete(is_chosen, first..first + length, time)?;
            }
            length /= 2;
        }
        Ok(())
    }

    /// Deletes a range of the chosen lines, if the violation remains.
    fn delete(
        &mut self,
        is_chosen: fn(&str) -> bool,
        range: Range<usize>,
        time: Time,
    ) -> io::Result<()> {
        let Ok(plan) = without(&self.plan.to_string(), is_chosen, &range, time).parse() else {
            return Ok(());
        };
        if self.runs_left > 0 && !range.is_empty() {
            self.runs_left -= 1;
            let report = (self.run)(&plan)?;
            if kind_of(&report) == kind_of(&self.report) {
                (self.plan, self.report) = (plan, report);
            }
        }
        Ok(())
    }
}

fn without(text: &str, is_chosen: fn(&str) -> bool, range: &Range<usize>, time: Time) -> String {
    let (mut kept, mut numbers, mut carried_ms) = (Vec::new(), 0.., 0);
    for line in text.lines() {
        let is_deleted = is_chosen(line) && numbers.next().is_some_and(|it| range.contains(&it));
        match (split_step(line), is_deleted) {
            (Some((ms, _)), true) if time == Time::Kept => carried_ms += ms,
            (_, true) => {}
            (Some((ms, rest)), false) => {
                kept.push(format!("+{} {rest}", ms + std::mem::take(&mut carried_ms)));
            }
            (None, false) => kept.push(line.to_owned()),
        }
    }
    kept.join("\n")
}

fn kind_of(report: &Report) -> Option<String> {
    let violation = report.violation.as_ref()?;
    // Without the steps that lead up to it, a check fails too, but with another reply.
    let reply = violation
        .text
        .split_once(crate::rules::FOUND_REPLY)
        .unwrap_or_default()
        .1;
    Some(violation.kind() + reply)
}

fn split_step(line: &str) -> Option<(u64, &str)> {
    let (delay, rest) = line
        .trim()
        .strip_prefix('+')?
        .split_once(char::is_whitespace)?;
    Some((delay.parse().ok()?, rest))
}

fn is_step(line: &str) -> bool {
    split_step(line).is_some()
}

/// Whether a line changes the deployment or its load.
fn is_setting(line: &str) -> bool {
    let name = line
        .split_whitespace()
        .next()
        .filter(|it| !it.starts_with(['+', '#']));
    name.is_some_and(|it| !["seed", "tick", "bug", "fails", "catches", "long"].contains(&it))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::Rule;

    #[test]
    fn only_what_the_same_violation_needs_is_left_at_its_time() {
        let text = "seed 1\nworkload bank 5\nworkload keys 5\n+1 save n1\n+2 kill n1\n+3 lag n2\n+4 wipe n3\n+5 heal";
        let run = |plan: &Plan| {
            let has_all = ["keys", "kill", "wipe"]
                .iter()
                .all(|it| plan.to_string().contains(it));
            let rule = if has_all { Rule::Log } else { Rule::Digest };
            Ok(Report {
                violation: Some(rule.broken("")),
                ..Report::default()
            })
        };
        let plan = text.parse().unwrap();
        let (small, _) = shrink(&plan, &run(&plan).unwrap(), RUNS_COUNT, run).unwrap();
        assert_eq!(
            small.to_string(),
            "seed 1\nworkload keys 5\n+3 kill n1\n+7 wipe n3\n"
        );
    }
}
