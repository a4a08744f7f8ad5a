//! A store in a directory.
//!
//! An object is written under a temporary name in the root, fsynced and renamed, and then its
//! folder is fsynced. The writer locks the temporary file, so an unlocked one is a leftover.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use super::{JOURNAL_ROOT_NAME, Listed, Store, Version};
use crate::base::output_file::{folder_of, sync_folder};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::manifest::ROOT_NAME;

const TEMPORARY_PREFIX: &str = ".holdfast-backup-";
const TEMPORARY_SUFFIX: &str = ".unfinished";
const FOLDER_MODE: u32 = 0o700;

pub(super) struct LocalStore {
    root: PathBuf,
}

impl LocalStore {
    pub(super) fn new(root: &Path) -> Self {
        let root = root.to_path_buf();
        Self { root }
    }

    /// A store on a bare mount point would be on the wrong disk, and vanish under the mount.
    fn create_root(&self) -> Result<(), BackupError> {
        let mounted = holdfast_files::refuse_unmounted(&self.root);
        mounted.map_err(BackupError::io("write to", &self.root))?;
        create_folder(&self.root)
    }

    /// Writes the fsynced temporary file of an object. Its mode is 0600.
    fn stage(&self, path: &Path, content: &mut dyn Read) -> Result<NamedTempFile, BackupError> {
        let mut file = tempfile::Builder::new()
            .prefix(TEMPORARY_PREFIX)
            .suffix(TEMPORARY_SUFFIX)
            .tempfile_in(&self.root)
            .map_err(BackupError::io("create", path))?;
        let locked = file.as_file().lock();
        locked.map_err(BackupError::io("lock", path))?;
        io::copy(content, file.as_file_mut()).map_err(|error| {
            let of_content = error.downcast();
            of_content.unwrap_or_else(BackupError::io("write", path))
        })?;
        let synced = file.as_file().sync_all();
        synced.map_err(BackupError::io("sync", path))?;
        Ok(file)
    }

    /// Excludes other writers of small objects. The root object holds the lock, and a takeover may
    /// replace it meanwhile.
    fn lock(&self) -> Result<File, BackupError> {
        let of_journal = Some(self.path_of(JOURNAL_ROOT_NAME)).filter(|path| path.is_file());
        let path = of_journal.unwrap_or_else(|| self.path_of(ROOT_NAME));
        let lock = || loop {
            let file = File::options().read(true).write(true).open(&path)?;
            file.lock()?;
            if file.metadata()?.ino() == fs::metadata(&path)?.ino() {
                return Ok(file);
            }
        };
        lock().map_err(BackupError::io("lock", &path))
    }
}

impl Store for LocalStore {
    fn location(&self) -> &Path {
        &self.root
    }

    fn list(&self, folder: &str) -> Result<Vec<Listed>, BackupError> {
        let path = self.path_of(folder);
        let failed = || BackupError::io("list", &path);
        let entries = if_present(fs::read_dir(&path)).map_err(failed())?;
        let mut listed = Vec::new();
        for entry in entries.into_iter().flatten() {
            let entry = entry.map_err(failed())?;
            let metadata = if_present(fs::metadata(entry.path())).map_err(failed())?;
            if let (Some(metadata), Ok(name)) = (metadata, entry.file_name().into_string())
                && metadata.is_file()
            {
                let bytes = metadata.len();
                listed.push(Listed { name, bytes });
            }
        }
        Ok(listed)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, BackupError> {
        let path = self.path_of(folder);
        let failed = || BackupError::io("list", &path);
        let entries = if_present(fs::read_dir(&path)).map_err(failed())?;
        let mut names = Vec::new();
        for entry in entries.into_iter().flatten() {
            let entry = entry.map_err(failed())?;
            if entry.path().is_dir() {
                names.extend(entry.file_name().into_string());
            }
        }
        Ok(names)
    }

    fn open(&self, name: &str) -> Result<Box<dyn Read + '_>, BackupError> {
        let path = self.path_of(name);
        match if_present(File::open(&path)).map_err(BackupError::io("open", &path))? {
            Some(file) => Ok(Box::new(ObjectFile { file, path })),
            None => Err(BackupError::Missing { path }),
        }
    }

    fn put(&self, name: &str, content: &mut dyn Read, _: u64) -> Result<(), BackupError> {
        let path = self.path_of(name);
        // The root is not created again: it may be a volume that was unmounted.
        let file = self.stage(&path, content)?;
        create_folder(folder_of(&path))?;
        let renamed = file.persist(&path).map_err(io::Error::from);
        renamed.map_err(BackupError::io("rename to", &path))?;
        Ok(sync_folder(folder_of(&path))?)
    }

    fn create(&self, name: &str, content: Vec<u8>) -> Result<(), BackupError> {
        let path = self.path_of(name);
        if name == JOURNAL_ROOT_NAME {
            self.create_root()?;
        }
        let file = self.stage(&path, &mut &*content)?;
        create_folder(folder_of(&path))?;
        match file.persist_noclobber(&path).map_err(io::Error::from) {
            Ok(_) => Ok(sync_folder(folder_of(&path))?),
            // Until it is locked, another run can take the temporary file for a leftover.
            Err(error)
                if matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::NotFound) =>
            {
                Err(BackupError::Conflict { path })
            }
            Err(error) => Err(BackupError::io("rename to", &path)(error)),
        }
    }

    fn sync(&self, name: &str) -> Result<(), BackupError> {
        let mut folders = Path::new(name).ancestors().skip(1);
        Ok(folders.try_for_each(|folder| sync_folder(&self.root.join(folder)))?)
    }

    fn get(&self, name: &str) -> Result<Option<(Vec<u8>, Version)>, BackupError> {
        let path = self.path_of(name);
        let bytes = if_present(fs::read(&path)).map_err(BackupError::io("read", &path))?;
        Ok(bytes.map(|bytes| (bytes.clone(), Version(bytes))))
    }

    fn swap(&self, name: &str, old: Option<&Version>, new: &[u8]) -> Result<Version, BackupError> {
        let path = self.path_of(name);
        if name == ROOT_NAME {
            self.create_root()?;
        }
        let file = self.stage(&path, &mut &*new)?;
        let renamed = match old {
            None => file.persist_noclobber(&path),
            Some(old) => {
                let _lock = self.lock()?;
                if self.get(name)?.is_none_or(|(_, now)| now != *old) {
                    return Err(BackupError::Conflict { path });
                }
                file.persist(&path)
            }
        };
        match renamed.map_err(io::Error::from) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                return Err(BackupError::Conflict { path });
            }
            renamed => renamed.map_err(BackupError::io("rename to", &path))?,
        };
        sync_folder(&self.root)?;
        Ok(Version(new.to_vec()))
    }

    fn delete(&self, names: &[String]) -> Result<(), BackupError> {
        // Not fsynced: an object that returns after a crash is deleted again.
        for name in names {
            let path = self.path_of(name);
            if_present(fs::remove_file(&path)).map_err(BackupError::io("remove", &path))?;
        }
        Ok(())
    }

    fn clear_leftovers(&self, _: &dyn Fn(&str) -> bool) -> Result<u64, BackupError> {
        let is_leftover = |name: &String| {
            let open = || File::options().write(true).open(self.path_of(name));
            name.starts_with(TEMPORARY_PREFIX)
                && name.ends_with(TEMPORARY_SUFFIX)
                && open().is_ok_and(|file| file.try_lock().is_ok())
        };
        let names = self.list("")?.into_iter().map(|listed| listed.name);
        let leftovers: Vec<String> = names.filter(is_leftover).collect();
        self.delete(&leftovers)?;
        Ok(leftovers.len() as u64)
    }
}

/// Wraps a file's read errors so that they are not mistaken for corruption.
struct ObjectFile {
    file: File,
    path: PathBuf,
}

impl Read for ObjectFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer);
        read.map_err(|error| BackupError::io("read", &self.path)(error).into_io())
    }
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Creates a private folder and its missing parents, each durably.
fn create_folder(path: &Path) -> Result<(), BackupError> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = folder_of(path);
    if parent != path {
        create_folder(parent)?;
    }
    match DirBuilder::new().mode(FOLDER_MODE).create(path) {
        Err(error) if !path.is_dir() => Err(BackupError::io("create", path)(error)),
        _ => Ok(sync_folder(parent)?),
    }
}
