//! The INFO counters that only the leader has, because only the leader expires keys, evicts keys
//! and knows the cached, watched and awaited keys and the subscriptions of all clients.
//!
//! A client whose commands a follower forwards sees the leader's counters, which the follower
//! fetches with RAFT COUNTS. Other clients see the local counters, as do all clients while the
//! leader is unreachable.

use serde::{Deserialize, Serialize};

use crate::client::pubsub::ChannelKind;
use crate::client::session::Session;
use crate::node::core::Core;

/// The leader's counters. Each field has the name of its INFO line.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LeaderCounts {
    /// Names the process that has counted. It is empty unless that is a leader with a lease.
    pub(crate) leader_run_id: String,
    pub(crate) expired_keys: u64,
    pub(crate) expired_subkeys: u64,
    pub(crate) expired_keys_active: u64,
    pub(crate) expired_subkeys_active: u64,
    pub(crate) evicted_keys: u64,
    pub(crate) evicted_scripts: u64,
    pub(crate) total_watched_keys: usize,
    pub(crate) total_blocking_keys: usize,
    pub(crate) total_blocking_keys_on_nokey: usize,
    pub(crate) pubsub_channels: usize,
    pub(crate) pubsub_patterns: usize,
    pub(crate) pubsubshard_channels: usize,
    pub(crate) tracking_clients: usize,
    pub(crate) tracking_total_keys: usize,
    pub(crate) tracking_total_items: usize,
    pub(crate) tracking_total_prefixes: usize,
}

impl LeaderCounts {
    /// Returns the counters to show to a session.
    pub(crate) fn shown_to(core: &Core, session: &Session) -> Self {
        let request = session.requests.current();
        let reply = request.and_then(|it| it.leader_counts.as_deref());
        reply.and_then(Self::read).unwrap_or_else(|| Self::of(core))
    }

    /// Returns this node's own counters.
    pub(crate) fn of(core: &Core) -> Self {
        let (keys, tracking) = (core.group.keyspace().stats, core.clients.tracking());
        let (activity, blocked) = (core.stats.activity, core.group.blocked());
        let pubsub = core.clients.pubsub();
        let leads = core.group.may_serve();
        let run_id = leads.then(|| core.process.run_id().to_owned());
        Self {
            leader_run_id: run_id.unwrap_or_default(),
            expired_keys: keys.expired,
            expired_subkeys: keys.expired_fields,
            expired_keys_active: activity.expired_keys,
            expired_subkeys_active: activity.expired_fields,
            evicted_keys: keys.evicted,
            evicted_scripts: activity.evicted_scripts,
            total_watched_keys: core.group.watches().keys_count(),
            total_blocking_keys: blocked.keys_count(),
            total_blocking_keys_on_nokey: blocked.keys_waking_on_removal_count(),
            pubsub_channels: pubsub.channels(ChannelKind::Plain).len(),
            pubsub_patterns: pubsub.patterns_count(),
            pubsubshard_channels: pubsub.channels(ChannelKind::Shard).len(),
            tracking_clients: tracking.sessions_count(),
            tracking_total_keys: tracking.keys_count(),
            tracking_total_items: tracking.items_count(),
            tracking_total_prefixes: tracking.prefixes_count(),
        }
    }

    /// Encodes the reply to RAFT COUNTS.
    pub(crate) fn line(&self) -> String {
        serde_json::to_string(self).expect("integers and texts always serialize")
    }

    /// Parses the reply to RAFT COUNTS. Returns `None` for an error reply.
    fn read(reply: &[u8]) -> Option<Self> {
        serde_json::from_slice(reply.strip_prefix(b"+")?).ok()
    }
}
