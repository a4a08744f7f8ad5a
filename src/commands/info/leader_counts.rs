//! The numbers of INFO that only a leader can count: it alone expires and evicts keys, and remembers who caches what.
//!
//! A client that uses the data through a node that follows is shown the leader's (`forward/counts.rs`); any other, and every
//! client while no leader answers, those of the node itself.

use serde::{Deserialize, Serialize};

use crate::client::session::Session;
use crate::node::core::Core;

/// See the module. The fields are named as the lines of INFO.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LeaderCounts {
    pub(crate) expired_keys: u64,
    pub(crate) expired_subkeys: u64,
    pub(crate) evicted_keys: u64,
    pub(crate) tracking_clients: usize,
    pub(crate) tracking_total_keys: usize,
    pub(crate) tracking_total_items: usize,
    pub(crate) tracking_total_prefixes: usize,
}

impl LeaderCounts {
    /// Those that a session is shown.
    pub(crate) fn shown_to(core: &Core, session: &Session) -> Self {
        let upstream = session.upstream.as_ref();
        let reply = upstream.and_then(|upstream| upstream.counts_reply.as_deref());
        reply.and_then(Self::read).unwrap_or_else(|| Self::of(core))
    }

    /// Those of this node.
    pub(crate) fn of(core: &Core) -> Self {
        let (keys, tracking) = (core.shard.keyspace().stats, core.clients.tracking());
        Self {
            expired_keys: keys.expired,
            expired_subkeys: keys.expired_fields,
            evicted_keys: keys.evicted,
            tracking_clients: tracking.sessions_count(),
            tracking_total_keys: tracking.keys_count(),
            tracking_total_items: tracking.items_count(),
            tracking_total_prefixes: tracking.prefixes_count(),
        }
    }

    /// The line that RAFT COUNTS answers.
    pub(crate) fn line(&self) -> String {
        serde_json::to_string(self).expect("numbers always have a text")
    }

    /// Reads the reply to RAFT COUNTS; `None` if it is an error.
    fn read(reply: &[u8]) -> Option<Self> {
        serde_json::from_slice(reply.strip_prefix(b"+")?).ok()
    }
}
