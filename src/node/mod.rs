//! A running node: admits, forwards and executes commands, and runs the background tasks. All of it
//! happens on the command thread, whose state is [`core::Core`].
//!
//! | module | job |
//! |---|---|
//! | `core`, `execution`, `process`, `jobs` | the state |
//! | `exec` | the path of a command: start at `exec::dispatch` |
//! | `waiting` | parks the commands that cannot start yet, and drops those whose clients have gone |
//! | `connection` | reads and writes a client's socket, and closes it at a limit |
//! | `files` | lets commands and tasks use files without waiting for the disk |
//! | `push` | pub/sub, MONITOR, invalidations and the feed of Redis replicas |
//! | `changes` | when change streams are filled and trimmed |
//! | `uploads` | drops the pieces of values that nobody will finish |
//! | `users` | keeps the ACL users in step with the log |
//! | `logins` | checks logins against the leader's users |
//! | `state` | logs users, rules and other state that come from outside the group |
//! | `routing` | decides whether a command runs here or on the leader, and sends it there |
//! | `tasks` | group commit, Raft events, snapshots, expiry, eviction, leadership transfer |
//! | `source` | a cluster's initial import and REPLICAOF, as replicated state |
//! | `sharding` | cluster mode: the slots, strict mode, and the nodes as cluster clients see them |
//! | `probes`, `journal` | which members are down; the recent events of the cluster |
//! | `predecessors` | the databases that this one continues after a recovery |
//! | `repair` | replaces a member whose directory is empty, damaged or outdated |
//! | `topology` | the cluster as ROLE, INFO and SENTINEL show it |
//! | `monitoring` | what the HTTP port shows |
//! | `settings`, `listeners`, `reconfigure` | CONFIG SET, and what it changes in a running node |
//!
//! These modules call each other, because EXEC, scripts and unblocked commands re-enter execution.

pub(crate) mod changes;
pub mod connection;
pub mod core;
pub mod exec;
pub(crate) mod execution;
pub(crate) mod files;
pub mod jobs;
pub(crate) mod journal;
pub(crate) mod listeners;
pub(crate) mod log_space;
pub(crate) mod logins;
pub(crate) mod monitoring;
pub(crate) mod predecessors;
pub(crate) mod probes;
pub(crate) mod process;
pub(crate) mod push;
pub(crate) mod reconfigure;
pub(crate) mod repair;
pub mod routing;
pub(crate) mod settings;
pub(crate) mod sharding;
pub(crate) mod source;
pub(crate) mod state;
pub mod tasks;
pub(crate) mod topology;
pub(crate) mod uploads;
pub(crate) mod users;
pub(crate) mod waiting;

#[doc(hidden)]
mod compat;

#[doc(hidden)]
pub use compat::*;
