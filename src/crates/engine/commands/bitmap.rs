//! Bitmap commands, which treat a string as an array of bits or of integer fields.
//!
//! - `bit`: SETBIT and GETBIT
//! - `search`: BITCOUNT and BITPOS
//! - `combine`: BITOP
//! - `field`, `field_options`: BITFIELD and its arguments
//! - `offset`: bit offsets

mod bit;
mod combine;
mod field;
mod field_options;
mod offset;
mod search;

use crate::command::Command;
use crate::execute::Handler;

/// The bitmap commands.
pub const COMMANDS: &[Command<Handler>] = &[
    bit::SETBIT,
    bit::GETBIT,
    search::BITCOUNT,
    search::BITPOS,
    combine::BITOP,
    field::BITFIELD,
    field::BITFIELD_RO,
];

#[cfg(test)]
mod tests;
