//! How much of the disk the default history may use, and how it divides that between bases and log.
//!
//! Close bases leave little space for the log. Distant ones lose much log with each cut. In `B` bytes with bases of `S`
//! bytes, a cut leaves the most log if a base and its log take `√(B·S)`. It then leaves `(√B − √S)²`.

use std::io;
use std::path::Path;

use holdfast_config::HistoryLimits;
use holdfast_wal::Lsn;

/// A file system.
#[derive(Clone, Copy, Debug)]
pub(super) struct Disk {
    pub(super) size_bytes: u64,
    pub(super) free_bytes: u64,
}

impl Disk {
    pub(super) fn of(dir: &Path) -> io::Result<Self> {
        let disk = rustix::fs::statvfs(dir)?;
        Ok(Self {
            size_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        })
    }

    /// The size limit of a history that now has `history_bytes`. It may always take half of the space that nothing else
    /// uses, so that a large, crowded disk has a history too.
    pub(super) fn history_bytes_max(self, limits: HistoryLimits, history_bytes: u64) -> u64 {
        let unused_bytes = self.free_bytes.saturating_add(history_bytes);
        let left_free_bytes = limits.free_bytes_min(self.size_bytes).min(unused_bytes / 2);
        let configured = limits.bytes_max(self.size_bytes);
        (unused_bytes - left_free_bytes).min(configured.unwrap_or(u64::MAX))
    }
}

/// A lack of disk space. Another program may have caused it, and may end it, so the history yields only to writes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pressure {
    /// The size of the history when the lack began.
    pub(super) history_bytes: u64,
    /// The end of the log at that time.
    pub(super) log_end: Lsn,
}

impl Pressure {
    /// What the log has left of the history, now that it ends at `log_end`. `None` while it has grown by less than a
    /// segment, for which it has its spares.
    pub(super) fn left_bytes(self, log_end: Lsn, segment_bytes: u64) -> Option<u64> {
        let written_bytes = log_end.0.saturating_sub(self.log_end.0);
        (written_bytes >= segment_bytes).then(|| self.history_bytes.saturating_sub(written_bytes))
    }
}

/// The proportions of a history whose bases have this size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    pub(super) base_bytes: u64,
}

impl Layout {
    /// The best amount of log between two bases.
    pub(super) fn spacing_bytes(self, total_bytes: u64) -> u64 {
        ((total_bytes as f64 * self.base_bytes as f64).sqrt() as u64)
            .saturating_sub(self.base_bytes)
    }

    /// The size that keeps this much log even after a cut.
    pub(super) fn total_bytes(self, log_bytes: u64) -> u64 {
        let (log, base) = (log_bytes as f64, self.base_bytes as f64);
        // The newest base is never thinned out, and the others lie only roughly at the best distance.
        let margin = base + log.min(2.0 * base);
        ((log.sqrt() + base.sqrt()).powi(2) + margin) as u64
    }

    /// The inverse of [`total_bytes`](Self::total_bytes), by binary search.
    pub(super) fn log_bytes(self, total_bytes: u64) -> u64 {
        (0..u64::BITS).rev().fold(0, |found, bit| {
            let more = found | (1 << bit);
            if self.total_bytes(more) <= total_bytes {
                more
            } else {
                found
            }
        })
    }
}
