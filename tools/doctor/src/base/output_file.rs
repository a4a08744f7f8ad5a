//! Atomic creation of an output file.
//!
//! The data goes to a temporary file in the target directory. The file is fsynced and renamed, and
//! then the directory is fsynced. An existing file is never replaced. An unfinished file is
//! removed, also after an interrupt.

use std::fs::{File, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown, lchown};
use std::path::{Path, PathBuf};

use holdfast_wal::durable;
use tempfile::{NamedTempFile, TempPath};

use super::error::DoctorError;

pub(super) const BUFFER_BYTES: usize = 256 * 1024;
/// Outputs hold keys and password hashes, so they get the modes of the server's data files. The umask can narrow them.
pub(crate) const FILE_MODE: u32 = 0o640;
pub(crate) const FOLDER_MODE: u32 = 0o750;

/// An output file that is still being written.
#[derive(Debug)]
pub struct OutputFile {
    writer: BufWriter<File>,
    temporary: TempPath,
    path: PathBuf,
}

impl OutputFile {
    /// Like `create`, with the owner and permissions of `model`, so that the server that used
    /// `model` can use this file too.
    ///
    /// # Errors
    /// See `create`.
    pub fn create_like(path: &Path, model: &Path) -> Result<Self, DoctorError> {
        let output = Self::create(path)?;
        give_owner_of(model, output.writer.get_ref()).map_err(DoctorError::io("create", path))?;
        Ok(output)
    }

    /// Creates a temporary file that `finish` renames to `path`.
    ///
    /// # Errors
    /// If something of that name exists, or the directory cannot be written to.
    pub fn create(path: &Path) -> Result<Self, DoctorError> {
        Self::create_with_mode(path, FILE_MODE)
    }

    /// Like `create`, but world-readable if the umask allows it. For files without user data.
    pub(crate) fn create_public(path: &Path) -> Result<Self, DoctorError> {
        Self::create_with_mode(path, 0o666)
    }

    /// Like `create`, but only the owner can read it.
    pub(crate) fn create_private(path: &Path) -> Result<Self, DoctorError> {
        Self::create_with_mode(path, 0o600)
    }

    fn create_with_mode(path: &Path, mode: u32) -> Result<Self, DoctorError> {
        refuse_existing(path)?;
        let temporary = tempfile::Builder::new()
            .prefix(".holdfast-doctor-")
            .suffix(".unfinished")
            .permissions(Permissions::from_mode(mode))
            .tempfile_in(folder_of(path))
            .map_err(DoctorError::io("create", path))?;
        let (file, temporary) = NamedTempFile::into_parts(temporary);
        Ok(Self {
            writer: BufWriter::with_capacity(BUFFER_BYTES, file),
            temporary,
            path: path.to_path_buf(),
        })
    }

    /// The file's path until `finish`. It can be read back after `flush`.
    #[must_use]
    pub fn temporary_path(&self) -> &Path {
        &self.temporary
    }

    /// Fsyncs the file and renames it to its final path.
    ///
    /// # Errors
    /// If any step fails, or the final path exists by now. The temporary file is removed.
    pub fn finish(mut self) -> Result<(), DoctorError> {
        let path = &self.path;
        self.writer
            .flush()
            .map_err(DoctorError::io("write", path))?;
        let file = self.writer.get_ref();
        file.sync_all().map_err(DoctorError::io("sync", path))?;
        self.temporary
            .persist_noclobber(path)
            .map_err(|error| DoctorError::Io {
                doing: "rename to",
                path: path.clone(),
                source: error.error,
            })?;
        sync_folder(folder_of(path))
    }
}

impl Write for OutputFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

/// Builds temporary folders that other users cannot enter.
pub(crate) fn private_folder() -> tempfile::Builder<'static, 'static> {
    let mut builder = tempfile::Builder::new();
    builder.permissions(Permissions::from_mode(FOLDER_MODE));
    builder
}

/// Copies the owner and permissions of `model`, and adds write permission for the owner. Only root
/// can change the owner, so a denied `chown` is ignored.
pub(crate) fn give_owner_of(model: &Path, file: &File) -> io::Result<()> {
    let model = model.metadata()?;
    unless_denied(fchown(file, Some(model.uid()), Some(model.gid())))?;
    file.set_permissions(Permissions::from_mode(model.mode() & 0o777 | 0o200))
}

/// Gives a file, or a directory with its contents, to the owner of `model`, if this user may.
pub(crate) fn give_to_owner_of(model: &Path, path: &Path) -> Result<(), DoctorError> {
    if path.is_dir() && !path.is_symlink() {
        for entry in path.read_dir().map_err(DoctorError::io("read", path))? {
            give_to_owner_of(model, &entry.map_err(DoctorError::io("read", path))?.path())?;
        }
    }
    let model = model.metadata().map_err(DoctorError::io("read", model))?;
    unless_denied(lchown(path, Some(model.uid()), Some(model.gid())))
        .map_err(DoctorError::io("change the owner of", path))
}

/// In a user namespace, an owner from outside it is an invalid argument.
fn unless_denied(changed: io::Result<()>) -> io::Result<()> {
    changed.or_else(|error| match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput => Ok(()),
        _ => Err(error),
    })
}

/// Checks that `path` does not exist.
///
/// # Errors
/// If it exists, or cannot be looked up.
pub fn refuse_existing(path: &Path) -> Result<(), DoctorError> {
    match path.symlink_metadata() {
        Ok(_) => Err(DoctorError::OutputExists {
            path: path.to_path_buf(),
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(DoctorError::io("look for", path)(error)),
    }
}

/// The directory that a file is in.
#[must_use]
pub fn folder_of(path: &Path) -> &Path {
    durable::directory_of(path)
}

/// Fsyncs a directory.
///
/// # Errors
/// If the directory cannot be opened or synced.
pub fn sync_folder(folder: &Path) -> Result<(), DoctorError> {
    durable::sync_directory(folder).map_err(DoctorError::io("sync", folder))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use std::fs;

    #[test]
    fn other_users_cannot_read_what_is_written() {
        let folder = private_folder().tempdir().expect("a folder");
        let path = folder.path().join("out.rdb");
        let output = OutputFile::create(&path).expect("a file");
        output.finish().expect("finished");
        for path in [folder.path(), &path] {
            assert_eq!(path.metadata().expect("there").mode() & 0o027, 0);
        }
    }

    fn names(folder: &Path) -> Vec<String> {
        let entries = fs::read_dir(folder).expect("a folder");
        let name = |entry: io::Result<fs::DirEntry>| entry.expect("an entry").file_name();
        let mut names: Vec<_> = entries
            .map(name)
            .map(|name| name.to_string_lossy().into_owned())
            .collect();
        names.sort();
        names
    }

    #[test]
    fn a_file_appears_only_after_finish() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("out.rdb");
        let mut output = OutputFile::create(&path).expect("a file");
        output.write_all(b"bytes").expect("room");
        assert!(!path.exists());
        output.finish().expect("renamed");
        assert_eq!(fs::read(&path).expect("whole"), b"bytes");
        assert_eq!(names(folder.path()), ["out.rdb"]);
    }

    #[test]
    fn an_unfinished_file_is_removed() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut output = OutputFile::create(&folder.path().join("out")).expect("a file");
        output.write_all(b"half").expect("room");
        assert_eq!(names(folder.path()).len(), 1);
        drop(output);
        assert_eq!(names(folder.path()), [""; 0]);
    }

    #[test]
    fn nothing_that_exists_is_replaced() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("out");
        let late = OutputFile::create(&path).expect("nothing there yet");
        fs::write(&path, b"precious").expect("a file");
        assert_matches!(
            OutputFile::create(&path),
            Err(DoctorError::OutputExists { .. })
        );
        assert!(late.finish().is_err());
        assert_eq!(fs::read(&path).expect("still there"), b"precious");
        assert_eq!(names(folder.path()), ["out"]);
    }
}
