//! `Seen`: the record that a run has selected a stream. It names the stream, and identifies one
//! that has no file yet.

use std::io::Read as _;

use super::chain::Chain;
use super::file::hash_of;
use crate::inputs::backup::error::BackupError;

/// It is in a folder, so an encrypted archive encrypts it.
pub(super) const FOLDER: &str = "seen";

pub(crate) struct Seen {
    pub(crate) key: Vec<u8>,
    /// The hash of the first entry's line. `None` if the stream was empty, or had files.
    pub(crate) first: Option<String>,
}

impl Seen {
    pub(crate) fn new(key: &[u8], first_line: Option<&[u8]>) -> Self {
        let (key, first) = (key.to_vec(), first_line.map(hash_of));
        Self { key, first }
    }

    pub(crate) fn load(chain: &Chain<'_>) -> Result<Self, BackupError> {
        let (name, mut bytes) = (name_of(chain), Vec::new());
        let path = chain.store.path_of(&name);
        if let Err(error) = chain.store.open(&name)?.read_to_end(&mut bytes) {
            return Err(BackupError::of_stream(path, error));
        }
        let what = "it does not name its stream".to_owned();
        let seen = Self::parse(&bytes).filter(|seen| chain.is_of(&seen.key));
        seen.ok_or(BackupError::Damaged { path, what })
    }

    /// Writes the record, unless another run has.
    pub(crate) fn create(&self, chain: &Chain<'_>) -> Result<(), BackupError> {
        match chain.store.create(&name_of(chain), self.to_bytes()) {
            Err(BackupError::Conflict { .. }) => Ok(()),
            created => created,
        }
    }

    pub(crate) fn replace(&self, chain: &Chain<'_>) -> Result<(), BackupError> {
        let (name, bytes) = (name_of(chain), self.to_bytes());
        chain.store.put(&name, &mut &*bytes, bytes.len() as u64)
    }

    pub(crate) fn remove(chain: &Chain<'_>) -> Result<(), BackupError> {
        chain.store.delete(&[name_of(chain)])
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
        let first = std::str::from_utf8(parts.next()?).ok()?;
        Some(Self {
            key: parts.next()?.to_vec(),
            first: (!first.is_empty()).then(|| first.to_owned()),
        })
    }

    fn to_bytes(&self) -> Vec<u8> {
        let first = self.first.as_deref().unwrap_or_default();
        [first.as_bytes(), b"\n", self.key.as_slice()].concat()
    }
}

fn name_of(chain: &Chain<'_>) -> String {
    format!("{FOLDER}/{}", chain.id())
}
