//! What a node announces about itself in HELLO and CHALLENGE.
//!
//! Older nodes ignore unknown fields in these two messages, so new fields belong here and need a
//! default. They cannot go in `NodeInfo`, whose proof covers the fields that the receiver knows.

use serde::{Deserialize, Serialize};

/// The newest format level that this version supports.
pub(crate) const LEVEL_MAX: u32 = 2;

/// A node's announcement. The default is that of release 0.1.0, which announces nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Announced {
    /// The newest format level that the node supports.
    pub(crate) level: u32,
}

impl Default for Announced {
    fn default() -> Self {
        Self { level: 1 }
    }
}
