//! Random numbers from the operating system, for identifiers and hash seeds.

/// A random number from the operating system.
pub(crate) fn random_u64() -> u64 {
    use std::hash::{BuildHasher, Hasher};
    #[cfg(feature = "simulation")]
    if super::simulation::is_running() {
        return super::simulation::random_u64();
    }
    // The standard library seeds each of these from the operating system's source.
    std::hash::RandomState::new().build_hasher().finish()
}

/// Forty random hexadecimal digits, the format of Redis's run and replication ids.
pub(crate) fn random_hex() -> String {
    let digits: String = (0..3).map(|_| format!("{:016x}", random_u64())).collect();
    digits.chars().take(40).collect()
}
