//! The files in the data directory, apart from the log, which belongs to `holdfast_wal`.
//!
//! | module | job |
//! |---|---|
//! | `identity` | records which node and cluster the directory belongs to |
//! | `data_files`, `marker` | list Holdfast's own files; record facts that a restart needs |
//! | `clock_file` | keeps the distance between the wall clock and the log's time |
//! | `users_file` | keeps the lent password for the next start |
//! | `first_log` | creates the log exactly once |
//! | `links` | notices a path that leads to a volume that is not mounted |
//! | `set_aside` | the folders with a node's former files |
//! | `newer` | finds files that a newer version wrote |
//! | `snapshot` | encodes, names and reads snapshot files |
//! | `volumes` | writes and collects the files with the ledgers' old entries |
//! | `history` | keeps base snapshots and archived segments within their limits |
//! | `snapshot_writer` | writes, verifies and publishes a snapshot |
//! | `export` | rewrites a snapshot for another server |
//! | `losses` | what such a file cannot hold |
//! | `reread` | finds damage in the stored files of a running node |

pub(crate) mod clock_file;
pub(crate) mod data_files;
pub(crate) mod export;
pub(crate) mod first_log;
pub(crate) mod history;
pub mod identity;
pub(crate) mod links;
pub(crate) mod losses;
pub(crate) mod marker;
pub(crate) mod newer;
pub(crate) mod reread;
pub(crate) mod set_aside;
pub mod snapshot;
pub(crate) mod snapshot_writer;
pub(crate) mod users_file;
pub(crate) mod volumes;
