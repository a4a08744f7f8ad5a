//! The spellings of a *value*: 128 bits that are written as a UUID, as a ULID, or as their 16 bytes.

use std::borrow::Cow;

use uuid::Uuid;
use uuid::fmt::Hyphenated;

/// A UUID in its standard spelling: in lower case, with hyphens.
pub(crate) type UuidText = [u8; Hyphenated::LENGTH];

const URN_PREFIX: &[u8] = b"urn:uuid:";
const ULID_LEN: usize = 26;
/// Crockford's base 32.
const ULID_DIGITS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const BYTE_ORDER_MARK: char = '\u{feff}';

pub(crate) fn value_of(text: &[u8]) -> Option<Uuid> {
    parse_uuid(text).or_else(|| parse_ulid(text))
}

/// The 16 bytes of a value, or else the text itself.
pub(crate) fn bytes_of(text: &[u8]) -> Cow<'_, [u8]> {
    value_of(text).map_or(text.into(), |it| it.as_bytes().to_vec().into())
}

pub(crate) fn are_same(one: &[u8], other: &[u8]) -> bool {
    one == other || value_of(one).is_some_and(|it| value_of(other) == Some(it))
}

/// The text, and all spellings of its value except for those of [`is_rare`].
pub(crate) fn common(text: &[u8]) -> Vec<Vec<u8>> {
    let mut all = vec![text.to_vec()];
    if let Some(value) = value_of(text) {
        let uuid = spell_uuid(value);
        let (simple, braced) = (value.simple().to_string(), value.braced().to_string());
        let (urn, ulid) = (value.urn().to_string(), spell_ulid(value));
        for it in [
            &uuid[..],
            simple.as_bytes(),
            braced.as_bytes(),
            urn.as_bytes(),
            &ulid[..],
        ] {
            all.extend([it.to_ascii_lowercase(), it.to_ascii_uppercase()]);
        }
        all.push([URN_PREFIX, &uuid.to_ascii_uppercase()].concat());
        all.push(value.as_bytes().to_vec());
    }
    all
}

/// Whether it may be a spelling that [`common`] lacks, since it has both letter cases.
pub(crate) fn is_rare(text: &[u8]) -> bool {
    has_capitals(text) && text.iter().any(u8::is_ascii_lowercase)
}

/// Whether it has white space or a byte order mark at one of its ends.
pub(crate) fn is_padded(text: &[u8]) -> bool {
    let text = String::from_utf8_lossy(text);
    text.starts_with(is_padding) || text.ends_with(is_padding)
}

/// Whether it is the text of a UUID or ULID with such padding. Any bytes may stand around a binary one.
pub(crate) fn is_padded_value(text: &[u8]) -> bool {
    let is_bare = |end: Option<&u8>| end.is_none_or(u8::is_ascii_graphic);
    !(is_bare(text.first()) && is_bare(text.last()))
        && str::from_utf8(text).is_ok_and(|whole| {
            let inner = whole.trim_matches(is_padding).as_bytes();
            inner.len() >= ULID_LEN && value_of(inner).is_some()
        })
}

fn is_padding(character: char) -> bool {
    character.is_whitespace() || character == BYTE_ORDER_MARK
}

pub(crate) fn spell_uuid(value: Uuid) -> UuidText {
    let mut text = [0; Hyphenated::LENGTH];
    value.hyphenated().encode_lower(&mut text);
    text
}

/// In capitals.
pub(crate) fn spell_ulid(value: Uuid) -> [u8; ULID_LEN] {
    let digit = |at: usize| (value.as_u128() >> (5 * (ULID_LEN - 1 - at))) as usize % 32;
    std::array::from_fn(|at| ULID_DIGITS[digit(at)])
}

/// The value that [`spell_uuid`] would give this text for.
pub(crate) fn standard_uuid(text: &[u8]) -> Option<Uuid> {
    let is_standard = text.len() == Hyphenated::LENGTH && !has_capitals(text);
    is_standard.then(|| Uuid::try_parse_ascii(text).ok())?
}

/// Any 16 bytes count as a UUID.
pub(crate) fn parse_uuid(text: &[u8]) -> Option<Uuid> {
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

pub(crate) fn parse_ulid(text: &[u8]) -> Option<Uuid> {
    let add = |bits: u128, byte: &u8| {
        let digit = ULID_DIGITS.binary_search(&byte.to_ascii_uppercase()).ok()?;
        Some(bits.checked_mul(32)? + digit as u128)
    };
    let digits = <&[u8; ULID_LEN]>::try_from(text).ok()?;
    digits.iter().try_fold(0, add).map(Uuid::from_u128)
}

pub(crate) fn has_capitals(text: &[u8]) -> bool {
    text.iter()
        .fold(false, |any, byte| any | byte.is_ascii_uppercase())
}
