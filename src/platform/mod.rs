//! DOC

pub mod allocator;
pub mod latency;
pub mod lazy_free;
pub mod logging;
pub(crate) mod process_info;
pub mod rates;
