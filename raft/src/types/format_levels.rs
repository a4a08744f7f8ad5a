//! The format level of this node's data directory, and the levels that its peers support.
//!
//! The level in the log belongs to the server. This crate ensures that every member's directory is
//! marked with a level before its log can hold that level, so that an older version refuses the
//! directory. See "Format level" in `docs/internals/invariants.md`.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The newest format level that this version supports.
pub const FORMAT_LEVEL_MAX: u32 = 10;
/// The oldest format level that this version writes: that of the previous release.
pub const FORMAT_LEVEL_MIN: u32 = 9;

/// Stores the directory's level durably.
type Persist = Box<dyn Fn(u32) -> io::Result<()> + Send + Sync>;

/// What a node knows about format levels. Clones share it.
#[derive(Clone)]
pub struct FormatLevels {
    state: Arc<Mutex<State>>,
    persist: Arc<Persist>,
}

#[derive(Debug)]
struct State {
    directory: u32,
    agreed: u32,
    /// What each node announced in its latest handshake.
    peers: BTreeMap<u64, u32>,
}

impl std::fmt::Debug for FormatLevels {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.lock().fmt(formatter)
    }
}

impl Default for FormatLevels {
    /// The oldest level, stored nowhere.
    fn default() -> Self {
        Self::new(FORMAT_LEVEL_MIN, Box::new(|_| Ok(())))
    }
}

impl FormatLevels {
    /// `directory` is the level found at startup. `persist` stores a higher one. In a cluster it
    /// runs on the raft thread, as does the function that stores the cluster identity.
    #[must_use]
    pub fn new(directory: u32, persist: Persist) -> Self {
        let state = State {
            directory,
            agreed: FORMAT_LEVEL_MIN,
            peers: BTreeMap::new(),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            persist: Arc::new(persist),
        }
    }

    /// The level that a version must support to open this node's directory, or to be its peer.
    #[must_use]
    pub fn directory(&self) -> u32 {
        self.lock().directory
    }

    /// The level that the log may have: the oldest, or the one to which this node has raised the
    /// directories of all members.
    #[must_use]
    pub fn agreed(&self) -> u32 {
        self.lock().agreed
    }

    /// The newest level that node `id` supported in its latest handshake with this node.
    #[must_use]
    pub fn of_peer(&self, id: u64) -> Option<u32> {
        self.lock().peers.get(&id).copied()
    }

    /// [`Change::Upgrade`](crate::Change::Upgrade) for a node without peers.
    ///
    /// # Errors
    /// The level could not be stored.
    pub fn upgrade_alone(&self) -> io::Result<()> {
        self.raise(FORMAT_LEVEL_MAX)?;
        self.agree(FORMAT_LEVEL_MAX);
        Ok(())
    }

    /// Raises the directory's level, if it is lower. It takes effect once it is stored.
    pub(crate) fn raise(&self, level: u32) -> io::Result<()> {
        if level > self.directory() {
            (self.persist)(level)?;
            self.lock().directory = level;
        }
        Ok(())
    }

    pub(crate) fn agree(&self, level: u32) {
        self.lock().agreed = level;
    }

    pub(crate) fn note_peer(&self, id: u64, level: u32) {
        self.lock().peers.insert(id, level);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
