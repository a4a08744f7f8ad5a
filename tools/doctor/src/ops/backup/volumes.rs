//! Keeps the volumes of ledgers in a backup, and mends the node's own from there.
//!
//! Only bases need them, because the log can make its volumes again. Each is uploaded once, before the
//! first base that names it, and deleted after the last.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use holdfast_ledger::volume::VolumeName;
use holdfast_wal::archive::Base;

use super::destination::discard_if_damaged;
use crate::base::error::DoctorError;
use crate::base::output_file::give_to_owner_of;
use crate::base::progress::Interrupt;
use crate::inputs::backup::catalog::{Catalog, Lack};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::Store;
use crate::inputs::backup::{base_object, volume_object};
use crate::inputs::timeline::Timeline;
use crate::inputs::volumes::{self, Volumes, folder_beside, named_by_snapshot};

/// A run that follows reads an unchanged file of the node again after this time.
const VERIFY_PERIOD: Duration = Duration::from_secs(24 * 3600);

/// What has been copied, in either direction.
#[derive(Default)]
pub(super) struct Copied {
    /// The volumes that the backup is known to have now, with their sizes in bytes.
    pub(super) stored: BTreeMap<VolumeName, u64>,
    /// The size of each upload in bytes.
    pub(super) uploaded: Vec<u64>,
    /// The node's files that were replaced.
    pub(super) mended: Vec<PathBuf>,
    /// The volumes that were needed, and had no intact copy.
    pub(super) lost: Vec<(VolumeName, BackupError)>,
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
    for &name in names {
        interrupt.check()?;
        if copied.stored.contains_key(&name) {
            continue;
        }
        match source.read(name) {
            Ok(file) => {
                let (object, bytes) = (volume_object::name_of(name), file.len() as u64);
                store.put(&object, &mut &file[..], bytes)?;
                discard_if_damaged(store, object, volume_object::download(store, name))?;
                copied.stored.insert(name, bytes);
                copied.uploaded.push(bytes);
            }
            Err(error) if error.is_loss() => copied.lost.push((name, error)),
            Err(error) => return Err(error),
        }
    }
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

/// Deletes those of `names` that no base names, and returns them. It asks the bases and not the
/// manifest, which may not know of another run's yet.
pub(super) fn delete_unnamed(
    store: &dyn Store,
    mut names: BTreeSet<VolumeName>,
) -> Result<BTreeSet<VolumeName>, BackupError> {
    if names.is_empty() {
        return Ok(names);
    }
    for &base in Catalog::load(store)?.bases.keys() {
        match base_object::volumes(store, base) {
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

/// When each of the node's files was last found intact, and its modification time then.
#[derive(Default)]
pub(super) struct Verified(HashMap<PathBuf, (Instant, SystemTime)>);

/// One pass that gives each side the volumes that only the other has intact.
pub(super) struct Mending {
    source: Volumes,
    /// What the backup has lost.
    lacking: Vec<VolumeName>,
    /// The node's files that the backup could replace, each with the newest snapshot that needs it.
    files: HashMap<PathBuf, (VolumeName, PathBuf)>,
    verified: Verified,
}

impl Mending {
    /// `None` if there is nothing to look at.
    pub(super) fn plan(
        source: &dyn Timeline,
        catalog: &Catalog,
        verified: &mut Verified,
    ) -> Result<Option<Self>, DoctorError> {
        let lacking = Vec::from_iter(catalog.lacks().into_iter().filter_map(|lack| match lack {
            Lack::Volume(name) => Some(name),
            Lack::Base(_) | Lack::Entries { .. } => None,
        }));
        if lacking.is_empty() && catalog.volumes.is_empty() {
            return Ok(None);
        }
        let mut files = HashMap::new();
        for base in source.bases()?.into_iter().filter(|_| source.is_current()) {
            let (folder, snapshot) = (folder_beside(&base.location), File::open(&base.location));
            let names = snapshot
                .and_then(named_by_snapshot)
                .unwrap_or_default()
                .into_iter();
            let stored = names.filter(|it| catalog.volumes.contains_key(it));
            files.extend(stored.map(|it| (folder.path_of(it), (it, base.location.clone()))));
        }
        Ok(Some(Self {
            source: source.volumes()?,
            lacking,
            files,
            verified: std::mem::take(verified),
        }))
    }

    pub(super) fn run(
        mut self,
        store: &dyn Store,
        interrupt: &Interrupt,
    ) -> Result<(Copied, Verified), BackupError> {
        let mut copied = upload(store, &self.source, &self.lacking, interrupt)?;
        // The catalog reports those already.
        copied.lost.clear();
        self.verified.0.retain(|path, (at, modified)| {
            at.elapsed() < VERIFY_PERIOD && modified_at(path) == Some(*modified)
        });
        for (path, (name, snapshot)) in self.files {
            interrupt.check()?;
            if self.verified.0.contains_key(&path) {
                continue;
            }
            let (folder, modified) = (folder_beside(&snapshot), modified_at(&path));
            match volumes::read(&folder, name) {
                Ok(_) => self
                    .verified
                    .0
                    .extend(modified.map(|it| (path, (Instant::now(), it)))),
                Err(error) if error.is_loss() && snapshot.exists() => {
                    let file = match volume_object::download(store, name) {
                        Err(outage) if !outage.is_loss() => return Err(outage),
                        file => file,
                    };
                    match file.and_then(|it| Ok(put_back(&snapshot, name, &it)?)) {
                        Ok(()) => copied.mended.push(path),
                        Err(cause) => copied.lost.extend([(name, error), (name, cause)]),
                    }
                }
                Err(_) => {}
            }
        }
        Ok((copied, self.verified))
    }
}

/// Writes a volume beside a snapshot, for the user who owns that.
fn put_back(snapshot: &Path, name: VolumeName, file: &[u8]) -> Result<(), DoctorError> {
    let folder = folder_beside(snapshot);
    let is_new = !folder.path().exists();
    volumes::write(&folder, name, file)?;
    match is_new {
        true => give_to_owner_of(snapshot, folder.path()),
        false => give_to_owner_of(snapshot, &folder.path_of(name)),
    }
}

fn modified_at(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|it| it.modified()).ok()
}
