//! The leader's side: sessions of clients that are connected to other nodes.

use std::cell::RefCell;

use super::report::{CallFlags, ReportedCall};
use crate::client::registry::Registered;

/// Beyond so many bytes of a report, further commands of a script are not counted at the client's node: it may run for ever.
const OF_SCRIPT_BYTES_MAX: usize = 64 << 10;

/// What a session knows of the client behind another node.
#[derive(Debug)]
pub struct ForwardedClient {
    /// The client's own address.
    pub address: String,
    /// What ran for it since its last reply.
    report: RefCell<Vec<u8>>,
}

impl ForwardedClient {
    pub(crate) fn new(address: String) -> Self {
        Self {
            address,
            report: RefCell::default(),
        }
    }

    /// Has its node count a command that ran.
    pub(crate) fn note_run(&self, command: &Registered, nanos: u64, how: CallFlags, error: &str) {
        if how.in_script && self.report.borrow().len() >= OF_SCRIPT_BYTES_MAX {
            return;
        }
        let name = command.full_name;
        let ran = ReportedCall {
            name,
            nanos,
            how,
            error,
        };
        ran.write(&mut self.report.borrow_mut());
    }

    /// Has its node count an error, of a command that did not run.
    pub(crate) fn note_refusal(&self, error: &str) {
        let ran = ReportedCall {
            name: "",
            nanos: 0,
            how: CallFlags::default(),
            error,
        };
        ran.write(&mut self.report.borrow_mut());
    }

    /// Has its node count a command that was not let run.
    pub(crate) fn note_rejected(&self, command: &Registered) {
        let how = CallFlags {
            rejected: true,
            ..CallFlags::default()
        };
        self.note_run(command, 0, how, "");
    }

    /// Takes the report for the reply that is being made.
    pub(crate) fn take_report(&self) -> Vec<u8> {
        self.report.take()
    }
}
