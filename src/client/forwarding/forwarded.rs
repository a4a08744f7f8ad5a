//! [`ForwardedClient`]: the leader's state for a client that is connected to another node.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::handback::Position;
use super::receipt::Journal;
use super::report::{CallFlags, HITS, MISSES, ReportedCall};
use crate::client::registry::Registered;

/// Above this report size, a script's calls are no longer reported, since it may run forever.
const SCRIPT_REPORT_BYTES_MAX: usize = 64 << 10;
/// A report buffer is not kept beyond this size.
const KEPT_BYTES_MAX: usize = 1 << 10;

/// What the leader's session knows about a forwarded client.
#[derive(Debug)]
pub(crate) struct ForwardedClient {
    /// The client's own address.
    pub(crate) address: String,
    /// The only term in which the channel's commands may execute. In a later one, the follower may
    /// have concluded that they never will.
    pub(crate) term: u64,
    pub(crate) journal: Rc<Journal>,
    /// Where the session's messages ended when this node stepped down.
    pub(crate) end: Cell<Position>,
    /// Whether the session then received the invalidations of another.
    pub(crate) is_redirect_target: Cell<bool>,
    /// Whether the follower has sent CLIENT TRACKING, and waits for the options that then hold.
    pub(crate) awaits_tracking: Cell<bool>,
    /// The calls since the last reply.
    report: RefCell<Vec<u8>>,
    /// Their keyspace hits and misses.
    lookups: Cell<(u64, u64)>,
    /// The next frame leaves the report to a later one.
    is_report_postponed: Cell<bool>,
}

impl ForwardedClient {
    pub(crate) fn new(address: String, term: u64, journal: Rc<Journal>) -> Self {
        Self {
            address,
            term,
            journal,
            end: Cell::default(),
            is_redirect_target: Cell::default(),
            awaits_tracking: Cell::default(),
            report: RefCell::default(),
            lookups: Cell::default(),
            is_report_postponed: Cell::default(),
        }
    }

    /// Reports an executed command to the client's node.
    pub(crate) fn note_run(&self, command: &Registered, nanos: u64, how: CallFlags, error: &str) {
        if how.in_script && self.report.borrow().len() >= SCRIPT_REPORT_BYTES_MAX {
            return;
        }
        let name = command.full_name;
        let call = ReportedCall {
            name,
            nanos,
            how,
            error,
        };
        call.write(&mut self.report.borrow_mut());
    }

    /// Reports the hits and misses between two readings of the keyspace's counters.
    pub(crate) fn note_lookups(&self, before: (u64, u64), after: (u64, u64)) {
        let (hits, misses) = self.lookups.get();
        self.lookups
            .set((hits + after.0 - before.0, misses + after.1 - before.1));
    }

    /// Reports the error of a command that did not run.
    pub(crate) fn note_refusal(&self, error: &str) {
        let call = ReportedCall {
            name: "",
            nanos: 0,
            how: CallFlags::default(),
            error,
        };
        call.write(&mut self.report.borrow_mut());
    }

    /// Reports a rejected call.
    pub(crate) fn note_rejected(&self, command: &Registered) {
        let how = CallFlags {
            rejected: true,
            ..CallFlags::default()
        };
        self.note_run(command, 0, how, "");
    }

    /// Keeps the report of a command that goes on in one piece, because the follower matches its calls
    /// to the commands of a transaction by their position.
    pub(crate) fn postpone_report(&self) {
        self.is_report_postponed.set(true);
    }

    /// Passes the report that precedes the current reply to `send`, and starts the next one.
    pub(crate) fn with_report<T>(&self, send: impl FnOnce(&[u8]) -> T) -> T {
        if self.is_report_postponed.take() {
            return send(&[]);
        }
        let mut report = self.report.borrow_mut();
        let (hits, misses) = self.lookups.take();
        for (name, count) in [(HITS, hits), (MISSES, misses)] {
            if count > 0 {
                let entry = ReportedCall {
                    name,
                    nanos: count,
                    how: CallFlags::default(),
                    error: "",
                };
                entry.write(&mut report);
            }
        }
        let result = send(&report);
        report.clear();
        report.shrink_to(KEPT_BYTES_MAX);
        result
    }
}
