//! Holdfast's own log: its segments, one by one or all of a data directory.
//!
//! | file | what |
//! |---|---|
//! | `check` | what a node would refuse or pass over: identity, snapshots, log |
//! | `archive` | the same of segments that are archived |
//! | `commands` | the commands in it, one by one |
//! | `read_only` | a disk that cannot be written to |
//! | `summary` | what the records are, and what a node would do at the log's end |

mod archive;
mod check;
mod commands;
pub(crate) mod origin;
mod read_only;
pub(crate) mod snapshot_position;
mod summary;

pub use archive::{check_archive, summary_of_archive};
pub(crate) use archive::{last_archived, may_go_on};
pub use check::check;
pub use commands::list_commands;
pub use origin::Origin;
pub(crate) use read_only::ReadOnly;
pub(crate) use summary::KIND_PROPOSAL;
pub use summary::{End, LogSummary, summary};
