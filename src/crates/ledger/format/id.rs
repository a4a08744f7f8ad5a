//! The id of a transfer or a hold, and where its record is filed.
//!
//! All spellings of a UUID share one place, and so do those of a ULID. A value may so have two: see [`Id::twin`].

use std::borrow::Cow;

use uuid::fmt::Hyphenated;
use uuid::{Uuid, Variant};

use crate::error::LedgerError;
use crate::format::spelling::{
    has_capitals, parse_ulid, parse_uuid, spell_ulid, spell_uuid, standard_uuid, value_of,
};

/// How far a client's clock may be ahead. A UUIDv7 with a later time is taken for a hash.
const AHEAD_MS_MAX: i64 = 24 * 3_600_000;

/// An id that a call has given.
#[derive(Clone, Debug)]
pub struct Id<'a> {
    /// As entries show it: as it was given, except that a plain UUIDv7 is in lower case.
    pub(crate) text: Cow<'a, [u8]>,
    /// The standard spelling, if that is another one.
    standard: Option<Vec<u8>>,
    /// Its bits, if the text is a UUID in its standard spelling.
    pub(crate) bits: Option<Uuid>,
    /// Its bits, if they are those of a UUIDv7.
    pub(crate) uuid7: Option<Uuid7>,
}

/// A UUID of version 7 (RFC 9562).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uuid7(Uuid);

impl<'a> Id<'a> {
    pub(crate) fn parse(given: &'a [u8]) -> Result<Self, LedgerError> {
        if given.is_empty() {
            return Err(LedgerError::Empty("id"));
        }
        let uuid = parse_uuid(given);
        let standard = match uuid {
            Some(_) if given.len() == Hyphenated::LENGTH && !has_capitals(given) => None,
            Some(uuid) => Some(spell_uuid(uuid).to_vec()),
            None if parse_ulid(given).is_some() => {
                Some(given.to_ascii_uppercase()).filter(|it| it != given)
            }
            None => None,
        };
        let uuid7 = uuid.and_then(Uuid7::of);
        let (text, standard) = match standard {
            Some(text) if uuid7.is_some() && given.len() == text.len() => (text.into(), None),
            standard => (given.into(), standard),
        };
        Ok(Self {
            text,
            bits: uuid.filter(|_| standard.is_none()),
            standard,
            uuid7,
        })
    }

    /// The id that only this spelling names, as in release 0.7.0.
    pub(crate) fn exact(self) -> Self {
        Self {
            uuid7: self.uuid7.filter(|_| self.standard.is_none()),
            standard: None,
            ..self
        }
    }

    /// The same id in another spelling, or in the standard one.
    pub(crate) fn respelled(self, spelling: Option<&'a [u8]>) -> Self {
        let field = self.standard.map_or(self.text, Cow::Owned);
        let (text, standard) = match spelling {
            Some(spelling) => (spelling.into(), Some(field.into_owned())),
            None => (field, None),
        };
        Self {
            bits: standard_uuid(&text),
            text,
            standard,
            uuid7: self.uuid7,
        }
    }

    /// The same value as a UUID if this is a ULID, and the other way round.
    pub(crate) fn twin(&self) -> Option<Id<'static>> {
        let (text, bits) = match self.bits.or_else(|| parse_uuid(&self.text)) {
            Some(value) => (spell_ulid(value).to_vec(), None),
            None => parse_ulid(&self.text).map(|it| (spell_uuid(it).to_vec(), Some(it)))?,
        };
        Some(Id {
            text: text.into(),
            standard: None,
            bits,
            uuid7: bits.and_then(Uuid7::of),
        })
    }

    pub(crate) const fn is_standard(&self) -> bool {
        self.standard.is_none()
    }

    /// Its field among the holds, and among the ids that are kept for good.
    pub(crate) fn field(&self) -> &[u8] {
        self.standard.as_deref().unwrap_or(&self.text)
    }

    /// Its bits, if it is judged and forgotten by their time. Without hyphens, it may be a hash that
    /// only looks like a UUIDv7, as one in 64 does.
    pub(crate) fn timed(&self) -> Option<Uuid7> {
        self.uuid7.filter(|_| self.text.len() >= Hyphenated::LENGTH)
    }
}

impl Uuid7 {
    pub(crate) fn of(uuid: Uuid) -> Option<Self> {
        let is_version_7 = uuid.get_version_num() == 7 && uuid.get_variant() == Variant::RFC4122;
        is_version_7.then_some(Self(uuid))
    }

    pub(crate) const fn time_ms(self) -> i64 {
        (self.0.as_u128() >> 80) as i64
    }

    pub(crate) const fn is_far_ahead_of(self, wall_ms: i64) -> bool {
        self.time_ms() - AHEAD_MS_MAX > wall_ms
    }

    /// Its field in a generation.
    pub(crate) const fn field(self) -> [u8; 16] {
        self.0.into_bytes()
    }
}

/// The same bytes for all spellings that share a place, and few of them.
pub(crate) fn key_of(text: &[u8]) -> Cow<'_, [u8]> {
    match parse_uuid(text) {
        Some(uuid) => uuid.as_bytes().to_vec().into(),
        None if parse_ulid(text).is_some() => text.to_ascii_uppercase().into(),
        None => text.into(),
    }
}

/// The time in an id that has the bits of a UUIDv7.
#[must_use]
pub fn time_in(text: &[u8]) -> Option<i64> {
    value_of(text).and_then(Uuid7::of).map(Uuid7::time_ms)
}
