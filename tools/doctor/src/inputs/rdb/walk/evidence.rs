//! What a record in a damaged file must show beyond parsing.
//!
//! Stray bytes parse as records of any kind, and one that its server lacks makes it refuse the whole
//! output.

use std::ops::Range;

use holdfast_formats::rdb::{KeyRecord, Record};

use super::{TYPE_HASH_WITH_TTLS, Walk};
use crate::base::error::DoctorError;
use crate::inputs::rdb::digest::Digest;
use crate::inputs::rdb::header::Header;
use crate::inputs::rdb::key_profile::Look;
use crate::inputs::rdb::library::{BAD_LIBRARY, Library};
use crate::inputs::rdb::oddity::Oddity;
use crate::inputs::rdb::resync::is_plausible;
use crate::inputs::rdb::suspect_keys::Doubt;

/// Zeros parse as strings without a name. A real one and the start of the next record have fewer.
const ZEROS: [u8; 6] = [0; 6];
/// The higher type codes are of packed values, which do not parse by chance.
const PLAIN_TYPE_MAX: u8 = 7;

impl Walk<'_> {
    /// Why a record other than a key is damage.
    pub(super) fn record_fault(&self, record: &Record) -> Option<&'static str> {
        let is_stray = match record {
            Record::Function(source) => {
                return match Library::of(source) {
                    Library::Valid => None,
                    Library::Fails if self.is_as_written() => None,
                    Library::Fails | Library::Malformed => Some(BAD_LIBRARY),
                };
            }
            Record::Aux { name, .. } => name.is_empty() || !name.iter().all(u8::is_ascii_graphic),
            Record::ModuleAux { .. } => !is_plausible(record),
            _ => false,
        };
        (is_stray && !self.is_as_written()).then_some("a record that no server writes")
    }

    /// Why a key whose value parses is damage, and where to resume if that is known.
    pub(super) fn key_fault(
        &mut self,
        bytes: Range<u64>,
        key: &KeyRecord,
        digest: &Digest,
    ) -> Result<Option<(&'static str, Option<u64>)>, DoctorError> {
        if key.key.is_empty() && ZEROS.starts_with(self.scanner.window(bytes.start, ZEROS.len())?) {
            return Ok(Some(("zero bytes", None)));
        }
        if self.is_as_written() {
            return Ok(None);
        }
        if digest.is_inconsistent {
            return Ok(Some(("a value with inconsistent metadata", None)));
        }
        let (look, code) = (self.profile.look(key), Header::newest_code(key));
        // Some tools write types that their header does not have, so those before the damage count.
        let is_real = look > Look::Stray
            && match self.file.has_header {
                true => self.findings.damages.is_empty(),
                false => {
                    !self.follows_damage || key.metadata.is_empty() && code < TYPE_HASH_WITH_TTLS
                }
            };
        let is_ordinary = self.file.header.has_code(code) && key.metadata.is_empty();
        if !(is_ordinary || is_real || self.profile.has_codes_of(key)) {
            return Ok(Some((
                "a value type that this file's server version does not write",
                None,
            )));
        }
        let is_unusual = digest.oddity.is_some()
            || look < Look::Familiar
            || self.profile.has_unusual_type(key)
            || self.profile.has_unusual_size(key, bytes.end - bytes.start);
        if !is_unusual
            || digest.proves_itself()
            || key.type_code > PLAIN_TYPE_MAX && look > Look::Stray
        {
            return Ok(None);
        }
        let next = self.scanner.find_within(bytes, key, &self.profile)?;
        Ok(next.map(|_| ("a record that overlaps intact ones", next)))
    }

    /// Why the intact key at `at` is suspect, if it is.
    pub(super) fn doubt_about(
        &mut self,
        at: u64,
        key: &KeyRecord,
        digest: &Digest,
    ) -> Result<Option<Doubt>, DoctorError> {
        if self.is_as_written() {
            return Ok(None);
        }
        let is_neighbor = if self.follows_damage {
            self.follows_damage =
                self.profile.recognizes_keys() && self.profile.look(key) < Look::Familiar;
            !self.profile.is_typical(key)
        } else {
            // Zeros may end the value before it without a trace, and are the type code of a string.
            key.type_code == 0
                && self.profile.has_unusual_type(key)
                && self.scanner.window(at.saturating_sub(3), 4)? == [0; 4]
        };
        Ok(match digest.oddity {
            Some(Oddity::Hole) => Some(Doubt::OddBytes),
            _ => is_neighbor.then_some(Doubt::Neighbor),
        })
    }
}
