//! The cache of a tracking client.

use std::collections::BTreeMap;

use super::writes::change_between;
use crate::clients::Reply;
use crate::oracle::{Oracle, Position};
use crate::rules::{Rule, Violation};

#[derive(Debug, Default)]
pub(super) struct Cache {
    /// The version of each key that was read and has not been invalidated.
    versions: BTreeMap<String, Position>,
    /// A key that is being read, until an invalidation on another connection overtakes the reply.
    pub(super) awaited: Option<String>,
}

impl Cache {
    pub(super) fn insert(&mut self, key: String, version: Position) {
        self.versions.insert(key, version);
    }

    /// `keys` is nil for all.
    pub(super) fn invalidate(&mut self, keys: &Reply) {
        let is_named = |key: &String| match keys {
            Reply::Array(keys) => keys.iter().any(|it| it.to_string() == *key),
            _ => true,
        };
        self.versions.retain(|key, _| !is_named(key));
        self.awaited.take_if(|key| is_named(key));
    }

    /// # Errors
    /// A cached key has changed before `end`.
    pub(super) fn check(&self, oracle: &Oracle, end: Position) -> Result<(), Violation> {
        for (key, version) in &self.versions {
            if let Some(at) = change_between(oracle, key, *version, end) {
                return Err(
                    Rule::Cache.broken(format!("keeps a stale value of {key}, changed at {at:?}"))
                );
            }
        }
        Ok(())
    }
}
