//! Skips a value by decoding only its lengths.
//!
//! Used when only keys are needed, and to get past a damaged value whose lengths are intact. For a
//! valid value, it consumes exactly the same bytes as `value::read`.

use std::io::Read;

use super::codes::{NODE_PACKED, NODE_PLAIN, type_code as code};
use super::input::Input;
use super::value::Dialect;
use super::{array, module};
use crate::error::FormatError;

/// Skips a value of type `code`.
pub(super) fn value<R: Read>(
    input: &mut Input<R>,
    dialect: Dialect,
    code: u8,
) -> Result<(), FormatError> {
    match code {
        code::PATH_HASH if dialect == Dialect::Valkey => counted(input, |input| {
            input.skip_string()?;
            counted(input, |input| strings(input, 2))
        }),
        code::STRING
        | code::HASH_ZIPMAP
        | code::LIST_ZIPLIST
        | code::SET_INTSET
        | code::ZSET_ZIPLIST
        | code::HASH_ZIPLIST
        | code::HASH_LISTPACK
        | code::ZSET_LISTPACK
        | code::SET_LISTPACK
        | code::HASH_LISTPACK_EXPIRING_RC => input.skip_string(),
        code::HASH_LISTPACK_EXPIRING | code::SET_LISTPACK_EXPIRING => {
            input.skip(8)?;
            input.skip_string()
        }
        code::LIST | code::SET | code::QUICKLIST_ZIPLIST => counted(input, Input::skip_string),
        code::HASH => counted(input, |input| strings(input, 2)),
        code::ZSET => counted(input, |input| {
            input.skip_string()?;
            input.skip(8)
        }),
        code::ZSET_TEXT => counted(input, |input| {
            input.skip_string()?;
            text_score(input)
        }),
        code::QUICKLIST => counted(input, list_node),
        code::HASH_EXPIRING_22 if dialect == Dialect::Valkey => counted(input, |input| {
            strings(input, 2)?;
            input.skip(8)
        }),
        code::HASH_EXPIRING_22 => counted(input, expiring_field),
        code::HASH_EXPIRING => {
            input.skip(8)?;
            counted(input, expiring_field)
        }
        code::SET_EXPIRING => {
            input.skip(8)?;
            counted(input, length_and_string)
        }
        code::BITMAP => length_and_string(input),
        code::STREAM => stream(input, 1),
        code::STREAM_2 => stream(input, 2),
        code::STREAM_3 => stream(input, 3),
        code::STREAM_4 => stream(input, 4),
        code::STREAM_5 => stream(input, 5),
        code::ARRAY => array::skip(input),
        code::MODULE => {
            input.length()?;
            module::read_values(input).map(drop)
        }
        _ => Err(FormatError::Unsupported {
            at: input.position(),
            what: "type",
            code,
        }),
    }
}

/// Reads a count, then calls `item` that many times.
fn counted<R: Read>(
    input: &mut Input<R>,
    item: impl Fn(&mut Input<R>) -> Result<(), FormatError>,
) -> Result<(), FormatError> {
    let count = input.length()?;
    for _ in 0..count {
        item(input)?;
    }
    Ok(())
}

fn strings<R: Read>(input: &mut Input<R>, count: u32) -> Result<(), FormatError> {
    for _ in 0..count {
        input.skip_string()?;
    }
    Ok(())
}

fn expiring_field<R: Read>(input: &mut Input<R>) -> Result<(), FormatError> {
    input.length()?;
    strings(input, 2)
}

fn length_and_string<R: Read>(input: &mut Input<R>) -> Result<(), FormatError> {
    input.length()?;
    input.skip_string()
}

fn text_score<R: Read>(input: &mut Input<R>) -> Result<(), FormatError> {
    match input.byte()? {
        253.. => Ok(()),
        length => input.skip(u64::from(length)),
    }
}

fn list_node<R: Read>(input: &mut Input<R>) -> Result<(), FormatError> {
    match input.length()? {
        NODE_PACKED | NODE_PLAIN => input.skip_string(),
        _ => Err(input.corrupt("an unknown kind of list node")),
    }
}

fn lengths<R: Read>(input: &mut Input<R>, count: u32) -> Result<(), FormatError> {
    for _ in 0..count {
        input.length()?;
    }
    Ok(())
}

/// Skips a stream in layout 1 to 5.
fn stream<R: Read>(input: &mut Input<R>, layout: u32) -> Result<(), FormatError> {
    counted(input, |input| strings(input, 2))?;
    // Length and last id; first id, last deleted id and entries added.
    lengths(input, if layout >= 2 { 8 } else { 3 })?;
    counted(input, |input| {
        input.skip_string()?;
        lengths(input, if layout >= 2 { 3 } else { 2 })?;
        counted(input, |input| {
            input.skip(16 + 8)?;
            input.length().map(drop)
        })?;
        counted(input, |input| {
            input.skip_string()?;
            input.skip(if layout >= 3 { 16 } else { 8 })?;
            counted(input, |input| input.skip(16))
        })?;
        match layout {
            5 => counted(input, |input| input.skip(16)),
            _ => Ok(()),
        }
    })?;
    if layout < 4 {
        return Ok(());
    }
    lengths(input, 2)?;
    counted(input, |input| {
        input.skip_string()?;
        counted(input, |input| {
            input.skip_string()?;
            lengths(input, 2)
        })
    })?;
    lengths(input, 2)
}
