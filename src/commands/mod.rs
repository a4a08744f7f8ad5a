//! The handlers of server commands: those that need sessions, configuration or node state. Each
//! module holds one command family. Data commands are in `holdfast_engine::commands`, and those of
//! a feature are in its folder.

mod acl;
mod atomic;
mod changes;
mod client;
mod command;
mod config;
mod connection;
mod debug;
pub(crate) mod file_inputs;
mod functions;
mod hotkeys;
mod info;
mod latency;
mod memory;
mod once;
mod persistence;
mod pubsub;
mod raft;
mod scripting;
mod server;
mod slowlog;
mod transactions;

use crate::migration::commands::{holdfast, migrate, replica};
use crate::node::handlers::ServerHandler;
use crate::sentinel::commands;
use crate::shards::commands::{cluster, shard};

use holdfast_engine::command::Command;

use crate::client::registry::Registry;

/// Every command of the server, by family.
pub const FAMILIES: &[&[Command<ServerHandler>]] = &[
    acl::COMMANDS,
    client::COMMANDS,
    command::COMMANDS,
    config::COMMANDS,
    connection::COMMANDS,
    debug::COMMANDS,
    latency::COMMANDS,
    memory::COMMANDS,
    migrate::COMMANDS,
    persistence::COMMANDS,
    info::COMMANDS,
    pubsub::COMMANDS,
    raft::COMMANDS,
    replica::COMMANDS,
    scripting::COMMANDS,
    functions::COMMANDS,
    holdfast::COMMANDS,
    commands::COMMANDS,
    slowlog::COMMANDS,
    hotkeys::COMMANDS,
    server::COMMANDS,
    transactions::COMMANDS,
    atomic::COMMANDS,
    once::COMMANDS,
    changes::COMMANDS,
    cluster::COMMANDS,
    shard::COMMANDS,
];

impl Registry {
    /// Creates a registry of all engine and server commands.
    pub(crate) fn new() -> Self {
        Self::with_server_commands(FAMILIES).0
    }
}

impl Default for Registry {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn administrative_changes_are_audited_and_everyday_commands_are_not() {
        let registry = Registry::new();
        let audited = "acl|setuser acl|deluser acl|load config|set config|set-local config|unset flushall flushdb swapdb \
                       cluster|flushslot function|load function|delete function|flush function|restore script|flush ft.create \
                       ft.dropindex changes|create changes|drop raft|add raft|remove raft|upgrade shard|move shard|add \
                       holdfast|import holdfast|export holdfast|restore holdfast|history replicaof shutdown sync psync \
                       monitor client|kill sentinel|failover";
        let others = "get set mset del eval evalsha fcall exec once script|load ft.search config|get acl|list client|list \
                      slowlog|get replconf raft|status raft|counts shard|peer shard|status sentinel|masters";
        for (names, is_audited) in [(audited, true), (others, false)] {
            for name in names.split(' ') {
                let command = registry.named(name.as_bytes()).expect(name);
                assert_eq!(command.is_audited, is_audited, "{name}");
            }
        }
    }

    /// A record shows the arguments, which would be a key's value. These take only names.
    #[test]
    fn no_write_of_a_value_is_audited() {
        let registry = Registry::new();
        let all = registry.iter();
        let all = all.flat_map(|it| std::iter::once(it).chain(&it.subcommands));
        let with_keys = all.filter(|it| it.is_audited && !it.spec.keys.is_empty());
        let mut names = Vec::from_iter(with_keys.map(|it| it.full_name));
        names.sort_unstable();
        assert_eq!(
            names,
            [
                "ledger.drop",
                "ledger.restore",
                "ledger.writeoff",
                "pfdebug"
            ]
        );
    }
}
