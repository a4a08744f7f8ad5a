//! DUMP payloads: one value, a version and a checksum, as DUMP gives and RESTORE takes.
//!
//! Used by the engine's DUMP, RESTORE and COPY-like commands. Layout: type code, value, u16
//! version, u64 checksum of the preceding bytes. Payloads are written as version 10, unless the
//! type code needs a later one. Known types are also read under the version of a newer server. A
//! payload is always fully validated, because any client can send one.

use std::io;

use super::codes::opcode::{FUNCTION, KEY_META_OR_SLOT_IMPORT};
use super::codes::{
    VERSION_OF_ACTIVE_TIMES, VERSION_OF_ARRAYS, VERSION_OF_FIELD_DEADLINES, VERSION_OF_TEMPLATES,
    VERSION_REDIS_MAX, VERSION_VALKEY, VERSION_VALKEY_MAX, VERSION_WRITTEN, type_code as code,
};
use super::input::Input;
use super::output::{Compression, Output};
use super::part::ValueSink;
use super::reader::read_key_metadata;
use super::template::Templates;
use super::value::{self, Content, Dialect};
use super::value_writer::ValueWriter;
use crate::crc64::crc64;
use crate::error::FormatError;

/// Why a payload was rejected.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The trailer is invalid. As in Redis, it is checked before the value.
    #[error("the payload's version or checksum are wrong")]
    VersionOrChecksum,
    /// The trailer is valid but the value is malformed. As in Redis, so is an empty collection.
    #[error("the payload's value is bad")]
    BadData(#[source] Option<FormatError>),
}

/// Checks `payload` and hands its value to `sink`, part by part.
///
/// # Errors
/// If the trailer or the value is invalid. The sink may already have received some parts.
pub fn restore(payload: &[u8], sink: &mut dyn ValueSink) -> Result<(), RestoreError> {
    let (body, dialect, version) = check_trailer(payload).ok_or(RestoreError::VersionOrChecksum)?;
    let bad_data = |error| RestoreError::BadData(Some(error));
    // The trailer's checksum has covered it.
    let mut input = Input::resume(body, u64::try_from(body.len()).ok(), 0);
    let mut code = input.byte().map_err(bad_data)?;
    if code == KEY_META_OR_SLOT_IMPORT && dialect == Dialect::Redis {
        read_key_metadata(&mut input).map_err(bad_data)?;
        code = input.byte().map_err(bad_data)?;
    }
    let content = match code {
        _ if !dialect.has_type(version, code) => {
            let (at, what) = (input.position(), "type");
            Err(FormatError::Unsupported { at, what, code })
        }
        code::TEMPLATE_LISTPACK | code::TEMPLATE_ARRAY => {
            Templates::default().read_hash(&mut input, code, sink)
        }
        _ => value::read(&mut input, dialect, code, sink),
    };
    if content.map_err(bad_data)? == Content::Empty {
        return Err(RestoreError::BadData(None));
    }
    if !input.at_end().map_err(bad_data)? {
        return Err(bad_data(input.corrupt("bytes after the payload's value")));
    }
    Ok(())
}

/// The RDB version in a payload's trailer. Nothing is checked.
#[must_use]
pub fn payload_version(payload: &[u8]) -> Option<u16> {
    let (summed, _checksum) = payload.split_last_chunk::<8>()?;
    summed.last_chunk().copied().map(u16::from_le_bytes)
}

/// A payload of a newer version, or without a checksum, with a trailer that needs no such allowance.
/// `None` for any other, and if its checksum is wrong. Redis 8.10 and later log the hashes of
/// templates as a RESTORE without a checksum.
#[must_use]
pub fn with_known_trailer(payload: &[u8]) -> Option<Vec<u8>> {
    let (summed, checksum) = payload.split_last_chunk()?;
    let (body, version) = summed.split_last_chunk()?;
    let version = u32::from(u16::from_le_bytes(*version));
    let dialect = dialect_of(version, body)?;
    let is_taken = match u64::from_le_bytes(*checksum) {
        0 if dialect == Dialect::Redis => version >= VERSION_OF_TEMPLATES,
        0 => dialect.is_newer(version),
        stored => dialect.is_newer(version) && stored == crc64(0, summed),
    };
    let version = u16::try_from(version.min(dialect.version_max())).ok()?;
    is_taken.then(|| seal(body.to_vec(), version))
}

/// `None` if the version is unknown, or is newer and may give the type code another meaning.
fn dialect_of(version: u32, body: &[u8]) -> Option<Dialect> {
    // Valkey gives the numbers of Redis's later types to its own.
    let is_known = matches!(body.first(), None | Some(&(0..=code::PATH_HASH | FUNCTION)));
    match version {
        0..=VERSION_REDIS_MAX => Some(Dialect::Redis),
        VERSION_VALKEY..=VERSION_VALKEY_MAX => Some(Dialect::Valkey),
        _ if Dialect::Redis.is_newer(version) => Some(Dialect::Redis),
        _ => (Dialect::Valkey.is_newer(version) && is_known).then_some(Dialect::Valkey),
    }
}

/// Appends the trailer.
fn seal(mut payload: Vec<u8>, version: u16) -> Vec<u8> {
    payload.extend(version.to_le_bytes());
    payload.extend(crc64(0, &payload).to_le_bytes());
    payload
}

/// Validates the trailer, and returns the body with its dialect and version.
fn check_trailer(payload: &[u8]) -> Option<(&[u8], Dialect, u32)> {
    let (summed, checksum) = payload.split_last_chunk()?;
    let (body, version) = summed.split_last_chunk()?;
    let version = u32::from(u16::from_le_bytes(*version));
    let dialect = dialect_of(version, body)?;
    (crc64(0, summed) == u64::from_le_bytes(*checksum)).then_some((body, dialect, version))
}

/// Reads the source of each library in a `FUNCTION DUMP` payload.
///
/// # Errors
/// Same as [`restore`].
pub fn restore_functions(payload: &[u8]) -> Result<Vec<Vec<u8>>, RestoreError> {
    let (body, ..) = check_trailer(payload).ok_or(RestoreError::VersionOrChecksum)?;
    let bad_data = |error| RestoreError::BadData(Some(error));
    let mut input = Input::new(body, u64::try_from(body.len()).ok());
    let mut libraries = Vec::new();
    while !input.at_end().map_err(bad_data)? {
        if input.byte().map_err(bad_data)? != FUNCTION {
            return Err(RestoreError::BadData(None));
        }
        libraries.push(input.owned_string().map_err(bad_data)?);
    }
    Ok(libraries)
}

/// Builds a `FUNCTION DUMP` payload from library sources.
#[must_use]
pub fn dump_functions<'c>(
    libraries: impl IntoIterator<Item = &'c [u8]>,
    compression: Compression,
) -> Vec<u8> {
    let mut writer = DumpWriter::new(compression);
    for code in libraries {
        let written = writer.output.byte(FUNCTION);
        let written = written.and_then(|()| writer.output.string(code));
        written.expect("memory takes every write");
    }
    writer.finish()
}

/// Writes one payload.
#[derive(Debug)]
pub struct DumpWriter {
    output: Output<io::Empty>,
}

impl DumpWriter {
    /// An empty payload.
    #[must_use]
    pub fn new(compression: Compression) -> Self {
        Self {
            output: Output::in_memory(compression),
        }
    }

    /// The writer for the payload's value. It writes to memory, so its methods cannot fail.
    pub fn value(&mut self) -> ValueWriter<'_, io::Empty> {
        ValueWriter::new(&mut self.output, None)
    }

    /// The payload, with its trailer.
    #[must_use]
    pub fn finish(self) -> Vec<u8> {
        let payload = self.output.into_bytes();
        let version = match payload.first() {
            Some(&code::HASH_EXPIRING) => VERSION_OF_FIELD_DEADLINES.into(),
            Some(&code::HASH_EXPIRING_22) => VERSION_VALKEY,
            Some(&code::PATH_HASH) => VERSION_VALKEY_MAX,
            Some(&code::STREAM_3) => VERSION_OF_ACTIVE_TIMES.into(),
            Some(&(code::ARRAY | code::STREAM_5)) => VERSION_OF_ARRAYS.into(),
            Some(&(code::BITMAP | code::SET_EXPIRING)) => VERSION_REDIS_MAX,
            _ => VERSION_WRITTEN.into(),
        };
        seal(payload, u16::try_from(version).unwrap_or(u16::MAX))
    }
}
