//! DOC

pub mod eviction;
pub(crate) mod expiry;
