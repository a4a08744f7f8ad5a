//! What a campaign has run, reached and found.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::Report;
use crate::rules::Rule;

#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) begun_count: u64,
    /// The faults and operator's steps of each plan.
    events_counts: Vec<usize>,
    simulated_ms: u64,
    /// The real time of all runs together, without shrinking.
    took: Duration,
    /// How many plans have reached each state, and waived each rule.
    reached: BTreeMap<String, usize>,
    waived: BTreeMap<Rule, usize>,
    /// By the kind of their violation.
    pub(super) findings: BTreeMap<String, Finding>,
}

#[derive(Debug)]
pub(super) struct Finding {
    /// Whether a plan of the project expects its rule to fail.
    pub(super) is_known: bool,
    pub(super) seeds: Vec<u64>,
    /// The smallest plan, and its size.
    pub(super) path: PathBuf,
    pub(super) steps_count: usize,
}

impl Summary {
    /// Returns the number of plans so far.
    pub(super) fn add(&mut self, report: &Report, took: Duration) -> usize {
        self.simulated_ms += report.simulated_ms;
        self.took += took;
        for (name, count) in report
            .counts
            .iter()
            .filter(|it| !it.0.starts_with("longest-"))
        {
            *self.reached.entry(name.clone()).or_default() += usize::from(*count > 0);
        }
        for rule in &report.waived {
            *self.waived.entry(*rule).or_default() += 1;
        }
        self.events_counts.push(report.events_count);
        self.events_counts.len()
    }

    pub(super) fn new_count(&self) -> usize {
        self.findings.values().filter(|it| !it.is_known).count()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut counts = self.events_counts.clone();
        counts.sort_unstable();
        let (count, median) = (counts.len(), counts.get(counts.len() / 2).unwrap_or(&0));
        let (seconds, rate) = (
            self.simulated_ms / 1000,
            count as f64 * 3600.0 / self.took.as_secs_f64(),
        );
        writeln!(
            out,
            "{count} plans, {seconds} s simulated, {rate:.0} plans an hour for each job"
        )?;
        writeln!(
            out,
            "faults and operator's steps in the median plan: {median}"
        )?;
        writeln!(out, "plans that reached each state, the rarest first:")?;
        let mut reached = Vec::from_iter(self.reached.iter().map(|it| (it.1, it.0)));
        reached.sort_unstable();
        for same in reached.chunk_by(|one, next| one.0 == next.0) {
            let names = list(same.iter().map(|it| it.1.clone()));
            writeln!(out, "{:7}  {names}", same[0].0)?;
        }
        writeln!(
            out,
            "plans that waived a rule: {}",
            list(self.waived.iter().map(|it| format!("{} {}", it.0, it.1)))
        )?;
        for (
            kind,
            Finding {
                is_known,
                seeds,
                path,
                steps_count,
            },
        ) in &self.findings
        {
            let (label, count, path) = (
                if *is_known { "known" } else { "NEW" },
                seeds.len(),
                path.display(),
            );
            writeln!(
                out,
                "{label} {kind}: {count} plans, first seed {}; {steps_count} steps in {path}",
                seeds[0]
            )?;
        }
        writeln!(out, "new kinds of violation: {}", self.new_count())
    }
}

fn list(items: impl Iterator<Item = String>) -> String {
    items
        .reduce(|all, it| format!("{all}, {it}"))
        .unwrap_or_else(|| "none".to_owned())
}
