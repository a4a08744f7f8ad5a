//! Memory accounting, expiry and eviction.

mod accounting;
pub(crate) mod background_jobs;
mod expired_fields;
mod expiry_and_eviction;
