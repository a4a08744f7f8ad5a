//! Checks the promises of each release against the current server: its stored data opens with the
//! same contents, and its commands, options, flags, INFO fields, metrics and routes still exist.
//!
//! `record/` wrote the fixtures with the released binaries. The doctor's half of these checks is
//! `tools/doctor/tests/release.rs`.

mod client;
mod fixtures;
mod format_level;
mod function_libraries;
mod http;
mod interface;
mod mode_change_warning;
mod nodes;
#[path = "../integration/harness/resp_client.rs"]
mod resp_client;
mod stored_data;
mod version;
