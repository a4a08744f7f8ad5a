//! Tests small logs on the simulated disk against crashes, torn writes, bit rot and full disks.
//!
//! A script of small steps runs against both a log and a simple model. After a crash, the log must equal the model at
//! some step no earlier than the last one reported durable.

mod archive;
mod corruption;
mod io_errors;
mod model;
mod optional_archive;
mod overlap;
mod power_loss;
mod scrub;
mod skipping;
