//! The id of a transfer or a hold. All spellings of one UUID or ULID are one id.

use std::borrow::Cow;

use uuid::fmt::Hyphenated;
use uuid::{Uuid, Variant};

use crate::error::LedgerError;

/// A UUID in its standard spelling: in lower case, with hyphens.
pub(super) type UuidText = [u8; Hyphenated::LENGTH];

const URN_PREFIX: &[u8] = b"urn:uuid:";
const ULID_LEN: usize = 26;

#[derive(Clone, Debug)]
pub(crate) struct Id<'a> {
    /// As entries show it: as it was given, except that a plain UUIDv7 is in lower case.
    pub(super) text: Cow<'a, [u8]>,
    /// The standard spelling, if that is another one.
    standard: Option<Vec<u8>>,
    /// Its bits, if they are those of a UUIDv7.
    pub(super) uuid7: Option<Uuid7>,
}

/// A UUID of version 7 (RFC 9562).
#[derive(Clone, Copy, Debug)]
pub(super) struct Uuid7(Uuid);

impl<'a> Id<'a> {
    pub(super) fn parse(given: &'a [u8]) -> Result<Self, LedgerError> {
        if given.is_empty() {
            return Err(LedgerError::Empty("id"));
        }
        let uuid = parse_uuid(given);
        let standard = match uuid {
            Some(_) if given.len() == Hyphenated::LENGTH && !has_capitals(given) => None,
            Some(uuid) => Some(spell(uuid).to_vec()),
            None if is_ulid(given) => Some(given.to_ascii_uppercase()).filter(|it| it != given),
            None => None,
        };
        let uuid7 = uuid.and_then(Uuid7::of);
        let (text, standard) = match standard {
            Some(text) if uuid7.is_some() && given.len() == text.len() => (text.into(), None),
            standard => (given.into(), standard),
        };
        Ok(Self {
            text,
            standard,
            uuid7,
        })
    }

    /// The id that only this spelling names, as in release 0.7.0.
    pub(super) fn exact(self) -> Self {
        Self {
            uuid7: self.uuid7.filter(|_| self.standard.is_none()),
            standard: None,
            text: self.text,
        }
    }

    /// The same id in another spelling, or in the standard one.
    pub(super) fn respelled(self, spelling: Option<&'a [u8]>) -> Self {
        let field = self.standard.map_or(self.text, Cow::Owned);
        let (text, standard) = match spelling {
            Some(spelling) => (spelling.into(), Some(field.into_owned())),
            None => (field, None),
        };
        Self {
            text,
            standard,
            uuid7: self.uuid7,
        }
    }

    pub(super) const fn is_standard(&self) -> bool {
        self.standard.is_none()
    }

    /// Its field among the holds, and among the ids that are kept for good.
    pub(super) fn field(&self) -> &[u8] {
        self.standard.as_deref().unwrap_or(&self.text)
    }

    /// Its bits, if it is judged and forgotten by their time. Without hyphens, it may be a hash that
    /// only looks like a UUIDv7, as one in 64 does.
    pub(super) fn timed(&self) -> Option<Uuid7> {
        self.uuid7.filter(|_| self.text.len() >= Hyphenated::LENGTH)
    }
}

impl Uuid7 {
    fn of(uuid: Uuid) -> Option<Self> {
        let is_version_7 = uuid.get_version_num() == 7 && uuid.get_variant() == Variant::RFC4122;
        is_version_7.then_some(Self(uuid))
    }

    pub(super) const fn time_ms(self) -> i64 {
        (self.0.as_u128() >> 80) as i64
    }

    /// Its field in a generation.
    pub(super) const fn field(self) -> [u8; 16] {
        self.0.into_bytes()
    }
}

/// The same bytes for all spellings of an id, and few of them.
pub(super) fn key_of(text: &[u8]) -> Cow<'_, [u8]> {
    match parse_uuid(text) {
        Some(uuid) => uuid.as_bytes().to_vec().into(),
        None if is_ulid(text) => text.to_ascii_uppercase().into(),
        None => text.into(),
    }
}

/// The time in an id that has the bits of a UUIDv7.
pub(crate) fn time_in(text: &[u8]) -> Option<i64> {
    parse_uuid(text).and_then(Uuid7::of).map(Uuid7::time_ms)
}

pub(super) fn spell(uuid: Uuid) -> UuidText {
    let mut text = [0; Hyphenated::LENGTH];
    uuid.hyphenated().encode_lower(&mut text);
    text
}

/// The UUID that [`spell`] would give this text for.
pub(super) fn standard_uuid(text: &[u8]) -> Option<Uuid> {
    let is_standard = text.len() == Hyphenated::LENGTH && !has_capitals(text);
    is_standard.then(|| Uuid::try_parse_ascii(text).ok())?
}

fn parse_uuid(text: &[u8]) -> Option<Uuid> {
    if let Ok(bytes) = text.try_into() {
        return Some(Uuid::from_bytes(bytes));
    }
    // The library knows the prefix of a URN only in lower case.
    let text = match text.split_last_chunk::<{ Hyphenated::LENGTH }>() {
        Some((prefix, rest)) if prefix.eq_ignore_ascii_case(URN_PREFIX) => rest,
        _ => text,
    };
    Uuid::try_parse_ascii(text).ok()
}

/// Crockford's base 32, with 128 bits.
fn is_ulid(text: &[u8]) -> bool {
    let is_digit = |byte: &u8| byte.is_ascii_alphanumeric() && !b"ILOUilou".contains(byte);
    text.len() == ULID_LEN && text[0] <= b'7' && text.iter().all(is_digit)
}

fn has_capitals(text: &[u8]) -> bool {
    text.iter()
        .fold(false, |any, byte| any | byte.is_ascii_uppercase())
}
