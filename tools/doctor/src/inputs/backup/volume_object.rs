//! A ledger's volume in a backup: its file, byte for byte. That is compressed and has checksums already.

use std::collections::BTreeMap;
use std::io::Read as _;

use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder;

use super::error::BackupError;
use super::store::{Recipients, Store};

pub(super) const FOLDER: &str = Folder::NAME;
const SUFFIX: &str = ".vol";

/// The name of a volume's object.
pub(crate) fn name_of(volume: VolumeName) -> String {
    format!("{FOLDER}/{volume}{SUFFIX}")
}

/// Parses an object name. `None` if it does not name a volume.
pub(crate) fn of_name(name: &str) -> Option<VolumeName> {
    let stem = name.strip_prefix(FOLDER)?.strip_circumfix('/', SUFFIX)?;
    stem.parse().ok().filter(|it| name_of(*it) == name)
}

/// The volumes of a backup, with their sizes in bytes.
pub(crate) fn list(store: &dyn Store) -> Result<BTreeMap<VolumeName, u64>, BackupError> {
    let objects = store.list(FOLDER)?.into_iter();
    Ok(objects
        .filter_map(|it| Some((of_name(&format!("{FOLDER}/{}", it.name))?, it.bytes)))
        .collect())
}

/// Downloads and verifies a volume.
pub(crate) fn download(store: &dyn Store, volume: VolumeName) -> Result<Vec<u8>, BackupError> {
    Ok(download_with_recipients(store, volume)?.0)
}

/// Like [`download`], and tells whether the object follows the backup's keys.
pub(crate) fn download_with_recipients(
    store: &dyn Store,
    volume: VolumeName,
) -> Result<(Vec<u8>, Recipients), BackupError> {
    let (name, mut bytes) = (name_of(volume), Vec::new());
    let (mut object, recipients) = store.open_with_recipients(&name)?;
    let verified = object
        .read_to_end(&mut bytes)
        .and_then(|_| volume.verify(&bytes));
    verified.map_err(|error| BackupError::of_stream(store.path_of(&name), error))?;
    Ok((bytes, recipients))
}
