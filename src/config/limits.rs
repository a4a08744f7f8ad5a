//! Limits on client memory and on uncommitted writes.

/// `maxmemory-clients`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientsBound {
    /// Bytes; 0 for no bound.
    Bytes(usize),
    /// So many hundredths of `maxmemory`.
    Percent(usize),
}

/// Limits on what a client may leave unread: hard at once, soft after a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputLimit {
    /// Bytes; 0 for none.
    pub hard_bytes: usize,
    /// Bytes; 0 for none.
    pub soft_bytes: usize,
    /// How long the soft limit may be exceeded.
    pub soft_seconds: u64,
}

/// `client-output-buffer-limit` by class of client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutputLimits {
    /// Ordinary clients.
    pub normal: OutputLimit,
    /// Redis replicas.
    pub replica: OutputLimit,
    /// Subscribers.
    pub pubsub: OutputLimit,
}

impl Default for OutputLimits {
    fn default() -> Self {
        let limit = |hard_mib: usize, soft_mib: usize, soft_seconds| OutputLimit {
            hard_bytes: hard_mib << 20,
            soft_bytes: soft_mib << 20,
            soft_seconds,
        };
        Self {
            normal: limit(0, 0, 0),
            replica: limit(256, 64, 60),
            pubsub: limit(32, 8, 60),
        }
    }
}

impl OutputLimit {
    /// The hard limit in bytes; without one, more than there can be.
    pub const fn bytes_max(self) -> usize {
        match self.hard_bytes {
            0 => usize::MAX,
            bytes => bytes,
        }
    }
}

/// Bounds of uncommitted work.
#[derive(Clone, Copy, Debug)]
pub struct ReplicationLimits {
    /// Batches proposed and not committed; the next one fills while they are. One where a node is alone and busy.
    pub batches_in_flight_max: usize,
    /// Bytes of uncommitted effects; beyond it write commands are parked.
    pub uncommitted_bytes_max: usize,
    /// Size at which a batch is closed before its turn ends, in bytes.
    pub batch_bytes_target: usize,
}

impl Default for ReplicationLimits {
    fn default() -> Self {
        Self {
            batches_in_flight_max: 2,
            uncommitted_bytes_max: 64 << 20,
            batch_bytes_target: 256 << 10,
        }
    }
}
