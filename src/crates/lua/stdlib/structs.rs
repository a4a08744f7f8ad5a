//! The `struct` library: packs numbers and strings by a format string.

use mlua::{Lua, MultiValue, String as LuaString, Table, Value};

use crate::native::ArgType::{OptionalNumber, Str};
use crate::native::{self, NativeError, bad_argument, number_at, string_at, text};
use crate::output::Output;

const INTEGER_BYTES_MAX: usize = 32;
/// Wider integers are padded with zeros.
const INTEGER_BYTES_USED: usize = 8;

/// Creates the library's table.
pub(crate) fn table(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    const UNPACKED: &[native::ArgType] = &[Str, Str, OptionalNumber];
    library.raw_set("pack", native::function(lua, &[Str], pack)?)?;
    library.raw_set("unpack", native::function(lua, UNPACKED, unpack)?)?;
    library.raw_set("size", native::function(lua, &[Str], size)?)?;
    Ok(library)
}

/// One item of a format string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Item {
    Padding,
    Signed(usize),
    Unsigned(usize),
    Float,
    Double,
    /// A NUL-terminated string.
    Terminated,
    /// A string of fixed length. 0 means the whole string.
    Bytes(usize),
    /// An invalid format letter or digit.
    Unknown(u8),
}

impl Item {
    const fn bytes(self) -> usize {
        match self {
            Self::Padding => 1,
            Self::Signed(bytes) | Self::Unsigned(bytes) | Self::Bytes(bytes) => bytes,
            Self::Float => 4,
            Self::Double => 8,
            Self::Terminated | Self::Unknown(_) => 0,
        }
    }

    /// The padding before this item at offset `at`. Strings are not aligned.
    const fn padding(self, at: usize, alignment: usize) -> usize {
        let bytes = match self {
            Self::Bytes(_) => 0,
            other => other.bytes(),
        };
        let align = if bytes < alignment { bytes } else { alignment };
        match align.checked_sub(1) {
            // Redis uses this formula even for sizes that are not powers of two.
            Some(mask) => (align - (at & mask)) & mask,
            None => 0,
        }
    }
}

/// Parses a format string item by item.
struct Layout<'f> {
    rest: &'f [u8],
    is_little: bool,
    alignment: usize,
}

impl<'f> Layout<'f> {
    fn new(format: &'f [u8]) -> Self {
        Self {
            // Redis reads the format as a C string.
            rest: format.split(|&byte| byte == 0).next().unwrap_or_default(),
            is_little: true,
            alignment: 1,
        }
    }

    fn number(&mut self, otherwise: usize) -> Result<usize, NativeError> {
        let digits = self
            .rest
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        let (number, rest) = self.rest.split_at(digits);
        self.rest = rest;
        if digits == 0 {
            return Ok(otherwise);
        }
        let number = std::str::from_utf8(number)
            .ok()
            .and_then(|number| number.parse().ok());
        let number: Option<i32> = number;
        number
            .and_then(|number| usize::try_from(number).ok())
            .map_or_else(|| text("integral size overflow"), Ok)
    }

    fn integer_bytes(&mut self, otherwise: usize) -> Result<usize, NativeError> {
        match self.number(otherwise)? {
            bytes @ ..=INTEGER_BYTES_MAX => Ok(bytes),
            bytes => text(format!(
                "integral size {bytes} is larger than limit of {INTEGER_BYTES_MAX}"
            )),
        }
    }

    /// The next item, and the padding before it at offset `at`.
    fn next(&mut self, at: usize) -> Result<Option<(Item, usize)>, NativeError> {
        while let Some((&code, rest)) = self.rest.split_first() {
            self.rest = rest;
            let item = match code {
                b'<' | b'>' => {
                    self.is_little = code != b'>';
                    continue;
                }
                b' ' => continue,
                b'!' => {
                    let alignment = self.number(8)?;
                    if !alignment.is_power_of_two() {
                        return text(format!("alignment {alignment} is not a power of 2"));
                    }
                    self.alignment = alignment;
                    continue;
                }
                b'x' => Item::Padding,
                b'b' => Item::Signed(1),
                b'B' => Item::Unsigned(1),
                b'h' => Item::Signed(2),
                b'H' => Item::Unsigned(2),
                b'l' => Item::Signed(8),
                b'L' | b'T' => Item::Unsigned(8),
                b'i' => Item::Signed(self.integer_bytes(4)?),
                b'I' => Item::Unsigned(self.integer_bytes(4)?),
                b'f' => Item::Float,
                b'd' => Item::Double,
                b's' => Item::Terminated,
                b'c' => Item::Bytes(self.number(1)?),
                other if other.is_ascii_alphanumeric() => Item::Unknown(other),
                other => return unknown(other),
            };
            let padding = item.padding(at, self.alignment);
            return Ok(Some((item, padding)));
        }
        Ok(None)
    }

    fn ordered(&self, little: &[u8]) -> Vec<u8> {
        let mut bytes = little.to_vec();
        if !self.is_little {
            bytes.reverse();
        }
        bytes
    }
}

fn unknown<R>(option: u8) -> Result<R, NativeError> {
    bad_argument(1, format!("invalid format option '{}'", char::from(option)))
}

/// A number as 64 bits, in two's complement.
fn integer(number: f64) -> u64 {
    if number < 0.0 {
        (number as i64).cast_unsigned()
    } else {
        number as u64
    }
}

fn pack(lua: &Lua, mut arguments: MultiValue) -> Result<LuaString, NativeError> {
    let format = string_at(lua, &arguments, 1)?;
    // Redis reports the first missing argument as nil, not as "no value".
    arguments.push_back(Value::Nil);
    let format = format.as_bytes();
    let mut layout = Layout::new(&format);
    let mut packed = Output::new(lua);
    let mut number = 2;
    while let Some((item, padding)) = layout.next(packed.len())? {
        (0..padding).for_each(|_| packed.push(0));
        match item {
            Item::Padding => packed.push(0),
            Item::Unknown(option) => return unknown(option),
            Item::Signed(bytes) | Item::Unsigned(bytes) => {
                let mut little = [0; INTEGER_BYTES_MAX];
                let value = integer(number_at(lua, &arguments, number)?).to_le_bytes();
                for (to, from) in little.iter_mut().zip(value) {
                    *to = from;
                }
                packed.put(&layout.ordered(little.get(..bytes).unwrap_or_default()));
            }
            Item::Float => {
                let value = number_at(lua, &arguments, number)? as f32;
                packed.put(&layout.ordered(&value.to_le_bytes()));
            }
            Item::Double => {
                let value = number_at(lua, &arguments, number)?;
                packed.put(&layout.ordered(&value.to_le_bytes()));
            }
            Item::Terminated | Item::Bytes(_) => {
                pack_string(lua, &arguments, number, item, &mut packed)?;
            }
        }
        number += usize::from(item != Item::Padding);
        packed.check()?;
    }
    packed.finish(lua)
}

fn pack_string(
    lua: &Lua,
    arguments: &MultiValue,
    number: usize,
    item: Item,
    packed: &mut Output,
) -> Result<(), NativeError> {
    let string = string_at(lua, arguments, number)?;
    let string = string.as_bytes();
    let count = match item {
        Item::Bytes(count) if count > 0 => count,
        _ => string.len(),
    };
    let Some(part) = string.get(..count) else {
        // Redis blames the following argument.
        return bad_argument(number + 1, "string too short");
    };
    packed.put(part);
    if item == Item::Terminated {
        packed.push(0);
    }
    Ok(())
}

fn unpack(
    lua: &Lua,
    (format, data, from): (LuaString, LuaString, Option<f64>),
) -> Result<MultiValue, NativeError> {
    let (format, data) = (format.as_bytes(), data.as_bytes());
    let mut at = match from.map_or(1, native::long) {
        0 => return bad_argument(3, "offset must be 1 or greater"),
        // A negative offset wraps around, far past the end.
        from => usize::try_from(from).unwrap_or(usize::MAX) - 1,
    };
    let mut layout = Layout::new(&format);
    let mut found = MultiValue::new();
    while let Some((item, padding)) = layout.next(at)? {
        if found.len() >= native::VALUES_MAX {
            return text("stack overflow (too many results)");
        }
        at = at.saturating_add(padding);
        let too_short = || bad_argument(2, "data string too short");
        let Some(rest) = data.get(at..) else {
            return too_short();
        };
        let count = match item {
            Item::Unknown(option) => return unknown(option),
            Item::Bytes(0) => count_before(lua, &mut found)?,
            Item::Terminated => match rest.iter().position(|&byte| byte == 0) {
                Some(end) => end,
                None => return text("unfinished string in data"),
            },
            other => other.bytes(),
        };
        let Some(part) = rest.get(..count) else {
            return too_short();
        };
        at += count + usize::from(item == Item::Terminated);
        match item {
            Item::Padding => {}
            Item::Terminated | Item::Bytes(_) => {
                found.push_back(Value::String(lua.create_string(part)?));
            }
            _ => found.push_back(Value::Number(decoded(item, &layout.ordered(part)))),
        }
    }
    found.push_back(Value::Number((at + 1) as f64));
    Ok(found)
}

/// `c0` takes its length from the previous value.
fn count_before(lua: &Lua, found: &mut MultiValue) -> Result<usize, NativeError> {
    let before = found.pop_back().unwrap_or(Value::Nil);
    match lua.coerce_number(before)? {
        Some(count) => Ok(usize::try_from(native::long(count)).unwrap_or(usize::MAX)),
        None => text("format 'c0' needs a previous size"),
    }
}

fn decoded(item: Item, little: &[u8]) -> f64 {
    let mut wide = [0; 8];
    for (to, from) in wide.iter_mut().zip(little) {
        *to = *from;
    }
    let bits = u64::from_le_bytes(wide);
    match item {
        Item::Float => f64::from(f32::from_bits(bits as u32)),
        Item::Double => f64::from_bits(bits),
        Item::Signed(0) => 0.0,
        Item::Signed(bytes) => {
            let unused = 64 - 8 * bytes.min(INTEGER_BYTES_USED) as u32;
            ((bits << unused).cast_signed() >> unused) as f64
        }
        _ => bits as f64,
    }
}

fn size(_: &Lua, format: LuaString) -> Result<f64, NativeError> {
    let format = format.as_bytes();
    let mut layout = Layout::new(&format);
    let mut at = 0_usize;
    while let Some((item, padding)) = layout.next(at)? {
        match item {
            Item::Terminated => return bad_argument(1, "option 's' has no fixed size"),
            Item::Bytes(0) => return bad_argument(1, "option 'c0' has no fixed size"),
            _ => {}
        }
        at = at.saturating_add(padding).saturating_add(item.bytes());
        if at > i32::MAX as usize {
            return text("format result too large");
        }
    }
    Ok(at as f64)
}
