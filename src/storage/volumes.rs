//! The volumes of the ledgers on this node's disk. See "Volumes" in `docs/internals/invariants.md`.
//!
//! The log can make every volume again that came after a snapshot. So a file is needed only if a snapshot names it,
//! or if the next one may. [`Store`] writes and collects by that rule, and `files` has the steps on a folder.

pub(crate) mod files;
pub(crate) mod indexes;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use holdfast_ledger::volume::VolumeName;
use holdfast_ledger::{Unwritten, UnwrittenVolumes};
use holdfast_metadata::Folder;
use holdfast_wal::RemovedFile;

use crate::platform::allocator;
use crate::platform::anchor::Anchor;
use indexes::Indexes;

/// The collector lets the writers in after this many files.
const REMOVED_AT_ONCE_MAX: usize = 64;

/// The folder `volumes` of a data directory, and what the node knows of it. Clones share it.
///
/// Only the methods that say so touch the disk. The command thread may call all others.
#[derive(Clone, Debug)]
pub(crate) struct Store(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    dir: PathBuf,
    folder: Folder,
    anchor: OnceLock<Anchor>,
    /// Held while files are written or unlinked.
    disk: Mutex<()>,
    /// Never held during I/O.
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// The volumes of the last snapshot to begin, and those written since. `None` before the first.
    current: Option<BTreeSet<VolumeName>>,
    bytes: BTreeMap<VolumeName, u64>,
    suspects: BTreeSet<VolumeName>,
    damaged: BTreeSet<VolumeName>,
}

impl Store {
    pub(crate) fn of_directory(dir: &Path) -> Self {
        Self(Arc::new(Inner {
            dir: dir.to_owned(),
            folder: Folder::of_directory(dir),
            anchor: OnceLock::new(),
            disk: Mutex::default(),
            known: Mutex::default(),
        }))
    }

    /// Makes it check the data directory before each change.
    pub(crate) fn watch(&self, anchor: Anchor) {
        self.0.anchor.get_or_init(|| anchor);
    }

    pub(crate) fn folder(&self) -> &Folder {
        &self.0.folder
    }

    /// What a search reads.
    pub(crate) fn indexes(&self) -> Indexes {
        Indexes::of_directory(&self.0.dir)
    }

    /// The size of these volumes' files, as they were last seen.
    pub(crate) fn bytes_of(&self, names: impl IntoIterator<Item = VolumeName>) -> u64 {
        let known = self.known();
        names
            .into_iter()
            .filter_map(|it| known.bytes.get(&it))
            .sum()
    }

    /// Reports volumes that could not be read. `ledger::volumes` checks and replaces them.
    pub(crate) fn suspect(&self, names: impl IntoIterator<Item = VolumeName>) {
        self.known().suspects.extend(names);
    }

    pub(crate) fn take_suspects(&self) -> BTreeSet<VolumeName> {
        std::mem::take(&mut self.known().suspects)
    }

    /// The volumes that are missing or damaged.
    pub(crate) fn damaged(&self) -> Vec<VolumeName> {
        self.known().damaged.iter().copied().collect()
    }

    /// Returns whether the damage is news.
    pub(crate) fn note_damage(&self, name: VolumeName) -> bool {
        self.known().damaged.insert(name)
    }

    /// Returns whether the volume counted as damaged.
    pub(crate) fn forget_damage(&self, name: VolumeName) -> bool {
        self.known().damaged.remove(&name)
    }

    /// Notes the volumes and gaps of a snapshot that begins. It does so between two batches, where no undo log names others.
    ///
    /// The file of a gap stays too. It may have turned up, or have intact pages.
    pub(crate) fn begin_snapshot(&self, named: [&[VolumeName]; 2], in_memory: &UnwrittenVolumes) {
        let unwritten = in_memory.to_write().map(|it| it.volume.name());
        self.known().current = Some(named.concat().into_iter().chain(unwritten).collect());
    }

    /// Makes the file of a volume durable. Blocks.
    pub(crate) fn write(&self, unwritten: &Unwritten) -> io::Result<()> {
        let name = unwritten.volume.name();
        self.change(name, |folder| {
            // A replay finds most files in place, and must not need more space for them.
            files::confirm(folder, name).or_else(|_| files::write(folder, name, &unwritten.file()))
        })
    }

    /// Checks and syncs a file, which may have come from anywhere. Blocks.
    pub(crate) fn confirm(&self, name: VolumeName) -> io::Result<()> {
        self.change(name, |folder| files::confirm(folder, name))
    }

    /// Replaces a file by a copy of that in another folder. Blocks.
    pub(crate) fn copy_from(&self, source: &Folder, name: VolumeName) -> io::Result<()> {
        self.change(name, |folder| files::copy(source, folder, name))
    }

    fn change(
        &self,
        name: VolumeName,
        change: impl FnOnce(&Folder) -> io::Result<()>,
    ) -> io::Result<()> {
        let _held = self.lock_disk();
        if let Some(current) = &mut self.known().current {
            current.insert(name);
        }
        allocator::exempt(|| change(self.folder()))?;
        self.measure(name)
    }

    /// Changes the times of a damaged file and of its folder. The uploader then reads it, and puts the backup's copy
    /// back. Blocks.
    pub(crate) fn touch(&self, name: VolumeName) -> io::Result<()> {
        let touch =
            |path: &Path| std::fs::File::open(path)?.set_modified(std::time::SystemTime::now());
        touch(&self.folder().path_of(name))?;
        touch(self.folder().path())
    }

    /// Notes the size of a file. Blocks.
    pub(crate) fn measure(&self, name: VolumeName) -> io::Result<()> {
        let bytes = self.folder().path_of(name).metadata()?.len();
        self.known().bytes.insert(name, bytes);
        Ok(())
    }

    /// Deletes the files that nothing names. Blocks.
    ///
    /// # Errors
    /// An I/O error, or a snapshot does not say what it needs.
    pub(crate) fn collect(&self) -> io::Result<()> {
        loop {
            let held = self.lock_disk();
            let unnamed = self.unnamed()?;
            let unnamed = &unnamed[..unnamed.len().min(REMOVED_AT_ONCE_MAX)];
            if unnamed.is_empty() {
                drop(held);
                self.indexes().collect();
                return Ok(());
            }
            let removed = files::unlink(self.folder(), unnamed)?;
            self.known().bytes.retain(|it, _| !unnamed.contains(it));
            drop(held);
            removed.into_iter().try_for_each(RemovedFile::give_back)?;
        }
    }

    fn unnamed(&self) -> io::Result<Vec<VolumeName>> {
        // Listed first: an install fetches a volume only once the snapshot that names it is here.
        let mut names = self.folder().list()?;
        match &self.known().current {
            Some(current) => names.retain(|it| !current.contains(it)),
            None => names.clear(),
        }
        if !names.is_empty() {
            let named = files::named_in_directory(&self.0.dir)?;
            names.retain(|it| !named.contains(it));
        }
        Ok(names)
    }

    fn lock_disk(&self) -> MutexGuard<'_, ()> {
        let held = self.0.disk.lock().unwrap_or_else(PoisonError::into_inner);
        self.0.anchor.get().inspect(|it| it.stop_if_replaced());
        held
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
