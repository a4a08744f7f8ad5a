//! The cache of a tracking client.

use std::collections::BTreeMap;

use super::sights::Sight;
use crate::clients::Reply;
use crate::oracle::{Oracle, Position, Touch};
use crate::rules::{Rule, Violation};

#[derive(Debug, Default)]
pub(super) struct Cache {
    /// The command that turns tracking on.
    pub(super) tracking: &'static str,
    /// The keys that were read and have not been invalidated.
    sights: BTreeMap<String, Sight>,
    /// A key that is being read, until an invalidation on another connection overtakes the reply.
    pub(super) awaited: Option<String>,
}

impl Cache {
    pub(super) fn is_broadcast(&self) -> bool {
        self.tracking.contains("BCAST")
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sights.is_empty()
    }

    pub(super) fn insert(&mut self, sight: Sight) {
        self.sights.insert(sight.place.key.clone(), sight);
    }

    /// `keys` is nil for all.
    pub(super) fn invalidate(&mut self, keys: &Reply) {
        let is_named = |key: &String| match keys {
            Reply::Array(keys) => keys.iter().any(|it| it.to_string() == *key),
            _ => true,
        };
        self.sights.retain(|key, _| !is_named(key));
        self.awaited.take_if(|key| is_named(key));
    }

    /// A cached key that has changed before `end`, and where.
    pub(super) fn stale(&self, oracle: &Oracle, end: Position) -> Option<(&str, Position)> {
        // The server does not know which absent keys a BCAST client has read.
        let least = if self.is_broadcast() {
            Touch::Quiet
        } else {
            Touch::Left
        };
        let mut all = self.sights.iter();
        all.find_map(|(key, sight)| Some((key.as_str(), sight.first(least, end, oracle)?)))
    }

    /// # Errors
    /// There is such a key.
    pub(super) fn check(&self, oracle: &Oracle, end: Position) -> Result<(), Violation> {
        let stale = self.stale(oracle, end);
        Rule::Cache.forbid(
            stale.map(|(key, at)| format!("keeps a stale value of {key}, changed at {at:?}")),
        )
    }
}
