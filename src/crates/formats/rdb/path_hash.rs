//! Path hashes of Valkey 9.2 (its type 23): a hash of fields at each path.
//!
//! A path hash is handed over like a module's value. The payload is the RDB encoding, in sorted
//! order: the number of paths, and for each its name, the number of its fields, and their pairs.

use std::collections::BTreeMap;
use std::io::Read;

use super::input::Input;
use super::module_values::module_id;
use super::output::{put_length, put_plain_string};
use super::part::Part;
use super::value::{Content, Receiver};
use crate::error::FormatError;

/// The id with which `Part::Module` carries a path hash.
pub const PATH_HASH_ID: u64 = module_id(*b"rdb-paths", 0);

/// The values of a path hash, by path and field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PathHash(pub BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>);

impl PathHash {
    /// Decodes a payload of [`PATH_HASH_ID`].
    #[must_use]
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let size = u64::try_from(payload.len()).ok();
        Self::read(&mut Input::resume(payload, size, 0)).ok()
    }

    /// Its payload.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let mut payload = Vec::new();
        put_length(&mut payload, count(self.0.len()));
        for (path, fields) in &self.0 {
            put_plain_string(&mut payload, path);
            put_length(&mut payload, count(fields.len()));
            for (field, value) in fields {
                put_plain_string(&mut payload, field);
                put_plain_string(&mut payload, value);
            }
        }
        payload
    }

    fn read<R: Read>(input: &mut Input<R>) -> Result<Self, FormatError> {
        let mut paths = BTreeMap::new();
        for _ in 0..input.length()? {
            let (path, mut fields) = (input.owned_string()?, BTreeMap::new());
            for _ in 0..input.length()? {
                let (field, value) = (input.owned_string()?, input.owned_string()?);
                if fields.insert(field, value).is_some() {
                    return Err(input.corrupt(BAD_PATH_HASH));
                }
            }
            if fields.is_empty() || paths.insert(path, fields).is_some() {
                return Err(input.corrupt(BAD_PATH_HASH));
            }
        }
        Ok(Self(paths))
    }
}

/// Corruption reason: an invalid path hash, which Valkey rejects.
pub const BAD_PATH_HASH: &str = "a path hash with an empty path, or a duplicate path or field";

pub(super) fn read<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    let paths = PathHash::read(input)?;
    if paths.0.is_empty() {
        return Ok(Content::Empty);
    }
    let (id, payload) = (PATH_HASH_ID, &paths.to_bytes());
    receiver.part(input.position(), Part::Module { id, payload })?;
    Ok(Content::Some)
}
