//! `holdfast-doctor`: looks into RDB, AOF and log files offline, and repairs them.
//!
//! Always holds: an input is opened for reading only; an output is written beside its place, synced
//! and then renamed, and never replaces a file that exists; what cannot be vouched for is said.
//!
//! | file | what |
//! |---|---|
//! | `cli` | the command line; `commands/` has one file a subcommand |
//! | `input` | what a path holds, by its content |
//! | `report`, `target` | what was found, and what each server would make of it |
//! | `output`, `output_folder` | files and folders that appear whole or not at all |
//! | `standard` | what is printed, and to whom |
//! | `progress` | the bar, and the wish to stop |
//! | `bytes`, `bound` | a file's bytes, however large it is; what is allocated, and its bound |
//! | `contents/` | keys and values, whatever they were read from; `convert/` into other forms |
//! | `keys` | what `inspect` tells of keys, whatever they were read from |
//! | `memory/` | what keys take in a server |
//! | `aof/` | checking, showing and repairing append-only files |
//! | `log/` | Holdfast's own log: shown and checked |
//! | `restore/` | states of the past from snapshots and the log |
//! | `payload` | DUMP payloads, looked at as RDB files with one key |
//! | `rdb/` | checking, showing and repairing RDB files |

pub mod base;
pub mod cli;
pub mod encode;
pub mod inputs;
pub mod model;
pub mod ops;

pub use cli::run;

// The module paths of release 0.1.0. `tests/release_paths.rs` imports every item through them.
#[doc(hidden)]
pub use {
    base::{
        error, memory_bound as bound, os_memory as bytes, output_file as output, output_folder,
        progress, report, stdio as standard, target,
    },
    inputs::{detect as input, log, payload},
    model::key_stats as keys,
    ops::diff,
};

#[doc(hidden)]
pub mod aof {
    pub use crate::inputs::aof::{server_behavior as server, suspect_keys as doubt, *};
    pub use crate::inputs::detect::kind_of;
}

#[doc(hidden)]
pub mod contents {
    pub use crate::model::*;
    pub use crate::ops::source::Source;
}

#[doc(hidden)]
pub mod convert {
    pub use crate::encode::{format as form, rdb_value as write_value, score_text, write_key};
    pub use crate::ops::{convert::*, selection};
}

#[doc(hidden)]
pub mod memory {
    pub use crate::model::memory_estimate::{encoding_of, memory_of};
    pub use crate::ops::memory::*;
}

#[doc(hidden)]
pub mod rdb {
    pub use crate::inputs::rdb::*;
    pub use crate::model::Kind;
}

#[doc(hidden)]
pub mod restore {
    pub use crate::inputs::log::Origin;
    pub use crate::ops::restore::*;
}
