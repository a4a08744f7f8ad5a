//! What scripts see of the server's mode and format level. It may change between two jobs of a VM,
//! which keeps its compiled scripts.

use holdfast_engine::level::FormatLevel;
use holdfast_engine::options::Compatibility;

/// The parts of the Lua API that differ between servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dialect {
    /// Decides `redis.REDIS_VERSION` and a few error texts.
    pub(crate) compatibility: Compatibility,
    /// Decides which names a library may read while it loads. Every node must be able to load it.
    pub(crate) level: FormatLevel,
}

impl Dialect {
    /// The dialect of the first release.
    pub(crate) const OLDEST: Self = Self {
        compatibility: Compatibility::Seven,
        level: FormatLevel::ONE,
    };

    /// The dialect of the scripts that run on this keyspace.
    #[must_use]
    pub const fn of(keyspace: &holdfast_engine::Keyspace) -> Self {
        Self {
            compatibility: keyspace.compatibility(),
            level: keyspace.format_level(),
        }
    }
}
