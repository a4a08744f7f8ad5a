//! [`Process`]: this run of the server, from its start to the request to exit.

use std::rc::Rc;

use holdfast_config::LastSnapshot;
use tokio::sync::Notify;

use crate::platform::{allocator, clock, random};

/// The identity, the memory use and the life cycle of the process.
#[derive(Debug)]
pub(crate) struct Process {
    /// Forty hexadecimal digits that name this run.
    run_id: String,
    /// The memory in use before the first key.
    startup_bytes: usize,
    /// The peak of memory use when it was last sampled, and since when it had that value, in Unix
    /// seconds.
    memory_peak: (usize, i64),
    shutdown: Option<Shutdown>,
    /// Notified when `shutdown` is set.
    pub(crate) shutdown_requested: Rc<Notify>,
    saves_at_exit: bool,
    skips_grace: bool,
    is_signalled: bool,
    skips_repair: bool,
    is_exiting: bool,
}

/// Why the process exits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shutdown {
    /// The exit status.
    pub(crate) exit_code: i32,
    /// The reason for the last line of the server log.
    pub(crate) reason: String,
}

/// Background work that the DEBUG command has switched off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DebugSwitches {
    /// `DEBUG PAUSE-CRON 1`: the cron task does nothing but check the lease.
    pub(crate) cron_is_paused: bool,
}

impl Process {
    /// Names this run, and measures the memory of the empty node.
    pub(crate) fn start() -> Self {
        Self {
            run_id: random::random_hex(),
            shutdown: None,
            shutdown_requested: Rc::default(),
            saves_at_exit: false,
            skips_grace: false,
            is_signalled: false,
            skips_repair: false,
            is_exiting: false,
            memory_peak: (0, 0),
            startup_bytes: allocator::used_bytes(),
        }
    }

    pub(crate) fn run_id(&self) -> &str {
        &self.run_id
    }

    pub(crate) const fn startup_bytes(&self) -> usize {
        self.startup_bytes
    }

    /// Notes the time if memory use has reached a new peak. Called on each cron tick.
    pub(crate) fn sample_memory_peak(&mut self) {
        // In this order, a peak between the two reads is not dated too early.
        let bytes = allocator::peak_bytes();
        self.memory_peak = (bytes, self.memory_peak_seconds());
    }

    /// When memory use reached its peak, in Unix seconds.
    pub(crate) fn memory_peak_seconds(&self) -> i64 {
        match self.memory_peak {
            (bytes, seconds) if bytes >= allocator::peak_bytes() => seconds,
            _ => clock::wall_ms() / 1000,
        }
    }

    /// Asks the process to exit. The first request wins.
    pub(crate) fn request_shutdown(&mut self, exit_code: i32, reason: &str) {
        self.shutdown.get_or_insert_with(|| Shutdown {
            exit_code,
            reason: reason.to_owned(),
        });
        self.shutdown_requested.notify_one();
    }

    /// Asks the process to exit successfully. A final snapshot that fails does not stop it.
    pub(crate) fn request_clean_shutdown(&mut self, snapshot: LastSnapshot, reason: &str) {
        self.saves_at_exit = snapshot != LastSnapshot::None;
        self.request_shutdown(0, reason);
    }

    /// The request to exit, once there is one.
    pub(crate) const fn shutdown(&self) -> Option<&Shutdown> {
        self.shutdown.as_ref()
    }

    /// Whether a snapshot is to be taken before the process exits.
    pub(crate) const fn saves_at_exit(&self) -> bool {
        self.saves_at_exit
    }

    /// Makes the shutdown skip the drain and grace periods, and close connections at once.
    pub(crate) const fn skip_grace(&mut self) {
        self.skips_grace = true;
    }

    pub(crate) const fn skips_grace(&self) -> bool {
        self.skips_grace
    }

    /// Notes SIGTERM or SIGINT.
    pub(crate) const fn note_signal(&mut self) {
        self.is_signalled = true;
    }

    /// Whether an operator wants the process to end, so that a repair must not restart it.
    pub(crate) const fn is_told_to_stop(&self) -> bool {
        self.is_signalled || self.skips_grace
    }

    /// Keeps the shutdown from waiting for the repair of a damaged file.
    pub(crate) const fn skip_repair(&mut self) {
        self.skips_repair = true;
    }

    pub(crate) const fn skips_repair(&self) -> bool {
        self.skips_repair || self.skips_grace
    }

    /// Stops executing commands, so that all executed ones can be answered before the exit.
    pub(crate) const fn begin_exit(&mut self) {
        self.is_exiting = true;
    }

    pub(crate) const fn is_exiting(&self) -> bool {
        self.is_exiting
    }
}
