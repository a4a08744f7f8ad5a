//! The Holdfast server. `docs/internals/architecture.md` follows a write through it; in the code,
//! start at `dispatch` in `node/routing/dispatch.rs`.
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
//! | `ledger` | volumes on disk, reads of old entries, rollbacks and the alarm |
//! | `shards` | cluster mode: slots, their moves, and the other groups |
//! | `sentinel` | answers Sentinel clients |
//! | `repair` | replaces a member whose directory is empty, damaged or outdated |
//! | `migration` | import, export, REPLICAOF and MIGRATE |
//! | `monitoring` | what the HTTP port shows |
//! | [`commands`] | the command table, the other handlers, and INFO |
//! | [`server`] | startup, listeners, cron and shutdown |
//!
//! The five modules from `shards` to `monitoring` are the features. Each has its own state, tasks,
//! commands and INFO fields. `node/features.rs` is the one file that may use a feature from below.
//!
//! `crates/` holds the crates below all of these:
//!
//! | crate | job |
//! |---|---|
//! | `commit` | the build's git commit |
//! | `config` | options |
//! | `engine` | data types and their commands |
//! | `files` | finds and opens the data files of Redis |
//! | `formats` | RDB and AOF |
//! | `http` | metrics and the status page |
//! | `lua` | the script sandbox |
//! | `memory` | the counting allocator |
//! | `net` | sockets and TLS |
//! | `resp` | the protocol |
//! | `search` | search indexes and queries |

pub mod client;
pub mod commands;
mod ledger;
mod migration;
mod monitoring;
pub mod node;
pub mod platform;
pub mod raft_group;
mod repair;
mod sentinel;
pub mod server;
mod shards;
pub mod storage;
