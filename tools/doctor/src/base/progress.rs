//! The progress bar, and interruption by signals.
//!
//! The bar is drawn only if standard error is a terminal. SIGINT, SIGTERM and SIGHUP set a flag
//! that each step polls, so unfinished outputs are removed on exit. A second signal ends the
//! process at once and leaves at most a temporary file. A signal that was ignored at the start, as
//! under `nohup`, stays ignored.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use indicatif::{ProgressBar, ProgressStyle};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;

use super::error::DoctorError;

/// The status of a program that SIGINT has ended.
const STATUS_INTERRUPTED: i32 = 130;
const SIGNAL_POLL: Duration = Duration::from_millis(50);
/// Set by a server for the doctor that it starts, because a hangup does not end the server.
const IGNORE_SIGHUP_VARIABLE: &str = "HOLDFAST_IGNORE_SIGHUP";

/// A flag that a termination signal sets.
#[derive(Clone, Debug, Default)]
pub struct Interrupt {
    is_set: Arc<AtomicBool>,
    has_hung_up: Arc<AtomicBool>,
}

impl Interrupt {
    /// Installs handlers for those of SIGINT, SIGTERM and SIGHUP that are not ignored.
    ///
    /// # Errors
    /// If a handler cannot be installed.
    pub fn install() -> Result<Self, DoctorError> {
        let interrupt = Self::default();
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            if !is_ignored(signal) {
                interrupt.catch(signal).map_err(DoctorError::io(
                    "install signal handlers for",
                    "this process".as_ref(),
                ))?;
            }
        }
        Ok(interrupt)
    }

    fn catch(&self, signal: i32) -> io::Result<()> {
        if signal == SIGHUP {
            if std::env::var_os(IGNORE_SIGHUP_VARIABLE).is_some() {
                return flag::register(signal, Arc::default()).map(drop);
            }
            flag::register(signal, Arc::clone(&self.has_hung_up))?;
        }
        // Register the shutdown first, so that only a second signal finds the flag set.
        flag::register_conditional_shutdown(signal, STATUS_INTERRUPTED, Arc::clone(&self.is_set))?;
        flag::register(signal, Arc::clone(&self.is_set)).map(drop)
    }

    /// Whether SIGHUP has arrived. Unlike the other signals, it is nobody's request to stop.
    pub(crate) fn has_hung_up(&self) -> bool {
        self.has_hung_up.load(Ordering::SeqCst)
    }

    /// Polls the flag. Long operations call this at every step.
    ///
    /// # Errors
    /// If a signal has arrived.
    pub fn check(&self) -> Result<(), DoctorError> {
        if self.is_set.load(Ordering::Relaxed) {
            Err(DoctorError::Interrupted)
        } else {
            Ok(())
        }
    }

    /// Sleeps, unless a signal arrives.
    pub(crate) fn sleep(&self, time: Duration) -> Result<(), DoctorError> {
        let began = Instant::now();
        loop {
            self.check()?;
            match time.checked_sub(began.elapsed()) {
                Some(left) if !left.is_zero() => thread::sleep(left.min(SIGNAL_POLL)),
                _ => return Ok(()),
            }
        }
    }
}

/// Reads the kernel's mask of ignored signals, because `sigaction` has no safe binding.
fn is_ignored(signal: i32) -> bool {
    let status = fs::read("/proc/self/status").unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|digits| u128::from_str_radix(digits.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal - 1)) != 0)
}

/// A progress bar that also polls for interruption.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
    interrupt: Interrupt,
}

impl Progress {
    /// Starts a bar for `bytes` bytes, labeled `doing`.
    ///
    /// # Panics
    /// Never: the template is a constant that the tests cover.
    #[must_use]
    pub fn new(doing: &'static str, bytes: u64, interrupt: &Interrupt) -> Self {
        let template = "{msg} [{bar:30}] {bytes}/{total_bytes} {bytes_per_sec}, {eta} left";
        Self::with_template(template, doing, bytes, interrupt)
    }

    /// Starts a bar for `count` keys.
    pub(crate) fn of_keys(doing: &'static str, count: u64, interrupt: &Interrupt) -> Self {
        let template = "{msg} [{bar:30}] {human_pos}/{human_len} keys, {eta} left";
        Self::with_template(template, doing, count, interrupt)
    }

    /// Starts a counter for an unknown number of log entries.
    pub(crate) fn of_entries(doing: &'static str, interrupt: &Interrupt) -> Self {
        Self::with_template("{msg}: entry {pos}, {elapsed}", doing, u64::MAX, interrupt)
    }

    /// Starts a bar for a span of time.
    pub(crate) fn of_span(doing: &'static str, span_ms: u64, interrupt: &Interrupt) -> Self {
        let template = "{msg} [{bar:30}] {percent}%, {eta} left";
        Self::with_template(template, doing, span_ms, interrupt)
    }

    fn with_template(template: &str, doing: &'static str, end: u64, interrupt: &Interrupt) -> Self {
        let style = ProgressStyle::with_template(template).expect("the template is well formed");
        let bar = ProgressBar::new(end).with_style(style).with_message(doing);
        Self {
            bar,
            interrupt: interrupt.clone(),
        }
    }

    /// Starts a bar for the size of a file.
    ///
    /// # Errors
    /// If its size cannot be read.
    pub fn of_file(
        doing: &'static str,
        path: &Path,
        interrupt: &Interrupt,
    ) -> Result<Self, DoctorError> {
        let file = path.metadata().map_err(DoctorError::io("read", path))?;
        Ok(Self::new(doing, file.len(), interrupt))
    }

    /// Moves the bar to `position`.
    ///
    /// # Errors
    /// If a signal has arrived.
    pub fn at(&self, position: u64) -> Result<(), DoctorError> {
        self.interrupt.check()?;
        self.bar.set_position(position);
        Ok(())
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn work_stops_at_the_step_after_the_signal() {
        let interrupt = Interrupt::default();
        let progress = Progress::new("Reading", 10, &interrupt);
        progress.at(5).expect("no signal yet");
        interrupt.is_set.store(true, Ordering::Relaxed);
        assert_matches!(progress.at(6), Err(DoctorError::Interrupted));
    }
}
