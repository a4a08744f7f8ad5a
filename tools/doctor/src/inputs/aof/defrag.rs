//! Defragments the keys of a replay. A log repeats the churn of its server, so without this the
//! resident memory would grow to a multiple of the data.

use std::time::{Duration, Instant};

use holdfast_engine::Keyspace;
use holdfast_engine::keyspace::DefragPass;
use holdfast_engine::relocate::Counts;
use holdfast_memory::{Footprint, page_of, purge};

/// How often the resident memory is measured.
const INTERVAL: Duration = Duration::from_millis(10);
/// It may exceed what is needed by a tenth, and by this much in any case.
const SLACK_BYTES_MIN: usize = 16 << 20;

/// Runs a pass only where waste would raise the peak of the process.
#[derive(Debug)]
pub(super) struct Defrag {
    measured: Instant,
    /// The most that was allocated, or was still resident after a pass.
    needed_bytes: usize,
}

impl Defrag {
    pub(super) fn new() -> Self {
        Self {
            measured: Instant::now(),
            needed_bytes: 0,
        }
    }

    pub(super) fn run_if_due(&mut self, keyspace: &mut Keyspace) {
        if self.measured.elapsed() < INTERVAL {
            return;
        }
        self.measured = Instant::now();
        if !self.is_wasteful() {
            return;
        }
        // The kernel would refill purged parts of huge pages. A failure only costs memory.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
        // Whole free pages need no pass.
        purge();
        if self.is_wasteful() {
            let mut pass = DefragPass::new(page_of);
            while pass.step(keyspace, &mut Counts::default()) {}
            purge();
            self.needed_bytes = self.needed_bytes.max(Footprint::measure().active_bytes());
        }
    }

    fn is_wasteful(&mut self) -> bool {
        let memory = Footprint::measure();
        self.needed_bytes = self.needed_bytes.max(memory.allocated_bytes);
        memory.active_bytes() > self.needed_bytes + SLACK_BYTES_MIN.max(self.needed_bytes / 10)
    }
}
