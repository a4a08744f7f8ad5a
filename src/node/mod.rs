//! A running node: admits, forwards and executes commands. All of it happens on the command thread.
//! `routing::dispatch` names each step of a command.
//!
//! [`core::Core`] holds the state of all modules, and `features` is the only way to the features.
//! Every module may use these two. Otherwise each may use only those above it in this table, and
//! `cargo xtask verify` checks that.
//!
//! | module | job |
//! |---|---|
//! | `process`, `timed` | the life cycle of the process; times background work |
//! | `files` | lets commands and tasks use files without waiting for the disk |
//! | `handlers`, `greeting` | what command handlers share; HELLO |
//! | `listeners`, `client_memory` | the listening sockets; `maxmemory-clients` |
//! | `log_space` | keeps writes from filling the disk |
//! | `cluster` | what is known of the other members of this group |
//! | `push` | tells subscribers, monitors, tracking clients and Redis replicas |
//! | `effects` | holds a reply until its commit, and propagates the changes |
//! | `access` | the ACL users and the audit log |
//! | `exec` | executes commands, transactions and scripts; blocks clients; evicts keys |
//! | `maintenance` | expiry, index builds and defragmentation |
//! | `settings` | CONFIG SET, and what it changes in a running node |
//! | `logins` | makes sure that a session's user is current |
//! | `admission` | refuses a command, or parks it until it may start |
//! | `routing` | dispatches a command: runs it here, or sends it to the leader |
//! | `tasks` | group commit, Raft's events, snapshots and leadership transfers |
//! | `connection` | reads and writes a client's socket |
//! | `trunks` | the connections on which followers forward commands |

pub(crate) mod access;
pub(crate) mod admission;
mod client_memory;
pub(crate) mod cluster;
pub(crate) mod connection;
pub mod core;
pub(crate) mod effects;
pub(crate) mod exec;
pub(crate) mod features;
pub(crate) mod files;
pub(crate) mod greeting;
pub(crate) mod handlers;
pub(crate) mod listeners;
pub(crate) mod log_space;
pub(crate) mod logins;
pub(crate) mod maintenance;
pub(crate) mod process;
pub(crate) mod push;
pub(crate) mod routing;
pub(crate) mod settings;
pub(crate) mod tasks;
pub(crate) mod timed;
pub(crate) mod trunks;
