//! Warns of a file system on which the log's reserve does not hold.

use holdfast_config::Config;
use tracing::warn;

use crate::storage::data_files::LOG_DIRECTORY;

/// The file systems that need new blocks to overwrite allocated ones, by their `statfs` type.
const COPY_ON_WRITE: [(u32, &str); 3] = [
    (0x2FC1_2FC1, "ZFS"),
    (0x9123_683E, "btrfs"),
    (0xCA45_1A4E, "bcachefs"),
];

/// Call it once the log is open: its directory may be a mount or a link of its own.
pub(super) fn warn_if_copy_on_write(config: &Config) {
    let Ok(found) = rustix::fs::statfs(config.dir.join(LOG_DIRECTORY)) else {
        return;
    };
    // The field's width and sign depend on the platform.
    let kind = i128::from(found.f_type) & i128::from(u32::MAX);
    let mut known = COPY_ON_WRITE.iter();
    if let Some((_, name)) = known.find(|(magic, _)| i128::from(*magic) == kind) {
        warn!(
            "the log is on {name}, where a write to allocated space can still fail with ENOSPC: on a \
             full disk this node may exit instead of refusing writes; keep space free, or use ext4 or XFS"
        );
    }
}
