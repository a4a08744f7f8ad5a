//! Which log a backup belongs to, and the time that it covers. The server asks before an import.
//!
//! Only names and the root object are read, so this needs no key.

use serde::Serialize;

use super::base_object;
use super::chunk::{self, Chunk};
use super::error::BackupError;
use super::manifest;
use super::store::{ENCRYPTED_SUFFIX, Store};

/// The times are those of the log, in Unix milliseconds.
#[derive(Debug, Serialize)]
pub(crate) struct Span {
    /// `None` if the root object is missing or damaged.
    log_id: Option<String>,
    first_ms: i64,
    last_ms: i64,
}

impl Span {
    /// `None` if the store holds no write.
    pub(crate) fn of(store: &dyn Store) -> Result<Option<Self>, BackupError> {
        let mut times = Vec::new();
        for folder in [base_object::FOLDER, chunk::FOLDER] {
            for object in store.list_as_stored(folder)? {
                let stem = object.name.strip_suffix(ENCRYPTED_SUFFIX);
                let name = format!("{folder}/{}", stem.unwrap_or(&object.name));
                times.extend(base_object::of_name(&name).map(|base| base.log_time_ms));
                if let Some(chunk) = Chunk::of_name(&name) {
                    times.extend([chunk.first_time_ms, chunk.last_time_ms]);
                }
            }
        }
        times.retain(|time_ms| *time_ms > 0);
        let Some((&first_ms, &last_ms)) = times.iter().min().zip(times.iter().max()) else {
            return Ok(None);
        };
        Ok(Some(Self {
            log_id: manifest::log_id(store)?,
            first_ms,
            last_ms,
        }))
    }
}
