//! Checks, inspects and repairs each kind of input.
//!
//! | module | job |
//! |---|---|
//! | `detect` | finds out what a path holds |
//! | `open`, `decoded` | decode a compressed or converted file, or name its damage |
//! | `rdb` | RDB files and Holdfast snapshots |
//! | `aof` | append-only files |
//! | `seam` | tells overwritten pages from those of another file, in both |
//! | `log` | Holdfast's Raft log, its archives and data directories |
//! | `timeline` | the bases and committed entries of a data directory, archive or backup |
//! | `backup` | backups in a directory or in S3 |
//! | `journal` | archives of old stream entries, in the same stores |
//! | `volumes` | the files that hold the old entries of ledgers |
//! | `shards` | a snapshot of each shard, as SHARD BACKUP writes them |
//! | `newer` | refuses Holdfast's files of a newer format |
//! | `payload` | DUMP payloads |

pub mod aof;
pub(crate) mod backup;
pub(crate) mod decoded;
pub mod detect;
pub(crate) mod journal;
pub mod log;
pub(crate) mod newer;
pub(crate) mod open;
pub mod payload;
pub mod rdb;
mod seam;
pub(crate) mod shards;
pub(crate) mod timeline;
pub(crate) mod volumes;
