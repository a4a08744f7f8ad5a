//! The event trace of a run: a checksum of all lines, and the text of the last ones.
//!
//! Two runs of one seed must have the same checksum, so lines must not contain times, addresses or
//! other values from the real machine.

use std::collections::VecDeque;
use std::fmt;

/// Lines that are kept for a report.
const LINES_KEPT: usize = 400;

/// The event trace of a run.
#[derive(Debug, Default)]
pub struct Trace {
    checksum: crc32fast::Hasher,
    lines: VecDeque<String>,
    count: u64,
    is_loud: bool,
}

impl Trace {
    /// Creates an empty trace. With `is_loud`, each line is also printed.
    #[must_use]
    pub fn new(is_loud: bool) -> Self {
        Self {
            is_loud,
            ..Self::default()
        }
    }

    /// Adds a line.
    pub fn add(&mut self, now_ms: u64, what: fmt::Arguments<'_>) {
        let line = format!("{now_ms:>6} {what}");
        self.checksum.update(line.as_bytes());
        self.count += 1;
        if self.is_loud {
            eprintln!("{line}");
        }
        if self.lines.len() == LINES_KEPT {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// The checksum of all lines, and how many there were.
    #[must_use]
    pub fn sum(&self) -> (u32, u64) {
        (self.checksum.clone().finalize(), self.count)
    }

    /// The last lines.
    #[must_use]
    pub fn end(&self) -> Vec<String> {
        self.lines.iter().cloned().collect()
    }
}
