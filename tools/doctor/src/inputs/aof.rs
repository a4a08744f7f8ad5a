//! Checks, inspects and repairs append-only files, and simulates how servers load them.
//!
//! | file | job |
//! |---|---|
//! | `layout` | finds the files that make up the data set |
//! | `choice` | chooses those that belong together, where the manifest does not say |
//! | `sections` | decides where a file's image ends and its commands begin |
//! | `line_ends`, `mend` | restore converted line ends, and repair a damaged image |
//! | `blank_lines` | recognizes the blank lines of a file for `redis-cli --pipe` |
//! | `item`, `scan` | parse a file into commands and damaged ranges |
//! | `command_names` | which server knows which command, and where its keys are |
//! | `replay` | executes commands on the engine, and the scripts in files from before Redis 7.0 |
//! | `skipped` | counts the commands that a replay could not execute |
//! | `command_filter` | selects commands by their keys |
//! | `build`, `spill`, `key_groups` | replay within the memory limit, through temporary files |
//! | `defrag` | keeps a replay's resident memory near the size of its keys |
//! | `loader`, `server_behavior` | predict what each server would load |
//! | `file`, `plan`, `suspect_keys`, `salvage` | decide what to keep, and track which keys the damage affects |
//! | `ends` | finds where damage, `--before-flush` or `--until` ends the output |
//! | `pages` | finds repeated, older and zeroed pages that still parse |
//! | `checksums` | verifies Valkey's checksums, which locate changed bytes |
//! | `gaps` | infers what lost commands may have done |
//! | `unplaced` | handles the commands whose database or place in time is unknown |
//! | `torn` | finds the writes behind a torn transaction |
//! | `check`, `inspect`, `show`, `repair` | the subcommands |

pub(crate) mod blank_lines;
pub mod build;
mod check;
pub(crate) mod checksums;
mod choice;
mod command_filter;
pub(crate) mod command_names;
mod defrag;
mod ends;
mod file;
mod gaps;
mod inspect;
pub mod item;
mod key_groups;
pub mod layout;
mod line_ends;
pub mod loader;
mod mend;
mod pages;
pub mod plan;
mod repair;
pub mod replay;
pub mod salvage;
pub mod scan;
pub(crate) mod sections;
pub mod server_behavior;
mod show;
mod skipped;
mod spill;
pub mod suspect_keys;
mod torn;
mod unplaced;

pub use check::check;
pub(crate) use check::{assess, first_layout_damage};
pub(crate) use command_filter::is_selected;
pub use inspect::{AofSummary, summary};
pub use repair::{AofRepair, repair};
pub(crate) use show::list_commands;
pub use show::show_offset;
pub(crate) use skipped::Skipped;

use std::path::{Path, PathBuf};

use crate::base::error::DoctorError;

/// The path that a repair replaces: the directory of append-only files, or the single file.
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
