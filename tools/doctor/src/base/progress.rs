//! The progress bar, and interruption by signals.
//!
//! The bar is drawn only if standard error is a terminal. SIGINT, SIGTERM and SIGHUP set a flag
//! that each step polls, so unfinished outputs are removed on exit. A second signal ends the
//! process at once and leaves at most a temporary file.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;

use super::error::DoctorError;

/// The status of a program that SIGINT has ended.
const STATUS_INTERRUPTED: i32 = 130;
const SIGNAL_POLL: Duration = Duration::from_millis(50);

/// A flag that a termination signal sets.
#[derive(Clone, Debug, Default)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Installs handlers for SIGINT, SIGTERM and SIGHUP.
    ///
    /// # Errors
    /// If a handler cannot be installed.
    pub fn install() -> Result<Self, DoctorError> {
        let options = Self::default();
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            // Register the shutdown first, so that only a second signal finds the flag set.
            flag::register_conditional_shutdown(signal, STATUS_INTERRUPTED, Arc::clone(&options.0))
                .and_then(|_| flag::register(signal, Arc::clone(&options.0)))
                .map_err(DoctorError::io(
                    "install signal handlers for",
                    "this process".as_ref(),
                ))?;
        }
        Ok(options)
    }

    /// Polls the flag. Long operations call this at every step.
    ///
    /// # Errors
    /// If a signal has arrived.
    pub fn check(&self) -> Result<(), DoctorError> {
        if self.0.load(Ordering::Relaxed) {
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
    use super::*;

    #[test]
    fn work_stops_at_the_step_after_the_signal() {
        let interrupt = Interrupt::default();
        let progress = Progress::new("Reading", 10, &interrupt);
        progress.at(5).expect("no signal yet");
        interrupt.0.store(true, Ordering::Relaxed);
        assert!(matches!(progress.at(6), Err(DoctorError::Interrupted)));
    }
}
