//! The versions that this build reports.

use holdfast_engine::options::Compatibility;

/// The oldest Redis version that loads a snapshot, and the one that clients are told by default.
pub(crate) const REDIS_VERSION: &str = Compatibility::Seven.redis_version();

/// The warning of a build with features that only tests may have; `None` in any other build.
pub(crate) const TEST_BUILD_WARNING: Option<&str> = match (
    holdfast_wal::mutants::ARE_BUILT_IN,
    cfg!(feature = "simulation"),
) {
    (false, false) => None,
    (true, false) => Some("TEST BUILD with the feature mutants: it can lose acknowledged writes"),
    (false, true) => Some("TEST BUILD with the feature simulation: do not use it for real data"),
    (true, true) => {
        Some("TEST BUILD with the features mutants and simulation: it can lose acknowledged writes")
    }
};
