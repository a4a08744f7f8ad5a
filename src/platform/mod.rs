//! Services of the process that know nothing of the database: memory accounting, lazy free, the
//! system clock, randomness, the server log, and latency and rate measurement.

pub mod allocator;
pub(crate) mod clock;
pub mod latency;
pub mod lazy_free;
pub mod logging;
pub(crate) mod mailbox;
pub(crate) mod process_info;
pub(crate) mod random;
pub mod rates;
pub mod version;
