//! The versions that this build reports.

/// The Redis version that is reported to clients, and whose behaviour they can expect.
pub const REDIS_VERSION: &str = "7.0.15";
