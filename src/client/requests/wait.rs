//! [`Wait`]: why a session's current command has not started. `node::admission::waiting` acts on it.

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
    /// The outcome of the session's earlier commands, which this node has run before it stopped leading.
    Outcome,
    /// The removal of many expired hash fields.
    Expiry,
    /// A search index.
    Index,
    /// The rest of the time until a moment that it asks a ledger about has passed.
    Moment(Duration),
    /// A ledger's old entries, or its turn to read them.
    Volumes,
    /// A leader, or what it must know first. With a backoff, the command tries again after it.
    Leader(Option<Duration>),
    /// The entries before this read index.
    Applied(u64),
}
