//! The versions that this build reports.

use holdfast_engine::options::Compatibility;

/// The oldest Redis version that loads a snapshot, and the one that clients are told by default.
pub const REDIS_VERSION: &str = Compatibility::Seven.redis_version();
