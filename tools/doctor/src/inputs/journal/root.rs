//! The two plaintext objects of an archive. The root object names the format and the encryption,
//! and never changes. The manifest names the recipients of new files, and the server that writes them.

use std::collections::BTreeSet;
use std::path::Path;

use holdfast_engine::level::NewerFormat;
use serde::{Deserialize, Serialize};

use super::chain::Chain;
use super::owner::Owner;
use crate::base::error::DoctorError;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::keys::KEY_FILE_VARIABLE;
use crate::inputs::backup::manifest::{self, sealed, unsealed};
use crate::inputs::backup::store::{self, Access, JOURNAL_ROOT_NAME as NAME, Store};

const VERSION: u32 = 1;
const ENCRYPTION_LINE: &str = "encryption age\n";

/// Whether a location holds an archive, even one without its root object.
pub(crate) fn is_archive(location: &Path, access: &Access) -> Result<bool, DoctorError> {
    let store = || store::open_plain(location, access);
    if !store::is_s3(location) {
        let has_chains =
            location.is_dir() && Chain::all(&*store()?).is_ok_and(|all| !all.is_empty());
        return Ok(has_chains || location.join(NAME).is_file());
    }
    let store = store()?;
    Ok(store.get(manifest::ROOT_NAME)?.is_none()
        && (store.get(NAME)?.is_some() || !Chain::all(&*store)?.is_empty()))
}

pub(crate) fn text(store: &dyn Store) -> String {
    let encryption = store.keys().map_or("", |_| ENCRYPTION_LINE);
    sealed(&format!("{NAME} {VERSION}\n{encryption}"))
}

/// Whether an archive has been started. Fails unless its root object is intact, and the store has
/// keys exactly if it is encrypted.
pub(crate) fn exists(store: &dyn Store) -> Result<bool, BackupError> {
    let mut root = store.get(NAME)?;
    if root.is_none() {
        if Chain::all(store)?.is_empty() {
            return Ok(false);
        }
        // Another run may just have started it.
        root = store.get(NAME)?;
    }
    let path = store.path_of(NAME);
    let (bytes, _) = root.ok_or(BackupError::Missing { path })?;
    verify(store, &bytes).map(|()| true)
}

fn verify(store: &dyn Store, bytes: &[u8]) -> Result<(), BackupError> {
    let path = store.location().to_path_buf();
    let version = |line: &str| line.strip_prefix(NAME)?.trim().parse::<u32>().ok();
    let version = String::from_utf8_lossy(bytes).lines().find_map(version);
    if let Some(version) = version.filter(|version| *version > VERSION) {
        let what = NewerFormat::new("journal archive version", version).to_string();
        return Err(DoctorError::Unsupported { path, what }.into());
    }
    let body = version
        .and(unsealed(bytes))
        .ok_or_else(|| wrong_checksum(store, NAME))?;
    let what = match (body.ends_with(ENCRYPTION_LINE), store.keys()) {
        (true, None) => format!(
            "this archive is encrypted; give its key with --key-file or {KEY_FILE_VARIABLE}"
        ),
        (false, Some(_)) => {
            format!("this archive is not encrypted; leave out --key-file and {KEY_FILE_VARIABLE}")
        }
        _ => return Ok(()),
    };
    Err(BackupError::Refused { path, what })
}

pub(crate) fn wrong_checksum(store: &dyn Store, name: &str) -> BackupError {
    let (path, what) = (
        store.path_of(name),
        "its checksum does not match".to_owned(),
    );
    BackupError::Damaged { path, what }
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The fingerprints of the public keys that new files must be encrypted to.
    pub(crate) keys: BTreeSet<String>,
    /// Releases up to 0.4.0 record none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<Owner>,
    /// The folders of the streams whose absence from the server has been accepted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) ended: BTreeSet<String>,
}

impl Manifest {
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        serde_json::from_str(unsealed(bytes)?).ok()
    }

    pub(crate) fn to_text(&self) -> String {
        sealed(&(serde_json::to_string(self).expect("strings always serialize") + "\n"))
    }
}
