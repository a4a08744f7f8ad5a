//! Keeps a copy that runs elsewhere out of the backup, whether or not its original has an uploader.
//!
//! Each generation records where its database runs. A node may continue it if it has one of those
//! addresses in its `cluster` list, or as its own, and then updates its own part of the record.

use std::collections::BTreeSet;
use std::path::Path;

use holdfast_files::Addresses;

use crate::base::error::DoctorError;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::{Store, Version};

/// The object with the record.
pub(super) const NAME: &str = "holdfast-addresses";

/// Where a node has last run on this source, if it has said so.
pub(super) fn of_source(source: &Path) -> Result<Option<Addresses>, DoctorError> {
    Addresses::read(source).map_err(DoctorError::io("read", &source.join(Addresses::FILE_NAME)))
}

/// Refuses a node that runs elsewhere than the generation's database. Without a record, any node passes.
pub(super) fn check(store: &dyn Store, own: &Addresses) -> Result<(), BackupError> {
    let Some(known) = read(store)?.0.filter(|it| !it.overlaps(own)) else {
        return Ok(());
    };
    let shown = |addresses: &Addresses| {
        let nodes = addresses.0.iter().filter(|it| it.0.starts_with("node"));
        let distinct = BTreeSet::from_iter(nodes.map(|it| it.1.escape_debug().to_string()));
        Vec::from_iter(distinct).join(", ")
    };
    Err(BackupError::Refused {
        path: store.location().to_path_buf(),
        what: format!(
            "this is the backup of the database at {}, and this node runs on a copy of it, at {}. If it is a copy for \
             tests, give --to a new directory or prefix. If the database has moved, run this command once with \
             --take-over in place of --follow",
            shown(&known),
            shown(own)
        ),
    })
}

/// Updates the record with the addresses of a node that has been admitted.
pub(super) fn record(store: &dyn Store, own: &Addresses) -> Result<(), BackupError> {
    let (known, version) = read(store)?;
    let mut updated = known.clone().unwrap_or_default();
    updated.0.extend(own.0.clone());
    if known.as_ref() != Some(&updated) {
        store.swap(NAME, version.as_ref(), &updated.to_bytes())?;
    }
    Ok(())
}

/// A damaged object counts as none.
fn read(store: &dyn Store) -> Result<(Option<Addresses>, Option<Version>), BackupError> {
    let (bytes, version) = store.get(NAME)?.unzip();
    Ok((bytes.and_then(|it| Addresses::parse(&it)), version))
}
