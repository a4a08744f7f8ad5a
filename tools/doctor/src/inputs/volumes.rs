//! The volumes of ledgers: the files that hold their old entries, beside a snapshot or in a backup.
//!
//! Every read verifies the whole file, so no damaged volume is ever passed on.
//!
//! | file | job |
//! |---|---|
//! | `scratch` | temporary files of the volumes that a replay has made, or that are being read |
//! | `naming` | finds the volumes that an RDB file needs |
//! | `check` | reports the missing and damaged ones |

pub(crate) mod check;
mod naming;
mod scratch;

use std::fmt;
use std::fs::{DirBuilder, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;

use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder;

pub(crate) use self::naming::{listed_by_keys, named_by_snapshot};
pub(crate) use self::scratch::{Scratch, Shelf};
use super::backup::error::BackupError;
use super::backup::store::Store;
use super::backup::volume_object;
use crate::base::error::DoctorError;
use crate::base::output_file::{FILE_MODE, FOLDER_MODE, folder_of, sync_folder};
use crate::base::progress::Interrupt;
use crate::base::stdio::note;
use crate::encode::format::{Form, FormWriter};

/// The places where an input has its volumes.
#[derive(Clone, Default)]
pub(crate) struct Volumes {
    /// Those that its replay has made.
    pub(crate) made: Scratch,
    pub(crate) folders: Vec<Folder>,
    pub(crate) backup: Option<Arc<dyn Store>>,
}

impl fmt::Debug for Volumes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.folders.fmt(formatter)
    }
}

/// What becomes of the volumes that an output lists.
#[derive(Clone, Debug)]
pub(crate) enum Delivery {
    Into(Folder),
    /// They are only read, as in a dry run.
    Verify,
    /// The output cannot have a folder beside it, so it reports them as lost.
    Impossible,
}

impl Delivery {
    /// For an output file. Only an import of an RDB file looks for volumes.
    pub(crate) fn beside(output: &Path, form: Form) -> Self {
        match form.version() {
            Some(_) => Self::Into(folder_beside(output)),
            None => Self::Impossible,
        }
    }

    /// The same, without writing anything.
    pub(crate) fn dry(self) -> Self {
        match self {
            Self::Into(_) | Self::Verify => Self::Verify,
            Self::Impossible => Self::Impossible,
        }
    }
}

impl Volumes {
    /// Those of an RDB file.
    pub(crate) fn beside(file: &Path) -> Self {
        Self {
            folders: vec![folder_beside(file)],
            ..Self::default()
        }
    }

    /// The first intact copy of a volume. Without one, the error is that of the first copy that exists.
    pub(crate) fn read(&self, name: VolumeName) -> Result<Vec<u8>, BackupError> {
        let made = self.made.folder();
        let made = made.iter().filter(|it| it.path_of(name).exists());
        let folders = self.folders.iter().chain(made);
        let stored = self
            .backup
            .iter()
            .map(|it| volume_object::download(&**it, name));
        let mut errors = Vec::new();
        for copy in folders.map(|it| read(it, name)).chain(stored) {
            match copy {
                Ok(bytes) => return Ok(bytes),
                Err(error) => errors.push(error),
            }
        }
        let is_missing = |it: &BackupError| matches!(it, BackupError::Missing { .. });
        let path = volume_object::name_of(name).into();
        Err(errors
            .into_iter()
            .min_by_key(is_missing)
            .unwrap_or(BackupError::Missing { path }))
    }

    /// Whether [`Self::read`] may find a copy. It reads none.
    pub(crate) fn may_have(&self, name: VolumeName) -> bool {
        self.backup.is_some() || self.folders.iter().any(|it| it.path_of(name).exists())
    }

    /// Delivers the volumes that `writer` has listed since the last call, and counts the others among its losses.
    pub(crate) fn deliver_for<W: Write>(
        &self,
        writer: &mut FormWriter<W>,
        delivery: &Delivery,
        interrupt: &Interrupt,
    ) -> Result<(), DoctorError> {
        if !matches!(delivery, Delivery::Impossible) {
            let names = writer.take_volumes();
            writer.lose_volumes(self.deliver(&names, delivery, interrupt)?);
        }
        Ok(())
    }

    /// Names the missing and damaged volumes on standard error, and returns their count.
    pub(crate) fn deliver(
        &self,
        names: &[VolumeName],
        delivery: &Delivery,
        interrupt: &Interrupt,
    ) -> Result<u64, DoctorError> {
        let mut lost_count = 0;
        for &name in names {
            interrupt.check()?;
            if matches!(delivery, Delivery::Into(folder) if folder.read(name).is_ok()) {
                continue;
            }
            match (self.read(name), delivery) {
                (Ok(bytes), Delivery::Into(folder)) => write(folder, name, &bytes)?,
                (Ok(_), _) => {}
                (Err(error), _) if error.is_loss() => {
                    note(&format!("holdfast-doctor: {error}"));
                    lost_count += 1;
                }
                (Err(error), _) => return Err(error.into()),
            }
        }
        if matches!(delivery, Delivery::Into(_)) && !names.is_empty() {
            note(
                "note: the old entries of ledgers are in the folder `volumes`; keep it beside the output",
            );
        }
        Ok(lost_count)
    }
}

/// The folder that a snapshot or an RDB file has its volumes in.
pub(crate) fn folder_beside(file: &Path) -> Folder {
    Folder::of_directory(folder_of(file))
}

/// Reads and verifies one copy of a volume.
pub(crate) fn read(folder: &Folder, name: VolumeName) -> Result<Vec<u8>, BackupError> {
    let path = folder.path_of(name);
    folder.read(name).map_err(|error| match error.kind() {
        ErrorKind::NotFound => BackupError::Missing { path },
        ErrorKind::PermissionDenied => BackupError::io("read", &path)(error),
        _ => BackupError::of_stream(path, error),
    })
}

/// Writes a volume durably. Its name stands for its contents, so this can replace only a damaged copy or an equal one.
pub(crate) fn write(folder: &Folder, name: VolumeName, bytes: &[u8]) -> Result<(), DoctorError> {
    let (path, folder) = (folder.path_of(name), folder.path());
    match DirBuilder::new().mode(FOLDER_MODE).create(folder) {
        Ok(()) => sync_folder(folder_of(folder))?,
        Err(_) if folder.is_dir() => {}
        Err(error) => return Err(DoctorError::io("create", folder)(error)),
    }
    let replace = || {
        let mut file = tempfile::Builder::new()
            .prefix(".holdfast-doctor-")
            .suffix(".unfinished")
            .permissions(Permissions::from_mode(FILE_MODE))
            .tempfile_in(folder)?;
        file.write_all(bytes)?;
        file.as_file().sync_all()?;
        file.persist(&path).map_err(io::Error::from)
    };
    replace().map_err(DoctorError::io("write", &path))?;
    sync_folder(folder)
}
