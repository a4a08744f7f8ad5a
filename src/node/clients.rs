//! DOC

pub mod connection;
pub(crate) mod idle;
pub mod memory_limit;
pub mod monitor;
pub(crate) mod push;
pub(crate) mod replicas;
pub(crate) mod sentinel;
pub(crate) mod tracking;
