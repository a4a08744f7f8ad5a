//! Whether a cluster was bootstrapped for an import, and which nodes have a source for it.
//!
//! The import belongs to the server. This crate ensures that every member knows of it before it
//! joins, so that no leader takes the empty log for an empty data set. See "Initial import" in
//! `docs/internals/invariants.md`.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

/// Where a node can get a new cluster's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SourceKind {
    /// From files or a backup.
    Import,
    /// From a running server.
    Primary,
}

/// Whether a cluster that this node helps to bootstrap requires an import even if no node has a source yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ImportExpectation {
    /// It may start empty.
    None,
    /// It waits for an import.
    Expected,
    /// The bootstrap waits until that is known. The node may join a cluster meanwhile.
    Unknown,
}

/// Stores durably whether the cluster was bootstrapped for an import.
type Persist = Box<dyn Fn(bool) -> io::Result<()> + Send + Sync>;

/// What a node knows about the first data of its cluster. Clones share it.
#[derive(Clone)]
pub struct InitialImport {
    state: Arc<Mutex<State>>,
    source: Option<SourceKind>,
    persist: Arc<Persist>,
}

#[derive(Debug)]
struct State {
    is_required: bool,
    expectation: ImportExpectation,
    /// The nodes that announced a source in their latest handshake.
    peers: BTreeMap<u64, SourceKind>,
    /// What the nodes expected in their latest handshake.
    peer_expectations: BTreeMap<u64, ImportExpectation>,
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
        let peers = BTreeMap::new();
        Self {
            state: Arc::new(Mutex::new(State {
                is_required,
                expectation: ImportExpectation::None,
                peers,
                peer_expectations: BTreeMap::new(),
            })),
            source: None,
            persist: Arc::new(persist),
        }
    }

    /// Announces that this node has a source. A cluster that it helps to bootstrap then requires an
    /// import.
    #[must_use]
    pub fn with_source(self, kind: SourceKind) -> Self {
        Self {
            source: Some(kind),
            ..self
        }
    }

    /// Sets what holds for a cluster that this node helps to bootstrap from now on.
    pub fn set_expectation(&self, expectation: ImportExpectation) {
        self.lock().expectation = expectation;
    }

    /// What [`Self::set_expectation`] last set.
    #[must_use]
    pub fn expectation(&self) -> ImportExpectation {
        self.lock().expectation
    }

    /// What node `id` expected in its latest handshake.
    pub(crate) fn expectation_of_peer(&self, id: u64) -> ImportExpectation {
        let expectation = self.lock().peer_expectations.get(&id).copied();
        expectation.unwrap_or(ImportExpectation::None)
    }

    /// Whether the cluster was bootstrapped for an import. This stays true after the import.
    #[must_use]
    pub fn is_required(&self) -> bool {
        self.lock().is_required
    }

    /// Whether this node has a source.
    #[must_use]
    pub const fn has_source(&self) -> bool {
        self.source.is_some()
    }

    pub(crate) const fn source(&self) -> Option<SourceKind> {
        self.source
    }

    pub(crate) fn source_of_peer(&self, id: u64) -> Option<SourceKind> {
        self.lock().peers.get(&id).copied()
    }

    /// Whether node `id` announced a source in its latest handshake with this node.
    #[must_use]
    pub fn peer_has_source(&self, id: u64) -> bool {
        self.source_of_peer(id).is_some()
    }

    /// Records what holds for the cluster that this node is about to join.
    pub(crate) fn set_required(&self, is_required: bool) -> io::Result<()> {
        if is_required != self.is_required() {
            (self.persist)(is_required)?;
            self.lock().is_required = is_required;
        }
        Ok(())
    }

    pub(crate) fn note_peer(
        &self,
        id: u64,
        source: Option<SourceKind>,
        expectation: ImportExpectation,
    ) {
        let mut state = self.lock();
        state.peer_expectations.insert(id, expectation);
        let peers = &mut state.peers;
        match source {
            Some(kind) => peers.insert(id, kind),
            None => peers.remove(&id),
        };
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
