//! The history's two files in the data directory. `archive-path` tells the doctor where `log-archive-dir` is.
//! `history-purged` holds the time of the last logged purge that this node has carried out, and `history-erased`
//! that of the last one which has had to wait for files that were set aside.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use holdfast_config::Config;
use holdfast_wal::archive::PATH_FILE;
use holdfast_wal::durable;
use tracing::warn;

const PURGED_FILE: &str = "history-purged";
const ERASED_FILE: &str = "history-erased";
const UNFINISHED: &str = "history-record.tmp";

/// Whether a file in the data directory is one of these, judged by its name.
pub(crate) fn is_own_name(name: &str) -> bool {
    [PATH_FILE, PURGED_FILE, ERASED_FILE, UNFINISHED].contains(&name)
}

/// Makes `archive-path` agree with `log-archive-dir`.
pub(super) fn name_archive(config: &Config) {
    let path = config.dir.join(PATH_FILE);
    let wanted = config.log_archive.dir.as_ref().map(|it| format!("{it}\n"));
    let result = match wanted {
        Some(text) if fs::read_to_string(&path).is_ok_and(|found| found == text) => Ok(()),
        Some(text) => write(&config.dir, PATH_FILE, &text),
        None => fs::remove_file(&path).or_else(|error| match error.kind() {
            ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        }),
    };
    if let Err(error) = result {
        warn!(path = %path.display(), %error, "cannot record where the archive is; holdfast-doctor needs --archive");
    }
}

/// The time of the last logged purge that this node has carried out; 0 if there was none.
pub(crate) fn last_purge_ms(dir: &Path) -> i64 {
    read_time_ms(dir, PURGED_FILE)
}

/// The time of the last purge that has erased all but the files that were set aside; 0 if there was none.
pub(crate) fn last_erased_ms(dir: &Path) -> i64 {
    read_time_ms(dir, ERASED_FILE)
}

/// Records durably that the purge logged at this time has come that far.
pub(crate) fn note_erasure(dir: &Path, time_ms: i64) -> io::Result<()> {
    write(dir, ERASED_FILE, &format!("{time_ms}\n"))
}

fn read_time_ms(dir: &Path, name: &str) -> i64 {
    let text = fs::read_to_string(dir.join(name)).unwrap_or_default();
    text.trim_end().parse().unwrap_or(0)
}

/// Records durably that the purge logged at this time is complete.
pub(crate) fn note_purge(dir: &Path, time_ms: i64) -> io::Result<()> {
    write(dir, PURGED_FILE, &format!("{time_ms}\n"))
}

fn write(dir: &Path, name: &str, text: &str) -> io::Result<()> {
    let unfinished = dir.join(UNFINISHED);
    durable::replace(&dir.join(name), &unfinished, text.as_bytes()).map_err(io::Error::from)
}
