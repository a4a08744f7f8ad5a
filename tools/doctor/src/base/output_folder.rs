//! Atomic creation of an output directory.
//!
//! Files are written and fsynced in a temporary directory beside the target. That directory is
//! fsynced and renamed, and then its parent is fsynced. Nothing existing is replaced. An unfinished
//! directory is removed.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::error::DoctorError;
use super::output_file::{BUFFER_BYTES, folder_of, give_owner_of, refuse_existing, sync_folder};

/// An output directory that is still being written.
#[derive(Debug)]
pub struct OutputFolder {
    temporary: TempDir,
    path: PathBuf,
    /// The path whose owner and permissions are copied.
    model: Option<PathBuf>,
}

impl OutputFolder {
    /// Like `create`, with the owner and permissions of `model`.
    ///
    /// # Errors
    /// See `create`.
    pub fn create_like(path: &Path, model: &Path) -> Result<Self, DoctorError> {
        Ok(Self {
            model: Some(model.to_path_buf()),
            ..Self::create(path)?
        })
    }

    /// Creates a temporary directory that `finish` renames to `path`.
    ///
    /// # Errors
    /// If something of that name exists, or its parent cannot be written to.
    pub fn create(path: &Path) -> Result<Self, DoctorError> {
        refuse_existing(path)?;
        let temporary = crate::base::output_file::private_folder()
            .prefix(".holdfast-doctor-")
            .suffix(".unfinished")
            .tempdir_in(folder_of(path))
            .map_err(DoctorError::io("create", path))?;
        Ok(Self {
            model: None,
            temporary,
            path: path.to_path_buf(),
        })
    }

    /// The directory's path until `finish`.
    #[must_use]
    pub fn temporary_path(&self) -> &Path {
        self.temporary.path()
    }

    /// Writes a file of the folder, piece by piece, with the owner and the permissions of `model`, and syncs it.
    ///
    /// # Errors
    /// If the file cannot be created, written or synced.
    pub fn write<'a>(
        &self,
        name: &Path,
        model: &Path,
        mut pieces: impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), DoctorError> {
        let path = self.temporary.path().join(name);
        let file = File::create_new(&path).map_err(DoctorError::io("create", &path))?;
        give_owner_of(model, &file).map_err(DoctorError::io("create", &path))?;
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, &file);
        let written = pieces.try_for_each(|piece| out.write_all(piece));
        written
            .and_then(|()| out.flush())
            .map_err(DoctorError::io("write", &path))?;
        file.sync_all().map_err(DoctorError::io("sync", &path))
    }

    /// Fsyncs the directory and renames it to its final path.
    ///
    /// # Errors
    /// If any step fails. The temporary directory is removed.
    pub fn finish(self) -> Result<(), DoctorError> {
        let temporary = self.temporary.path();
        if let Some(model) = &self.model {
            File::open(temporary)
                .and_then(|folder| give_owner_of(model, &folder))
                .map_err(DoctorError::io("change the owner of", temporary))?;
        }
        sync_folder(temporary)?;
        refuse_existing(&self.path)?;
        fs::rename(self.temporary.path(), &self.path)
            .map_err(DoctorError::io("rename to", &self.path))?;
        // The directory was renamed, so disable its removal on drop.
        let _old_name = self.temporary.keep();
        sync_folder(folder_of(&self.path))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_folder_appears_only_after_finish() {
        let parent = tempfile::tempdir().expect("a folder");
        let path = parent.path().join("out");
        let output = OutputFolder::create_like(&path, parent.path()).expect("a folder");
        let pieces = [&b"one"[..], b"two"];
        output
            .write(Path::new("a"), parent.path(), pieces.into_iter())
            .expect("room");
        assert!(!path.exists());
        output.finish().expect("renamed");
        assert_eq!(fs::read(path.join("a")).expect("whole"), b"onetwo");
        assert_matches!(
            OutputFolder::create_like(&path, parent.path()),
            Err(DoctorError::OutputExists { .. })
        );
        let left = fs::read_dir(parent.path()).expect("a folder").count();
        assert_eq!(left, 1);
    }
}
