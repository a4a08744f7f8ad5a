//! Hashes each value of an intact file, so that files can be compared.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

use holdfast_formats::FormatError;
use holdfast_formats::rdb::{Content, RdbReader, Record};

use super::digest::{Digest, hash_of};
use crate::base::error::DoctorError;
use crate::base::report::KeyName;

/// Maps each key to a hash of its value and expiry time, independent of the encoding. For a
/// duplicate key, the first occurrence wins.
///
/// # Errors
/// If the file cannot be opened; damage is the inner error.
pub fn contents(path: &Path) -> Result<Result<BTreeMap<KeyName, u64>, FormatError>, DoctorError> {
    let file = File::open(path).map_err(DoctorError::io("open", path))?;
    Ok(read(file))
}

fn read(file: File) -> Result<BTreeMap<KeyName, u64>, FormatError> {
    let mut reader = RdbReader::new(file, None)?;
    let mut contents = BTreeMap::new();
    let mut database = 0;
    while let Some(record) = reader.next_record()? {
        match record {
            Record::SelectDb(number) => database = number,
            Record::Key(key) => {
                let mut digest = Digest::default();
                if reader.read_value(&mut digest)? == Content::Some {
                    let value = hash_of(&(digest.value(), key.expires_at_ms, key.is_blessed));
                    let name = KeyName {
                        database,
                        key: key.key,
                    };
                    contents.entry(name).or_insert(value);
                }
            }
            _ => {}
        }
    }
    Ok(contents)
}
