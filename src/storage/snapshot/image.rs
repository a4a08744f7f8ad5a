//! Whole keyspaces as RDB images that are written and read in one step, for DEBUG RELOAD.

use holdfast_engine::keyspace::Replacement;
use holdfast_engine::{Keyspace, digest};
use holdfast_formats::FormatError;
use holdfast_formats::rdb::Compression;

use super::InstallError;

/// Writes an image of the keyspace to memory, reads it back, and installs the copy if it is equal.
/// Returns the image.
///
/// # Errors
/// The copy differs. The keyspace is unchanged.
pub(crate) fn round_trip(
    keyspace: &mut Keyspace,
    compression: Compression,
) -> Result<Vec<u8>, InstallError> {
    let bytes = super::write(keyspace, Vec::new(), compression)
        .map_err(|source| FormatError::Io { at: 0, source })?;
    let mut replacement = keyspace.replacement();
    let size = bytes.len() as u64;
    super::read(
        bytes.as_slice(),
        Some(size),
        &keyspace.encodings,
        &mut replacement,
    )?;
    let (expected, found) = (digest::of_keyspace(keyspace), replacement.digest());
    if expected != found {
        return Err(InstallError::Differs {
            expected: expected.to_string(),
            found: found.to_string(),
        });
    }
    keyspace.install(replacement);
    Ok(bytes)
}

/// Reads an image into a replacement keyspace without installing it.
///
/// # Errors
/// The image is corrupt.
pub(crate) fn parse(keyspace: &Keyspace, image: &[u8]) -> Result<Replacement, InstallError> {
    let (mut replacement, size) = (keyspace.replacement(), Some(image.len() as u64));
    super::read(image, size, &keyspace.encodings, &mut replacement)?;
    Ok(replacement)
}
