//! What every subcommand uses: errors, reports, output files and process services.

pub(crate) mod clock;
pub mod error;
pub mod memory_bound;
pub mod os_memory;
pub mod outcome;
pub mod output_file;
pub mod output_folder;
pub mod progress;
pub mod report;
pub mod stdio;
pub mod target;
