//! Streams that have files in the archive, but are no longer on the server. No scan finds those.

use holdfast_engine::pattern;

use super::archive::Options;
use super::error::JournalError;
use crate::base::report::{printable, shown_path};
use crate::inputs::backup::error::BackupError;
use crate::inputs::journal::chain::Chain;

/// What to do about a stream that was deleted.
pub(super) fn remedy(key: &[u8]) -> String {
    format!(
        "After DEL or a flush, bring it back with `holdfast-doctor restore DIRECTORY --skip-flush --pattern '{}' --into URL` \
         while the node's history has it, or use --accept-gap",
        printable(key)
    )
}

pub(super) fn text(key: &[u8]) -> String {
    format!(
        "{}: the stream is gone, with any entries that were not archived. {}",
        printable(key),
        remedy(key)
    )
}

/// The key of a chain that has files, if the run selects it.
pub(super) fn selected_key(
    chain: &Chain<'_>,
    options: &Options,
) -> Result<Option<Vec<u8>>, JournalError> {
    let Some(last) = chain.numbers()?.pop() else {
        return Ok(None);
    };
    // Only a file has the key, so a stream whose last file is unreadable must be named exactly.
    if let Some(key) = options.patterns.iter().find(|it| chain.is_of(it)) {
        return Ok(Some(key.clone()));
    }
    let key = match chain.load(last) {
        Err(error @ (BackupError::Damaged { .. } | BackupError::Doctor(_))) => {
            options.access.interrupt.check()?;
            return Err(JournalError::Refused(format!(
                "the stream of {} is gone from the server, and its name cannot be read: {error}",
                shown_path(&chain.path(last))
            )));
        }
        loaded => loaded?.summary.key,
    };
    let is_selected = options.patterns.iter().any(|it| pattern::matches(it, &key));
    Ok(is_selected.then_some(key))
}
