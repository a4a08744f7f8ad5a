//! `simulate`: runs many seeds, and prints the failing ones and the fault statistics.

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use clap::Parser;
use holdfast::platform::allocator::Counting;
use holdfast_simulation::faults::{self, Counts};
use holdfast_simulation::oracle::MoveCounts;
use holdfast_simulation::{
    LEASE_SEEDS_FROM, LeaseCase, Report, Run, Scenario, measure_topology, run_sharded,
};
use holdfast_wal::mutants;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Runs simulated clusters.
#[derive(Debug, Parser)]
struct Arguments {
    /// How many seeds.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first of them. From 10000000000 on, the nodes use read leases.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// How many Raft groups a run has. Several become shards, whose slots move all the time.
    #[arg(long, default_value_t = 1)]
    shards: usize,
    /// Prints the traffic between idle shards, for these numbers of shards, and runs no seeds.
    #[arg(long, value_delimiter = ',')]
    topology: Vec<usize>,
    /// What the nodes do wrongly: a name of `wal/src/mutants.rs`.
    #[arg(long)]
    mutant: Option<String>,
    /// A fixed bug to bring back: a name of the same file.
    #[arg(long)]
    regression: Option<String>,
    /// The only kind of fault, in its worst form.
    #[arg(long)]
    only: Option<String>,
    /// Faults in a fixed order instead of chance: a name of `world/staged.rs` or `world/moves.rs`. The seeds are the moments, in milliseconds.
    #[arg(long)]
    staged: Option<String>,
    /// How many run at a time.
    #[arg(long, default_value_t = 2)]
    threads: u64,
    /// Prints the whole trace.
    #[arg(long)]
    loud: bool,
    /// Prints what the nodes log, too: lines of this level and above, such as `info` or `debug`.
    #[arg(long)]
    logs: Option<tracing::Level>,
    /// Ends with the first seed that shows a fault.
    #[arg(long)]
    first: bool,
}

/// The limit for listing fault pairs that never overlapped. More only means too few seeds.
const PAIRS_TOLD_MAX: usize = 20;

#[derive(Debug, Default)]
struct Total {
    counts: Counts,
    moves: MoveCounts,
    runs_count: u64,
    bad: Vec<u64>,
    operations_count: usize,
    answered_count: usize,
    unknown_count: usize,
    compared_count: u64,
    void_count: u64,
    end_marks_count: u64,
    jobs_count: usize,
    leaders_count: usize,
    installs_count: u64,
    followers_reads_count: u64,
    leased_reads_count: u64,
    simulated_ms: u64,
    operations_least: Option<usize>,
}

impl Total {
    fn add(&mut self, report: &Report, moves: MoveCounts) {
        self.moves.taken_count += moves.taken_count;
        self.moves.dropped_count += moves.dropped_count;
        self.moves.keys_count += moves.keys_count;
        self.counts.add(&report.counts);
        self.runs_count += 1;
        self.operations_count += report.operations_count;
        self.answered_count += report.answered_count;
        self.unknown_count += report.unknown_count;
        self.compared_count += report.compared_count;
        self.void_count += report.void_count;
        self.end_marks_count += report.end_marks_count;
        self.jobs_count += report.jobs_count;
        self.leaders_count += report.leaders_count;
        self.installs_count += report.installs_count;
        self.followers_reads_count += report.followers_reads_count;
        self.leased_reads_count += report.leased_reads_count;
        self.simulated_ms += report.simulated_ms;
        let least = self.operations_least.get_or_insert(usize::MAX);
        *least = report.operations_count.min(*least);
        if !report.violations.is_empty() {
            self.bad.push(report.seed);
        }
    }

    fn print(&self) {
        println!(
            "{} runs, {} s simulated, {} operations (at least {} a run), {} answered, {} unknown",
            self.runs_count,
            self.simulated_ms / 1000,
            self.operations_count,
            self.operations_least.unwrap_or(0),
            self.answered_count,
            self.unknown_count,
        );
        println!(
            "{} leaderships, {} snapshots installed, {} void batches, {} digests compared, {} reads by nodes that followed",
            self.leaders_count,
            self.installs_count,
            self.void_count,
            self.compared_count,
            self.followers_reads_count
        );
        println!(
            "{} trunks resolved from the log, {} jobs taken, {} reads under a lease",
            self.end_marks_count, self.jobs_count, self.leased_reads_count
        );
        if self.moves != MoveCounts::default() {
            println!(
                "{} slot moves with {} keys, {} aborted",
                self.moves.taken_count, self.moves.keys_count, self.moves.dropped_count
            );
        }
        for kind in faults::ALL {
            let count = self.counts.kinds.get(kind).copied().unwrap_or(0);
            println!("{:12} {count}", format!("{kind:?}"));
        }
        let pairs_count = faults::ALL.len() * (faults::ALL.len() - 1) / 2;
        let different = self.counts.pairs.keys().filter(|(one, other)| one != other);
        println!(
            "{} of {pairs_count} pairs of kinds came together",
            different.count()
        );
        let missing = faults::ALL.iter().enumerate().flat_map(|(number, one)| {
            let others = faults::ALL.iter().skip(number + 1);
            others.map(move |other| (*one.min(other), *one.max(other)))
        });
        let missing: Vec<_> = missing
            .filter(|pair| !self.counts.pairs.contains_key(pair))
            .collect();
        if missing.len() < PAIRS_TOLD_MAX {
            println!("never together: {missing:?}");
        }
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if !arguments.loud {
        // Panic messages are reported as violations.
        std::panic::set_hook(Box::new(|_| {}));
    }
    if let Some(level) = arguments.logs {
        tracing_subscriber::fmt()
            .with_max_level(level)
            .with_writer(std::io::stderr)
            .without_time()
            .init();
    }
    if arguments.topology.is_empty() {
        run_seeds(&arguments)
    } else {
        print_topology(&arguments.topology)
    }
}

fn print_topology(sizes: &[usize]) -> ExitCode {
    println!("sent to other shards per second, by the mean node and by the busiest one");
    println!("shards    bytes messages    bytes messages");
    for size in sizes {
        match measure_topology(*size) {
            Ok(traffic) => {
                let (mean, busiest) = (traffic.mean, traffic.busiest);
                println!(
                    "{size:6} {:8} {:8} {:8} {:8}",
                    mean.bytes, mean.messages_count, busiest.bytes, busiest.messages_count
                );
            }
            Err(violations) => {
                println!("{size} shards: {}", violations.join("\n"));
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

fn run_seeds(arguments: &Arguments) -> ExitCode {
    let (wanted, scenario) = arguments.wanted();
    let next = AtomicU64::new(arguments.from);
    let end = arguments.from.saturating_add(arguments.seeds);
    let total = Mutex::new(Total::default());
    let began = Instant::now();
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::SeqCst);
            if seed >= end {
                return;
            }
            let run = Run {
                seed,
                staged: scenario.map(|scenario| (scenario, seed % LEASE_SEEDS_FROM)),
                ..wanted
            };
            let (report, moves) = run_sharded(run, arguments.shards);
            let mut total = total.lock().unwrap_or_else(PoisonError::into_inner);
            total.add(&report, moves);
            if !report.violations.is_empty() {
                tell(&report);
                if arguments.first {
                    next.store(end, Ordering::SeqCst);
                }
            }
            if total.runs_count.is_multiple_of(100) {
                eprintln!(
                    "{} runs in {:?}, {} bad",
                    total.runs_count,
                    began.elapsed(),
                    total.bad.len()
                );
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..arguments.threads.max(1) {
            // Runs need a large stack, because openraft's futures are large without optimisation.
            let started = std::thread::Builder::new()
                .stack_size(16 << 20)
                .spawn_scoped(scope, work);
            started.expect("the real machine has room for a thread");
        }
    });
    let total = total.into_inner().unwrap_or_else(PoisonError::into_inner);
    total.print();
    println!(
        "{:?}; {} bad seeds: {:?}",
        began.elapsed(),
        total.bad.len(),
        total.bad
    );
    if total.bad.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

impl Arguments {
    /// What every seed has in common, and the scenario.
    fn wanted(&self) -> (Run, Option<Scenario>) {
        let scenario = named(self.staged.as_deref(), |name| {
            let leases = LeaseCase::ALL.map(Scenario::Leases);
            let mut all = Scenario::ALL.iter().copied().chain(leases);
            all.find(|one| one.name() == name)
        });
        let wanted = Run {
            seed: self.from,
            mutant: named(self.mutant.as_deref(), mutants::named),
            regression: named(self.regression.as_deref(), mutants::Regression::named),
            only: named(self.only.as_deref(), |name| {
                let mut kinds = faults::ALL.iter().copied();
                kinds.find(|kind| format!("{kind:?}") == name)
            }),
            staged: None,
            is_loud: self.loud,
        };
        (wanted, scenario)
    }
}

/// Resolves a name from the command line. Exits if it is unknown.
fn named<T>(name: Option<&str>, find: impl Fn(&str) -> Option<T>) -> Option<T> {
    let name = name?;
    let found = find(name);
    if found.is_none() {
        eprintln!("{name} is not known");
        std::process::exit(2);
    }
    found
}

fn tell(report: &Report) {
    println!(
        "seed {}, trace {:08x} of {} lines:",
        report.seed, report.trace.0, report.trace.1
    );
    for violation in report.violations.iter().take(5) {
        println!("  {violation}");
    }
}
