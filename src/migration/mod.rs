//! Moves data between this node and files or other servers. Everything that comes in is executed
//! through the log.
//!
//! - `import`: `--import`, HOLDFAST IMPORT and REPLICAOF.
//! - `export`: `--export` and HOLDFAST EXPORT.
//! - `requests`: runs the imports and exports that clients request.
//! - `migrate`: MIGRATE.
//! - `takeover`: reports a backup location that belongs to another database.
//! - `state`: what is running, which `node` consults through `node::features`.
//! - `commands`, `info`: the handlers, and the fields of INFO.

pub(crate) mod commands;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod info;
pub(crate) mod migrate;
pub(crate) mod requests;
pub(crate) mod state;
pub(crate) mod takeover;
