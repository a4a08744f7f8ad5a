//! A running node: admits, forwards and executes commands, and runs the background tasks. All of it
//! happens on the command thread, whose state is [`core::Core`].
//!
//! A command passes through these modules in order. `routing::dispatch` names each step.
//!
//! | module | job |
//! |---|---|
//! | `connection` | reads and writes a client's socket, and closes it at a limit |
//! | `access` | makes sure that the session's user is current |
//! | `admission` | refuses the command, or parks it until it may start |
//! | `routing` | decides whether it runs here or on the leader, and sends it there |
//! | `exec` | executes it, and holds its reply |
//! | `push` | tells subscribers, monitors, tracking clients and Redis replicas |
//! | `tasks` | commits it and releases the reply. Also snapshots, expiry, eviction and leadership transfer |
//!
//! The others keep the node running:
//!
//! | module | job |
//! |---|---|
//! | `core` | the state |
//! | `cluster`, `sharding` | the other members of this group; the slots and the other groups |
//! | `settings` | CONFIG SET, and what it changes in a running node |
//! | `jobs` | the state of imports, exports, REPLICAOF and MIGRATE |
//! | `files` | lets commands and tasks use files without waiting for the disk |
//! | `monitoring` | what the HTTP port shows |
//! | `production` | what the node lacks for production |
//!
//! These modules call each other, because EXEC, scripts and unblocked commands re-enter execution.

pub(crate) mod access;
pub(crate) mod admission;
pub(crate) mod client_memory;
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
