//! Decides whether a run's keys may continue an encrypted backup.
//!
//! A restore needs a base and all chunks after it. A run with other keys would leave a backup that no
//! single key file can restore.

use std::collections::BTreeSet;

use crate::inputs::backup::base_object;
use crate::inputs::backup::catalog::Catalog;
use crate::inputs::backup::chunk::Chunk;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::keys::Keys;
use crate::inputs::backup::store::Store;

/// Fails unless the run can decrypt the newest base and the newest chunk.
pub(super) fn check_identities(store: &dyn Store, catalog: &Catalog) -> Result<(), BackupError> {
    let base = catalog.bases.keys().next_back().copied();
    let chunk = catalog.newest_chunk().map(Chunk::name);
    for name in base.map(base_object::name_of).into_iter().chain(chunk) {
        match store.open(&name) {
            Ok(_) | Err(BackupError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// The fingerprints for the next manifest. Each of `listed` must be among them, or be `dropped`.
pub(crate) fn update(
    store: &dyn Store,
    listed: &BTreeSet<String>,
    dropped: &[String],
) -> Result<BTreeSet<String>, BackupError> {
    let own = store.keys().map(Keys::fingerprints).unwrap_or_default();
    let what = if let Some(kept) = dropped.iter().find(|it| own.contains(*it)) {
        format!(
            "cannot drop the recipient {kept}: it is the first key of the key file, or a --recipient"
        )
    } else if let Some(lacking) = listed.difference(&own).find(|it| !dropped.contains(it)) {
        format!(
            "it is encrypted to a recipient that this command does not name. Give its public key with \
             --recipient, or stop using it with --drop-recipient {}",
            lacking.escape_debug()
        )
    } else {
        return Ok(own);
    };
    let path = store.location().to_path_buf();
    Err(BackupError::Refused { path, what })
}
