//! The fixed sizes of the write path. They are a value, so that the simulation can make them small enough to reach.

/// A server always runs with the default.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// The size at which a batch is sealed before the end of the event-loop iteration.
    pub batch_bytes_target: usize,
    /// Batches that are proposed but not committed. `None` chooses the number from the disk.
    pub batches_in_flight_max: Option<usize>,
    /// One client's replies that wait for a commit. Above it, that client is not read.
    pub held_bytes_max: usize,
    /// The undelivered replies that the leader logs with the write of a follower's client.
    pub receipt_bytes_max: usize,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            batch_bytes_target: 256 << 10,
            batches_in_flight_max: None,
            held_bytes_max: 1 << 20,
            receipt_bytes_max: 64 << 10,
        }
    }
}
