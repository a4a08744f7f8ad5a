//! Chooses the number of I/O threads where `io-threads` does not give it.

use super::Config;

/// With fewer cores, I/O threads would take them from the command thread, Raft and the log writer.
const CORES_MIN: usize = 4;
/// The command thread cannot keep more threads busy.
const AUTOMATIC_THREADS_MAX: usize = 8;

impl Config {
    /// The number of threads that serve clients, including the command thread. The automatic choice respects the CPU affinity and
    /// the cgroup's CPU quota.
    pub fn io_threads_count(&self) -> usize {
        match self.io_threads {
            0 => for_cores(std::thread::available_parallelism().map_or(1, usize::from)),
            count => count,
        }
    }
}

fn for_cores(cores_count: usize) -> usize {
    match cores_count {
        ..CORES_MIN => 1,
        _ => (cores_count * 3 / 4).min(AUTOMATIC_THREADS_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_machines_have_no_io_threads_and_large_ones_a_bounded_number() {
        let counts = [1, 2, 3, 4, 6, 8, 16, 192].map(for_cores);
        assert_eq!(counts, [1, 1, 1, 3, 4, 6, 8, 8]);
    }
}
