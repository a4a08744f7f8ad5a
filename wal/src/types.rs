//! The public value types: groups, entries, positions and statistics. Nothing here touches a file or a lock.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;

/// One of the independent logs that share this write-ahead log (a Raft group).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u16);

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "group {}", self.0)
    }
}

/// The caller's tag for an entry. The log stores it without interpreting it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct EntryKind(pub u8);

/// One entry of a group's log. Cloning shares the payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Position in the group's log. Indexes have no gaps.
    pub index: u64,
    /// The term that the entry was proposed in.
    pub term: u64,
    /// The caller's tag.
    pub kind: EntryKind,
    /// The caller's bytes.
    pub payload: Bytes,
}

/// Identifies an entry of a group by index and term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition {
    /// The entry's index.
    pub index: u64,
    /// The entry's term.
    pub term: u64,
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.index)
    }
}

/// A log sequence number: a byte position in the stream of all frames ever written, not counting segment headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Lsn(pub u64);

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lsn {}", self.0)
    }
}

/// Called on a writer thread, in log order, once its operation is durable. It must be short and must not call `close`.
pub type Synced = Box<dyn FnOnce() + Send>;

/// What one group's log holds at this moment (appended, not necessarily durable yet).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Bounds {
    /// The last purged entry; the log starts after it.
    pub purged: Option<LogPosition>,
    /// The last entry, or `purged` if everything was purged.
    pub last: Option<LogPosition>,
    /// The bytes last given to `save_state`.
    pub state: Option<Bytes>,
    /// The bytes last given to `hint_committed`; after a restart possibly older ones.
    pub committed_hint: Option<Bytes>,
}

/// How bytes reach the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Method {
    /// `Direct` if the file system supports it, otherwise `Fdatasync`.
    #[default]
    Auto,
    /// Buffered writes followed by `fdatasync`.
    Fdatasync,
    /// Aligned writes that bypass the page cache (`O_DIRECT`) and are durable when they return (`O_DSYNC`).
    Direct,
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Method::Auto => "auto",
            Method::Fdatasync => "fdatasync",
            Method::Direct => "direct",
        })
    }
}

/// How much preallocated space is ready for writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Space {
    /// Spare segments beyond the reserve are ready.
    Plenty,
    /// Only the reserve is ready, and more is being prepared.
    Low,
    /// Only the reserve is left and no segment can be created; [`Shortage`] says why. Clients' writes should be
    /// refused.
    ReserveOnly,
}

/// Why the log cannot prepare another segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// The disk is full, or a quota or file size limit is reached.
    DiskSpace,
    /// The process or the system has too many open files (EMFILE, ENFILE).
    Descriptors,
    /// Any other I/O error, such as a missing permission.
    Other,
}

impl Shortage {
    /// Classifies the error of a failed file operation.
    pub fn of(error: &std::io::Error) -> Self {
        use std::io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
        match (error.kind(), error.raw_os_error()) {
            (StorageFull | QuotaExceeded | FileTooLarge, _) => Self::DiskSpace,
            (_, Some(libc::EMFILE | libc::ENFILE)) => Self::Descriptors,
            _ => Self::Other,
        }
    }
}

impl std::fmt::Display for Shortage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::DiskSpace => "the disk is full",
            Self::Descriptors => "too many open files",
            Self::Other => "a log segment cannot be created",
        })
    }
}

/// Counters since the log was opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalStats {
    /// Bytes written to segment files, frame padding and headers included.
    pub written_bytes: u64,
    /// Group commits made durable.
    pub syncs_count: u64,
    /// Records written, of every type.
    pub records_count: u64,
    /// How long the last group commit took to become durable.
    pub sync_last: Duration,
    /// How long the oldest group commit in flight has been running, or zero if there is none.
    pub sync_running: Duration,
    /// The longest group commit.
    pub sync_max: Duration,
    /// The exponential moving average, with a weight of one eighth for the newest.
    pub sync_average: Duration,
    /// Segments that hold a part of the log.
    pub segments_count: usize,
    /// Segments that are prepared for use.
    pub spares_count: usize,
    /// Bytes of all segment files, spares included.
    pub disk_bytes: u64,
    /// Bytes of entries held in memory for readers.
    pub tail_bytes: usize,
    /// End of the stream that is durable.
    pub durable_through: Lsn,
    /// The write method in use; never `Auto`.
    pub method: Method,
    /// What is in the archive, if there is one.
    pub archive: Option<crate::archive::ArchiveStats>,
}

/// The result of crash recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    /// Every group that has ever written, with its bounds, in order.
    pub groups: Vec<(GroupId, Bounds)>,
    /// Frames replayed.
    pub frames_count: u64,
    /// Records replayed.
    pub records_count: u64,
    /// Segments that hold a part of the log.
    pub segments_count: usize,
    /// The torn tail that was truncated, if any.
    pub cut: Option<Cut>,
    /// How long recovery took.
    pub took: Duration,
}

/// A torn tail: bytes past everything that the log certifies as durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    /// Segment file in which the cut begins.
    pub file: String,
    /// Byte position in that file.
    pub offset: u64,
    /// What was wrong there.
    pub reason: String,
}
