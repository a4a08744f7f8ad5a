//! Checks the current server against the releases: the stored data of each opens with the same
//! contents, and the last one's commands, options, flags, INFO fields, metrics and routes exist.
//!
//! `record/` wrote the fixtures with the released binaries. The doctor's half of these checks is
//! `tools/doctor/tests/release.rs`.

mod client;
mod fixtures;
mod format_level;
mod function_libraries;
mod http;
mod interface;
mod ledgers;
mod mode_of_data;
mod nodes;
mod replies;
mod stored_data;
mod version;
