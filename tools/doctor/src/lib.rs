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
