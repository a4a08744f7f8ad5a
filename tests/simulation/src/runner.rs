//! Runs each plan in a process of its own. No run can then affect another, and one that aborts or hangs is
//! a violation like any other.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::disk::memory_folder;
use crate::rules::Rule;
use crate::{Plan, Report, Trace};

/// The subcommand of `simulate` that calls [`work`].
pub const WORKER: &str = "worker";
/// A run that takes more CPU time than this is taken to spin.
const CPU_SECONDS_MAX: i64 = if cfg!(debug_assertions) { 1200 } else { 120 };
/// One that takes none in this time is taken to be blocked.
const BLOCKED: Duration = Duration::from_secs(120);
/// Without optimization, openraft's futures need a large stack.
const STACK_BYTES: usize = 32 << 20;

/// The path of `simulate`.
#[derive(Clone, Debug)]
pub struct Runner(pub PathBuf);

impl Runner {
    /// Runs a plan.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn run(&self, plan: &Plan) -> io::Result<Report> {
        // A process that aborts cannot remove its files.
        let folder = memory_folder()?;
        let mut command = Command::new(&self.0);
        command.arg(WORKER).env("TMPDIR", folder.path());
        let mut worker = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let sent = worker
            .stdin
            .take()
            .map(|mut it| it.write_all(plan.to_string().as_bytes()));
        let output = worker.wait_with_output()?;
        sent.transpose()?;
        Ok(serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
            let text = format!(
                "{} ({})",
                String::from_utf8_lossy(&output.stderr).trim(),
                output.status
            );
            Report {
                violation: Some(Rule::Panic.broken(text)),
                ..Report::default()
            }
        }))
    }

    /// Runs a plan, and again with each bug that it `catches`. Returns how the results differ from what it says.
    ///
    /// # Errors
    /// A process cannot be started.
    pub fn check(&self, plan: &Plan) -> io::Result<Vec<String>> {
        let mut wrong = Vec::from_iter(difference(&self.run(plan)?, plan.fails));
        for (bug, rule) in &plan.catches {
            let report = self.run(&plan.with_bug(bug).map_err(io::Error::other)?)?;
            wrong.extend(difference(&report, Some(*rule)).map(|it| format!("with {bug}, {it}")));
        }
        Ok(wrong)
    }
}

fn difference(report: &Report, wanted: Option<Rule>) -> Option<String> {
    match (&report.violation, wanted) {
        (found, _) if found.as_ref().map(|it| it.rule) == wanted => None,
        (Some(found), None) => Some(format!("it violates {found}")),
        (Some(found), Some(rule)) => {
            Some(format!("it should violate {rule}, and violates {found}"))
        }
        (None, rule) => Some(format!("it should violate {}, and passes", rule?)),
    }
}

/// The other side of [`Runner::run`]: runs the plan on the standard input, and prints its report.
///
/// # Errors
/// The plan is invalid, or its run does not end.
pub fn work() -> io::Result<()> {
    let plan: Plan = io::read_to_string(io::stdin())?
        .parse()
        .map_err(io::Error::other)?;
    let (sender, result) = channel();
    spawn(move || drop(sender.send(crate::run(&plan, Trace::default()))))?;
    let mut used_ms = 0;
    loop {
        match result.recv_timeout(BLOCKED) {
            Err(RecvTimeoutError::Timeout) => {}
            report => {
                return Ok(serde_json::to_writer(
                    io::stdout(),
                    &report.map_err(io::Error::other)?,
                )?);
            }
        }
        let time = clock_gettime(ClockId::ProcessCPUTime);
        let before_ms =
            std::mem::replace(&mut used_ms, time.tv_sec * 1000 + time.tv_nsec / 1_000_000);
        if time.tv_sec > CPU_SECONDS_MAX || used_ms == before_ms {
            return Err(io::Error::other("the run does not end"));
        }
    }
}

/// Starts a thread whose stack is large enough for a run.
///
/// # Errors
/// The thread cannot be started.
pub fn spawn<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<std::thread::JoinHandle<T>> {
    std::thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(work)
}

/// Runs `work` on this many threads, or on one for each core.
///
/// # Errors
/// The first error of `work`.
pub fn in_parallel(
    count: Option<std::num::NonZero<usize>>,
    work: impl Fn() -> io::Result<()> + Sync,
) -> io::Result<()> {
    let count = count.map_or_else(std::thread::available_parallelism, Ok)?;
    std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..count.get()).map(|_| scope.spawn(&work)));
        threads.into_iter().try_for_each(|it| {
            it.join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    })
}
