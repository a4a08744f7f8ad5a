//! What a node announces about itself in HELLO and CHALLENGE.
//!
//! Older nodes ignore unknown fields in these two messages, so new fields belong here and need a
//! default. They cannot go in `NodeInfo`, whose proof covers the fields that the receiver knows.

use serde::{Deserialize, Serialize};

use crate::types::ElectionTimeout;

/// The newest format level that this version supports.
pub(crate) const LEVEL_MAX: u32 = 2;

/// A node's announcement. The default is that of release 0.1.0, which announces nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Announced {
    /// The newest format level that the node supports.
    pub(crate) level: u32,
    /// The node's election timeout. A node that announces none ignores those of its peers.
    pub(crate) election_timeout_ms: Option<u32>,
}

impl Announced {
    /// How long the node refuses to vote after it has acknowledged a leader's request.
    pub(crate) fn election_timeout(self) -> ElectionTimeout {
        self.election_timeout_ms
            .map_or(ElectionTimeout::DEFAULT, ElectionTimeout::from_millis)
    }
}

impl Default for Announced {
    fn default() -> Self {
        Self {
            level: 1,
            election_timeout_ms: None,
        }
    }
}
