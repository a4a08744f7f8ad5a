//! The `cjson` library: JSON, nested at most so deep, with the settings of lua-cjson.
//!
//! - `writer` values to text · `reader` text to values · `number` the numbers in it

mod decode;
mod encode;
mod number;

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::rc::Rc;

use mlua::{Lua, MultiValue, Table, Value};

use crate::native::{self, NativeError, bad_argument};

/// The deepest nesting, whatever a script asks for: beyond it our own stack would be at risk.
const DEPTH_LIMIT: usize = 1000;
const PRECISION_MAX: i32 = 14;

/// What a script has switched.
#[derive(Clone, Copy, Debug)]
struct Settings {
    encode_depth_max: usize,
    decode_depth_max: usize,
    precision: usize,
    keeps_buffer: bool,
    /// Arrays with holes: whether they become objects, and from which ratio and size on.
    sparse: (bool, usize, usize),
    encode_invalid: Invalid,
    decode_invalid: Invalid,
}

/// What becomes of numbers that JSON does not have.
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
            sparse: (false, 2, 10),
            encode_invalid: Invalid::Refused,
            decode_invalid: Invalid::Written,
        }
    }
}

type Shared = Rc<RefCell<Settings>>;

/// Makes a table of the library's functions, with settings of its own.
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
        let json = native::text_at(lua, &arguments, 1)?;
        let settings = *settings.borrow();
        decode::read(lua, &json.as_bytes(), &settings)
    };
    library.raw_set("decode", native::function(lua, &[], decode)?)?;
    sizes(lua, &library, &shared)?;
    choices(lua, &library, &shared)?;
    Ok(library)
}

/// The one argument that there must be.
fn only(mut arguments: MultiValue) -> Result<Value, NativeError> {
    match (arguments.len(), arguments.pop_front()) {
        (1, Some(value)) => Ok(value),
        _ => bad_argument(1, "expected 1 argument"),
    }
}

/// Refuses more arguments than a switch takes.
fn at_most(count: usize, arguments: &MultiValue) -> Result<(), NativeError> {
    if arguments.len() > count {
        return bad_argument(count + 1, "found too many arguments");
    }
    Ok(())
}

/// The whole number that a switch is to become, if it is given.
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
    // Whichever argument it is, the first one is named, as in lua-cjson.
    bad_argument(1, format!("expected integer between {least} and {largest}"))
}

/// Which of these words a switch is to become, if one is given; true and false stand for the first two.
fn choice(lua: &Lua, arguments: &MultiValue, words: &[&str]) -> Result<Option<usize>, NativeError> {
    match arguments.front() {
        None | Some(Value::Nil) => return Ok(None),
        Some(Value::Boolean(value)) => return Ok(Some(usize::from(*value))),
        Some(_) => {}
    }
    let word = native::text_at(lua, arguments, 1)?;
    let word = word.as_bytes();
    match words.iter().position(|known| known.as_bytes() == &*word) {
        Some(place) => Ok(Some(place)),
        None => {
            let word = crate::limits::message(lua, &word);
            bad_argument(1, format!("invalid option '{word}'"))
        }
    }
}

/// The settings that are numbers.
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

/// The settings that are words.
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
    let keeping = Rc::clone(shared);
    let keep = move |lua: &Lua, arguments: MultiValue| {
        at_most(1, &arguments)?;
        let mut settings = keeping.borrow_mut();
        if let Some(chosen) = choice(lua, &arguments, &["off", "on"])? {
            settings.keeps_buffer = chosen == 1;
        }
        Ok(settings.keeps_buffer)
    };
    library.raw_set("encode_keep_buffer", native::function(lua, &[], keep)?)?;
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
