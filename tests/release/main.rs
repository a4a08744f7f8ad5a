//! Checks the promises of each release against the current server: its stored data opens with the
//! same contents, and its commands, options, flags, INFO fields, metrics and routes still exist.
//!
//! `record/` wrote the fixtures with the released binaries. The doctor's half of these checks is
//! `tools/doctor/tests/release.rs`.

mod client;
mod compatibility;
mod fixtures;
mod format_level;
mod http;
mod interface;
mod libraries;
mod nodes;
mod rust_paths;
mod stored_data;
mod version;
