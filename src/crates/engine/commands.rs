//! The command families, and the table that finds a command by its name.
//!
//! Each family is a module with a list of its commands. A subcommand is looked up by its
//! container's name and its own.

pub mod bitmap;
pub mod bloom;
mod choose;
pub(crate) mod cursors;
mod difference;
mod element;
pub mod expiry;
pub mod generic;
pub mod geo;
pub mod hash;
pub mod hyperloglog;
mod index_range;
pub mod json;
#[cfg(test)]
mod key_access_tests;
pub mod keyspace_commands;
pub mod ledger;
pub mod list;
#[cfg(test)]
mod model_tests;
mod numbered_keys;
mod output_budget;
#[cfg(test)]
pub(crate) mod random_tests;
mod scan_options;
pub mod scripts;
pub mod search;
pub mod set;
pub mod sorted_set;
pub mod stream;
pub mod string;
mod subkeys;
#[cfg(test)]
pub(crate) mod testing;
pub mod time_series;
mod time_unit;
pub mod users;
mod waiting;

use hashbrown::HashMap;
use siphasher::sip::SipHasher13;

use crate::command::Command;
use crate::execute::Handler;

/// Every command of the engine, by family.
pub const FAMILIES: &[&[Command<Handler>]] = &[
    string::COMMANDS,
    generic::COMMANDS,
    expiry::COMMANDS,
    keyspace_commands::COMMANDS,
    hash::COMMANDS,
    list::COMMANDS,
    set::COMMANDS,
    sorted_set::COMMANDS,
    bitmap::COMMANDS,
    hyperloglog::COMMANDS,
    geo::COMMANDS,
    stream::COMMANDS,
    bloom::COMMANDS,
    time_series::COMMANDS,
    json::COMMANDS,
    search::COMMANDS,
    ledger::COMMANDS,
];

/// Longest name that is looked up, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// Finds commands by name, ignoring case.
#[derive(Debug)]
pub struct CommandTable {
    by_name: HashMap<
        &'static [u8],
        &'static Command<Handler>,
        std::hash::BuildHasherDefault<SipHasher13>,
    >,
}

impl Default for CommandTable {
    fn default() -> Self {
        let all = FAMILIES.iter().flat_map(|family| family.iter());
        let all = all.chain(scripts::EFFECTS).chain(users::EFFECTS);
        let all = all.chain(ledger::EFFECTS);
        Self {
            by_name: all
                .map(|command| (command.spec.name.as_bytes(), command))
                .collect(),
        }
    }
}

impl CommandTable {
    /// The handler of a command line, and how many of its words are names.
    pub fn find(&self, arguments: &[&[u8]]) -> Option<(Handler, usize)> {
        let (command, name_words) = self.resolve(arguments)?;
        Some((command.run, name_words))
    }

    /// The command or subcommand of a command line, and how many of its words are names.
    #[inline]
    pub(crate) fn resolve(
        &self,
        arguments: &[&[u8]],
    ) -> Option<(&'static Command<Handler>, usize)> {
        let command = self.command(arguments.first()?)?;
        if command.subcommands.is_empty() {
            return Some((command, 1));
        }
        let wanted = arguments.get(1)?;
        let subcommand = command
            .subcommands
            .iter()
            .find(|subcommand| wanted.eq_ignore_ascii_case(subcommand.spec.name.as_bytes()))?;
        Some((subcommand, 2))
    }

    /// All command names, unordered.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.by_name.values().map(|command| command.spec.name)
    }

    /// The command with this name.
    pub fn command(&self, name: &[u8]) -> Option<&'static Command<Handler>> {
        let mut lower = [0; NAME_BYTES_MAX];
        let lower = lower.get_mut(..name.len())?;
        lower.copy_from_slice(name);
        lower.make_ascii_lowercase();
        self.by_name.get(&*lower).copied()
    }
}
