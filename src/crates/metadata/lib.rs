//! The metadata that ties a data directory and its snapshots to a log, parsed for the server and the
//! doctor alike. `docs/internals/formats.md` specifies it. Nothing here changes a file.
//!
//! | module | job |
//! |---|---|
//! | `identity` | the text of the identity file |
//! | `snapshot` | the auxiliary fields that hold a snapshot's log position, key count and digest |
//! | `volumes` | the folder with the volumes that a snapshot names |

mod identity;
mod snapshot;
mod volumes;

pub use identity::{IDENTITY_FILE, IdentityFields, IdentityText, InvalidLine, parse_id};
pub use snapshot::{IMAGE_FIELD, InvalidField, SnapshotFields, SnapshotPosition};
pub use volumes::Folder;
