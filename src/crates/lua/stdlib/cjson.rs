//! The `cjson` library, with lua-cjson's settings and a fixed nesting limit.
//!
//! `encode` and `decode` convert values; `number` parses numbers as C does.

mod decode;
mod encode;
mod number;

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::rc::Rc;

use mlua::{Lua, MultiValue, Table, Value};

use crate::limits;
use crate::native::{self, NativeError, bad_argument};

/// The nesting limit, whatever a script sets. It protects the Rust stack.
const DEPTH_LIMIT: usize = 1000;
/// The most heap that decoding takes for one byte: `[` makes a table, and an element in another.
pub(crate) const HEAP_BYTES_PER_BYTE_MAX: usize = 256;
const PRECISION_MAX: i32 = 14;
/// A table whose metatable has this field is encoded as an array, even if it is empty.
const ARRAY_MARK: &str = "__is_cjson_array";
/// The name in the Lua registry of the read-only metatable with that field. It is an empty proxy.
pub(crate) const ARRAY_METATABLE: &str = "array_metatable";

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

type Shared = Rc<RefCell<Settings>>;

/// Creates a `cjson` instance with its own settings.
pub(crate) fn table(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library.raw_set("_NAME", "cjson")?;
    library.raw_set("_VERSION", "2.1.0")?;
    library.raw_set("null", Value::NULL)?;
    let shared = Shared::default();
    let settings = Rc::clone(&shared);
    let encode = move |lua: &Lua, arguments: MultiValue| {
        let value = only(arguments)?;
        let settings = *settings.borrow();
        encode::write(lua, &value, &settings)?.finish(lua)
    };
    library.raw_set("encode", native::function(lua, &[], encode)?)?;
    let settings = Rc::clone(&shared);
    let decode = move |lua: &Lua, arguments: MultiValue| {
        let arguments = MultiValue::from_iter([only(arguments)?]);
        let json = native::string_at(lua, &arguments, 1)?;
        let settings = *settings.borrow();
        let json = json.as_bytes();
        let bytes_max = json.len().saturating_mul(HEAP_BYTES_PER_BYTE_MAX);
        limits::prepaid(lua, bytes_max, || decode::read(lua, &json, &settings))
    };
    library.raw_set("decode", native::function(lua, &[], decode)?)?;
    sizes(lua, &library, &shared)?;
    choices(lua, &library, &shared)?;
    switches(lua, &library, &shared)?;
    Ok(library)
}

/// Requires exactly one argument.
fn only(mut arguments: MultiValue) -> Result<Value, NativeError> {
    match (arguments.len(), arguments.pop_front()) {
        (1, Some(value)) => Ok(value),
        _ => bad_argument(1, "expected 1 argument"),
    }
}

/// Refuses more than `count` arguments.
fn at_most(count: usize, arguments: &MultiValue) -> Result<(), NativeError> {
    if arguments.len() > count {
        return bad_argument(count + 1, "found too many arguments");
    }
    Ok(())
}

/// An optional integer argument within `range`.
fn wanted(
    lua: &Lua,
    arguments: &MultiValue,
    number: usize,
    range: RangeInclusive<i32>,
) -> Result<Option<usize>, NativeError> {
    if matches!(arguments.get(number - 1), None | Some(Value::Nil)) {
        return Ok(None);
    }
    let wanted = native::int(native::number_at(lua, arguments, number)?);
    if range.contains(&wanted) {
        return Ok(usize::try_from(wanted).ok());
    }
    let (least, largest) = range.into_inner();
    // lua-cjson always blames the first argument.
    bad_argument(1, format!("expected integer between {least} and {largest}"))
}

/// The index of the optional first argument in `words`. False and true mean 0 and 1.
fn choice(lua: &Lua, arguments: &MultiValue, words: &[&str]) -> Result<Option<usize>, NativeError> {
    match arguments.front() {
        None | Some(Value::Nil) => return Ok(None),
        Some(Value::Boolean(value)) => return Ok(Some(usize::from(*value))),
        Some(_) => {}
    }
    let word = native::string_at(lua, arguments, 1)?;
    let word = word.as_bytes();
    match words.iter().position(|known| known.as_bytes() == &*word) {
        Some(place) => Ok(Some(place)),
        None => {
            let word = limits::message(lua, &word);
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
        let set = move |lua: &Lua, arguments: MultiValue| {
            at_most(1, &arguments)?;
            let mut settings = shared.borrow_mut();
            let value = place(&mut settings);
            if let Some(wanted) = wanted(lua, &arguments, 1, 1..=largest)? {
                *value = wanted;
            }
            Ok(*value as f64)
        };
        library.raw_set(name, native::function(lua, &[], set)?)?;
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
        let set = move |lua: &Lua, arguments: MultiValue| {
            at_most(1, &arguments)?;
            let mut settings = shared.borrow_mut();
            let value = place(&mut settings);
            match choice(lua, &arguments, words)? {
                None => {}
                Some(0) => *value = Invalid::Refused,
                Some(1) => *value = Invalid::Written,
                Some(_) => *value = Invalid::Null,
            }
            Ok(match value {
                Invalid::Refused => Value::Boolean(false),
                Invalid::Written => Value::Boolean(true),
                Invalid::Null => Value::String(lua.create_string("null")?),
            })
        };
        library.raw_set(name, native::function(lua, &[], set)?)?;
    }
    let sparse = Rc::clone(shared);
    let set = move |lua: &Lua, arguments: MultiValue| {
        at_most(3, &arguments)?;
        let place = &mut sparse.borrow_mut().sparse;
        if let Some(chosen) = choice(lua, &arguments, &["off", "on"])? {
            place.0 = chosen == 1;
        }
        if let Some(ratio) = wanted(lua, &arguments, 2, 0..=i32::MAX)? {
            place.1 = ratio;
        }
        if let Some(safe) = wanted(lua, &arguments, 3, 0..=i32::MAX)? {
            place.2 = safe;
        }
        Ok((place.0, place.1 as f64, place.2 as f64))
    };
    library.raw_set("encode_sparse_array", native::function(lua, &[], set)?)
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
        let set = move |lua: &Lua, arguments: MultiValue| {
            at_most(1, &arguments)?;
            let mut settings = shared.borrow_mut();
            let value = place(&mut settings);
            if let Some(chosen) = choice(lua, &arguments, &["off", "on"])? {
                *value = chosen == 1;
            }
            Ok(*value)
        };
        library.raw_set(name, native::function(lua, &[], set)?)?;
    }
    Ok(())
}
