//! A session's open transaction, and the keys that it watches.

use std::rc::Rc;

use holdfast_engine::command::{ChannelUse, Flags, Reach};
use holdfast_engine::keyspace::DatabaseIndex;

use crate::client::calls::{Call, Queued};
use crate::client::registry::{Registered, Registry};

/// The commands between MULTI and EXEC.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    /// The queued commands.
    pub(crate) commands: Vec<Queued>,
    /// Whether a command was refused while being queued. EXEC then fails.
    pub(crate) is_broken: bool,
    /// The size of the commands, counted against `holdfast-transaction-bytes-max`.
    pub(crate) bytes: usize,
    /// The requirements of all commands. EXEC is refused if any of them would be.
    pub(crate) needs: Requirements,
    pub(crate) writes: Writes,
    /// Whether a script is among them that may write.
    pub(crate) has_script: bool,
    /// Whether one of them calls a ledger.
    pub(crate) has_ledger: bool,
}

impl Transaction {
    /// Queues a call, and adds its requirements. A broken transaction keeps only those.
    pub(crate) fn push(&mut self, registry: &Rc<Registry>, call: &Call<'_>) {
        let command = call.command;
        let more = Requirements::of(command);
        self.needs.memory |= more.memory;
        self.needs.writing |= more.writing;
        self.needs.fresh_data |= more.fresh_data;
        self.needs.whole_data |= more.whole_data;
        let writes = Writes::of(command);
        self.writes.to_ledger |= writes.to_ledger;
        self.writes.to_others |= writes.to_others;
        self.has_script |= command.has(Flags::RUNS_SCRIPT) && !command.has(Flags::READONLY);
        self.has_ledger |= call.inner.unwrap_or(command).rules.reach == Reach::Ledger;
        if !self.is_broken {
            self.commands.push(Queued::new(registry, call));
        }
    }

    /// The first result of `look` for a command that the queue runs.
    pub(crate) fn find_map<T>(
        &self,
        mut look: impl FnMut(&Registered, &[&[u8]]) -> Option<T>,
    ) -> Option<T> {
        let mut queued = self.commands.iter();
        queued.find_map(|it| it.with(|call| call.find_map(&mut look)))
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
