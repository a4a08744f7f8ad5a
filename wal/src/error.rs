//! The errors of the log.

use std::io;
use std::sync::Arc;

use crate::{GroupId, Lsn};

/// Why an operation on the log failed. Cloning is cheap, because a failed log returns the same error to every caller.
#[derive(Debug, Clone, thiserror::Error)]
pub enum WalError {
    /// Another process has this directory open. Nothing was touched.
    #[error("the log in {directory} is locked by another process")]
    Locked {
        /// The directory that is locked.
        directory: String,
    },
    /// The caller expected a log and there is none. Starting empty would forget votes and acknowledged entries.
    #[error("there is no log in {directory}, and one was expected")]
    Missing {
        /// The directory that should hold it.
        directory: String,
    },
    /// The files belong to another log (another node's, or another cluster's).
    #[error("{file} belongs to log {found}, expected {expected}")]
    WrongLog {
        /// The segment file.
        file: String,
        /// The id that the caller gave, in hexadecimal.
        expected: String,
        /// The id in the file's header, in hexadecimal.
        found: String,
    },
    /// Bytes that had been reported durable are damaged. Nothing was changed on disk. The node must
    /// not start from this log.
    #[error("{file} is damaged at byte {offset}: {what}: expected {expected}, found {found}")]
    Corrupt {
        /// The segment file.
        file: String,
        /// Byte position in that file.
        offset: u64,
        /// The field or structure that is damaged.
        what: &'static str,
        /// The expected value.
        expected: String,
        /// The value found.
        found: String,
    },
    /// A newer version wrote this segment. Nothing was changed on disk.
    #[error(
        "{file}: {what} {version} is newer than this version supports; use the version of Holdfast \
         that wrote it, or a later one"
    )]
    Newer {
        /// The segment file.
        file: String,
        /// What the number is.
        what: &'static str,
        /// The stored number.
        version: u8,
    },
    /// A file operation failed.
    #[error("{action} {file}: {source}")]
    Io {
        /// What was being done, as a verb.
        action: &'static str,
        /// The file or directory.
        file: String,
        /// The operating system's error.
        #[source]
        source: Arc<io::Error>,
    },
    /// An appended entry leaves a gap after the group's last entry, or has a lower term.
    #[error("{group}: entry {found} is out of order, expected index {expected}")]
    OutOfOrder {
        /// The group.
        group: GroupId,
        /// The expected index.
        expected: u64,
        /// The index that was given.
        found: u64,
    },
    /// The entry was purged; only a snapshot holds its effects.
    #[error("{group}: entry {index} was purged, the log starts after {purged}")]
    Purged {
        /// The group.
        group: GroupId,
        /// The index asked for.
        index: u64,
        /// The last purged index.
        purged: u64,
    },
    /// The payload is larger than a record may be.
    #[error("a payload of {found} bytes is larger than the limit of {limit}")]
    TooLarge {
        /// Bytes given.
        found: usize,
        /// Bytes allowed.
        limit: usize,
    },
    /// An option has an invalid value.
    #[error("option {option}: {reason}")]
    BadOption {
        /// Name of the field.
        option: &'static str,
        /// What it must be.
        reason: String,
    },
    /// An earlier write or sync failed. The log can no longer guarantee durability, and the process must exit.
    #[error("the log has failed: {reason}")]
    Failed {
        /// The failure that ended it.
        reason: String,
    },
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
    /// A position lies outside the log's files; a bug or damage.
    #[error("{0} is outside the log")]
    OutsideLog(Lsn),
}

/// Whether a read has failed because the disk or the file system has lost the data, and not for lack of a resource.
pub fn is_media_error(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let codes = [
        Errno::IO,
        Errno::BADMSG,
        Errno::ILSEQ,
        Errno::NODATA,
        Errno::UCLEAN,
    ];
    Errno::from_io_error(error).is_some_and(|code| codes.contains(&code))
}

/// Whether a failed check says something about the file. An error of the operating system does only if it is a
/// [media error](is_media_error).
pub fn is_damage(error: &(dyn std::error::Error + 'static)) -> bool {
    let shared = error.downcast_ref::<Arc<io::Error>>().map(|it| &**it);
    match shared.or_else(|| error.downcast_ref::<io::Error>()) {
        Some(cause) => cause.raw_os_error().is_none() || is_media_error(cause),
        None => error.source().is_none_or(is_damage),
    }
}

impl WalError {
    /// Wraps an I/O error with the action and the file.
    pub(crate) fn io(action: &'static str, file: impl Into<String>, source: io::Error) -> Self {
        WalError::Io {
            action,
            file: file.into(),
            source: Arc::new(source),
        }
    }
}
