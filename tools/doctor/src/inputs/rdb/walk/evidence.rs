//! What a record in a damaged file must show beyond parsing.
//!
//! Stray bytes parse as records of any kind, and one that its server lacks makes it refuse the whole
//! output.

use std::io::{Read, Seek};

use holdfast_formats::rdb::{KeyRecord, Record};

use super::Walk;
use crate::base::error::DoctorError;
use crate::inputs::rdb::digest::Digest;
use crate::inputs::rdb::key_profile::PLAUSIBLE_MIN;
use crate::inputs::rdb::library::{BAD_LIBRARY, Library};
use crate::inputs::rdb::resync::other_points;

/// The size of an expiry time in milliseconds.
const TTL_BYTES: usize = 8;
/// This many equal bytes that end with a record's first one count as overwritten.
const FILLER_BYTES: usize = 4;

impl<R: Read + Seek> Walk<'_, R> {
    /// Why a record other than a key is damage.
    pub(super) fn record_fault(&self, record: &Record) -> Option<&'static str> {
        let is_stray = match record {
            Record::Function(source) => {
                return match Library::of(source) {
                    Library::Valid => None,
                    Library::Fails if self.is_as_written => None,
                    Library::Fails | Library::Malformed => Some(BAD_LIBRARY),
                };
            }
            Record::Aux { name, .. } => name.is_empty() || !name.iter().all(u8::is_ascii_graphic),
            Record::ModuleAux { .. } => other_points(record) < 0,
            _ => false,
        };
        (is_stray && !self.is_as_written).then_some("a record that no server writes")
    }

    /// Why a key whose value parses is damage.
    pub(super) fn key_fault(&self, key: &KeyRecord, digest: &Digest) -> Option<&'static str> {
        if self.is_as_written {
            return None;
        }
        if digest.is_inconsistent {
            return Some("a value with inconsistent metadata");
        }
        // Some tools write types that their header does not have, so those before the damage count.
        let plausibility = self.profile.plausibility(key);
        let is_real = match self.has_header {
            true => self.findings.damages.is_empty() && plausibility > 0,
            false => self.doubted_keys == 0 || plausibility >= PLAUSIBLE_MIN || has_structure(key),
        };
        let is_ordinary = self.header.has_code(key.type_code) && key.metadata.is_empty();
        let is_proven = is_ordinary || is_real || self.profile.has_codes_of(key);
        (!is_proven).then_some("a value type that this file's server version does not write")
    }

    /// Whether the damage before the key at `at` may have taken its TTL, which precedes its name.
    pub(super) fn may_have_lost_ttl(
        &mut self,
        at: u64,
        key: &KeyRecord,
    ) -> Result<bool, DoctorError> {
        if self.is_as_written || self.doubted_keys == 0 || key.expires_at_ms.is_some() {
            return Ok(false);
        }
        let ttls = self.profile.ttls_like(&key.key);
        if ttls.with == 0 || ttls.with >= ttls.without {
            return Ok(ttls.with > 0);
        }
        let before = self
            .scanner
            .window(at.saturating_sub(TTL_BYTES as u64), TTL_BYTES)?;
        Ok(!is_end_of_value(before))
    }

    /// Whether the damage before the key at `at` may include its first byte, the type. A value can
    /// parse as another type: any packed collection is a valid string.
    pub(super) fn may_have_wrong_type(
        &mut self,
        at: u64,
        key: &KeyRecord,
    ) -> Result<bool, DoctorError> {
        let follows_damage =
            self.doubted_keys > 0 || self.findings.damages.last().is_some_and(|it| it.end == at);
        if self.is_as_written || key.expires_at_ms.is_some() {
            return Ok(false);
        }
        // Zeros may end the value before it without a trace, and are the type code of a string.
        let is_unusual =
            (follows_damage || key.type_code == 0) && self.profile.has_unusual_type(key);
        // One of these two signs alone counts only if a filler reaches the type.
        if follows_damage == is_unusual {
            return Ok(is_unusual);
        }
        let start = (at + 1).saturating_sub(FILLER_BYTES as u64);
        let bytes = self.scanner.window(start, FILLER_BYTES)?;
        Ok(bytes.windows(2).all(|pair| pair[0] == pair[1]))
    }
}

/// Whether the value is made of listpacks, which do not parse by chance.
const fn has_structure(key: &KeyRecord) -> bool {
    matches!(key.type_code, 16..=21 | 23 | 25..=27) && key.metadata.is_empty()
}

/// Whether bytes look like the intact end of a text or of a listpack.
fn is_end_of_value(bytes: &[u8]) -> bool {
    let is_text = bytes.iter().all(|byte| matches!(byte, b' '..=b'~'));
    let is_filler = bytes.windows(2).all(|pair| pair[0] == pair[1]);
    is_text && !is_filler || matches!(bytes, [.., 1..=0x7f, 0xff])
}
