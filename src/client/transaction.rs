//! A session's open transaction, and the keys that it watches.

use holdfast_engine::command::Flags;
use holdfast_engine::keyspace::DatabaseIndex;

use crate::client::registry::Registered;
use crate::client::types::OwnedCommand;

/// The commands between MULTI and EXEC.
#[derive(Debug, Default)]
pub struct Transaction {
    /// The queued commands.
    pub commands: Vec<OwnedCommand>,
    /// Whether a command was refused while being queued. EXEC then fails.
    pub is_broken: bool,
    /// The size of the commands, counted against `holdfast-transaction-bytes-max`.
    pub bytes: usize,
    /// The requirements of all commands. EXEC is refused if any of them would be.
    pub needs: Requirements,
}

impl Transaction {
    /// Adds the requirements of a queued command.
    pub(crate) const fn note(&mut self, command: &Registered) {
        let more = Requirements::of(command);
        self.needs.memory |= more.memory;
        self.needs.writing |= more.writing;
        self.needs.fresh_data |= more.fresh_data;
        self.needs.whole_data |= more.whole_data;
    }
}

/// What a command requires of the node's state.
#[derive(Clone, Copy, Debug, Default)]
pub struct Requirements {
    /// Memory use is below `maxmemory`.
    pub memory: bool,
    /// The node accepts writes.
    pub writing: bool,
    /// The link to the primary, if there is one, is up.
    pub fresh_data: bool,
    /// No import is loading.
    pub whole_data: bool,
}

impl Requirements {
    /// The requirements of one command.
    pub(crate) const fn of(command: &Registered) -> Self {
        Self {
            memory: command.has(Flags::DENY_OOM),
            writing: command.has(Flags::WRITE),
            fresh_data: !command.has(Flags::STALE),
            whole_data: !command.has(Flags::LOADING),
        }
    }
}

/// A watched key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// The key's database.
    pub database: DatabaseIndex,
    /// The key.
    pub key: Box<[u8]>,
    /// Whether the key existed when it was watched. If so, its expiry counts as a change.
    pub was_alive: bool,
}
