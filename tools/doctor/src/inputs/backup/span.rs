//! Which log a backup belongs to, and the time that it covers. The server asks before an import.
//!
//! Only names and the root object are read, so this needs no key.

use serde::Serialize;

use super::chunk::{self, Chunk};
use super::error::BackupError;
use super::store::{ENCRYPTED_SUFFIX, Store};
use super::{base_object, manifest, volume_object};

/// The times are those of the log, in Unix milliseconds.
#[derive(Debug, Serialize)]
pub(crate) struct Span {
    /// `None` if the root object is missing or damaged.
    log_id: Option<String>,
    pub(crate) first_ms: i64,
    pub(crate) last_ms: i64,
}

impl Span {
    /// `None` if the store holds no write.
    pub(crate) fn of(store: &dyn Store) -> Result<Option<Self>, BackupError> {
        let objects = stored_objects(store)?.into_iter();
        let mut times: Vec<i64> = objects.flat_map(|(_, times)| times).collect();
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

    /// Without what follows this time.
    pub(crate) fn until(self, time_ms: Option<i64>) -> Self {
        let last_ms = self.last_ms.min(time_ms.unwrap_or(i64::MAX));
        Self { last_ms, ..self }
    }
}

/// The real name of each base, chunk and volume, encrypted or not, with its first and last time. A volume's are 0.
pub(crate) fn stored_objects(store: &dyn Store) -> Result<Vec<(String, [i64; 2])>, BackupError> {
    let mut objects = Vec::new();
    for folder in [base_object::FOLDER, chunk::FOLDER, volume_object::FOLDER] {
        for object in store.list_as_stored(folder)? {
            let name = format!("{folder}/{}", object.name);
            let stem = name.trim_suffix(ENCRYPTED_SUFFIX);
            let of_base = base_object::of_name(stem).map(|it| [it.log_time_ms; 2]);
            let of_chunk = Chunk::of_name(stem).map(|it| [it.first_time_ms, it.last_time_ms]);
            let of_volume = volume_object::of_name(stem).map(|_| [0; 2]);
            objects.extend(
                of_base
                    .or(of_chunk)
                    .or(of_volume)
                    .map(|times| (name, times)),
            );
        }
    }
    Ok(objects)
}
