//! Keeps the volumes that the bases name in the history's own folder of volumes.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder as Volumes;
use holdfast_raft::VolumeFiles;
use holdfast_wal::{RemovedFile, durable};

use super::{Keeper, Pace};
use crate::storage::history::folder::Folder;
use crate::storage::volumes::files;

/// Each file that is being removed takes a descriptor.
const REMOVED_AT_ONCE_MAX: usize = 64;

impl Keeper {
    /// Takes over the volumes of a snapshot before it becomes a base. One that the node has lost follows by
    /// [`Self::renew_volume`].
    pub(super) fn add_volumes(&self, snapshot: &Path) -> io::Result<()> {
        let (source, own) = (Volumes::of_directory(&self.dir), self.volumes());
        let mut lacking = files::named_by_file(snapshot)?;
        let present = own.list()?;
        lacking.retain(|it| present.binary_search(it).is_err());
        if lacking.is_empty() {
            return Ok(());
        }
        holdfast_wal::create_directory(own.path())?;
        for name in lacking {
            if let Err(error) = files::link(&source, &own, name)
                && source
                    .read(name)
                    .err()
                    .is_none_or(|it| !VolumeFiles::is_loss(&it))
            {
                return Err(error);
            }
        }
        durable::sync_directory(own.path())
    }

    pub(in super::super) fn volumes(&self) -> Volumes {
        Volumes::of_directory(&self.folder.path)
    }

    /// If a base names the volume, puts the node's file in place of the history's. That must be intact.
    pub(in super::super) fn renew_volume(&self, name: VolumeName) -> io::Result<()> {
        let (source, own) = (Volumes::of_directory(&self.dir), self.volumes());
        let is_named = self
            .folder
            .named_volumes()
            .is_none_or(|it| it.contains(&name));
        if !is_named || is_shared(&source, &own, name) {
            return Ok(());
        }
        files::check(&source.path_of(name), name)?;
        holdfast_wal::create_directory(own.path())?;
        files::link(&source, &own, name)?;
        durable::sync_directory(own.path())
    }

    /// The volumes of the bases, except links to the node's own files.
    pub(in super::super) fn separate_volumes(&self) -> Vec<VolumeName> {
        let (source, own) = (Volumes::of_directory(&self.dir), self.volumes());
        let named = self.folder.named_volumes().into_iter().flatten();
        named.filter(|it| !is_shared(&source, &own, *it)).collect()
    }
}

impl Folder {
    /// Removes the volumes that no base names, and their folder with the last one.
    pub(in super::super) fn prune_volumes(&self, pace: Pace) -> io::Result<()> {
        let own = Volumes::of_directory(&self.path);
        if !own.path().is_dir() {
            return Ok(());
        }
        let (mut unnamed, named) = (own.list()?, self.named_volumes());
        unnamed.retain(|name| named.as_ref().is_some_and(|it| !it.contains(name)));
        for names in unnamed.chunks(REMOVED_AT_ONCE_MAX) {
            let removed = files::unlink(&own, names)?;
            let mut gradual = removed.into_iter().filter(|_| pace == Pace::Gradual);
            gradual.try_for_each(RemovedFile::give_back)?;
        }
        files::remove_unfinished(&own)?;
        // Other files keep it.
        drop(std::fs::remove_dir(own.path()));
        Ok(())
    }

    /// `None` while the head of a base cannot be read.
    fn named_volumes(&self) -> Option<BTreeSet<VolumeName>> {
        let mut named = BTreeSet::new();
        for (base, _) in &self.catalog.bases {
            named.extend(files::named_by_file(&self.path_of(*base)).ok()?);
        }
        Some(named)
    }
}

fn is_shared(one: &Volumes, other: &Volumes, name: VolumeName) -> bool {
    let [one, other] = [one, other].map(|it| it.path_of(name).metadata());
    let [one, other] = [one, other].map(|it| it.ok().map(|it| (it.dev(), it.ino())));
    one.is_some() && one == other
}
