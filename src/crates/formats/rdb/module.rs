//! Reads module payloads: sequences of tagged values that can be parsed without the module.
//!
//! Used for type code 7, module AUX fields and key metadata. The returned copy is normalized:
//! strings are plain, and lengths have their shortest encoding.

use std::io::Read;

use super::array::ARRAY_ID;
use super::bitmap::{BITMAP_ID, LONG_BITMAP_ID};
use super::codes::module_opcode;
use super::codes::type_code;
use super::input::Input;
use super::output::{put_length, put_plain_string};
use super::path_hash::PATH_HASH_ID;
use crate::error::FormatError;

/// Reads through the end marker, and returns a normalized copy.
pub(super) fn read_values<R: Read>(input: &mut Input<R>) -> Result<Vec<u8>, FormatError> {
    let mut copy = Vec::new();
    let mut text = Vec::new();
    loop {
        let code = input.length()?;
        put_length(&mut copy, code);
        match code {
            module_opcode::END => return Ok(copy),
            module_opcode::SIGNED | module_opcode::UNSIGNED => {
                put_length(&mut copy, input.length()?);
            }
            module_opcode::FLOAT => copy.extend(input.array::<4>()?),
            module_opcode::DOUBLE => copy.extend(input.array::<8>()?),
            module_opcode::STRING => {
                input.string(&mut text)?;
                put_plain_string(&mut copy, &text);
            }
            _ => return Err(input.corrupt("an unknown opcode in a module's value")),
        }
    }
}

/// Whether the id of a `Part::Module` stands for a type of the server itself.
#[must_use]
pub const fn is_built_in(id: u64) -> bool {
    built_in_type(id).is_some()
}

pub(super) const fn built_in_type(id: u64) -> Option<u8> {
    match id {
        ARRAY_ID => Some(type_code::ARRAY),
        BITMAP_ID | LONG_BITMAP_ID => Some(type_code::BITMAP),
        PATH_HASH_ID => Some(type_code::PATH_HASH),
        _ => None,
    }
}
