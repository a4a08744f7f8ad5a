//! Support for library functions written in Rust: argument checks, errors worded and positioned
//! like Lua's own, and yielding from long loops.

use mlua::{
    FromLuaMulti, Function, IntoLuaMulti, Lua, MultiValue, String as LuaString, Table, Value,
};

use crate::{ffi, limits};

/// The chunk name of the sandbox's own Lua code.
pub(crate) const PRELUDE: &str = "=holdfast";
/// How many stack frames are searched for the script's line.
const LEVELS_MAX: usize = 64;
/// The most arguments or results of one native call. `unpack` returns fewer than 8,000 values.
pub(crate) const VALUES_MAX: usize = 8_100;
/// The longest error message of a native function. It lives outside the Lua heap until the error
/// value is collected, so the memory limit does not see it.
const MESSAGE_BYTES_MAX: usize = 1 << 10;
/// The same holds for mlua's traceback. A longer one triggers a collection.
const TRACEBACK_BYTES_MAX: usize = 16 << 10;

/// An error in a native function.
#[derive(Debug)]
pub(crate) enum NativeError {
    /// A message. The caller's position is put in front of it.
    Text(String),
    /// The argument at this 1-based position is invalid.
    Argument(usize, String),
    /// An error table, as `redis.call` raises it.
    Reply(String),
    /// An error from Lua itself: out of memory, or an abort.
    Lua(mlua::Error),
}

impl From<mlua::Error> for NativeError {
    fn from(error: mlua::Error) -> Self {
        Self::Lua(error)
    }
}

pub(crate) fn text<R>(message: impl Into<String>) -> Result<R, NativeError> {
    Err(NativeError::Text(message.into()))
}

pub(crate) fn reply<R>(message: &str) -> Result<R, NativeError> {
    Err(NativeError::Reply(format!("ERR {message}")))
}

pub(crate) fn bad_argument<R>(number: usize, message: impl Into<String>) -> Result<R, NativeError> {
    Err(NativeError::Argument(number, message.into()))
}

/// The expected type of an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArgType {
    Anything,
    Str,
    OptionalStr,
    Number,
    OptionalNumber,
    Table,
    OptionalTable,
    Function,
    OptionalFunction,
    Coroutine,
}

impl ArgType {
    const fn of(letter: u8) -> Self {
        match letter {
            b's' => Self::Str,
            b'n' => Self::Number,
            b'N' => Self::OptionalNumber,
            b't' => Self::Table,
            b'T' => Self::OptionalTable,
            b'f' => Self::Function,
            b'F' => Self::OptionalFunction,
            b'c' => Self::Coroutine,
            _ => Self::Anything,
        }
    }

    /// Checks the argument at this 1-based position.
    fn check(self, lua: &Lua, arguments: &MultiValue, number: usize) -> Result<(), NativeError> {
        let value = arguments.get(number - 1);
        let is_absent = matches!(value, None | Some(Value::Nil));
        let wanted = match self {
            Self::Anything if value.is_none() => return bad_argument(number, "value expected"),
            Self::Anything => return Ok(()),
            Self::OptionalStr | Self::OptionalNumber | Self::OptionalFunction if is_absent => {
                return Ok(());
            }
            Self::OptionalTable if matches!(value, Some(Value::Nil | Value::Table(_))) => {
                return Ok(());
            }
            Self::OptionalTable => return bad_argument(number, "nil or table expected"),
            Self::Coroutine if matches!(value, Some(Value::Thread(_))) => return Ok(()),
            Self::Coroutine => return bad_argument(number, "coroutine expected"),
            Self::Str | Self::OptionalStr => "string",
            Self::Number | Self::OptionalNumber => "number",
            Self::Table => "table",
            Self::Function | Self::OptionalFunction => "function",
        };
        let fits = match value {
            Some(Value::Table(_)) => wanted == "table",
            Some(Value::Function(_)) => wanted == "function",
            _ if !matches!(wanted, "string" | "number") => false,
            Some(Value::Integer(_) | Value::Number(_)) => true,
            Some(Value::String(_)) if wanted == "string" => true,
            Some(text @ Value::String(_)) => lua.coerce_number(text.clone())?.is_some(),
            _ => false,
        };
        if fits {
            return Ok(());
        }
        let found = value.map_or("no value", kind);
        bad_argument(number, format!("{wanted} expected, got {found}"))
    }
}

/// The value's type, as Lua's `type` names it.
pub(crate) fn kind(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) | Value::Error(_) => "userdata",
        other => other.type_name(),
    }
}

/// The argument at this 1-based position, as a number.
pub(crate) fn number_at(
    lua: &Lua,
    arguments: &MultiValue,
    number: usize,
) -> Result<f64, NativeError> {
    ArgType::Number.check(lua, arguments, number)?;
    let value = arguments.get(number - 1).cloned().unwrap_or(Value::Nil);
    Ok(lua.coerce_number(value)?.unwrap_or_default())
}

/// The argument at this 1-based position, as a string.
pub(crate) fn string_at(
    lua: &Lua,
    arguments: &MultiValue,
    number: usize,
) -> Result<LuaString, NativeError> {
    ArgType::Str.check(lua, arguments, number)?;
    let value = arguments.get(number - 1).cloned().unwrap_or(Value::Nil);
    match lua.coerce_string(value)? {
        Some(text) => Ok(text),
        None => bad_argument(number, "string expected"),
    }
}

/// Converts a number to a 64-bit integer as C does on x86-64, where NaN and values out of range give
/// the minimum. Lua's own libraries convert their arguments this way.
pub(crate) fn long(number: f64) -> i64 {
    const BEYOND: f64 = 9_223_372_036_854_775_808.0;
    if (-BEYOND..BEYOND).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}

/// Converts a number to an `int` as `luaL_checkint` does: the low 32 bits of [`long`].
pub(crate) fn int(number: f64) -> i32 {
    long(number) as i32
}

/// Creates a Lua function that checks its arguments against `takes` and then calls `run`.
pub(crate) fn function<A, R>(
    lua: &Lua,
    takes: &'static [ArgType],
    run: impl Fn(&Lua, A) -> Result<R, NativeError> + 'static,
) -> mlua::Result<Function>
where
    A: FromLuaMulti,
    R: IntoLuaMulti,
{
    let callback = lua.create_function(move |lua, arguments: MultiValue| {
        let checked = takes
            .iter()
            .zip(1..)
            .try_for_each(|(takes, number)| takes.check(lua, &arguments, number));
        let result = checked
            .and_then(|()| A::from_lua_multi(arguments, lua).map_err(NativeError::from))
            .and_then(|arguments| run(lua, arguments));
        raise(lua, result)
    })?;
    ffi::limit_arguments(lua, callback)
}

/// `native.expect(letters, ...)`: checks arguments for the prelude. Each letter names a type.
pub(crate) fn expect(lua: &Lua, mut arguments: MultiValue) -> Result<(), NativeError> {
    let Some(Value::String(letters)) = arguments.pop_front() else {
        return Ok(());
    };
    let letters = letters.as_bytes();
    letters
        .iter()
        .zip(1..)
        .try_for_each(|(&letter, number)| ArgType::of(letter).check(lua, &arguments, number))
}

/// `native.fail(message)`: raises an error at the script's line, not the prelude's.
pub(crate) fn fail(_: &Lua, message: LuaString) -> Result<(), NativeError> {
    text(limits::truncated(&message.as_bytes(), MESSAGE_BYTES_MAX))
}

/// The error that a native function raises. The prelude's `pcall` converts it to a Lua value.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", String::from_utf8_lossy(.text))]
pub(crate) struct Raised {
    text: Box<[u8]>,
    form: Form,
}

/// The Lua value that a script catches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// A string.
    Text,
    /// A table with the field `err`.
    Reply,
}

impl Raised {
    fn new(text: &[u8], form: Form) -> Self {
        Self {
            text: text.get(..MESSAGE_BYTES_MAX).unwrap_or(text).into(),
            form,
        }
    }

    /// The error as a Lua value.
    fn value(&self, lua: &Lua) -> mlua::Result<Value> {
        let text = lua.create_string(&self.text)?;
        if self.form == Form::Text {
            return Ok(Value::String(text));
        }
        let table = lua.create_table_with_capacity(0, 1)?;
        table.raw_set("err", text)?;
        Ok(Value::Table(table))
    }
}

/// Converts a caught mlua error to the value that the script sees.
pub(crate) fn unwrap(lua: &Lua, error: &mlua::Error) -> mlua::Result<Value> {
    match error {
        mlua::Error::CallbackError { cause, traceback } => {
            if traceback.len() > TRACEBACK_BYTES_MAX {
                lua.gc_collect()?;
            }
            unwrap(lua, cause)
        }
        mlua::Error::ExternalError(error) if error.is::<Raised>() => error
            .downcast_ref::<Raised>()
            .map_or(Ok(Value::Nil), |raised| raised.value(lua)),
        other => {
            let message = crate::stdlib::redis::message(lua, other);
            lua.create_string(message).map(Value::String)
        }
    }
}

/// Converts a [`NativeError`] to the error that is raised.
pub(crate) fn raise<R>(lua: &Lua, result: Result<R, NativeError>) -> mlua::Result<R> {
    result.map_err(|error| {
        let message = match error {
            NativeError::Reply(message) => {
                let raised = Raised::new(message.as_bytes(), Form::Reply);
                return mlua::Error::external(raised);
            }
            NativeError::Lua(error) => return error,
            NativeError::Text(message) => located(lua, |_| message),
            NativeError::Argument(number, message) => located(lua, |name| {
                let name = name.unwrap_or("?");
                format!("bad argument #{number} to '{name}' ({message})")
            }),
        };
        mlua::Error::external(Raised::new(message.as_bytes(), Form::Text))
    })
}

/// Prefixes a message with the caller's position, as Lua's own functions do. A C caller has none.
/// `message` receives the name under which the function was called.
fn located(lua: &Lua, message: impl FnOnce(Option<&str>) -> String) -> String {
    let (mut name, mut place) = (name_at(lua, 0), None);
    for level in 1..LEVELS_MAX {
        let found = lua.inspect_stack(level, |debug| {
            let source = debug.source();
            let is_prelude = source.source.is_some_and(|source| source == PRELUDE);
            let line = debug.current_line();
            let place = source
                .short_src
                .zip(line)
                .map(|(source, line)| format!("{source}:{line}: "));
            (is_prelude, place)
        });
        match found {
            // For a function wrapped by the prelude, report the wrapper's name.
            Some((true, _)) => name = name_at(lua, level),
            Some((false, found)) => {
                place = found;
                break;
            }
            None => break,
        }
    }
    let message = message(name.as_deref());
    place.map_or_else(|| message.clone(), |place| format!("{place}{message}"))
}

fn name_at(lua: &Lua, level: usize) -> Option<String> {
    lua.inspect_stack(level, |debug| {
        debug.names().name.map(std::borrow::Cow::into_owned)
    })
    .flatten()
}

/// The chunk name and line of the script's innermost frame.
pub(crate) fn position(lua: &Lua) -> Option<(String, i32)> {
    for level in 1..LEVELS_MAX {
        let found = lua.inspect_stack(level, |debug| {
            let source = debug.source().source.map(std::borrow::Cow::into_owned);
            let line = debug.current_line();
            source
                .filter(|source| source != PRELUDE && !source.starts_with("=["))
                .zip(line.and_then(|line| i32::try_from(line).ok()))
        })?;
        if found.is_some() {
            return found;
        }
    }
    None
}

/// A summary of a table's keys.
pub(crate) struct Shape {
    pub count: usize,
    /// Whether all keys are positive integers.
    pub is_array: bool,
    pub largest: i64,
}

impl Shape {
    pub(crate) fn of(table: &Table) -> mlua::Result<Self> {
        let mut shape = Self {
            count: 0,
            is_array: true,
            largest: 0,
        };
        // Any value converts to a boolean, which needs no handle.
        table.for_each(|key: Value, _: bool| {
            shape.count += 1;
            match key {
                Value::Integer(index) if index > 0 => shape.largest = shape.largest.max(index),
                _ => shape.is_array = false,
            }
            Ok(())
        })?;
        Ok(shape)
    }
}

/// Calls `run` for each pair of a table, in no particular order.
pub(crate) fn each_pair(
    table: &Table,
    mut run: impl FnMut(&Value, &Value) -> Result<(), NativeError>,
) -> Result<(), NativeError> {
    let mut error = None;
    let walked = table.for_each(|key: Value, value: Value| {
        run(&key, &value).map_err(|found| {
            error = Some(found);
            mlua::Error::runtime("stopped")
        })
    });
    match error {
        Some(error) => Err(error),
        None => Ok(walked?),
    }
}

/// Counts the work of a long native call, so that it can yield and be killed.
pub(crate) struct Steps<'l> {
    lua: &'l Lua,
    taken: u64,
}

/// Steps between two checks of the clock.
const STEPS_PER_TICK: u64 = 1 << 16;
/// Copied bytes per step.
const BYTES_PER_STEP: usize = 64;
/// The most steps for one call: about a second.
const STEPS_MAX: u64 = 1 << 26;

impl<'l> Steps<'l> {
    pub(crate) const fn new(lua: &'l Lua) -> Self {
        Self { lua, taken: 0 }
    }

    /// Counts copied bytes.
    pub(crate) fn copied(&mut self, bytes: usize) -> Result<(), NativeError> {
        for _ in 0..bytes / BYTES_PER_STEP {
            self.take()?;
        }
        Ok(())
    }

    /// Counts one step.
    pub(crate) fn take(&mut self) -> Result<(), NativeError> {
        self.taken += 1;
        if self.taken.is_multiple_of(STEPS_PER_TICK) {
            if self.taken >= STEPS_MAX {
                return text("pattern too complex");
            }
            let tick: Function = self.lua.named_registry_value("tick")?;
            tick.call::<()>(())?;
        }
        Ok(())
    }
}
