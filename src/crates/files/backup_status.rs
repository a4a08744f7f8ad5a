//! The file in a data directory through which `holdfast-doctor backup --follow` reports to the node.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use holdfast_formats::crc64;
use serde::{Deserialize, Serialize};

const FILE_BYTES: usize = 4096;

/// The state of a continuous backup. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BackupStatus {
    /// The path or URL of the backup.
    pub destination: String,
    /// What [`Self::place_of`] gives for it in the uploader's process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<u64>,
    /// Whether the uploader has a key.
    pub is_encrypted: bool,
    /// Everything that the node had committed at this time is in the backup.
    pub current_at_ms: Option<i64>,
    /// The backup is stale when `current_at_ms` is older than this.
    pub lag_ms_max: u64,
    /// Every moment from this one to `latest_ms` can be restored.
    pub earliest_ms: Option<i64>,
    /// The time of the newest write in the backup.
    pub latest_ms: Option<i64>,
    /// When `holdfast-doctor trial` last restored the backup.
    pub trial_at_ms: Option<i64>,
    /// Failures so far, also of earlier runs.
    pub errors_count: u64,
    /// The failure since the last success, or damage that the run has found.
    pub error: Option<String>,
    /// The backup's last index, if the node's log ends before it.
    pub lacked_index: Option<u64>,
    /// Whether the node's log contradicts the backup.
    #[serde(default)]
    pub has_diverged: bool,
}

impl BackupStatus {
    /// The file's name in the data directory.
    pub const FILE_NAME: &str = "backup-status";

    /// Reads the file of a data directory. `None` if it has none.
    ///
    /// # Errors
    /// The file cannot be read or parsed, as while it is being written.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let mut bytes = [0; FILE_BYTES];
        match File::open(directory.join(Self::FILE_NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?.read_exact(&mut bytes)?,
        }
        Ok(Some(serde_json::from_slice(&bytes)?))
    }

    /// Identifies a backup's location, however it is spelled and wherever a container has mounted it.
    /// `None` for a directory that cannot be found.
    #[must_use]
    pub fn place_of(location: &Path) -> Option<u64> {
        if location.as_os_str().as_bytes().starts_with(b"s3://") {
            let url: PathBuf = location.components().collect();
            return Some(crc64(0, url.as_os_str().as_bytes()));
        }
        let directory = location.metadata().ok()?;
        let numbers = [directory.dev(), directory.ino()].map(u64::to_le_bytes);
        Some(crc64(0, numbers.as_flattened()))
    }

    /// The file's contents: JSON, padded with spaces to a fixed size.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("texts and numbers always serialize");
        bytes.resize(FILE_BYTES - 1, b' ');
        bytes.push(b'\n');
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_does_not_depend_on_its_spelling() {
        let folder = tempfile::tempdir().unwrap();
        let inside = |name: &str| BackupStatus::place_of(&folder.path().join(name));
        for name in ["offsite", "ofsite"] {
            std::fs::create_dir(folder.path().join(name)).unwrap();
        }
        std::os::unix::fs::symlink("offsite", folder.path().join("link")).unwrap();
        assert_eq!(inside("missing"), None);
        assert_ne!(inside("offsite"), inside("ofsite"));
        for name in ["offsite/", "link", "ofsite/../offsite"] {
            assert_eq!(inside(name), inside("offsite"), "{name}");
        }

        let of_url = |url: &str| BackupStatus::place_of(url.as_ref()).unwrap();
        assert_eq!(
            of_url("s3://backups/ledger/"),
            of_url("s3://backups/ledger")
        );
        assert_ne!(
            of_url("s3://backups/ledger2"),
            of_url("s3://backups/ledger")
        );
    }
}
