//! A session's open transaction, and the keys that it watches.

use holdfast_engine::command::{ChannelUse, Flags, Reach};
use holdfast_engine::keyspace::DatabaseIndex;

use crate::client::registry::Registered;
use crate::client::types::OwnedCommand;

/// The commands between MULTI and EXEC.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    /// The queued commands.
    pub(crate) commands: Vec<OwnedCommand>,
    /// Whether a command was refused while being queued. EXEC then fails.
    pub(crate) is_broken: bool,
    /// The size of the commands, counted against `holdfast-transaction-bytes-max`.
    pub(crate) bytes: usize,
    /// The requirements of all commands. EXEC is refused if any of them would be.
    pub(crate) needs: Requirements,
    pub(crate) writes: Writes,
    /// Whether a script is among them that may write.
    pub(crate) has_script: bool,
    /// Whether one of them may call a ledger, as ASSERT can.
    pub(crate) has_ledger: bool,
}

impl Transaction {
    /// Adds the requirements of a queued command.
    pub(crate) const fn note(&mut self, command: &Registered) {
        let more = Requirements::of(command);
        self.needs.memory |= more.memory;
        self.needs.writing |= more.writing;
        self.needs.fresh_data |= more.fresh_data;
        self.needs.whole_data |= more.whole_data;
        let writes = Writes::of(command);
        self.writes.to_ledger |= writes.to_ledger;
        self.writes.to_others |= writes.to_others;
        self.has_script |= command.has(Flags::RUNS_SCRIPT) && !command.has(Flags::READONLY);
        self.has_ledger |=
            matches!(command.rules.reach, Reach::Ledger) || command.has(Flags::MAKES_ATOMIC);
    }
}

/// What commands may change, apart from their scripts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Writes {
    pub(crate) to_ledger: bool,
    /// Other keys, or channels. The record of ONCE does not count.
    pub(crate) to_others: bool,
}

impl Writes {
    pub(crate) const LEDGER: Self = Self {
        to_ledger: true,
        to_others: false,
    };

    /// The writes of one command.
    pub(crate) const fn of(command: &Registered) -> Self {
        if command.writes_ledger {
            return Self::LEDGER;
        }
        Self {
            to_ledger: false,
            to_others: command.has(Flags::WRITE) && !command.has(Flags::WRAPS_COMMAND)
                || matches!(command.rules.channels, Some((ChannelUse::Publishes, _))),
        }
    }

    pub(crate) const fn are_mixed(self) -> bool {
        self.to_ledger && self.to_others
    }
}

/// What a command requires of the node's state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Requirements {
    /// Memory use is below `maxmemory`.
    pub(crate) memory: bool,
    /// The node accepts writes.
    pub(crate) writing: bool,
    /// The link to the primary, if there is one, is up.
    pub(crate) fresh_data: bool,
    /// No import is loading.
    pub(crate) whole_data: bool,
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
pub(crate) struct Watched {
    /// The key's database.
    pub(crate) database: DatabaseIndex,
    /// The key.
    pub(crate) key: Box<[u8]>,
    /// Whether the key existed when it was watched. If so, its expiry counts as a change.
    pub(crate) was_alive: bool,
}
