//! Encoding version 4: one CBOR item (RFC 8949) with definite lengths.
//!
//! An array of numbers of one type is a little-endian typed array (RFC 8746). Its floats are
//! widened to doubles exactly: 0.1 that was stored with 32 bits becomes 0.10000000149011612.

use super::text::{self, Node, Text, Tree};

/// Major types.
const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const STRING: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;

/// RedisJSON's private tag for an array of bfloat16.
const TAG_BFLOAT16: u64 = 0x1_0000;

/// The JSON text of `item`, or `None` if it is malformed or has no JSON equivalent.
pub(super) fn to_text(item: &[u8]) -> Option<Vec<u8>> {
    let mut input = Cbor(item);
    text::print(&mut input).filter(|_| input.0.is_empty())
}

/// The unread input.
struct Cbor<'a>(&'a [u8]);

/// The head of an item.
struct Head {
    major: u8,
    /// The low five bits of the first byte.
    info: u8,
    argument: u64,
}

impl<'a> Cbor<'a> {
    fn take(&mut self, count: u64) -> Option<&'a [u8]> {
        self.0.split_off(..usize::try_from(count).ok()?)
    }

    fn head(&mut self) -> Option<Head> {
        let first = *self.0.split_off_first()?;
        let info = first & 0x1f;
        let big_endian = |bytes: &[u8]| {
            let bytes = bytes.iter();
            bytes.fold(0, |value, &byte| value << 8 | u64::from(byte))
        };
        let argument = match info {
            ..24 => u64::from(info),
            24 => big_endian(self.take(1)?),
            25 => big_endian(self.take(2)?),
            26 => big_endian(self.take(4)?),
            27 => big_endian(self.take(8)?),
            _ => return None,
        };
        Some(Head {
            major: first >> 5,
            info,
            argument,
        })
    }

    /// The content of the next item, which must be a string of this major type.
    fn content(&mut self, major: u8) -> Option<&'a [u8]> {
        let head = self.head().filter(|head| head.major == major)?;
        self.take(head.argument)
    }
}

impl Tree for Cbor<'_> {
    fn node(&mut self, text: &mut Text) -> Option<Node> {
        let head = self.head()?;
        let argument = head.argument;
        match (head.major, head.info) {
            (UNSIGNED, _) => text.integer(argument),
            (NEGATIVE, _) => text.integer(!i64::try_from(argument).ok()?),
            (STRING, _) => text.string(self.take(argument)?)?,
            (ARRAY, _) => return Some(Node::Array(argument)),
            (MAP, _) => return Some(Node::Object(argument)),
            (TAG, _) => typed_array(argument, self.content(BYTES)?, text)?,
            (SIMPLE, 20) => text.literal("false"),
            (SIMPLE, 21) => text.literal("true"),
            (SIMPLE, 22) => text.literal("null"),
            (SIMPLE, 25) => text.float(half(argument.try_into().ok()?))?,
            (SIMPLE, 26) => text.float(f32::from_bits(argument.try_into().ok()?).into())?,
            (SIMPLE, 27) => text.float(f64::from_bits(argument))?,
            _ => return None,
        }
        Some(Node::Printed)
    }

    fn name(&mut self, text: &mut Text) -> Option<()> {
        text.string(self.content(STRING)?)
    }
}

fn typed_array(tag: u64, bytes: &[u8], text: &mut Text) -> Option<()> {
    match tag {
        64 => integers(bytes, text, u8::from_le_bytes),
        69 => integers(bytes, text, u16::from_le_bytes),
        70 => integers(bytes, text, u32::from_le_bytes),
        71 => integers(bytes, text, u64::from_le_bytes),
        72 => integers(bytes, text, i8::from_le_bytes),
        77 => integers(bytes, text, i16::from_le_bytes),
        78 => integers(bytes, text, i32::from_le_bytes),
        79 => integers(bytes, text, i64::from_le_bytes),
        84 => elements(bytes, text, |text, bits| {
            text.float(half(u16::from_le_bytes(bits)))
        }),
        85 => elements(bytes, text, |text, bits| {
            text.float(f32::from_le_bytes(bits).into())
        }),
        86 => elements(bytes, text, |text, bits| {
            text.float(f64::from_le_bytes(bits))
        }),
        TAG_BFLOAT16 => elements(bytes, text, |text, [low, high]| {
            text.float(f32::from_le_bytes([0, 0, low, high]).into())
        }),
        _ => None,
    }
}

fn integers<const WIDTH: usize, T: Into<i128>>(
    bytes: &[u8],
    text: &mut Text,
    decode: fn([u8; WIDTH]) -> T,
) -> Option<()> {
    elements(bytes, text, |text, bits| {
        text.integer(decode(bits));
        Some(())
    })
}

fn elements<const WIDTH: usize>(
    bytes: &[u8],
    text: &mut Text,
    print: impl Fn(&mut Text, [u8; WIDTH]) -> Option<()>,
) -> Option<()> {
    let (elements, []) = bytes.as_chunks::<WIDTH>() else {
        return None;
    };
    text.literal("[");
    for (index, element) in elements.iter().enumerate() {
        if index > 0 {
            text.literal(",");
        }
        print(text, *element)?;
    }
    text.literal("]");
    Some(())
}

/// The value of an IEEE 754 half-precision float. Infinities become NaN.
fn half(bits: u16) -> f64 {
    let fraction = f64::from(bits & 0x3ff);
    let magnitude = match (bits >> 10) & 0x1f {
        0 => fraction / f64::from(1 << 24),
        31 => f64::NAN,
        exponent => (1024.0 + fraction) * f64::from(1 << exponent) / f64::from(1 << 25),
    };
    if bits >> 15 == 0 {
        magnitude
    } else {
        -magnitude
    }
}
