//! A node makes its log once. The raft node opens it by way of this.
//!
//! Always holds: a log that was there and is gone is never begun anew. Besides entries it holds the node's votes: who forgot
//! them and went on under the old identity could vote twice in one term, and a cluster lose what it acknowledged.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_wal::{Create, Recovery, Shortage, Wal, WalError, WalOptions};

use crate::storage::marker::Marker;

/// A log that has not written anything by then has no room, or no disk that answers.
const FIRST_FRAME_MAX: Duration = Duration::from_secs(30);
const LOOK_INTERVAL: Duration = Duration::from_millis(1);

/// Opens the log. It is made for a new node; one that has had a log must have it still.
///
/// # Errors
/// It is damaged or gone, or cannot be made, or that cannot be noted.
pub(crate) fn open(dir: &Path, options: WalOptions) -> Result<(Wal, Recovery), WalError> {
    let marker = Marker::LOG_BEGUN.path(dir);
    let failed = |action| {
        let file = marker.display().to_string();
        move |source: io::Error| WalError::Io {
            action,
            file,
            source: Arc::new(source),
        }
    };
    if marker.try_exists().map_err(failed("look for"))? {
        let create = Create::Never;
        return Wal::open(WalOptions { create, ..options });
    }
    let (log, recovery) = Wal::open(options)?;
    // From now on a log without a frame is a lost one. An idle log writes its first by itself, and a log that cannot ends the process.
    let began = Instant::now();
    while log.stats().syncs_count == 0 {
        if began.elapsed() >= FIRST_FRAME_MAX {
            let cause = match log.shortage() {
                Some(Shortage::DiskSpace) => io::ErrorKind::StorageFull.into(),
                Some(shortage) => io::Error::other(shortage.to_string()),
                None => io::ErrorKind::TimedOut.into(),
            };
            return Err(failed("wait for the log before making")(cause));
        }
        std::thread::sleep(LOOK_INTERVAL);
    }
    Marker::LOG_BEGUN.set(dir).map_err(failed("create"))?;
    Ok((log, recovery))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_log_that_is_gone_is_not_begun_anew() {
        let dir = tempfile::tempdir().expect("a directory");
        let wal = dir.path().join("wal");
        let opened =
            || open(dir.path(), WalOptions::new(wal.clone(), [1; 16])).map(|(log, _)| drop(log));
        opened().expect("made");
        opened().expect("nothing was appended, and it is there");
        for segment in fs::read_dir(&wal).expect("a log").flatten() {
            fs::remove_file(segment.path()).expect("removed");
        }
        assert!(matches!(opened(), Err(WalError::Missing { .. })));
        fs::remove_dir_all(&wal).expect("removed");
        assert!(matches!(opened(), Err(WalError::Missing { .. })));
        fs::remove_file(Marker::LOG_BEGUN.path(dir.path())).expect("removed");
        opened().expect("a new one, as before the marker was written");
    }
}
