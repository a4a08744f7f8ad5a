//! Finds and opens the files of a Redis or Valkey server, for imports and for the doctor. It only
//! reads.
//!
//! | module | job |
//! |---|---|
//! | `scan` | lists the data sets in a directory |
//! | `locate` | chooses one of them, or refuses with the candidates |
//! | `rivals` | finds those that may hold more than the chosen one |
//! | `losses` | lists what an import or a conversion would lack, and refuses it |
//! | `dumps` | directories with one RDB file for each shard |
//! | `parts` | the files of a multi-part AOF, by its manifest and by their names |
//! | `only_part` | tells that a file is only one of them |
//! | `open` | reads a file through gzip, zstd or an undone CRLF conversion |
//! | `envelope` | Valkey's own compression |
//! | `cause` | names what happened to a file that no server can load |
//! | `newer` | finds the mark of a newer server |
//! | `tail` | what follows the end of RDB data |
//! | `mounts` | tells a bare mount point from an empty directory |
//! | `backup_status`, `takeover` | what the doctor's backup reports to a Holdfast node |
//! | `addresses` | what the node reports to the backup |

mod addresses;
mod backup_status;
mod cause;
mod dumps;
mod envelope;
mod error;
mod locate;
mod losses;
mod mounts;
mod newer;
mod only_part;
mod open;
mod parts;
mod rivals;
mod scan;
mod tail;
mod takeover;

pub use addresses::Addresses;
pub use backup_status::BackupStatus;
pub use cause::Cause;
pub use dumps::{dumps_in, for_each_leading_field, is_shard_file, leading_fields, shard_file_name};
pub use envelope::Envelope;
pub use error::FilesError;
pub use locate::{Located, has_data, locate};
pub use losses::{Losses, Lossy, OnLoss};
pub use mounts::refuse_unmounted;
pub use newer::NewerServer;
pub use only_part::OnlyPart;
pub use open::{Decoding, Opened, has_valid_checksum, open};
pub use parts::{ManifestState, MultiPart, Part, Role, checksum_before};
pub use rivals::{Rival, unfinished_logs};
pub use scan::{APPEND_DIR_NAME, DataSet, Names, RDB_NAME};
pub use tail::{Tail, has_commands_after_rdb};
pub use takeover::Takeover;

#[cfg(test)]
mod tests;
