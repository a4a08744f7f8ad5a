//! Runs the plans of many seeds on all cores. It goes on after a failure, groups the failures by their
//! violation, and keeps the smallest plan of each.

mod summary;

use std::collections::BTreeSet;
use std::io;
use std::num::NonZero;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use crate::generator::{Bias, generate};
use crate::rules::{Rule, Violation};
use crate::runner::{Runner, in_parallel};
use crate::{Plan, Report, plan, shrink};
use summary::{Finding, Summary};

/// How many failures of one kind are shrunk.
const SHRUNK_COUNT_MAX: usize = 2;
const PROGRESS_PLANS_COUNT: usize = 500;

/// The options of a campaign.
#[derive(Clone, Debug, clap::Args)]
pub struct Campaign {
    /// Begins no plan after this time.
    #[arg(long, required_unless_present = "plans")]
    minutes: Option<NonZero<u32>>,
    /// Ends after this many plans.
    #[arg(long)]
    plans: Option<NonZero<u64>>,
    /// The first seed. By default it comes from the clock.
    #[arg(long)]
    from: Option<u64>,
    /// How many plans run at a time. By default, one for each core.
    #[arg(long)]
    jobs: Option<NonZero<usize>>,
    /// Gives the nodes a deliberate bug, and ends with the first plan that fails only with it.
    #[arg(long)]
    bug: Option<String>,
    /// How many runs may go into shrinking one failure.
    #[arg(long, default_value_t = shrink::RUNS_COUNT)]
    shrink_runs: usize,
    /// The folder for the failing plans.
    #[arg(long, default_value = "target/findings")]
    out: PathBuf,
    #[command(flatten)]
    bias: Bias,
}

struct Search<'a> {
    options: &'a Campaign,
    runner: &'a Runner,
    /// The rules that the project's plans expect to fail.
    known: BTreeSet<Rule>,
    began: Instant,
    first_seed: u64,
    summary: Mutex<Summary>,
}

impl Campaign {
    /// Runs it, and prints its findings and its summary. Returns whether it has found nothing new.
    ///
    /// # Errors
    /// A plan cannot be read, run or saved.
    pub fn run(&self, runner: &Runner) -> io::Result<bool> {
        let plans = plan::read_all(&plan::folder()).map_err(io::Error::other)?;
        let by_clock = || {
            SystemTime::UNIX_EPOCH
                .elapsed()
                .unwrap_or_default()
                .as_secs()
                * 1000
        };
        let search = Search {
            options: self,
            runner,
            known: plans.iter().filter_map(|it| it.1.fails).collect(),
            began: Instant::now(),
            first_seed: self.from.unwrap_or_else(by_clock),
            summary: Mutex::default(),
        };
        let created = std::fs::create_dir_all(&self.out);
        created.map_err(|it| {
            io::Error::other(format!("cannot create {}: {it}", self.out.display()))
        })?;
        println!("seeds from {}", search.first_seed);
        in_parallel(self.jobs, || {
            std::iter::from_fn(|| search.next_seed()).try_for_each(|it| search.try_seed(it))
        })?;
        let summary = search.summary();
        print!("\n{summary}");
        if let Some(bug) = self.bug.as_ref().filter(|_| summary.new_count() == 0) {
            println!("no plan has caught {bug}");
        }
        Ok(summary.new_count() == 0)
    }
}

impl Search<'_> {
    fn summary(&self) -> MutexGuard<'_, Summary> {
        self.summary.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn next_seed(&self) -> Option<u64> {
        let (options, mut summary) = (self.options, self.summary());
        let number = summary.begun_count;
        summary.begun_count += 1;
        let is_over = options.plans.is_some_and(|it| number >= it.get())
            || options
                .minutes
                .is_some_and(|it| self.began.elapsed() >= Duration::from_mins(it.get().into()))
            || options.bug.is_some() && summary.new_count() > 0;
        (!is_over).then_some(self.first_seed.wrapping_add(number))
    }

    fn try_seed(&self, seed: u64) -> io::Result<()> {
        let sound = generate(seed, &self.options.bias);
        let faulty = self
            .options
            .bug
            .as_ref()
            .map(|it| sound.with_bug(it))
            .transpose()
            .map_err(io::Error::other)?;
        let (plan, began) = (faulty.as_ref().unwrap_or(&sound), Instant::now());
        let report = self.runner.run(plan)?;
        let count = self.summary().add(&report, began.elapsed());
        if count.is_multiple_of(PROGRESS_PLANS_COUNT) {
            println!("{count} plans in {} s", self.began.elapsed().as_secs());
        }
        match &report.violation {
            Some(found)
                if faulty.is_some()
                    && !self.known.contains(&found.rule)
                    && let Some(violation) = self.runner.run(&sound)?.violation =>
            {
                println!("even without the bug, seed {seed} violates {violation}");
                Ok(())
            }
            Some(violation) => self.keep(plan, &report, violation),
            None => Ok(()),
        }
    }

    fn keep(&self, plan: &Plan, report: &Report, violation: &Violation) -> io::Result<()> {
        let (kind, is_known) = (violation.kind(), self.known.contains(&violation.rule));
        let path = self
            .options
            .out
            .join(format!("{kind}-{}.plan", self.first_seed));
        let new = Finding {
            is_known,
            path,
            seeds: Vec::new(),
            steps_count: usize::MAX,
        };
        let count = {
            let mut summary = self.summary();
            let seeds = &mut summary.findings.entry(kind.clone()).or_insert(new).seeds;
            seeds.push(plan.seed);
            seeds.len()
        };
        if !is_known {
            println!("seed {} violates {violation}", plan.seed);
        }
        self.save_if_smaller(&kind, plan, report)?;
        if !is_known && count <= SHRUNK_COUNT_MAX {
            let (plan, report) = shrink::shrink(plan, report, self.options.shrink_runs, |it| {
                self.runner.run(it)
            })?;
            self.save_if_smaller(&kind, &plan, &report)?;
        }
        Ok(())
    }

    fn save_if_smaller(&self, kind: &str, plan: &Plan, report: &Report) -> io::Result<()> {
        let mut summary = self.summary();
        let finding = summary
            .findings
            .get_mut(kind)
            .filter(|it| plan.steps_count() <= it.steps_count);
        let Some((finding, violation)) = finding.zip(report.violation.as_ref()) else {
            return Ok(());
        };
        finding.steps_count = plan.steps_count();
        std::fs::write(
            &finding.path,
            format!(
                "# {}\n{plan}",
                violation.to_string().replace(['\r', '\n'], " ")
            ),
        )
    }
}
