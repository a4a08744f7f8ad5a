//! Memory accounting, expiry and eviction.

mod accounting;
mod expired_fields;
mod expiry_and_eviction;
