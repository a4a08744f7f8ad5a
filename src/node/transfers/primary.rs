//! The state of the link to the Redis server that this node replicates (REPLICAOF).

use std::rc::Rc;
use std::time::Instant;

use tokio::sync::Notify;

/// The state of the replication link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// Not connected.
    #[default]
    Down,
    /// A full synchronization is being received or loaded.
    Syncing,
    /// The primary is streaming commands.
    Up,
}

/// What INFO and ROLE report about the primary.
#[derive(Debug, Default)]
pub(crate) struct Primary {
    pub(crate) link: LinkState,
    /// The replication offset up to which the stream is durable on this node.
    pub(crate) offset: u64,
    pub(crate) heard_at: Option<Instant>,
    /// Why the link is down.
    pub(crate) error: Option<String>,
    /// Notified when REPLICAOF names another primary, or none.
    pub(crate) changed: Rc<Notify>,
}
