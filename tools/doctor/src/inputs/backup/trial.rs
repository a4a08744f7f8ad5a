//! The object with the time of a backup's last successful trial restore, in Unix milliseconds.
//!
//! A trial may run on any machine, so it reports to the nodes through the backup itself.

use holdfast_engine::number::parse_i64;

use super::error::BackupError;
use super::store::Store;

pub(crate) const NAME: &str = "holdfast-trial";

pub(crate) fn record(store: &dyn Store, time_ms: i64) -> Result<(), BackupError> {
    let (_, version) = store.get(NAME)?.unzip();
    match store.swap(NAME, version.as_ref(), format!("{time_ms}\n").as_bytes()) {
        // Another trial has just succeeded too.
        Err(BackupError::Conflict { .. }) => Ok(()),
        written => written.map(drop),
    }
}

/// A damaged object counts as no success.
pub(crate) fn last_success_ms(store: &dyn Store) -> Result<Option<i64>, BackupError> {
    Ok(store
        .get(NAME)?
        .and_then(|(text, _)| parse_i64(text.trim_ascii_end())))
}
