//! Checks, inspects and repairs each kind of input.

pub mod aof;
pub mod detect;
pub mod log;
pub mod payload;
pub mod rdb;
