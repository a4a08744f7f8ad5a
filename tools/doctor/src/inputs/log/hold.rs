//! Asks a running node to keep a state in its history, so that the writes of a restore do not push it out.
//!
//! The request is the only file that the doctor creates in an input.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_wal::archive::Hold;
use thiserror::Error;

/// A node looks for requests twice a second.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Restored keys take space in the log, the history and three snapshots.
const COPIES_COUNT: u64 = 5;

/// Why a state may not be kept.
#[derive(Debug, Error)]
pub(super) enum HoldError {
    #[error("the node keeps no history in this directory")]
    NoHistory,
    #[error("the node's history folder cannot be written: {0}")]
    Io(#[from] io::Error),
    #[error(
        "the node did not answer the request to hold its history (versions before 0.3.0 do not)"
    )]
    NoAnswer,
    #[error("the node's history has no base snapshot for that moment")]
    Refused,
    #[error("the node's disk has little free space, and writes take priority over the history")]
    LittleSpace,
}

/// Asks the node that owns `folder` to keep the states from `index` on. `snapshot_bytes` is the
/// size of its largest snapshot.
pub(super) fn request(folder: &Path, index: u64, snapshot_bytes: u64) -> Result<(), HoldError> {
    let granted_ms = None;
    let path = folder.join(Hold { index, granted_ms }.file_name());
    // The doctor may run as root, so it must not follow a symlink at this path.
    match File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)
    {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error.into()),
        _ => {}
    }
    let started = Instant::now();
    while path.try_exists()? {
        if started.elapsed() > ANSWER_TIMEOUT {
            // The request stays, because a busy node may still grant it in time.
            return Err(HoldError::NoAnswer);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    let entries = fs::read_dir(folder)?.flatten();
    let mut holds = entries.filter_map(|entry| Hold::of_name(entry.file_name().to_str()?));
    if !holds.any(|hold| hold.index == index && hold.granted_ms.is_some()) {
        return Err(HoldError::Refused);
    }
    let disk = rustix::fs::statvfs(folder).map_err(io::Error::from)?;
    if disk.f_bavail.saturating_mul(disk.f_frsize) / COPIES_COUNT < snapshot_bytes {
        return Err(HoldError::LittleSpace);
    }
    Ok(())
}
