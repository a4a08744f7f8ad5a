//! A process as its peers know it. Two processes with one data directory are an original and its
//! copy. See "Copies and moves" in `docs/internals/invariants.md`.

use serde::{Deserialize, Serialize};

use crate::ClusterId;

/// What a process says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Presence {
    /// Its data directory.
    pub dir_id: [u8; 16],
    /// Its cluster, if it is in one.
    pub cluster: Option<ClusterId>,
    /// Whether it has found the original of its directory running.
    pub is_copy: bool,
    /// Whether a forced start has taken its directory out of a cluster.
    pub(crate) was_forced: bool,
    /// Random for each start.
    pub(crate) process: String,
    /// The peer addresses in its node list, its own first.
    pub(crate) list: Vec<String>,
}

impl Presence {
    /// Whether its node list names one of these peer addresses.
    #[must_use]
    pub fn lists_any(&self, addresses: &[String]) -> bool {
        self.list.iter().any(|it| addresses.contains(it))
    }

    /// Its own peer address.
    pub(crate) fn address(&self) -> &str {
        self.list.first().map_or("", String::as_str)
    }
}
