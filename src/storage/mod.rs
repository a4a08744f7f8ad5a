//! DOC

pub(crate) mod data_files;
pub mod export;
pub(crate) mod first_log;
pub mod identity;
pub(crate) mod marker;
pub mod snapshot;
