//! Native functions: how they fail, and how they let a script give way.

use mlua::{
    FromLuaMulti, Function, IntoLuaMulti, Lua, MultiValue, String as LuaString, Table, Value,
};

use crate::{ffi, limits};

/// The name of our own Lua code in tracebacks.
pub(crate) const PRELUDE: &str = "=holdfast";
/// Frames that are looked at to find the script's line.
const LEVELS_MAX: usize = 64;
/// The most arguments or results of one native call. `unpack` returns fewer than 8,000 values.
pub(crate) const VALUES_MAX: usize = 8_100;
/// The longest error message of a native function. It lives outside the Lua heap until the error
/// value is collected, so the memory limit does not see it.
const MESSAGE_BYTES_MAX: usize = 1 << 10;
/// The same holds for mlua's traceback. A longer one triggers a collection.
const TRACEBACK_BYTES_MAX: usize = 16 << 10;

/// What goes wrong in a native function.
#[derive(Debug)]
pub(crate) enum NativeError {
    /// A text, behind the position of the call.
    Text(String),
    /// The argument with this number is not what the function takes.
    Argument(usize, String),
    /// An error as commands answer it.
    Reply(String),
    /// Lua's own: no memory, or the script is being ended.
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

/// What a function takes as an argument, as Lua's own functions say it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArgType {
    Anything,
    Text,
    MaybeText,
    Number,
    MaybeNumber,
    Table,
    MaybeTable,
    Function,
    MaybeFunction,
    Coroutine,
}

impl ArgType {
    const fn of(letter: u8) -> Self {
        match letter {
            b's' => Self::Text,
            b'n' => Self::Number,
            b'N' => Self::MaybeNumber,
            b't' => Self::Table,
            b'T' => Self::MaybeTable,
            b'f' => Self::Function,
            b'F' => Self::MaybeFunction,
            b'c' => Self::Coroutine,
            _ => Self::Anything,
        }
    }

    /// Looks at the argument with this number, counted from 1.
    fn check(self, lua: &Lua, arguments: &MultiValue, number: usize) -> Result<(), NativeError> {
        let value = arguments.get(number - 1);
        let is_absent = matches!(value, None | Some(Value::Nil));
        let wanted = match self {
            Self::Anything if value.is_none() => return bad_argument(number, "value expected"),
            Self::Anything => return Ok(()),
            Self::MaybeText | Self::MaybeNumber | Self::MaybeFunction if is_absent => {
                return Ok(());
            }
            Self::MaybeTable if matches!(value, Some(Value::Nil | Value::Table(_))) => {
                return Ok(());
            }
            Self::MaybeTable => return bad_argument(number, "nil or table expected"),
            Self::Coroutine if matches!(value, Some(Value::Thread(_))) => return Ok(()),
            Self::Coroutine => return bad_argument(number, "coroutine expected"),
            Self::Text | Self::MaybeText => "string",
            Self::Number | Self::MaybeNumber => "number",
            Self::Table => "table",
            Self::Function | Self::MaybeFunction => "function",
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

/// A value's type as Lua calls it.
pub(crate) fn kind(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) | Value::Error(_) => "userdata",
        other => other.type_name(),
    }
}

/// The argument with this number as a number.
pub(crate) fn number_at(
    lua: &Lua,
    arguments: &MultiValue,
    number: usize,
) -> Result<f64, NativeError> {
    ArgType::Number.check(lua, arguments, number)?;
    let value = arguments.get(number - 1).cloned().unwrap_or(Value::Nil);
    Ok(lua.coerce_number(value)?.unwrap_or_default())
}

/// The argument with this number as a text.
pub(crate) fn text_at(
    lua: &Lua,
    arguments: &MultiValue,
    number: usize,
) -> Result<LuaString, NativeError> {
    ArgType::Text.check(lua, arguments, number)?;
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

/// A function of the prelude's `native` table, and what it takes.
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

/// `expect`: fails as Lua's own functions do where what follows the letters is not what they stand for.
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

/// `fail`: an error of the prelude, at the script's line.
pub(crate) fn fail(_: &Lua, message: LuaString) -> Result<(), NativeError> {
    text(limits::truncated(&message.as_bytes(), MESSAGE_BYTES_MAX))
}

/// What a native function raises: the prelude's functions that catch errors give scripts what it
/// stands for.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", String::from_utf8_lossy(.text))]
pub(crate) struct Raised {
    text: Box<[u8]>,
    form: Form,
}

/// As what scripts catch it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// A text.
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

    /// What scripts see.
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

/// What a caught error stands for.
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

/// Turns a error into what is raised.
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

/// Puts the place before a message where a native function was called, as Lua's own functions do:
/// nothing where that was in C. The message may say what the function is called there.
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
            // What the prelude calls is what the script has called.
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

/// The script's own innermost frame: its source and line.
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

/// What a table's keys are like.
pub(crate) struct Shape {
    pub count: usize,
    /// All keys are whole numbers from 1 on.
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
        table.for_each(|key: Value, _: Value| {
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

/// Does something with each pair of a table, in no particular order.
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

/// Counts the steps of a native function that may take long, and lets the script give way.
pub(crate) struct Steps<'l> {
    lua: &'l Lua,
    taken: u64,
}

/// How many steps pass between two looks at the clock.
const STEPS_PER_TICK: u64 = 1 << 16;
/// How many copied bytes count as a step.
const BYTES_PER_STEP: usize = 64;
/// How many steps one call may take: about a second.
const STEPS_MAX: u64 = 1 << 26;

impl<'l> Steps<'l> {
    pub(crate) const fn new(lua: &'l Lua) -> Self {
        Self { lua, taken: 0 }
    }

    /// So many bytes were copied.
    pub(crate) fn copied(&mut self, bytes: usize) -> Result<(), NativeError> {
        for _ in 0..bytes / BYTES_PER_STEP {
            self.take()?;
        }
        Ok(())
    }

    /// One more step.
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
