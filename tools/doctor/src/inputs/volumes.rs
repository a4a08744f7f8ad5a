//! The volumes of ledgers: the files that hold their old entries, beside a snapshot or in a backup.
//!
//! Every route takes them from [`Volumes::copy`], which verifies each whole file, so no damaged volume is ever passed on.
//!
//! | file | job |
//! |---|---|
//! | `scratch` | temporary files of the volumes that a replay has made, or that are being read |
//! | `naming` | finds the volumes that an RDB file needs |
//! | `check` | reports the missing and damaged ones |

pub(crate) mod check;
mod naming;
mod scratch;

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{DirBuilder, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;

use holdfast_ledger::volume::{Volume, VolumeName};
use holdfast_metadata::Folder;

pub(crate) use self::naming::{gaps_of_snapshot, listed_by_keys, named_by_snapshot};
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

/// A volume that a ledger lists.
pub(crate) struct LedgerVolume {
    pub(crate) ledger: Vec<u8>,
    pub(crate) volume: Volume,
}

/// The volumes without an intact copy, each with its error.
pub(crate) type Lost = BTreeMap<VolumeName, BackupError>;

/// Gives a verified file to its destination.
pub(crate) type Put<'p, E> = &'p mut dyn FnMut(VolumeName, &[u8]) -> Result<(), E>;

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

    /// Whether an earlier run has delivered this volume.
    pub(crate) fn has(&self, name: VolumeName) -> bool {
        matches!(self, Self::Into(folder) if folder.read(name).is_ok())
    }

    pub(crate) fn put(&self, name: VolumeName, file: &[u8]) -> Result<(), DoctorError> {
        match self {
            Self::Into(folder) => write(folder, name, file),
            Self::Verify | Self::Impossible => Ok(()),
        }
    }

    /// Tells the user where the volumes have gone.
    pub(crate) fn note_folder(&self) {
        if matches!(self, Self::Into(_)) {
            note(
                "note: the old entries of ledgers are in the folder `volumes`; keep it beside the output",
            );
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

    pub(crate) fn of_backup(store: Arc<dyn Store>) -> Self {
        Self {
            backup: Some(store),
            ..Self::default()
        }
    }

    /// Copies volumes to any destination, and returns those that are lost.
    ///
    /// # Errors
    /// `put` fails, or a copy cannot be read that may be intact, as after a timeout or without its key.
    pub(crate) fn copy<E: From<BackupError>>(
        &self,
        names: impl IntoIterator<Item = VolumeName>,
        interrupt: &Interrupt,
        put: Put<'_, E>,
    ) -> Result<Lost, E> {
        let mut lost = Lost::new();
        for name in names {
            interrupt.check().map_err(BackupError::from)?;
            match self.read(name) {
                Ok(file) => put(name, &file)?,
                Err(error) if error.is_loss() => drop(lost.insert(name, error)),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(lost)
    }

    /// The first intact copy of a volume. The error is a loss only if every copy is missing or damaged.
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
            .min_by_key(|it| (it.is_loss(), is_missing(it)))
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
        let needed = names.iter().copied().filter(|it| !delivery.has(*it));
        let lost = self.copy(needed, interrupt, &mut |name, file| {
            delivery.put(name, file)
        })?;
        for error in lost.values() {
            note(&format!("holdfast-doctor: {error}"));
        }
        if !names.is_empty() {
            delivery.note_folder();
        }
        Ok(lost.len() as u64)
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
        _ if holdfast_wal::is_damage(&error) => BackupError::of_stream(path, error),
        _ => BackupError::io("read", &path)(error),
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
