//! Append-only files: checked, shown, repaired, and loaded as servers load them.
//!
//! | file | what |
//! |---|---|
//! | `layout` | which files make up the data |
//! | `item`, `scan` | the commands of a file, and the stretches that are none |
//! | `names` | which commands there are, in which server, and where their keys stand |
//! | `replay` | executes commands on the engine |
//! | `build`, `spill`, `groups` | the same within a bound on memory, by way of temporary files |
//! | `scripts` | runs the scripts that stand in files of servers before 7.0 |
//! | `server`, `loader` | what each server would do with the files |
//! | `plan`, `doubt`, `salvage` | what of the files is kept and what is dropped; which keys that touches |
//! | `check`, `inspect`, `repair` | the commands of these names |

pub mod build;
mod check;
mod command_names;
mod inspect;
pub mod item;
mod key_groups;
pub mod layout;
pub mod loader;
pub mod plan;
mod repair;
pub mod replay;
pub mod salvage;
pub mod scan;
mod scripts;
pub mod server_behavior;
mod show;
mod spill;
pub mod suspect_keys;

pub use check::check;
pub(crate) use check::first_layout_damage;
pub use inspect::{AofSummary, summary};
pub use repair::{AofRepair, repair};
pub use show::{list_commands, show_offset};

use std::path::{Path, PathBuf};

use crate::base::error::DoctorError;

/// What a repair takes the place of: the folder of append-only files, or the one file.
///
/// # Errors
/// If it cannot be read, or holds no append-only data.
pub fn place_of(path: &Path) -> Result<PathBuf, DoctorError> {
    let layout = layout::Layout::of(path)?;
    Ok(match layout.parts.first() {
        Some(part) if !layout.is_multi_part() => layout.path(part),
        _ => layout.folder,
    })
}
