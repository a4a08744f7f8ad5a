//! `Listing`: the streams that an archive knows at the start of a run.

use std::collections::BTreeMap;

use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::Store;
use crate::inputs::journal::chain::Chain;

/// By folder.
pub(super) type Listing<'s> = BTreeMap<String, (Chain<'s>, Listed)>;

/// What the archive has of a stream.
#[derive(Clone, Copy, Default)]
pub(super) struct Listed {
    /// A folder for its files, which is empty after some rewinds.
    pub(super) has_folder: bool,
    /// Its `Seen` record.
    pub(super) is_seen: bool,
}

pub(super) fn read(store: &dyn Store) -> Result<Listing<'_>, BackupError> {
    let mut listing = Listing::new();
    for chain in Chain::all_seen(store)? {
        let entry = listing.entry(chain.folder());
        entry.or_insert((chain, Listed::default())).1.is_seen = true;
    }
    for chain in Chain::all(store)? {
        let entry = listing.entry(chain.folder());
        entry.or_insert((chain, Listed::default())).1.has_folder = true;
    }
    Ok(listing)
}
