//! The tasks that run on the command thread beside the connections. `server` starts them.
//!
//! | module | job |
//! |---|---|
//! | `commit` | seals batches (group commit) |
//! | `events` | applies Raft's events and releases held replies |
//! | `load`, `snapshot` | load snapshots; take them |
//! | `reload`, `candidacy` | replace the keyspace of a running node; let another node lead meanwhile |
//! | `log_check` | checks the log segments that startup has skipped |
//! | `history` | starts the history's thread; purges the history |
//! | `expiry`, `eviction` | remove keys by TTL; by `maxmemory` |
//! | `defrag` | defragments memory |
//! | `indexing` | builds search indexes |
//! | `admin`, `wait` | leadership transfers and membership changes; WAIT |
//! | `timed` | reports their pauses to INFO and LATENCY |

pub(crate) mod admin;
pub(crate) mod candidacy;
pub(crate) mod commit;
pub(crate) mod defrag;
pub(crate) mod events;
pub mod eviction;
pub(crate) mod expiry;
pub(crate) mod history;
pub(crate) mod indexing;
pub(crate) mod load;
pub(crate) mod log_check;
mod reload;
pub(crate) mod snapshot;
pub(crate) mod timed;
pub(crate) mod wait;
