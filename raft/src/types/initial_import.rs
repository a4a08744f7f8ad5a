//! Whether a cluster was bootstrapped for an import, and which nodes have a source for it.
//!
//! The import belongs to the server. This crate ensures that every member knows of it before it
//! joins, so that no leader takes the empty log for an empty data set. See "Initial import" in
//! `docs/internals/invariants.md`.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Stores durably whether the cluster was bootstrapped for an import.
type Persist = Box<dyn Fn(bool) -> io::Result<()> + Send + Sync>;

/// What a node knows about the first data of its cluster. Clones share it.
#[derive(Clone)]
pub struct InitialImport {
    state: Arc<Mutex<State>>,
    has_source: bool,
    persist: Arc<Persist>,
}

#[derive(Debug)]
struct State {
    is_required: bool,
    /// The nodes that announced a source in their latest handshake.
    peers: BTreeSet<u64>,
}

impl std::fmt::Debug for InitialImport {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.lock().fmt(formatter)
    }
}

impl Default for InitialImport {
    /// No import, stored nowhere.
    fn default() -> Self {
        Self::new(false, Box::new(|_| Ok(())))
    }
}

impl InitialImport {
    /// `is_required` is what `persist` last stored. It runs on the raft thread.
    #[must_use]
    pub fn new(is_required: bool, persist: Persist) -> Self {
        let peers = BTreeSet::new();
        Self {
            state: Arc::new(Mutex::new(State { is_required, peers })),
            has_source: false,
            persist: Arc::new(persist),
        }
    }

    /// Announces that this node has a source. A cluster that it helps to bootstrap then requires an
    /// import.
    #[must_use]
    pub fn with_source(self) -> Self {
        Self {
            has_source: true,
            ..self
        }
    }

    /// Whether the cluster was bootstrapped for an import. This stays true after the import.
    #[must_use]
    pub fn is_required(&self) -> bool {
        self.lock().is_required
    }

    /// Whether this node has a source.
    #[must_use]
    pub const fn has_source(&self) -> bool {
        self.has_source
    }

    /// Whether node `id` announced a source in its latest handshake with this node.
    #[must_use]
    pub fn peer_has_source(&self, id: u64) -> bool {
        self.lock().peers.contains(&id)
    }

    /// Records what holds for the cluster that this node is about to join.
    pub(crate) fn set_required(&self, is_required: bool) -> io::Result<()> {
        if is_required != self.is_required() {
            (self.persist)(is_required)?;
            self.lock().is_required = is_required;
        }
        Ok(())
    }

    pub(crate) fn note_peer(&self, id: u64, has_source: bool) {
        let peers = &mut self.lock().peers;
        match has_source {
            true => peers.insert(id),
            false => peers.remove(&id),
        };
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
