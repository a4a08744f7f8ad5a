//! Reads Holdfast's Raft log: single segments, archives and whole data directories.
//!
//! | file | job |
//! |---|---|
//! | `origin`, `snapshot_position` | find the snapshots, archive and live log that belong together |
//! | `cursor`, `committed` | read the committed entries, also while a node writes them |
//! | `summary` | counts the records, and classifies the end of the log |
//! | `check`, `archive` | validate a data directory and an archive |
//! | `commands` | lists the logged commands |
//! | `read_only` | a disk for the log's reader that refuses writes |

mod archive;
mod check;
mod commands;
mod committed;
mod cursor;
pub(crate) mod origin;
mod read_only;
pub(crate) mod snapshot_position;
mod summary;

pub use archive::{check_archive, summary_of_archive};
pub use check::check;
pub use commands::list_commands;
pub(crate) use commands::list_commands_of;
pub use origin::Origin;
pub(crate) use read_only::ReadOnly;
pub use summary::{End, LogSummary, summary};
pub(crate) use summary::{KIND_MEMBERSHIP, KIND_PROPOSAL};
