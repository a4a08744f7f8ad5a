//! `simulate`: the command line of the simulation.

use std::error::Error;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::Parser;
use holdfast_simulation::campaign::Campaign;
use holdfast_simulation::generator::{Bias, generate};
use holdfast_simulation::runner::{self, Runner};
use holdfast_simulation::{Plan, Trace, measure_topology, plan, shrink};

/// Not the server's allocator, whose count of all nodes' memory would make runs differ.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Whether all went as it should, or why the command could not be carried out.
type Outcome = Result<bool, Box<dyn Error + Send + Sync>>;

/// Runs simulated deployments; see docs/internals/simulation.md. Exits with 1 after a violation, and with 2 after
/// bad input.
#[derive(Debug, Parser)]
enum Command {
    /// Runs random plans, and shrinks and saves those that fail.
    Campaign(Campaign),
    /// Prints the plan of a seed.
    Plan {
        seed: u64,
        #[command(flatten)]
        bias: Bias,
    },
    /// Runs one plan.
    Run {
        file: PathBuf,
        /// Gives the nodes a mutant of wal/src/mutants.rs.
        #[arg(long)]
        bug: Option<String>,
        /// Runs the same steps with another seed.
        #[arg(long)]
        seed: Option<u64>,
        /// Prints the steps, commits and replies to the standard error.
        #[arg(long)]
        trace: bool,
        /// Prints the nodes' server logs there, from this level on: warn, info or debug.
        #[arg(long)]
        logs: Option<tracing::Level>,
    },
    /// Prints a smaller plan with the same violation.
    Shrink {
        file: PathBuf,
        /// How many runs it may take.
        #[arg(long, default_value_t = shrink::RUNS_COUNT)]
        runs: usize,
    },
    /// Checks that plans pass, or fail as their `fails` and `catches` lines say.
    Check {
        /// Files, or folders without their subfolders. By default, the project's plans.
        paths: Vec<PathBuf>,
        /// Leaves out the plans that are marked `long`.
        #[arg(long)]
        short: bool,
        /// How many plans run at a time. By default, one for each core.
        #[arg(long)]
        jobs: Option<NonZero<usize>>,
    },
    /// Prints the traffic between idle shards, for these numbers of shards.
    Topology {
        #[arg(required = true)]
        sizes: Vec<u64>,
    },
    #[command(name = runner::WORKER, hide = true)]
    Worker,
}

fn main() -> ExitCode {
    let command = Command::parse();
    let thread = runner::spawn(|| command.run()).expect("the machine has room for a thread");
    match thread.join().expect("a run catches its panics") {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

impl Command {
    fn run(self) -> Outcome {
        // Unlike the program's path, this one outlasts a new build.
        let runner = Runner("/proc/self/exe".into());
        match self {
            Self::Campaign(campaign) => return Ok(campaign.run(&runner)?),
            Self::Plan { seed, bias } => print!("{}", generate(seed, &bias)),
            Self::Run {
                file,
                bug,
                seed,
                trace,
                logs,
            } => {
                if let Some(level) = logs {
                    tracing_subscriber::fmt()
                        .with_max_level(level)
                        .with_writer(std::io::stderr)
                        .without_time()
                        .init();
                }
                let plan = seed
                    .into_iter()
                    .fold(Plan::read(&file)?, |plan, seed| plan.with_seed(seed));
                let plan = bug
                    .into_iter()
                    .try_fold(plan, |plan, bug| plan.with_bug(&bug))?;
                return Ok(run_one(
                    &plan,
                    if trace {
                        Trace::printed()
                    } else {
                        Trace::default()
                    },
                ));
            }
            Self::Shrink { file, runs } => return print_shrunk(&runner, &file, runs),
            Self::Check {
                mut paths,
                short,
                jobs,
            } => {
                paths.extend(paths.is_empty().then(plan::folder));
                let mut plans = paths
                    .iter()
                    .map(|it| plan::read_all(it))
                    .collect::<Result<Vec<_>, _>>()?
                    .concat();
                plans.retain(|it| !(short && it.1.is_long));
                return check(&runner, &plans, jobs);
            }
            Self::Topology { sizes } => print_topology(&sizes)?,
            Self::Worker => runner::work()?,
        }
        Ok(true)
    }
}

fn run_one(plan: &Plan, trace: Trace) -> bool {
    let report = holdfast_simulation::run(plan, trace);
    let reached = report
        .counts
        .iter()
        .filter(|it| *it.1 > 0)
        .map(|it| format!("{} {}", it.0, it.1));
    println!(
        "{} ms simulated, trace {:08x}",
        report.simulated_ms, report.trace
    );
    println!("reached: {}", Vec::from_iter(reached).join(", "));
    for step in &report.skipped {
        println!("nothing to act on: {step}");
    }
    if !report.waived.is_empty() {
        println!(
            "waived: {}",
            Vec::from_iter(report.waived.iter().map(ToString::to_string)).join(", ")
        );
    }
    match &report.violation {
        Some(violation) => println!("it violates {violation}"),
        None => println!("it passes"),
    }
    report.violation.is_none()
}

fn print_shrunk(runner: &Runner, file: &Path, runs_count: usize) -> Outcome {
    let plan = Plan::read(file)?;
    let report = runner.run(&plan)?;
    if report.violation.is_none() {
        return Err(format!("{} passes, so there is nothing to shrink", file.display()).into());
    }
    print!(
        "{}",
        shrink::shrink(&plan, &report, runs_count, |it| runner.run(it))?.0
    );
    Ok(true)
}

fn check(runner: &Runner, plans: &[(PathBuf, Plan)], jobs: Option<NonZero<usize>>) -> Outcome {
    if plans.is_empty() {
        return Err("all of these plans are long".into());
    }
    let (next, right_count) = (AtomicUsize::new(0), AtomicUsize::new(0));
    runner::in_parallel(jobs, || {
        while let Some((path, plan)) = plans.get(next.fetch_add(1, Ordering::Relaxed)) {
            let wrong = runner.check(plan)?;
            wrong
                .iter()
                .for_each(|it| println!("{}: {it}", path.display()));
            right_count.fetch_add(usize::from(wrong.is_empty()), Ordering::Relaxed);
        }
        Ok(())
    })?;
    let right_count = right_count.into_inner();
    println!("{right_count} of {} plans end as they say", plans.len());
    Ok(right_count == plans.len())
}

fn print_topology(sizes: &[u64]) -> Result<(), String> {
    println!("sent to other shards per second, by the mean node and by the busiest one");
    println!("shards    bytes messages    bytes messages");
    for size in sizes {
        let traffic = measure_topology(*size)?;
        let (mean, busiest) = (traffic.mean, traffic.busiest);
        println!(
            "{size:6} {:8} {:8} {:8} {:8}",
            mean.bytes, mean.messages_count, busiest.bytes, busiest.messages_count
        );
    }
    Ok(())
}
