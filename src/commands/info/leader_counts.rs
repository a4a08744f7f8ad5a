//! The INFO counters that only the leader has, because only the leader expires keys, evicts keys
//! and tracks cached keys.
//!
//! A client whose commands a follower forwards sees the leader's counters, which the follower
//! fetches with RAFT COUNTS. Other clients see the local counters, as do all clients while the
//! leader is unreachable.

use serde::{Deserialize, Serialize};

use crate::client::session::Session;
use crate::node::core::Core;

/// The leader's counters. Each field has the name of its INFO line.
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
    /// Returns the counters to show to a session.
    pub(crate) fn shown_to(core: &Core, session: &Session) -> Self {
        let upstream = session.upstream.as_ref();
        let reply = upstream.and_then(|upstream| upstream.counts_reply.as_deref());
        reply.and_then(Self::read).unwrap_or_else(|| Self::of(core))
    }

    /// Returns this node's own counters.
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

    /// Encodes the reply to RAFT COUNTS.
    pub(crate) fn line(&self) -> String {
        serde_json::to_string(self).expect("integers always serialize")
    }

    /// Parses the reply to RAFT COUNTS. Returns `None` for an error reply.
    fn read(reply: &[u8]) -> Option<Self> {
        serde_json::from_slice(reply.strip_prefix(b"+")?).ok()
    }
}
