//! A short digest with which nodes compare values that they do not send.

use sha2::{Digest as _, Sha256};

/// The first 64 bits of the SHA-256 of the parts, each preceded by its length.
pub(crate) fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> u64 {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    let bytes = hash.finalize().into_iter().take(size_of::<u64>());
    bytes.fold(0, |sum, byte| (sum << 8) | u64::from(byte))
}
