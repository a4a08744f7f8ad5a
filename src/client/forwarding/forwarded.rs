//! [`ForwardedClient`]: the leader's state for a client that is connected to another node.

use std::cell::RefCell;

use super::report::{CallFlags, ReportedCall};
use crate::client::registry::Registered;

/// Above this report size, a script's calls are no longer reported, since it may run forever.
const SCRIPT_REPORT_BYTES_MAX: usize = 64 << 10;

/// What the leader's session knows about a forwarded client.
#[derive(Debug)]
pub struct ForwardedClient {
    /// The client's own address.
    pub address: String,
    /// The calls since the last reply.
    report: RefCell<Vec<u8>>,
}

impl ForwardedClient {
    pub(crate) fn new(address: String) -> Self {
        Self {
            address,
            report: RefCell::default(),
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

    /// Takes the report that precedes the current reply.
    pub(crate) fn take_report(&self) -> Vec<u8> {
        self.report.take()
    }
}
