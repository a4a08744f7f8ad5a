//! The `struct` library: packs numbers and strings by a format string.

use mlua::{Lua, Table};

use crate::ffi::Frame;
use crate::native::{self, NativeError, Returned, Value, bad_argument, text};
use crate::output::Output;

const INTEGER_BYTES_MAX: usize = 32;
/// Wider integers are padded with zeros.
const INTEGER_BYTES_USED: usize = 8;

/// Creates the library's table.
pub(crate) fn table(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    native::register(
        lua,
        &library,
        &[("pack", pack), ("unpack", unpack), ("size", size)],
    )?;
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
        let append = |sum: i32, digit: &u8| sum.checked_mul(10)?.checked_add((digit - b'0').into());
        let number = number.iter().try_fold(0, append);
        number.map_or_else(|| text("integral size overflow"), |it| Ok(it as usize))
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

    /// Appends the lowest `count` bytes of a number.
    fn put(&self, bits: u64, count: usize, packed: &mut Output) {
        let mut all = [0; INTEGER_BYTES_MAX];
        all[..INTEGER_BYTES_USED].copy_from_slice(&bits.to_le_bytes());
        if !self.is_little {
            all[..count].reverse();
        }
        packed.put(&all[..count]);
    }

    /// The lowest 64 bits of a number.
    fn bits(&self, bytes: &[u8]) -> u64 {
        let append = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        if self.is_little {
            bytes.iter().rfold(0, append)
        } else {
            bytes.iter().fold(0, append)
        }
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

fn pack(frame: &Frame<'_>) -> Returned {
    let mut layout = Layout::new(frame.string(1)?);
    let mut packed = Output::new(frame);
    let mut number = 2;
    while let Some((item, padding)) = layout.next(packed.len())? {
        (0..padding).for_each(|_| packed.push(0));
        let bits = |convert: fn(f64) -> u64| frame.number(number).map(convert);
        match item {
            Item::Padding => packed.push(0),
            Item::Unknown(option) => return unknown(option),
            // Redis reports the first missing argument as nil, not as "no value".
            Item::Terminated | Item::Bytes(_) if number > frame.len() => {
                return bad_argument(number, "string expected, got nil");
            }
            _ if number > frame.len() => return bad_argument(number, "number expected, got nil"),
            Item::Signed(count) | Item::Unsigned(count) => {
                layout.put(bits(integer)?, count, &mut packed);
            }
            Item::Float => layout.put(bits(|it| (it as f32).to_bits().into())?, 4, &mut packed),
            Item::Double => layout.put(bits(f64::to_bits)?, 8, &mut packed),
            Item::Terminated | Item::Bytes(_) => pack_string(frame, number, item, &mut packed)?,
        }
        number += usize::from(item != Item::Padding);
        packed.check()?;
    }
    packed.finish(frame)
}

fn pack_string(frame: &Frame<'_>, number: usize, item: Item, packed: &mut Output) -> Returned {
    let string = frame.string(number)?;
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

fn unpack(frame: &Frame<'_>) -> Returned {
    let (format, data) = (frame.string(1)?, frame.string(2)?);
    let mut at = match frame.optional_number(3)?.map_or(1, native::long) {
        0 => return bad_argument(3, "offset must be 1 or greater"),
        // A negative offset wraps around, far past the end.
        from => usize::try_from(from).unwrap_or(usize::MAX) - 1,
    };
    let mut layout = Layout::new(format);
    while let Some((item, padding)) = layout.next(at)? {
        at = at.saturating_add(padding);
        let too_short = || bad_argument(2, "data string too short");
        let Some(rest) = data.get(at..) else {
            return too_short();
        };
        let count = match item {
            Item::Unknown(option) => return unknown(option),
            Item::Bytes(0) => count_before(frame)?,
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
            Item::Terminated | Item::Bytes(_) => frame.push(Value::String(part))?,
            _ => frame.push(Value::Number(decoded(item, layout.bits(part))))?,
        }
    }
    frame.push(Value::Number((at + 1) as f64))
}

/// `c0` takes its length from the previous value.
fn count_before(frame: &Frame<'_>) -> Result<usize, NativeError> {
    if frame.pushed_count() > 0
        && let Some(count) = frame.take(|before| Ok(before.to_number()))?
    {
        return Ok(usize::try_from(native::long(count)).unwrap_or(usize::MAX));
    }
    text("format 'c0' needs a previous size")
}

fn decoded(item: Item, bits: u64) -> f64 {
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

fn size(frame: &Frame<'_>) -> Returned {
    let mut layout = Layout::new(frame.string(1)?);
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
    frame.push(Value::Number(at as f64))
}
