//! The doctor's integration tests, in one binary because each binary takes seconds to link.
//!
//! The tests that count allocations need a process of their own, and are in the parent directory.

// Shared by the tests.
mod inputs;
#[path = "../program/mod.rs"]
mod program;
mod samples;
#[path = "../scoring/mod.rs"]
mod scoring;
mod truth;
#[path = "../world/mod.rs"]
mod world;

mod advice;
mod aof_samples;
mod backup;
mod blocks;
mod cli;
mod clock_steps;
mod commands;
mod convert_samples;
mod crashes;
mod damage;
mod damage_told;
mod documents;
mod evidence;
mod flags;
mod forecasts;
mod guesses;
mod hostile_aof;
mod large_keys;
mod listings;
mod loadable;
mod log;
mod manifests;
mod newer_servers;
mod newest;
mod newest_files;
mod output;
mod pages;
mod rdb_samples;
mod recovery_rates;
mod restore;
mod secret_files;
mod shards;
mod timeline;
mod unsupported;
