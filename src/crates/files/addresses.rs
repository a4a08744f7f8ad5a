//! The file in a data directory through which a node tells the doctor's backup where it runs.
//!
//! A copy of a directory has all of its ids, and its log continues the backup just as well. But a
//! node rewrites this file before it logs anything, so a copy that has run elsewhere has another one.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use serde::{Deserialize, Serialize};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// Where the nodes of a database run. The key says what an address belongs to, such as `node 1`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses(pub BTreeMap<String, String>);

impl Addresses {
    /// The file's name in the data directory.
    pub const FILE_NAME: &str = "node-addresses";

    /// Reads the file of a data directory. `None` if no node since release 0.9.0 has run there, or
    /// while one is writing it.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let (path, mut bytes) = (directory.join(Self::FILE_NAME), Vec::new());
        if path.is_file() {
            File::open(path)?
                .take(FILE_BYTES_MAX)
                .read_to_end(&mut bytes)?;
        }
        Ok(Self::parse(&bytes))
    }

    /// The reverse of [`Self::to_bytes`].
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }

    /// A line of JSON.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("texts always serialize");
        bytes.push(b'\n');
        bytes
    }

    /// Whether the two have an address in common, as they do before and after one node has moved.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        (self.0.values()).any(|own| other.0.values().any(|it| it == own))
    }
}
