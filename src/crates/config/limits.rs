//! Limits on client memory and on uncommitted writes.

use crate::kind::Value;
use crate::tuning::Tuning;

/// `maxmemory-clients`, and other limits that may be a percentage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientsBound {
    /// Bytes; 0 means no limit.
    Bytes(usize),
    /// A percentage, for clients and users of `maxmemory`.
    Percent(usize),
}

impl ClientsBound {
    pub(crate) fn of(value: &Value) -> Self {
        match value.text.ends_with(b"%") {
            true => Self::Percent(value.size()),
            false => Self::Bytes(value.size()),
        }
    }
}

/// Limits on a client's unread replies. The hard limit applies at once, the soft limit after a delay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputLimit {
    /// Bytes; 0 means no limit.
    pub hard_bytes: usize,
    /// Bytes; 0 means no limit.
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
    /// The hard limit, or `usize::MAX` if there is none.
    pub const fn bytes_max(self) -> usize {
        match self.hard_bytes {
            0 => usize::MAX,
            bytes => bytes,
        }
    }
}

/// Limits on uncommitted writes.
#[derive(Clone, Copy, Debug)]
pub struct ReplicationLimits {
    /// Bytes of uncommitted effects. Above it, write commands wait.
    pub uncommitted_bytes_max: usize,
    tuning: Tuning,
}

impl ReplicationLimits {
    /// The limits that no option changes.
    #[inline]
    pub const fn tuning(&self) -> &Tuning {
        &self.tuning
    }

    /// Replaces them.
    #[cfg(feature = "simulation")]
    pub const fn tune(&mut self, tuning: Tuning) {
        self.tuning = tuning;
    }
}

impl Default for ReplicationLimits {
    fn default() -> Self {
        Self {
            uncommitted_bytes_max: 64 << 20,
            tuning: Tuning::default(),
        }
    }
}
