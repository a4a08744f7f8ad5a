//! The `cjson` library, with lua-cjson's settings and a fixed nesting limit.
//!
//! `encode` and `decode` convert values; `number` parses numbers as C does.

mod decode;
mod encode;
mod number;

use std::cell::Cell;
use std::ffi::CStr;
use std::ops::RangeInclusive;
use std::rc::Rc;

use mlua::{Lua, Table};

use crate::ffi::Frame;
use crate::limits;
use crate::native::{self, NativeError, Returned, Value, bad_argument};

/// The nesting limit, whatever a script sets. It protects the Rust stack.
const DEPTH_LIMIT: usize = 1000;
const PRECISION_MAX: i32 = 14;
/// A table whose metatable has this field is encoded as an array, even if it is empty.
const ARRAY_MARK: &str = "__is_cjson_array";
/// The name in the Lua registry of the read-only metatable with that field. It is an empty proxy.
pub(crate) const ARRAY_METATABLE: &CStr = c"array_metatable";

/// The settings of one `cjson` instance.
#[derive(Clone, Copy, Debug)]
struct Settings {
    encode_depth_max: usize,
    decode_depth_max: usize,
    precision: usize,
    keeps_buffer: bool,
    /// Whether decoded arrays get a metatable with [`ARRAY_MARK`].
    marks_arrays: bool,
    /// Sparse arrays: whether to encode them as objects, the ratio, and the length that is always
    /// safe.
    sparse: (bool, usize, usize),
    encode_invalid: Invalid,
    decode_invalid: Invalid,
}

/// How NaN and infinity are handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Invalid {
    Refused,
    Written,
    Null,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            encode_depth_max: DEPTH_LIMIT,
            decode_depth_max: DEPTH_LIMIT,
            precision: 14,
            keeps_buffer: true,
            marks_arrays: false,
            sparse: (false, 2, 10),
            encode_invalid: Invalid::Refused,
            decode_invalid: Invalid::Written,
        }
    }
}

type Shared = Rc<Cell<Settings>>;

/// Creates a `cjson` instance with its own settings.
pub(crate) fn table(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library.raw_set("_NAME", "cjson")?;
    library.raw_set("_VERSION", "2.1.0")?;
    library.raw_set("null", mlua::Value::NULL)?;
    let shared = Shared::default();
    let settings = Rc::clone(&shared);
    let encode = move |frame: &Frame<'_>| {
        expect_one(frame)?;
        encode::write(frame, frame.value(1), &settings.get())?.finish(frame)
    };
    library.raw_set("encode", native::function(lua, encode)?)?;
    let settings = Rc::clone(&shared);
    let decode = move |frame: &Frame<'_>| {
        expect_one(frame)?;
        decode::read(frame, frame.string(1)?, &settings.get())
    };
    library.raw_set("decode", native::function(lua, decode)?)?;
    sizes(lua, &library, &shared)?;
    choices(lua, &library, &shared)?;
    switches(lua, &library, &shared)?;
    Ok(library)
}

fn expect_one(frame: &Frame<'_>) -> Returned {
    if frame.len() != 1 {
        return bad_argument(1, "expected 1 argument");
    }
    Ok(())
}

/// Refuses more than `count` arguments.
fn at_most(count: usize, frame: &Frame<'_>) -> Returned {
    if frame.len() > count {
        return bad_argument(count + 1, "found too many arguments");
    }
    Ok(())
}

/// An optional integer argument within `range`.
fn wanted(
    frame: &Frame<'_>,
    number: usize,
    range: RangeInclusive<i32>,
) -> Result<Option<usize>, NativeError> {
    let Some(wanted) = frame.optional_number(number)?.map(native::int) else {
        return Ok(None);
    };
    if range.contains(&wanted) {
        return Ok(usize::try_from(wanted).ok());
    }
    let (least, largest) = range.into_inner();
    // lua-cjson always blames the first argument.
    bad_argument(1, format!("expected integer between {least} and {largest}"))
}

/// The index of the optional first argument in `words`. False and true mean 0 and 1.
fn choice(frame: &Frame<'_>, words: &[&str]) -> Result<Option<usize>, NativeError> {
    let word = match frame.value(1) {
        Value::Nil => return Ok(None),
        Value::Boolean(value) => return Ok(Some(usize::from(value))),
        _ => frame.string(1)?,
    };
    match words.iter().position(|known| known.as_bytes() == word) {
        Some(place) => Ok(Some(place)),
        None => {
            let word = limits::truncated(word, frame.mailbox.limits.get().message_bytes_max());
            bad_argument(1, format!("invalid option '{word}'"))
        }
    }
}

/// Adds the numeric settings.
fn sizes(lua: &Lua, library: &Table, shared: &Shared) -> mlua::Result<()> {
    type Place = fn(&mut Settings) -> &mut usize;
    let all: [(&str, i32, Place); 3] = [
        ("encode_max_depth", i32::MAX, |all| {
            &mut all.encode_depth_max
        }),
        ("decode_max_depth", i32::MAX, |all| {
            &mut all.decode_depth_max
        }),
        ("encode_number_precision", PRECISION_MAX, |all| {
            &mut all.precision
        }),
    ];
    for (name, largest, place) in all {
        let shared = Rc::clone(shared);
        let set = move |frame: &Frame<'_>| {
            at_most(1, frame)?;
            let mut settings = shared.get();
            let value = place(&mut settings);
            if let Some(wanted) = wanted(frame, 1, 1..=largest)? {
                *value = wanted;
            }
            let now = *value as f64;
            shared.set(settings);
            frame.push(Value::Number(now))
        };
        library.raw_set(name, native::function(lua, set)?)?;
    }
    Ok(())
}

/// Adds the enumerated settings.
fn choices(lua: &Lua, library: &Table, shared: &Shared) -> mlua::Result<()> {
    type Place = fn(&mut Settings) -> &mut Invalid;
    let all: [(&str, Place); 2] = [
        ("encode_invalid_numbers", |all| &mut all.encode_invalid),
        ("decode_invalid_numbers", |all| &mut all.decode_invalid),
    ];
    for (name, place) in all {
        let shared = Rc::clone(shared);
        let words = if name == "encode_invalid_numbers" {
            &["off", "on", "null"][..]
        } else {
            &["off", "on"]
        };
        let set = move |frame: &Frame<'_>| {
            at_most(1, frame)?;
            let mut settings = shared.get();
            let value = place(&mut settings);
            match choice(frame, words)? {
                None => {}
                Some(0) => *value = Invalid::Refused,
                Some(1) => *value = Invalid::Written,
                Some(_) => *value = Invalid::Null,
            }
            let now = *value;
            shared.set(settings);
            frame.push(match now {
                Invalid::Refused => Value::Boolean(false),
                Invalid::Written => Value::Boolean(true),
                Invalid::Null => Value::String(b"null"),
            })
        };
        library.raw_set(name, native::function(lua, set)?)?;
    }
    let settings = Rc::clone(shared);
    let set = move |frame: &Frame<'_>| {
        at_most(3, frame)?;
        let mut place = settings.get().sparse;
        // As in lua-cjson, a wrong argument leaves those before it in force.
        let store = |sparse| settings.update(|it| Settings { sparse, ..it });
        if let Some(chosen) = choice(frame, &["off", "on"])? {
            place.0 = chosen == 1;
            store(place);
        }
        if let Some(ratio) = wanted(frame, 2, 0..=i32::MAX)? {
            place.1 = ratio;
            store(place);
        }
        if let Some(safe) = wanted(frame, 3, 0..=i32::MAX)? {
            place.2 = safe;
            store(place);
        }
        frame.push(Value::Boolean(place.0))?;
        frame.push(Value::Number(place.1 as f64))?;
        frame.push(Value::Number(place.2 as f64))
    };
    library.raw_set("encode_sparse_array", native::function(lua, set)?)
}

/// Adds the settings that are on or off.
fn switches(lua: &Lua, library: &Table, shared: &Shared) -> mlua::Result<()> {
    type Place = fn(&mut Settings) -> &mut bool;
    let all: [(&str, Place); 2] = [
        ("encode_keep_buffer", |all| &mut all.keeps_buffer),
        ("decode_array_with_array_mt", |all| &mut all.marks_arrays),
    ];
    for (name, place) in all {
        let shared = Rc::clone(shared);
        let set = move |frame: &Frame<'_>| {
            at_most(1, frame)?;
            let mut settings = shared.get();
            let value = place(&mut settings);
            if let Some(chosen) = choice(frame, &["off", "on"])? {
                *value = chosen == 1;
            }
            let now = *value;
            shared.set(settings);
            frame.push(Value::Boolean(now))
        };
        library.raw_set(name, native::function(lua, set)?)?;
    }
    Ok(())
}
