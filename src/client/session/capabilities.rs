//! [`Capabilities`]: what a client has announced about itself, and learned about this node.

use std::cell::Cell;

use crate::client::replicas::options::ReplicaOptions;

/// What a client has announced with CLIENT CAPA and REPLCONF, and the role that it has seen.
#[derive(Debug, Default)]
pub(crate) struct Capabilities {
    follows_redirects: bool,
    replica_options: Option<Box<ReplicaOptions>>,
    /// Whether its last INFO said `role:slave`.
    pub(crate) was_shown_replica: Cell<bool>,
}

impl Capabilities {
    /// Records an argument of CLIENT CAPA. Unknown names are ignored.
    pub(crate) fn announce(&mut self, name: &[u8]) {
        self.follows_redirects |= name.eq_ignore_ascii_case(b"redirect");
    }

    /// The letters of `capa=` in CLIENT LIST.
    pub(crate) const fn letters(&self) -> &'static str {
        if self.follows_redirects { "r" } else { "" }
    }

    pub(crate) fn replica_options(&self) -> Option<&ReplicaOptions> {
        self.replica_options.as_deref()
    }

    pub(crate) fn replica_options_mut(&mut self) -> &mut ReplicaOptions {
        self.replica_options.get_or_insert_default()
    }
}
