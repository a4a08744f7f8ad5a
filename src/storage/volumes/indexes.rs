//! The folder `volume-indexes`, with the merged indexes of this node's volumes.
//!
//! They are derived and checksummed, so nothing here has to be durable, and nothing copies them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use holdfast_ledger::volume::{Bytes, Files, IndexName, Merge, VolumeName};
use holdfast_metadata::Folder;
use holdfast_wal::RemovedFile;

use super::files::SYNC_INTERVAL_BYTES;

const FOLDER: &str = "volume-indexes";
/// The file that is being written. There is one writer.
const UNFINISHED: &str = "index.tmp";
/// An index is written only if the disk has room for so many of its size.
const ROOM_FACTOR: u64 = 4;

/// The volumes of a data directory, with their merged indexes. All methods block.
#[derive(Debug)]
pub(crate) struct Indexes {
    volumes: Folder,
    path: PathBuf,
}

impl Indexes {
    pub(super) fn of_directory(dir: &Path) -> Self {
        Self {
            volumes: Folder::of_directory(dir),
            path: dir.join(FOLDER),
        }
    }

    pub(crate) fn create(&self, merge: Merge<'_>) -> io::Result<()> {
        let disk = rustix::fs::statvfs(self.volumes.path())?;
        let has_room = merge.bytes() <= disk.f_bavail.saturating_mul(disk.f_frsize) / ROOM_FACTOR;
        has_room.ok_or(io::ErrorKind::StorageFull)?;
        if !self.path.is_dir() {
            fs::create_dir(&self.path)?;
        }
        let (name, unfinished) = (merge.name(), self.path.join(UNFINISHED));
        let written = write(&unfinished, merge);
        let written = written.and_then(|()| fs::rename(&unfinished, self.path_of(name)));
        written.inspect_err(|_| remove(&unfinished))?;
        // A collection may have passed meanwhile.
        if !self.has_volume(name.last) {
            self.discard_index(name);
        }
        Ok(())
    }

    /// Removes the indexes whose last volume is gone, so that nothing is left of a ledger that was dropped.
    pub(super) fn collect(&self) {
        self.retain(|file| {
            let last = file.split('-').next().and_then(|it| it.parse().ok());
            last.is_none_or(|it| self.has_volume(it))
        });
    }

    /// Removes all other files. Only the writer may call it.
    pub(crate) fn keep_only(&self, names: &BTreeSet<IndexName>) {
        let names: BTreeSet<_> = names.iter().map(IndexName::to_string).collect();
        self.retain(|file| names.contains(file));
    }

    fn retain(&self, is_kept: impl Fn(&str) -> bool) {
        for entry in fs::read_dir(&self.path).into_iter().flatten().flatten() {
            if !is_kept(&entry.file_name().to_string_lossy()) {
                remove(&entry.path());
            }
        }
    }

    fn has_volume(&self, name: VolumeName) -> bool {
        self.volumes.path_of(name).exists()
    }

    fn path_of(&self, name: IndexName) -> PathBuf {
        self.path.join(name.to_string())
    }
}

impl Files for Indexes {
    fn open(&self, name: VolumeName) -> io::Result<Bytes<'_>> {
        self.volumes.open(name)
    }

    fn open_index(&self, name: IndexName) -> Option<Bytes<'_>> {
        let file = File::open(self.path_of(name)).ok()?;
        Some(Box::new(move |buffer, at| file.read_exact_at(buffer, at)))
    }

    fn discard_index(&self, name: IndexName) {
        remove(&self.path_of(name));
    }
}

fn write(path: &Path, merge: Merge<'_>) -> io::Result<()> {
    let mut file = BufWriter::with_capacity(SYNC_INTERVAL_BYTES, File::create(path)?);
    merge.write(|bytes| {
        if file.buffer().len() + bytes.len() > SYNC_INTERVAL_BYTES {
            file.flush()?;
            file.get_ref().sync_data()?;
        }
        file.write_all(bytes)
    })?;
    file.flush()
}

/// What cannot be removed now is tried again by the next collection.
fn remove(path: &Path) {
    drop(RemovedFile::new(path).and_then(RemovedFile::give_back));
}
