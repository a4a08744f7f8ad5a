//! The versions that this build reports.

/// The Redis version that clients are told, and whose behaviour they find here.
pub const REDIS_VERSION: &str = "7.0.15";
