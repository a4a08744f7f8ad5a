//! Uploads and deletes the volumes of ledgers.
//!
//! Only bases need them, because the log can make its volumes again. Each is uploaded before the
//! first base that names it, and deleted after the last.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use holdfast_ledger::volume::VolumeName;
use holdfast_wal::archive::Base;

use super::destination::discard_if_damaged;
use crate::base::progress::Interrupt;
use crate::inputs::backup::catalog::Catalog;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::Store;
use crate::inputs::backup::{base_object, volume_object};
use crate::inputs::volumes::Volumes;

/// What has been copied, in either direction.
#[derive(Default)]
pub(super) struct Copied {
    /// The volumes that the backup is known to have now, with their sizes in bytes.
    pub(super) stored: BTreeMap<VolumeName, u64>,
    /// The size of each upload in bytes.
    pub(super) uploaded: Vec<u64>,
    /// How many stored volumes were read back, and found intact.
    pub(super) verified_count: u64,
    /// Why each stored volume that was replaced could not be read.
    pub(super) replaced: Vec<BackupError>,
    /// The node's files that were replaced.
    pub(super) mended: Vec<PathBuf>,
    /// The volumes that were needed, and had no intact copy.
    pub(super) lost: Vec<(VolumeName, BackupError)>,
}

impl Copied {
    /// Writes or replaces a volume in the backup, and reads it back.
    pub(super) fn put(
        &mut self,
        store: &dyn Store,
        name: VolumeName,
        file: &[u8],
    ) -> Result<(), BackupError> {
        let (object, bytes) = (volume_object::name_of(name), file.len() as u64);
        store.put(&object, &mut &file[..], bytes)?;
        discard_if_damaged(store, object, volume_object::download(store, name))?;
        self.stored.insert(name, bytes);
        self.uploaded.push(bytes);
        Ok(())
    }
}

/// Uploads those of `names` that the backup lacks, and reads them back.
pub(super) fn upload(
    store: &dyn Store,
    source: &Volumes,
    names: &[VolumeName],
    interrupt: &Interrupt,
) -> Result<Copied, BackupError> {
    let mut copied = Copied::default();
    if names.is_empty() {
        return Ok(copied);
    }
    copied.stored = volume_object::list(store)?;
    let absent = Vec::from_iter(
        names
            .iter()
            .copied()
            .filter(|it| !copied.stored.contains_key(it)),
    );
    let lost = source.copy(absent, interrupt, &mut |name, file| {
        copied.put(store, name, file)
    })?;
    copied.lost.extend(lost);
    Ok(copied)
}

/// Reads the volumes that `base` names and the `older` one does not. Only the log between them can make those again.
pub(super) fn verify_added(
    store: &dyn Store,
    base: Base,
    older: Option<Base>,
    interrupt: &Interrupt,
) -> Result<(), BackupError> {
    let names = base_object::volumes(store, base)?;
    let older = older
        .filter(|_| !names.is_empty())
        .and_then(|it| base_object::volumes(store, it).ok());
    let older = BTreeSet::from_iter(older.into_iter().flatten());
    for name in names.into_iter().filter(|it| !older.contains(it)) {
        interrupt.check()?;
        volume_object::download(store, name).map_err(|error| match error.is_loss() {
            true => unusable(store.path_of(&base_object::name_of(base)), &error),
            false => error,
        })?;
    }
    Ok(())
}

/// The error for a base whose volume is lost.
pub(super) fn unusable(path: PathBuf, error: &BackupError) -> BackupError {
    let what = format!("its volume {error}");
    BackupError::Damaged { path, what }
}

/// Deletes those of `names` that no base names, even as a gap, and returns them. It asks the bases and not the
/// manifest, which may not know of another run's yet.
pub(super) fn delete_unnamed(
    store: &dyn Store,
    mut names: BTreeSet<VolumeName>,
) -> Result<BTreeSet<VolumeName>, BackupError> {
    if names.is_empty() {
        return Ok(names);
    }
    for &base in Catalog::load(store)?.bases.keys() {
        let with_gaps = |named: Vec<_>| Ok([named, base_object::gaps(store, base)?].concat());
        match base_object::volumes(store, base).and_then(with_gaps) {
            Ok(named) => named.iter().for_each(|it| _ = names.remove(it)),
            Err(error) if error.is_unreadable() => return Ok(BTreeSet::new()),
            Err(error) => return Err(error),
        }
    }
    store.delete(&Vec::from_iter(
        names.iter().copied().map(volume_object::name_of),
    ))?;
    Ok(names)
}
