//! Volumes in temporary files, so that a ledger's history need not fit in memory.

use std::fs;
use std::sync::{Arc, OnceLock};

use holdfast_ledger::UnwrittenVolumes;
use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder;
use tempfile::TempDir;

use super::Volumes;
use crate::base::error::DoctorError;
use crate::base::output_file::private_folder;
use crate::inputs::backup::error::BackupError;

/// A folder in TMPDIR. The first volume creates it, and the last clone removes it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scratch(Arc<OnceLock<TempDir>>);

impl Scratch {
    pub(crate) fn folder(&self) -> Option<Folder> {
        self.0.get().map(|it| Folder::of_directory(it.path()))
    }

    /// Moves the volumes that a keyspace has in memory here.
    pub(crate) fn take_from(&self, volumes: &mut UnwrittenVolumes) -> Result<(), DoctorError> {
        for unwritten in Vec::from_iter(volumes.to_write().cloned()) {
            self.put(unwritten.volume.name(), &unwritten.file())?;
            volumes.note_written(&unwritten.volume);
        }
        volumes.release();
        Ok(())
    }

    pub(crate) fn put(&self, name: VolumeName, bytes: &[u8]) -> Result<(), DoctorError> {
        let path = self.create()?.path_of(name);
        fs::write(&path, bytes).map_err(DoctorError::io("write", &path))
    }

    fn create(&self) -> Result<Folder, DoctorError> {
        if let Some(folder) = self.folder() {
            return Ok(folder);
        }
        let failed = || DoctorError::io("create a folder in", &std::env::temp_dir());
        let directory = private_folder()
            .prefix("holdfast-volumes-")
            .tempdir()
            .map_err(failed())?;
        let folder = Folder::of_directory(self.0.get_or_init(|| directory).path());
        fs::create_dir(folder.path()).map_err(failed())?;
        Ok(folder)
    }
}

/// The folder for a reader of a ledger. It holds only the volumes that one command reads, so a backup downloads no others.
pub(crate) struct Shelf {
    source: Volumes,
    scratch: Scratch,
    held: Vec<VolumeName>,
}

impl Shelf {
    pub(crate) fn of(source: Volumes) -> Self {
        Self {
            source,
            scratch: Scratch::default(),
            held: Vec::new(),
        }
    }

    pub(crate) fn folder(&self) -> Result<Folder, DoctorError> {
        self.scratch.create()
    }

    /// Makes the folder hold these volumes, verified, and no others.
    pub(crate) fn hold(&mut self, names: &[VolumeName]) -> Result<(), BackupError> {
        let folder = self.folder()?;
        for unneeded in self.held.extract_if(.., |it| !names.contains(it)) {
            let path = folder.path_of(unneeded);
            fs::remove_file(&path).map_err(DoctorError::io("remove", &path))?;
        }
        for &name in names {
            if !self.held.contains(&name) {
                self.scratch.put(name, &self.source.read(name)?)?;
                self.held.push(name);
            }
        }
        Ok(())
    }
}
