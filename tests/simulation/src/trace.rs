//! The event trace of a run, and its checksum.
//!
//! Two runs of one plan must have the same checksum, so lines must not contain times, paths or other
//! values from the real machine.

use std::fmt::{self, Write as _};

/// The event trace of a run. By default it is not printed.
#[derive(Debug, Default)]
pub struct Trace {
    checksum: crc32fast::Hasher,
    line: String,
    is_printed: bool,
}

impl Trace {
    /// A trace that prints each line to the standard error.
    #[must_use]
    pub fn printed() -> Self {
        Self {
            is_printed: true,
            ..Self::default()
        }
    }

    pub(crate) fn add(&mut self, now_ms: u64, what: fmt::Arguments<'_>) {
        self.line.clear();
        write!(self.line, "{now_ms:>6} {what}").expect("a string takes any text");
        self.checksum.update(self.line.as_bytes());
        if self.is_printed {
            eprintln!("{}", self.line);
        }
    }

    pub(crate) fn checksum(&self) -> u32 {
        self.checksum.clone().finalize()
    }
}
