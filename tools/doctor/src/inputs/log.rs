//! Reads Holdfast's Raft log: single segments, archives and whole data directories.
//!
//! | file | job |
//! |---|---|
//! | `origin`, `snapshot_position` | find the snapshots, archive and live log that belong together |
//! | `overwritten` | finds the snapshots and bases that another file has overwritten |
//! | `cursor`, `committed` | read the committed entries, also while a node writes them |
//! | `summary`, `archive` | count the records of a log or an archive, and classify its end |
//! | `check`, `restorable` | validate a node's own files, and its history |
//! | `commands` | lists the logged commands |
//! | `hold` | asks a running node to keep a state |
//! | `read_only` | a disk for the log's reader that refuses writes |

mod archive;
mod check;
mod commands;
mod committed;
mod cursor;
mod hold;
pub(crate) mod origin;
mod overwritten;
mod read_only;
mod restorable;
pub(crate) mod snapshot_position;
mod summary;

pub use archive::summary_of_archive;
pub(crate) use check::{assess, is_of_node};
pub use check::{check, check_archive};
pub use commands::list_commands;
pub use origin::Origin;
pub(crate) use read_only::ReadOnly;
pub use summary::{End, LogSummary, summary};
pub(crate) use summary::{KIND_MEMBERSHIP, KIND_PROPOSAL};
