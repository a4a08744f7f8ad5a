//! DOC

pub mod export;
pub mod import;
pub mod jobs;
pub mod migration;
