//! The write-ahead log: opaque records in segment files, made durable by group commit.
//!
//! This crate knows neither Raft nor Redis. Several logs ("groups") share one stream of frames, and each frame is one
//! group commit. After any crash, everything that was reported durable is recovered, or the log refuses to open.
//!
//! | module | job |
//! |---|---|
//! | `wal` | the public handle, with `options`, `types` and `error` |
//! | `state`, `group_log` | the queue and in-memory tails that callers and the writer share |
//! | `writer` | the threads that encode, write and sync frames, several at a time on a slow disk |
//! | `preallocator` | the thread that creates and recycles segments |
//! | `reader`, `disk_log` | reads of entries that left memory, and their sparse index |
//! | `recovery`, `replay` | opens a log, replays its records and truncates a torn tail |
//! | `torn` | reports a torn tail, and copies the frames behind it |
//! | `skipped` | skips the segments that a snapshot covers, and checks them later |
//! | `salvage` | copies the entries after a snapshot out of a damaged log |
//! | `inspect` | reads the records of a log that this process has not opened |
//! | `scan`, `segments` | the read-only scan, and the segments as one byte stream |
//! | `frame`, `record`, `segment`, `fields` | the on-disk format |
//! | `newer` | recognizes segment files of a newer format |
//! | `archive` | compressed copies of purged segments |
//! | `scrub` | erases old frames from live and spare segments |
//! | `reread`, `rotation` | find damage and deleted files in a running log; leave a damaged segment |
//! | `storage` | the disk as a trait, with real and simulated implementations |
//! | `durable` | durable writes of other files, for the crates above |
//! | `busy_poll`, `kernel`, `uncached` | latency tuning: adaptive spinning, scheduling, the page cache |
//! | `stepped`, `mutants` | for tests: a log without threads, and injected bugs |

pub mod archive;
mod busy_poll;
#[cfg(test)]
mod crash_tests;
mod disk_log;
pub mod durable;
mod durations;
mod error;
mod fields;
mod frame;
mod group_log;
mod inspect;
mod kernel;
pub mod mutants;
mod newer;
mod options;
mod preallocator;
mod reader;
mod record;
mod recovery;
mod replay;
mod reread;
mod rotation;
mod salvage;
pub mod scan;
mod scrub;
mod segment;
mod segments;
mod skipped;
mod state;
#[cfg(any(test, feature = "simulated-disk"))]
mod stepped;
pub mod storage;
mod torn;
mod types;
pub mod uncached;
mod wal;
mod writer;

pub use busy_poll::BusyPoll;
pub use durations::Durations;
pub use error::{WalError, is_damage, is_media_error};
pub use frame::{Chain, Fault, FrameHeader};
pub use inspect::for_each_record;
pub use newer::newer_segment_version;
pub use options::{Create, Failure, OnDamage, WalOptions};
pub use record::{Checkpoint, PAYLOAD_BYTES_MAX, Record};
pub use reread::Damage;
pub use rotation::Rotation;
pub use salvage::{Salvage, for_each_intact_record};
pub use scrub::{Scrub, ScrubStage};
pub use segment::{SegmentHeader, is_unfinished_name};
pub use segments::Frame;
pub use skipped::Covered;
#[cfg(any(test, feature = "simulated-disk"))]
pub use stepped::{Seal, Stepper};
pub use storage::{DESCRIPTORS_MAX, RemovedFile, create_directory, is_in_use, is_log_file};
pub use torn::{TORN_TAIL_TARGET, is_torn_copy};
pub use types::{
    Bounds, Cut, Entry, EntryKind, GroupId, LogPosition, Lsn, Method, Recovery, Shortage, Space,
    Synced, WalStats,
};
pub use wal::Wal;
