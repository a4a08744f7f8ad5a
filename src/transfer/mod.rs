//! Moves data between this node and files or other servers. Everything that comes in is executed
//! through the log. The state that dispatch consults is in `node::transfers`.
//!
//! - `import`: `--import`, HOLDFAST IMPORT and REPLICAOF.
//! - `export`: `--export` and HOLDFAST EXPORT.
//! - `jobs`: runs the imports and exports that clients request.
//! - `migration`: MIGRATE.

pub mod export;
pub mod import;
pub mod jobs;
pub mod migration;
