//! DOC

pub mod clients;
pub mod core;
pub mod exec;
pub mod forward;
pub(crate) mod reconfigure;
pub mod tasks;
pub(crate) mod topology;
