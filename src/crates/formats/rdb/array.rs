//! Arrays of Redis 8.8 (type 28): checked, measured and copied, but not decoded.
//!
//! An array is handed over like a module's value, as an opaque payload with the id [`ARRAY_ID`]. The
//! payload is the RDB encoding: the element count, an optional insert position, and for each element
//! its index, a tag and its value.

use std::io::Read;

use super::input::Input;
use super::module_values::module_id;
use super::output::{put_length, put_plain_string};
use super::part::Part;
use super::value::{Content, Receiver};
use crate::error::FormatError;

/// The id with which `Part::Module` carries an array. `ValueWriter::module` writes it as an array
/// again, which needs RDB version 14.
pub const ARRAY_ID: u64 = module_id(*b"rdb-array", 0);

const TAG_STRING: u64 = 0;
const TAG_INTEGER: u64 = 1;
const TAG_DOUBLE: u64 = 2;
const TAG_SHORT_STRING: u64 = 3;
/// Redis stores a short string inside a pointer.
const SHORT_STRING_BYTES_MAX: usize = 7;

/// The number of elements of an array, from its payload.
#[must_use]
pub fn array_len(payload: &[u8]) -> Option<u64> {
    Input::new(payload, Some(0)).length().ok()
}

pub(super) fn read<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    let (count, insert_at) = read_head(input)?;
    let (mut payload, mut text) = (Vec::new(), Vec::new());
    put_length(&mut payload, count);
    put_length(&mut payload, u64::from(insert_at.is_some()));
    if let Some(index) = insert_at {
        put_length(&mut payload, index);
    }
    for _ in 0..count {
        put_length(&mut payload, read_index(input)?);
        let tag = input.length()?;
        put_length(&mut payload, tag);
        if is_string(input, tag)? {
            input.string(&mut text)?;
            if tag == TAG_SHORT_STRING && text.len() > SHORT_STRING_BYTES_MAX {
                return Err(input.corrupt("an array's short string is too long"));
            }
            put_plain_string(&mut payload, &text);
        } else {
            payload.extend(input.array::<8>()?);
        }
    }
    let part = Part::Module {
        id: ARRAY_ID,
        payload: &payload,
    };
    receiver.part(input.position(), part)?;
    Ok(Content::Some)
}

pub(super) fn skip<R: Read>(input: &mut Input<R>) -> Result<(), FormatError> {
    let (count, _) = read_head(input)?;
    for _ in 0..count {
        read_index(input)?;
        let tag = input.length()?;
        match is_string(input, tag)? {
            true => input.skip_string()?,
            false => input.skip(8)?,
        }
    }
    Ok(())
}

/// The element count, and the index of the last ARINSERT if there was one.
fn read_head<R: Read>(input: &mut Input<R>) -> Result<(u64, Option<u64>), FormatError> {
    let count = input.length()?;
    // Redis skips other empty collections, but refuses the whole file for this one.
    if count == 0 {
        return Err(input.corrupt("an array without elements"));
    }
    match input.length()? {
        0 => Ok((count, None)),
        1 => Ok((count, Some(read_index(input)?))),
        _ => Err(input.corrupt("an array's insert flag is neither 0 nor 1")),
    }
}

fn read_index<R: Read>(input: &mut Input<R>) -> Result<u64, FormatError> {
    match input.length()? {
        u64::MAX => Err(input.corrupt("an array index out of range")),
        index => Ok(index),
    }
}

/// Whether a string follows the tag. Otherwise an eight-byte number does.
fn is_string<R: Read>(input: &Input<R>, tag: u64) -> Result<bool, FormatError> {
    match tag {
        TAG_STRING | TAG_SHORT_STRING => Ok(true),
        TAG_INTEGER | TAG_DOUBLE => Ok(false),
        _ => Err(input.corrupt("an unknown kind of array element")),
    }
}
