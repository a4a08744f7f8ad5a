//! The progress bar, and interruption by signals.
//!
//! The bar is drawn only if standard error is a terminal. SIGINT, SIGTERM and SIGHUP set a flag
//! that each step polls, so unfinished outputs are removed on exit. A second signal ends the
//! process at once and leaves at most a temporary file.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use indicatif::{ProgressBar, ProgressStyle};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;

use super::error::DoctorError;

/// The status of a program that SIGINT has ended.
const STATUS_INTERRUPTED: i32 = 130;

/// Whether the user wishes to stop.
#[derive(Clone, Debug, Default)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Listens to SIGINT, SIGTERM and SIGHUP from now on.
    ///
    /// # Errors
    /// If the operating system refuses.
    pub fn install() -> Result<Self, DoctorError> {
        let options = Self::default();
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            // The order matters: the first signal finds the mark unset, the second one set.
            flag::register_conditional_shutdown(signal, STATUS_INTERRUPTED, Arc::clone(&options.0))
                .and_then(|_| flag::register(signal, Arc::clone(&options.0)))
                .map_err(DoctorError::io(
                    "install signal handlers for",
                    "this process".as_ref(),
                ))?;
        }
        Ok(options)
    }

    /// To be called at every step of long work.
    ///
    /// # Errors
    /// Once the user wishes to stop.
    pub fn check(&self) -> Result<(), DoctorError> {
        if self.0.load(Ordering::Relaxed) {
            Err(DoctorError::Interrupted)
        } else {
            Ok(())
        }
    }
}

/// How far work on a file has come.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
    interrupt: Interrupt,
}

impl Progress {
    /// Begins work on `bytes` bytes. `doing` stands before the bar.
    ///
    /// # Panics
    /// Never: the bar's template is a constant that tests draw.
    #[must_use]
    pub fn new(doing: &'static str, bytes: u64, interrupt: &Interrupt) -> Self {
        let template = "{msg} [{bar:30}] {bytes}/{total_bytes} {bytes_per_sec}, {eta} left";
        Self::with_template(template, doing, bytes, interrupt)
    }

    /// Begins work on `count` keys.
    pub(crate) fn of_keys(doing: &'static str, count: u64, interrupt: &Interrupt) -> Self {
        let template = "{msg} [{bar:30}] {human_pos}/{human_len} keys, {eta} left";
        Self::with_template(template, doing, count, interrupt)
    }

    /// Begins work on an unknown number of log entries.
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

    /// Begins work on all of a file.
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

    /// The work has come to byte `position`.
    ///
    /// # Errors
    /// Once the user wishes to stop.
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
