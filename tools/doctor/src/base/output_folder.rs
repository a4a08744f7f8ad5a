//! Atomic creation of an output directory.
//!
//! Files are written and fsynced in a temporary directory beside the target. That directory is
//! fsynced and renamed, and then its parent is fsynced. Nothing existing is replaced. An unfinished
//! directory is removed.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::error::DoctorError;
use super::output_file::{folder_of, give_owner_of, refuse_existing, sync_folder};

/// A folder in the making.
#[derive(Debug)]
pub struct OutputFolder {
    temporary: TempDir,
    path: PathBuf,
    /// Whose owner and permissions it gets.
    model: Option<PathBuf>,
}

impl OutputFolder {
    /// Begins a folder that will be called `path`, with the owner and the permissions of `model`.
    ///
    /// # Errors
    /// As `create`.
    pub fn create_like(path: &Path, model: &Path) -> Result<Self, DoctorError> {
        Ok(Self {
            model: Some(model.to_path_buf()),
            ..Self::create(path)?
        })
    }

    /// Begins a folder that will be called `path`.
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

    /// Where the files stand until `finish`.
    #[must_use]
    pub fn temporary_path(&self) -> &Path {
        self.temporary.path()
    }

    /// Writes a file of the folder, piece by piece, with the owner and the permissions of `model`, and syncs it.
    ///
    /// # Errors
    /// If the operating system refuses.
    pub fn write<'a>(
        &self,
        name: &Path,
        model: &Path,
        pieces: impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), DoctorError> {
        let path = self.temporary.path().join(name);
        let mut file = File::create_new(&path).map_err(DoctorError::io("create", &path))?;
        give_owner_of(model, &file).map_err(DoctorError::io("create", &path))?;
        for piece in pieces {
            file.write_all(piece)
                .map_err(DoctorError::io("write", &path))?;
        }
        file.sync_all().map_err(DoctorError::io("sync", &path))
    }

    /// Makes the folder durable and gives it its name.
    ///
    /// # Errors
    /// If any step fails. Nothing is left then.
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
        // It has another name now: there is nothing left to remove.
        let _old_name = self.temporary.keep();
        sync_folder(folder_of(&self.path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_has_its_name_only_once_it_is_whole() {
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
        assert!(matches!(
            OutputFolder::create_like(&path, parent.path()),
            Err(DoctorError::OutputExists { .. })
        ));
        let left = fs::read_dir(parent.path()).expect("a folder").count();
        assert_eq!(left, 1);
    }
}
