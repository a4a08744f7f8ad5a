//! Writes to standard output and standard error without panicking.
//!
//! A closed pipe is not a failure. A full disk behind standard output is.

use std::io::{self, ErrorKind, Write as _};

use super::error::DoctorError;

/// The name of standard output in error messages.
pub(crate) const OUTPUT: &str = "standard output";

/// Prints a report.
///
/// # Errors
/// If the write fails with anything but a broken pipe.
pub(crate) fn print(text: &str) -> Result<(), DoctorError> {
    let mut out = io::stdout().lock();
    let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    match written {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(DoctorError::io("write to", OUTPUT.as_ref())(error))
        }
        _ => Ok(()),
    }
}

/// Prints a line to standard error, ignoring write errors.
pub fn note(text: &str) {
    drop(writeln!(io::stderr(), "{text}"));
}

/// Whether an error is a broken pipe.
pub(crate) fn has_reader_gone(error: &DoctorError) -> bool {
    matches!(error, DoctorError::Io { source, .. } if source.kind() == ErrorKind::BrokenPipe)
}
