//! `holdfast-doctor` checks, inspects, converts and repairs RDB, AOF and Holdfast log files
//! offline.
//!
//! Inputs are opened read-only. An output is written under a temporary name, fsynced and renamed,
//! and never replaces an existing file. Data that cannot be verified is reported as suspect.
//! `restore --into` adds one empty file to a running node's history, to keep its source there.
//! `backup --follow` keeps a status file in the data directory.
//!
//! A folder may import only the folders above it in this table.
//!
//! | folder | job |
//! |---|---|
//! | `base` | errors, reports, atomic output files and process services |
//! | `model` | keys and values, independent of any file format |
//! | `encode` | writes keys in each output format |
//! | `inputs` | checks, inspects and repairs each kind of input: RDB, AOF, log, backup, DUMP payload |
//! | `ops` | operations on the keys of any input: convert, diff, memory, restore, backup |
//! | `cli` | the command line, with one file for each subcommand |

pub mod base;
pub mod cli;
pub mod encode;
pub mod inputs;
pub mod model;
pub mod ops;

pub use cli::run;

// The module paths of release 0.1.0. `tests/suite/release_paths.rs` imports every item through them.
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
    pub use crate::inputs::aof::{server_behavior as server, *};
    pub use crate::inputs::detect::kind_of;

    pub mod doubt {
        pub use crate::inputs::aof::suspect_keys::SuspectKeys as Doubt;
    }

    pub mod salvage {
        pub use crate::inputs::aof::salvage::{SalvageOptions as Wish, *};
    }
}

#[doc(hidden)]
pub mod contents {
    pub use crate::model::{AuxField as Beside, *};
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
    pub use crate::ops::restore::{RestoreOptions as Wish, *};
}
