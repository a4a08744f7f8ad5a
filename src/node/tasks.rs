//! The tasks that run on the command thread beside the connections. `server` starts them.
//!
//! | module | job |
//! |---|---|
//! | `commit` | seals batches (group commit) |
//! | `events` | applies Raft's events and releases held replies |
//! | `load`, `snapshot` | load snapshots; take them |
//! | `reload`, `candidacy` | replace the keyspace of a running node; let another node lead meanwhile |
//! | `disk_check` | finds and repairs damage in the snapshots, the log and the history |
//! | `history` | starts the history's thread; purges the history |
//! | `probes` | finds out which members are down |
//! | `admin`, `wait` | leadership transfers and membership changes; WAIT |

pub(crate) mod admin;
pub(crate) mod candidacy;
pub(crate) mod commit;
pub(crate) mod disk_check;
pub(crate) mod events;
pub(crate) mod history;
pub(crate) mod load;
pub(crate) mod probes;
mod reload;
pub(crate) mod snapshot;
pub(crate) mod wait;
