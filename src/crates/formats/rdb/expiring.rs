//! Hashes and sets whose elements have TTLs. `value` calls this by the type code.

use std::io::Read;

use super::input::Input;
use super::packed;
use super::part::Part;
use super::value::{Content, Receiver, content, read_listpack, start_hash, start_set};
use crate::error::FormatError;
use crate::integer::DecimalBuffer;
use crate::listpack::Element;

const OUT_OF_RANGE: &str = "an element with an expiry time out of range";

/// How an element's expiry time is encoded.
#[derive(Clone, Copy, Debug)]
pub(super) enum Deadline {
    /// Before the element, in Unix milliseconds; 0 means no TTL.
    Absolute,
    /// Before the element, as `expiry - minimum + 1`; 0 means no TTL.
    Above(u64),
    /// After the element, in Unix milliseconds; -1 means no TTL.
    AfterValue,
}

impl Deadline {
    /// Reads the strings of one element, and returns its expiry time.
    fn read<R: Read>(
        self,
        input: &mut Input<R>,
        strings: &mut [Vec<u8>],
    ) -> Result<Option<u64>, FormatError> {
        let before = match self {
            Self::AfterValue => 0,
            Self::Absolute | Self::Above(_) => input.length()?,
        };
        strings.iter_mut().try_for_each(|it| input.string(it))?;
        let at_ms = match (self, before) {
            (Self::AfterValue, _) => match input.i64_le()? {
                -1 => return Ok(None),
                at_ms => u64::try_from(at_ms).ok(),
            },
            (_, 0) => return Ok(None),
            (Self::Absolute, at_ms) => Some(at_ms),
            (Self::Above(minimum), above) => minimum.checked_add(above.saturating_sub(1)),
        };
        at_ms.map(Some).ok_or_else(|| input.corrupt(OUT_OF_RANGE))
    }
}

pub(super) fn read_hash<R: Read>(
    input: &mut Input<R>,
    deadline: Deadline,
    count: u64,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    start_hash(input, receiver, count)?;
    let mut pair = [Vec::new(), Vec::new()];
    for _ in 0..count {
        let expires_at_ms = deadline.read(input, &mut pair)?;
        let [field, value] = &pair;
        let part = Part::HashField {
            field,
            value,
            expires_at_ms,
        };
        receiver.part(input.position(), part)?;
    }
    Ok(content(count))
}

pub(super) fn read_set<R: Read>(
    input: &mut Input<R>,
    deadline: Deadline,
    count: u64,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    start_set(input, receiver, count)?;
    let mut member = Vec::new();
    for _ in 0..count {
        let expires_at_ms = deadline.read(input, std::slice::from_mut(&mut member))?;
        let part = Part::SetMember {
            member: &member,
            expires_at_ms,
        };
        receiver.part(input.position(), part)?;
    }
    Ok(content(count))
}

/// Reads a listpack of field, value and expiry time triples.
pub(super) fn read_packed_hash<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    let list = read_listpack(input, receiver)?;
    let count = list.len() / 3;
    if !list.len().is_multiple_of(3) || !packed::all_differ(list.iter().step_by(3), count) {
        return Err(
            input.corrupt("a packed hash with a missing value or TTL, or a duplicate field")
        );
    }
    let count = u64::try_from(count).unwrap_or(u64::MAX);
    start_hash(input, receiver, count)?;
    let (mut field_buffer, mut value_buffer) = (DecimalBuffer::new(), DecimalBuffer::new());
    let mut elements = list.iter();
    while let (Some(field), Some(value), Some(deadline)) =
        (elements.next(), elements.next(), elements.next())
    {
        let part = Part::HashField {
            field: field.to_bytes(&mut field_buffer),
            value: value.to_bytes(&mut value_buffer),
            expires_at_ms: packed_deadline(input, deadline)?,
        };
        receiver.part(input.position(), part)?;
    }
    Ok(content(count))
}

/// Reads a listpack of member and expiry time pairs.
pub(super) fn read_packed_set<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    let list = read_listpack(input, receiver)?;
    if !packed::is_map(&list) {
        return Err(input.corrupt("a packed set with a missing TTL or a duplicate member"));
    }
    let count = u64::try_from(list.len() / 2).unwrap_or(u64::MAX);
    start_set(input, receiver, count)?;
    let mut buffer = DecimalBuffer::new();
    for (member, deadline) in packed::pairs(&list) {
        let part = Part::SetMember {
            member: member.to_bytes(&mut buffer),
            expires_at_ms: packed_deadline(input, deadline)?,
        };
        receiver.part(input.position(), part)?;
    }
    Ok(content(count))
}

/// An expiry time of 0 means no TTL.
fn packed_deadline<R: Read>(
    input: &Input<R>,
    element: Element<'_>,
) -> Result<Option<u64>, FormatError> {
    match element {
        Element::Integer(at_ms @ 0..) => Ok((at_ms > 0).then_some(at_ms.unsigned_abs())),
        Element::Integer(_) | Element::Text(_) => Err(input.corrupt(OUT_OF_RANGE)),
    }
}
