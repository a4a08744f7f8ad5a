//! The `bit` library: operations on 32-bit integers, as BitOp defines them.

use mlua::{Lua, Table};

use crate::ffi::Frame;
use crate::native::{self, Named, Returned, Value};

const FUNCTIONS: &[Named] = &[
    ("band", |it| fold(it, |one, other| one & other)),
    ("bor", |it| fold(it, |one, other| one | other)),
    ("bxor", |it| fold(it, |one, other| one ^ other)),
    ("lshift", |it| shift(it, |bits, count| bits << count)),
    ("rshift", |it| shift(it, |bits, count| bits >> count)),
    ("arshift", |it| {
        shift(it, |bits, count| {
            (bits.cast_signed() >> count).cast_unsigned()
        })
    }),
    ("rol", |it| shift(it, u32::rotate_left)),
    ("ror", |it| shift(it, u32::rotate_right)),
    ("tobit", |it| push(it, bits(it.number(1)?))),
    ("bnot", |it| push(it, !bits(it.number(1)?))),
    ("bswap", |it| push(it, bits(it.number(1)?).swap_bytes())),
    ("tohex", hexadecimal),
];

/// Creates the library's table.
pub(crate) fn table(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    native::register(lua, &library, FUNCTIONS)?;
    Ok(library)
}

/// A number modulo 2^32, rounded to even. Adding 1.5 * 2^52 moves the integer part into the low
/// mantissa bits. This also matches BitOp beyond 2^51.
const fn bits(number: f64) -> u32 {
    const SHIFTED: f64 = 6_755_399_441_055_744.0;
    (number + SHIFTED).to_bits() as u32
}

fn push(frame: &Frame<'_>, bits: u32) -> Returned {
    frame.push(Value::Number(bits.cast_signed().into()))
}

fn fold(frame: &Frame<'_>, operation: impl Fn(u32, u32) -> u32) -> Returned {
    let mut folded = bits(frame.number(1)?);
    // BitOp checks the remaining arguments from last to first.
    for number in (2..=frame.len()).rev() {
        folded = operation(folded, bits(frame.number(number)?));
    }
    push(frame, folded)
}

fn shift(frame: &Frame<'_>, operation: impl Fn(u32, u32) -> u32) -> Returned {
    push(
        frame,
        operation(bits(frame.number(1)?), bits(frame.number(2)?) & 31),
    )
}

fn hexadecimal(frame: &Frame<'_>) -> Returned {
    let bits_of = |number| frame.number(number).map(bits);
    let number = bits_of(1)?;
    let digits = if frame.len() < 2 {
        8
    } else {
        bits_of(2)?.cast_signed()
    };
    let count = digits.unsigned_abs().min(8) as usize;
    let all = if digits < 0 {
        format!("{number:08X}")
    } else {
        format!("{number:08x}")
    };
    frame.push(Value::String(&all.as_bytes()[8 - count..]))
}
