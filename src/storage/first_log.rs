//! Opens the Raft log, and creates it only on a node's first start.
//!
//! A log that has gone missing is never recreated. It also holds the node's votes: a node that
//! forgot them but kept its identity could vote twice in one term, and the cluster could lose
//! acknowledged writes.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_wal::{Create, Recovery, Shortage, Wal, WalError, WalOptions};

use crate::storage::marker::{Marker, Markers};

/// A new log that has not synced by then is on a full or unresponsive disk.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Opens the log with `open_log`. Creates it only if `markers` show that this node has never had one.
///
/// # Errors
/// The log is damaged, missing or cannot be created, or the marker file cannot be written.
pub(crate) fn open(
    dir: &Path,
    markers: Markers,
    options: WalOptions,
    open_log: impl FnOnce(WalOptions) -> Result<(Wal, Recovery), WalError>,
) -> Result<(Wal, Recovery), WalError> {
    let marker = Marker::LOG_BEGUN.path(dir);
    let failed = |action| {
        let file = marker.display().to_string();
        move |source: io::Error| WalError::Io {
            action,
            file,
            source: Arc::new(source),
        }
    };
    if markers.has(Marker::LOG_BEGUN) {
        let create = Create::Never;
        return open_log(WalOptions { create, ..options });
    }
    let (log, recovery) = open_log(options)?;
    // Once the marker exists, a log without a frame counts as lost, so wait for the first frame. An
    // idle log writes it unprompted.
    let began = Instant::now();
    while log.stats().syncs_count == 0 {
        if began.elapsed() >= FIRST_FRAME_TIMEOUT {
            let cause = match log.shortage() {
                Some(Shortage::DiskSpace) => io::ErrorKind::StorageFull.into(),
                Some(shortage) => io::Error::other(shortage.to_string()),
                None => io::ErrorKind::TimedOut.into(),
            };
            return Err(failed("sync the new log before creating")(cause));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Marker::LOG_BEGUN.set(dir).map_err(failed("create"))?;
    Ok((log, recovery))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::fs;

    use super::*;

    #[test]
    fn a_missing_log_is_not_recreated() {
        let dir = tempfile::tempdir().expect("a directory");
        let wal = dir.path().join("wal");
        let opened = || {
            let markers = Markers::read(dir.path()).expect("read");
            open(
                dir.path(),
                markers,
                WalOptions::new(wal.clone(), [1; 16]),
                Wal::open,
            )
            .map(|(log, _)| drop(log))
        };
        opened().expect("made");
        opened().expect("nothing was appended, and it is there");
        for segment in fs::read_dir(&wal).expect("a log").flatten() {
            fs::remove_file(segment.path()).expect("removed");
        }
        assert_matches!(opened(), Err(WalError::Missing { .. }));
        fs::remove_dir_all(&wal).expect("removed");
        assert_matches!(opened(), Err(WalError::Missing { .. }));
        fs::remove_file(Marker::LOG_BEGUN.path(dir.path())).expect("removed");
        opened().expect("a new one, as before the marker was written");
    }
}
