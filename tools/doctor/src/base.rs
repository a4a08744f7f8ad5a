//! What every subcommand uses. Nothing here knows a file format.
//!
//! | file | job |
//! |---|---|
//! | `error`, `outcome` | why a subcommand failed; what it has left undone, and its exit status |
//! | `report`, `target` | the findings about an input, and what each server would do with it |
//! | `output_file`, `output_folder` | atomic creation of outputs |
//! | `stdio`, `progress` | printing, the progress bar, and interruption by signals |
//! | `memory_bound`, `os_memory` | the `--memory` limit, memory-mapped files and the counting allocator |
//! | `clock`, `duration` | the wall clock; the syntax of durations |
//! | `shell` | quoting for printed commands |

pub(crate) mod clock;
pub(crate) mod duration;
pub mod error;
pub mod memory_bound;
pub(crate) mod name_list;
pub mod os_memory;
pub mod outcome;
pub mod output_file;
pub mod output_folder;
pub mod progress;
pub mod report;
pub(crate) mod shell;
pub mod stdio;
pub mod target;
pub mod text_options;
