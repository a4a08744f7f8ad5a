//! The Holdfast server. `docs/internals/architecture.md` follows a write through it; in the code,
//! start at `dispatch` in `node/exec/dispatch.rs`.
//!
//! Each module may use only those above it in this table, and `cargo xtask verify` checks that.
//!
//! | module | job |
//! |---|---|
//! | [`platform`] | process services: allocator, clock, logging, latency |
//! | [`storage`] | the data directory and snapshot files |
//! | [`client`] | sessions, reply queues, the command table, ACL rules |
//! | [`raft_group`] | one Raft group and its keyspace |
//! | [`node`] | admits, forwards and executes commands; background tasks |
//! | [`migration`] | import, export, REPLICAOF and MIGRATE |
//! | [`commands`] | the handlers of the server's own commands, and INFO |
//! | [`server`] | startup, listeners, cron and shutdown |
//!
//! The other folders of `src/` are crates below all of these: `resp` (the protocol), `formats` (RDB
//! and AOF), `engine` (data types and their commands), `lua` (the script sandbox), `net` (sockets
//! and TLS), `config` (options) and `commit` (the build's git commit).

pub mod client;
pub mod commands;
pub mod migration;
pub mod node;
pub mod platform;
pub mod raft_group;
pub mod server;
pub mod storage;

#[doc(hidden)]
mod compat;

#[doc(hidden)]
pub use compat::*;
