//! The `cmsgpack` library: MessagePack encoding and decoding, with nesting limits.

use mlua::Lua;

use crate::ffi::{Frame, Room, Table};
use crate::native::{self, Named, NativeError, Returned, Value, bad_argument, text};
use crate::output::Output;

/// Deeper tables are encoded as nil, as in Redis.
const WRITTEN_DEPTH_MAX: usize = 16;
const READ_DEPTH_MAX: usize = 128;
const FUNCTIONS: &[Named] = &[
    ("pack", pack),
    ("unpack", |it| unpack(it, 0, 0)),
    ("unpack_one", |it| unpack(it, 1, offset(it, 2)?)),
    ("unpack_limit", |it| {
        unpack(it, native::long(it.number(2)?), offset(it, 3)?)
    }),
];

/// Creates the library's table.
pub(crate) fn table(lua: &Lua) -> mlua::Result<mlua::Table> {
    let library = lua.create_table()?;
    library.raw_set("_NAME", "cmsgpack")?;
    library.raw_set("_VERSION", "lua-cmsgpack 0.4.0")?;
    library.raw_set("_DESCRIPTION", "MessagePack for Lua scripts")?;
    library.raw_set("_COPYRIGHT", "")?;
    native::register(lua, &library, FUNCTIONS)?;
    Ok(library)
}

// ---- writing -----------------------------------------------------------------------------------

fn pack(frame: &Frame<'_>) -> Returned {
    if frame.len() == 0 {
        return bad_argument(0, "MessagePack pack needs input.");
    }
    let mut packed = Output::new(frame);
    for value in frame.arguments() {
        write(value, &mut packed, 0)?;
    }
    packed.finish(frame)
}

fn write(value: Value<'_>, into: &mut Output, depth: usize) -> Returned {
    match value {
        Value::Boolean(false) => into.push(0xc2),
        Value::Boolean(true) => into.push(0xc3),
        Value::Number(number) => write_number(number, into),
        Value::String(string) => write_string(string, into),
        Value::Table(table) if depth < WRITTEN_DEPTH_MAX => {
            if let Some(start) = into.begin_table(table, depth) {
                write_table(table, into, depth)?;
                into.end_table(table, depth, start);
            }
        }
        _ => into.push(0xc0),
    }
    into.check()
}

/// Writes a type marker and a big-endian number of the given width.
fn marked(marker: u8, number: u64, bytes: usize, into: &mut Output) {
    into.push(marker);
    into.put(number.to_be_bytes().get(8 - bytes..).unwrap_or_default());
}

fn write_integer(number: i64, into: &mut Output) {
    let bits = number.cast_unsigned();
    match number {
        -32..=0x7f => into.push(bits as u8),
        0x80..=0xff => marked(0xcc, bits, 1, into),
        0x100..=0xffff => marked(0xcd, bits, 2, into),
        0x1_0000..=0xffff_ffff => marked(0xce, bits, 4, into),
        0x1_0000_0000.. => marked(0xcf, bits, 8, into),
        -0x80..=-33 => marked(0xd0, bits, 1, into),
        -0x8000..=-0x81 => marked(0xd1, bits, 2, into),
        -0x8000_0000..=-0x8001 => marked(0xd2, bits, 4, into),
        _ => marked(0xd3, bits, 8, into),
    }
}

fn write_number(number: f64, into: &mut Output) {
    if native::long(number) as f64 == number {
        return write_integer(number as i64, into);
    }
    let short = number as f32;
    if f64::from(short) == number {
        marked(0xca, short.to_bits().into(), 4, into);
    } else {
        marked(0xcb, number.to_bits(), 8, into);
    }
}

fn write_string(string: &[u8], into: &mut Output) {
    let len = string.len() as u64;
    match len {
        0..=31 => into.push(0xa0 | len as u8),
        32..=0xff => marked(0xd9, len, 1, into),
        0x100..=0xffff => marked(0xda, len, 2, into),
        _ => marked(0xdb, len, 4, into),
    }
    into.put(string);
}

fn write_table(table: Table<'_>, into: &mut Output, depth: usize) -> Returned {
    if let Some(indexes) = table.indexes()?.filter(|it| it.largest == it.count) {
        let count = indexes.count as u64;
        match count {
            0..=15 => into.push(0x90 | count as u8),
            16..=0xffff => marked(0xdc, count, 2, into),
            _ => marked(0xdd, count, 4, into),
        }
        for index in 1..=indexes.count {
            table.with_element(index, |element| write(element, into, depth + 1))?;
        }
        return Ok(());
    }
    let count = table.count()? as u64;
    match count {
        0..=15 => into.push(0x80 | count as u8),
        16..=0xffff => marked(0xde, count, 2, into),
        _ => marked(0xdf, count, 4, into),
    }
    table.for_each(|key, value| {
        write(key, into, depth + 1)?;
        write(value, into, depth + 1)
    })
}

// ---- reading -----------------------------------------------------------------------------------

fn offset(frame: &Frame<'_>, number: usize) -> Result<i64, NativeError> {
    Ok(frame.optional_number(number)?.map_or(0, native::long))
}

fn unpack(frame: &Frame<'_>, limit: i64, offset: i64) -> Returned {
    const VALUES_MAX: usize = 7000;
    let data = frame.string(1)?;
    let (Ok(limit), Ok(from)) = (usize::try_from(limit), usize::try_from(offset)) else {
        return text(format!(
            "Invalid request to unpack with offset of {offset} and limit of {}.",
            data.len()
        ));
    };
    if from > data.len() {
        return text(format!(
            "Start offset {from} greater than input length {}.",
            data.len()
        ));
    }
    // A limit and offset of 0 mean everything, and no next offset is returned.
    let is_whole = limit == 0 && from == 0;
    let mut reader = Reader {
        frame,
        rest: &data[from..],
    };
    while !reader.rest.is_empty() && (is_whole || frame.pushed_count() < limit) {
        if frame.pushed_count() >= VALUES_MAX {
            return text("too many results to unpack");
        }
        reader.value(0)?;
    }
    if is_whole {
        return Ok(());
    }
    frame.push(Value::Number(match reader.rest.len() {
        0 => -1.0,
        left => (data.len() - left) as f64,
    }))?;
    frame.make_first()
}

struct Reader<'a> {
    frame: &'a Frame<'a>,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], NativeError> {
        match self.rest.split_at_checked(count) {
            Some((taken, rest)) => {
                self.rest = rest;
                Ok(taken)
            }
            None => text("Missing bytes in input."),
        }
    }

    fn unsigned(&mut self, bytes: usize) -> Result<u64, NativeError> {
        let taken = self.take(bytes)?;
        Ok(taken
            .iter()
            .fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    fn signed(&mut self, bytes: usize) -> Result<Value<'a>, NativeError> {
        let unused = 64 - 8 * bytes as u32;
        let bits = self.unsigned(bytes)?;
        Ok(Value::Number(
            ((bits << unused).cast_signed() >> unused) as f64,
        ))
    }

    fn len(&mut self, bytes: usize) -> Result<usize, NativeError> {
        let len = self.unsigned(bytes)?;
        usize::try_from(len).or_else(|_| text("Missing bytes in input."))
    }

    /// Pushes the next value.
    fn value(&mut self, depth: usize) -> Returned {
        if depth > READ_DEPTH_MAX {
            return text("Too many nested data structures.");
        }
        let marker = self.unsigned(1)? as u8;
        let value = match marker {
            0x00..=0x7f => Value::Number(f64::from(marker)),
            0xe0..=0xff => Value::Number(f64::from(marker.cast_signed())),
            0x80..=0x8f => return self.map(usize::from(marker & 15), depth),
            0x90..=0x9f => return self.array(usize::from(marker & 15), depth),
            0xa0..=0xbf => self.string(usize::from(marker & 31))?,
            0xc0 => Value::Nil,
            0xc2 => Value::Boolean(false),
            0xc3 => Value::Boolean(true),
            0xc4 | 0xd9 => self.string_with_len(1)?,
            0xc5 | 0xda => self.string_with_len(2)?,
            0xc6 | 0xdb => self.string_with_len(4)?,
            0xca => Value::Number(f32::from_bits(self.unsigned(4)? as u32).into()),
            0xcb => Value::Number(f64::from_bits(self.unsigned(8)?)),
            0xcc..=0xcf => Value::Number(self.unsigned(1 << (marker - 0xcc))? as f64),
            0xd0..=0xd3 => self.signed(1 << (marker - 0xd0))?,
            0xdc | 0xdd => {
                let count = self.len(if marker == 0xdc { 2 } else { 4 })?;
                return self.array(count, depth);
            }
            0xde | 0xdf => {
                let count = self.len(if marker == 0xde { 2 } else { 4 })?;
                return self.map(count, depth);
            }
            _ => return text("Bad data format in input."),
        };
        self.frame.push(value)
    }

    fn string(&mut self, len: usize) -> Result<Value<'a>, NativeError> {
        self.take(len).map(Value::String)
    }

    fn string_with_len(&mut self, bytes: usize) -> Result<Value<'a>, NativeError> {
        let len = self.len(bytes)?;
        self.string(len)
    }

    fn array(&mut self, count: usize, depth: usize) -> Returned {
        self.frame.push_table(Room::Elements(0), |table| {
            (1..=count).try_for_each(|index| {
                self.value(depth + 1)?;
                table.set_element(index)
            })
        })
    }

    fn map(&mut self, count: usize, depth: usize) -> Returned {
        let frame = self.frame;
        frame.push_table(Room::Fields(0), |table| {
            (0..count).try_for_each(|_| {
                self.value(depth + 1)?;
                let is_key = frame.peek(|key| match key.value() {
                    Value::Number(number) => !number.is_nan(),
                    other => !matches!(other, Value::Nil),
                });
                self.value(depth + 1)?;
                if !is_key {
                    return text("Bad data format in input.");
                }
                table.set_field()
            })
        })
    }
}
