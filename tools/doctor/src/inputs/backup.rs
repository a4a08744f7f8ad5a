//! Backups in a directory or in S3: their format, and reading them. `ops::backup` writes them.
//!
//! | module | job |
//! |---|---|
//! | `store` | named objects in a directory or a bucket |
//! | `manifest`, `chunk`, `base_object`, `volume_object` | the kinds of object |
//! | `generations` | the backups that share a location after takeovers |
//! | `keys`, `label` | the keys of an encrypted backup |
//! | `trailer` | the checksum that ends a chunk or a base |
//! | `catalog` | lists a backup, and finds what it can restore and what it lacks |
//! | `reader` | a backup as a `Timeline` |
//! | `check` | verifies every object |
//! | `span` | the log and the time that a backup covers |
//! | `trial` | the time of the last trial restore |
//! | `error` | why an operation failed |

pub(crate) mod base_object;
pub(crate) mod catalog;
pub(crate) mod check;
pub(crate) mod chunk;
pub(crate) mod error;
pub(crate) mod generations;
pub(crate) mod keys;
mod label;
pub(crate) mod manifest;
pub(crate) mod reader;
pub(crate) mod span;
pub(crate) mod store;
mod trailer;
pub(crate) mod trial;
pub(crate) mod volume_object;

use std::path::Path;

/// Whether a location is an S3 URL or a directory with a backup.
pub(crate) fn is_backup(location: &Path) -> bool {
    let has = |name| location.join(name).is_file();
    store::is_s3(location)
        || has(manifest::ROOT_NAME)
        || has(manifest::MANIFEST_NAME)
        || location.join(generations::FOLDER).is_dir()
        || generations::location_of_first(location)
            .is_some_and(|it| !location.exists() && is_backup(it))
}
