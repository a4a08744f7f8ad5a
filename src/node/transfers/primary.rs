//! The state of the link to the Redis server that this node replicates (REPLICAOF).

use std::rc::Rc;
use std::time::Instant;

use tokio::sync::Notify;

/// How the link to the primary stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// There is none.
    #[default]
    Down,
    /// An image is received or loaded.
    Syncing,
    /// Commands come.
    Up,
}

/// What INFO and ROLE tell of the primary.
#[derive(Debug, Default)]
pub(crate) struct Primary {
    pub(crate) link: LinkState,
    /// Up to this byte of its stream all is durable here.
    pub(crate) offset: u64,
    pub(crate) heard_at: Option<Instant>,
    /// Why the link is down.
    pub(crate) error: Option<String>,
    /// Notified when REPLICAOF names another primary, or none.
    pub(crate) changed: Rc<Notify>,
}
