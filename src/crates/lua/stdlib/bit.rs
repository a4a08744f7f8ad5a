//! The `bit` library: operations on 32-bit integers, as BitOp defines them.

use mlua::{Lua, MultiValue, Table};

use crate::native::ArgType::Number;
use crate::native::{self, NativeError, number_at};

type Operation = fn(u32, u32) -> u32;
type Single = fn(u32) -> u32;

/// Creates the library's table.
pub(crate) fn table(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    let folding: [(&str, Operation); 3] = [
        ("band", |one, other| one & other),
        ("bor", |one, other| one | other),
        ("bxor", |one, other| one ^ other),
    ];
    for (name, operation) in folding {
        library.raw_set(
            name,
            native::function(lua, &[], move |lua, all| fold(lua, &all, operation))?,
        )?;
    }
    let shifting: [(&str, Operation); 5] = [
        ("lshift", |bits, count| bits << (count & 31)),
        ("rshift", |bits, count| bits >> (count & 31)),
        ("arshift", |bits, count| {
            (bits.cast_signed() >> (count & 31)).cast_unsigned()
        }),
        ("rol", |bits, count| bits.rotate_left(count & 31)),
        ("ror", |bits, count| bits.rotate_right(count & 31)),
    ];
    for (name, operation) in shifting {
        let run =
            move |_: &Lua, (one, count): (f64, f64)| Ok(signed(operation(bits(one), bits(count))));
        library.raw_set(name, native::function(lua, &[Number, Number], run)?)?;
    }
    let single: [(&str, Single); 3] = [
        ("tobit", |bits| bits),
        ("bnot", |bits| !bits),
        ("bswap", u32::swap_bytes),
    ];
    for (name, operation) in single {
        let run = move |_: &Lua, number: f64| Ok(signed(operation(bits(number))));
        library.raw_set(name, native::function(lua, &[Number], run)?)?;
    }
    library.raw_set("tohex", native::function(lua, &[Number], hexadecimal)?)?;
    Ok(library)
}

/// A number modulo 2^32, rounded to even. Adding 1.5 * 2^52 moves the integer part into the low
/// mantissa bits. This also matches BitOp beyond 2^51.
const fn bits(number: f64) -> u32 {
    const SHIFTED: f64 = 6_755_399_441_055_744.0;
    (number + SHIFTED).to_bits() as u32
}

fn signed(bits: u32) -> f64 {
    f64::from(bits.cast_signed())
}

fn fold(lua: &Lua, all: &MultiValue, operation: Operation) -> Result<f64, NativeError> {
    let mut folded = bits(number_at(lua, all, 1)?);
    // BitOp checks the remaining arguments from last to first.
    for number in (2..=all.len()).rev() {
        folded = operation(folded, bits(number_at(lua, all, number)?));
    }
    Ok(signed(folded))
}

fn hexadecimal(lua: &Lua, arguments: MultiValue) -> Result<String, NativeError> {
    let bits_of = |number| number_at(lua, &arguments, number).map(bits);
    let number = bits_of(1)?;
    let digits = if arguments.len() < 2 {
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
    Ok(all.get(8 - count..).unwrap_or_default().to_owned())
}
