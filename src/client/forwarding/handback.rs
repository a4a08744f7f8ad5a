//! What a session takes from one leader to the next: its watches, subscriptions and tracking.
//! `node::routing::resume` moves them. These types travel between nodes as JSON, so their fields keep
//! their names.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::keyspace::DatabaseIndex;
use serde::{Deserialize, Serialize};

use crate::client::subscriptions::Lists;
use crate::client::tracking::options::TrackingOptions;
use crate::client::types::SessionId;

/// The place in a group's messages at which a leader stopped serving.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) term: u64,
    /// How often that process had begun to serve. A fenced leader can resume in the same term.
    pub(crate) starts_count: u64,
    /// Whether the node can never serve in that term again.
    pub(crate) is_final: bool,
}

/// A leader's last word on a session, after every message that it had for it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Handback {
    pub(crate) position: Position,
    pub(crate) tracking: Option<TrackingOptions>,
    /// Whether the session receives the invalidations of another.
    pub(crate) is_redirect_target: bool,
}

/// What a leader tells its successor before a planned election. See `node::routing::briefing`.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Briefing {
    /// BCAST clients are among them, even without a subscription.
    pub(crate) subscribers: Vec<(SessionId, Lists)>,
    /// Those of the BCAST clients.
    pub(crate) prefixes: Vec<Box<[u8]>>,
    /// The shards to which earlier messages have yet to be relayed.
    pub(crate) owed_shards: BTreeSet<u32>,
}

/// The argument of RAFT SESSION.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SessionUpdate {
    /// The session continues one at an earlier leader, or on an earlier link.
    Resume(Box<Resumption>),
    /// The client has logged in as this user, whose logged passwords have this digest.
    Login(Vec<u8>, Option<String>),
}

/// The state with which a session continues.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Resumption {
    /// Each watched key with its database, and the last batch that was logged before its WATCH.
    pub(crate) watched: Vec<(u32, Box<[u8]>, u64)>,
    pub(crate) channels: Vec<Box<[u8]>>,
    pub(crate) patterns: Vec<Box<[u8]>>,
    pub(crate) shard_channels: Vec<Box<[u8]>>,
    /// Absent if the session needs no message from the time between the two links.
    pub(crate) handback: Option<Handback>,
}

type QualifiedKey = (DatabaseIndex, Box<[u8]>);

/// The keys that a session watches at a leader.
#[derive(Debug, Default)]
pub(crate) struct WatchedKeys {
    /// Each with the last batch that was logged before its WATCH.
    answered: BTreeMap<QualifiedKey, u64>,
    /// The further keys of a WATCH that is on its way. There is at most one such command.
    unanswered: BTreeSet<QualifiedKey>,
}

impl WatchedKeys {
    pub(crate) fn len(&self) -> usize {
        self.answered.len() + self.unanswered.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds a key that has been watched since batch `since`.
    pub(crate) fn add(&mut self, key: QualifiedKey, since: u64) {
        self.answered.entry(key).or_insert(since);
    }

    /// Adds the keys of a WATCH that is being sent.
    pub(crate) fn on_sent(&mut self, database: DatabaseIndex, keys: &[&[u8]]) {
        for &key in keys {
            let key = (database, Box::from(key));
            if !self.answered.contains_key(&key) {
                self.unanswered.insert(key);
            }
        }
    }

    /// The leader has accepted that WATCH.
    pub(super) fn on_accepted(&mut self, since: u64) {
        let keys = std::mem::take(&mut self.unanswered);
        self.answered.extend(keys.into_iter().map(|it| (it, since)));
    }

    /// That WATCH was refused, or will be sent again.
    pub(super) fn on_not_executed(&mut self) {
        self.unanswered.clear();
    }

    /// Whether another leader can judge all keys.
    pub(super) fn may_move(&self) -> bool {
        self.unanswered.is_empty()
    }

    /// The keys for a [`Resumption`].
    pub(super) fn listed(&self) -> Vec<(u32, Box<[u8]>, u64)> {
        let keys = self.answered.iter();
        keys.map(|((database, key), since)| (database.0, key.clone(), *since))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_briefing_keeps_its_encoding() {
        let json =
            r#"{"subscribers":[[7,[[[97]],[[42]],[]]]],"prefixes":[[98]],"owed_shards":[2]}"#;
        let briefing: Briefing = serde_json::from_str(json).expect("a briefing");
        assert_eq!(serde_json::to_string(&briefing).expect("JSON"), json);
    }
}
