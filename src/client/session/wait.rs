//! Why a session's next command has not started, and whether a leader change has passed it.
//! `node::waiting` acts on both.

use std::time::Duration;

/// What a parked command waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The leader's answers to the earlier requests of this session.
    Replies,
    /// The end of a reload of the keyspace.
    Reload,
    /// The current rules of a user.
    Login,
    /// A slot move, or the other shards' word that this one owns its slots.
    Slots,
    /// The end of CLIENT PAUSE, or of the pause for a backup.
    Pause,
    /// The end of a leadership transfer.
    Transfer,
    /// The rest of the time in which Sentinel clients may leave for the new leader.
    SentinelHold(Duration),
    /// The end of a MIGRATE that sends one of its keys.
    Migration,
    /// Free memory, or room in the log.
    Capacity,
    /// The contents of a file.
    File,
    /// This leader's lease.
    Lease,
    /// The removal of many expired hash fields.
    Expiry,
    /// A search index.
    Index,
    /// A leader, or what it must know first. With a backoff, the command tries again after it.
    Leader(Option<Duration>),
    /// The entries before this read index.
    Applied(u64),
}

/// The waiting of one session.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    /// Set from when a command is parked until it is dispatched again.
    pub(crate) reason: Option<Wait>,
    /// Set while the session may have commands that have waited across a leader change: those that
    /// are retried, and those that begin before this position in its input.
    pub(crate) overtaken_end: Option<u64>,
}
