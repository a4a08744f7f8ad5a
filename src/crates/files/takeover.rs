//! The file in a data directory through which `holdfast-doctor backup --take-over` reports to the node.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use serde::{Deserialize, Serialize};

const FILE_BYTES_MAX: u64 = 4096;

/// Which databases had a backup location before the one that has taken it over. An id is a cluster
/// id, or the log id of a single node, in hex.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    /// The database that has the location now.
    pub id: String,
    /// The earlier ones, newest first.
    pub continues: Vec<String>,
}

impl Takeover {
    /// The file's name in the data directory.
    pub const FILE_NAME: &str = "backup-takeover";
    /// Maximum length of `continues`.
    pub const IDS_MAX: usize = 16;

    /// Reads the file of a data directory. `None` if it has none.
    ///
    /// # Errors
    /// The file cannot be read or parsed, as while it is being written.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let mut bytes = Vec::new();
        match File::open(directory.join(Self::FILE_NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?,
        };
        Ok(Some(serde_json::from_slice(&bytes)?))
    }

    /// The file's contents: a line of JSON.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("texts always serialize");
        bytes.push(b'\n');
        bytes
    }
}
