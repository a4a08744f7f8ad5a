//! The state of the link to the Redis server that this node replicates (REPLICAOF).

use std::rc::Rc;
use std::time::Instant;

pub(crate) use holdfast_engine::source::LinkState;
use tokio::sync::Notify;

/// What INFO and ROLE report about the primary.
#[derive(Debug, Default)]
pub(crate) struct Primary {
    pub(crate) link: LinkState,
    /// The replication offset up to which the stream is durable on this node.
    pub(crate) offset: u64,
    pub(crate) heard_at: Option<Instant>,
    /// Why the link is down.
    pub(crate) error: Option<String>,
    /// The slots that other masters of the primary's cluster own.
    pub(crate) missing_slots: Option<String>,
    /// Notified when REPLICAOF names another primary or none, and when leadership changes.
    pub(crate) changed: Rc<Notify>,
}

impl Primary {
    /// Ends the link. Nothing more from it is executed.
    pub(crate) fn restart(&mut self) {
        self.changed.notify_one();
        *self = Self {
            changed: Rc::clone(&self.changed),
            ..Self::default()
        };
    }
}
