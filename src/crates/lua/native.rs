//! Support for library functions written in Rust: argument checks, errors worded and positioned
//! like Lua's own, and yielding from long loops. A function pushes its results onto its [`Frame`].

use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Instant;

use mlua::{Function, Lua};

use crate::ffi::{self, Frame, Place, Table, Thrown};
use crate::limits;
use crate::vm::{Mailbox, Request};

/// The chunk name of the sandbox's own Lua code.
pub(crate) const PRELUDE: &str = "=holdfast";
/// How many stack frames are searched for the script's line.
const LEVELS_MAX: usize = 64;
/// The longest error message of a native function.
const MESSAGE_BYTES_MAX: usize = 1 << 10;
/// mlua's traceback lives outside the Lua heap until the error value is collected, so the memory limit
/// does not see it. A longer one triggers a collection.
const TRACEBACK_BYTES_MAX: usize = 16 << 10;
/// Steps between two checks of the clock.
const STEPS_PER_TICK: u64 = 1 << 16;
/// Copied bytes per step.
const BYTES_PER_STEP: usize = 64;
/// The most steps for one call: about a second.
const STEPS_MAX: u64 = 1 << 26;

pub(crate) type Returned = Result<(), NativeError>;

/// A Lua value in a frame.
#[derive(Clone, Copy)]
pub(crate) enum Value<'f> {
    Nil,
    /// `cjson.null`.
    Null,
    Boolean(bool),
    Number(f64),
    String(&'f [u8]),
    Table(Table<'f>),
    /// A value of the type with this name.
    Other(&'static str, Place<'f>),
}

impl Value<'_> {
    /// The value's type, as Lua's `type` names it.
    pub(crate) const fn kind(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Null => "userdata",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Other(kind, _) => kind,
        }
    }

    pub(crate) const fn is_true(self) -> bool {
        !matches!(self, Self::Nil | Self::Boolean(false))
    }
}

/// An error in a native function.
#[derive(Debug)]
pub(crate) enum NativeError {
    /// A message. The caller's position is put in front of it.
    Text(String),
    /// The argument at this 1-based position is invalid.
    Argument(usize, String),
    /// An error table, as `redis.call` raises it.
    Reply(String),
    /// An error from Lua itself: out of memory, an abort, or the failure of a function that was called.
    Lua(Thrown),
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

/// Prepares a Lua state for native functions.
pub(crate) fn install(lua: &Lua, mailbox: &Rc<Mailbox>) -> mlua::Result<()> {
    lua.set_app_data(Rc::clone(mailbox));
    lua.set_named_registry_value("error_value", lua.create_function(error_value)?)?;
    lua.set_named_registry_value("tick", function(lua, tick)?)
}

pub(crate) fn mailbox(lua: &Lua) -> Rc<Mailbox> {
    Rc::clone(&lua.app_data_ref().expect("`install` comes first"))
}

pub(crate) fn function(
    lua: &Lua,
    body: impl Fn(&Frame<'_>) -> Returned + 'static,
) -> mlua::Result<Function> {
    ffi::function(lua, (), Box::new(body))
}

/// A function with its name.
pub(crate) type Named = (&'static str, fn(&Frame<'_>) -> Returned);

/// Adds functions to a table.
pub(crate) fn register(lua: &Lua, into: &mlua::Table, functions: &[Named]) -> mlua::Result<()> {
    functions
        .iter()
        .try_for_each(|&(name, body)| into.raw_set(name, function(lua, body)?))
}

/// Arguments are named by their 1-based position.
impl Frame<'_> {
    /// A missing argument is nil.
    pub(crate) fn value(&self, number: usize) -> Value<'_> {
        self.get(number).map_or(Value::Nil, Place::value)
    }

    pub(crate) fn arguments(&self) -> impl Iterator<Item = Value<'_>> {
        (1..=self.len()).map(|number| self.value(number))
    }

    #[inline]
    pub(crate) fn number(&self, number: usize) -> Result<f64, NativeError> {
        let found = self.get(number).and_then(Place::to_number);
        found.map_or_else(|| mismatch(number, "number", self.get(number)), Ok)
    }

    pub(crate) fn optional_number(&self, number: usize) -> Result<Option<f64>, NativeError> {
        match self.value(number) {
            Value::Nil => Ok(None),
            _ => self.number(number).map(Some),
        }
    }

    #[inline]
    pub(crate) fn string(&self, number: usize) -> Result<&[u8], NativeError> {
        let found = self.get(number).map_or(Ok(None), Place::to_text)?;
        found.map_or_else(|| mismatch(number, "string", self.get(number)), Ok)
    }

    /// The largest buffer that Rust code may build for a script.
    pub(crate) fn buffer_bytes_max(&self) -> usize {
        self.mailbox.limits.get().memory_bytes_max
    }

    /// Counts the work of a long call, so that it can yield and be killed.
    #[inline]
    pub(crate) fn take_steps(&self, count: u64) -> Returned {
        let before = self.steps.replace(self.steps.get() + count);
        if before % STEPS_PER_TICK + count >= STEPS_PER_TICK {
            return tick(self);
        }
        Ok(())
    }

    /// Counts bytes that were copied or scanned.
    #[inline]
    pub(crate) fn take_bytes(&self, bytes: usize) -> Returned {
        self.take_steps((bytes / BYTES_PER_STEP) as u64)
    }

    /// Lets the steps so far no longer count against the limit of one call.
    pub(crate) fn renew_steps(&self) {
        self.steps.set(self.steps.get() % STEPS_PER_TICK);
    }

    /// Fails if the server has aborted the script.
    pub(crate) fn check_abort(&self) -> Returned {
        self.mailbox.abort_reason.get().map_or(Ok(()), |reason| {
            self.push(Value::String(reason.as_bytes()))?;
            self.raise()
        })
    }

    /// Pushes the value that the script sees of an error.
    #[cold]
    pub(crate) fn push_error(&self, error: NativeError) -> Returned {
        self.mailbox.native_error.replace(Some(error));
        self.push_registered(c"error_value")?;
        self.call(0)
    }
}

/// Yields if the time slice is used up.
#[cold]
fn tick(frame: &Frame<'_>) -> Returned {
    if frame.steps.get() >= STEPS_MAX {
        return text("pattern too complex");
    }
    frame.mailbox.has_computed.set(true);
    if Instant::now() >= frame.mailbox.slice_ends.get() {
        frame.suspend(Request::Tick);
    }
    frame.check_abort()
}

#[cold]
fn mismatch<R>(number: usize, wanted: &str, found: Option<Place<'_>>) -> Result<R, NativeError> {
    let found = found.map_or("no value", |it| it.value().kind());
    bad_argument(number, format!("{wanted} expected, got {found}"))
}

impl Table<'_> {
    /// Calls `run` for each key and value, in the order of `next`.
    pub(crate) fn for_each(
        self,
        mut run: impl FnMut(Value<'_>, Value<'_>) -> Returned,
    ) -> Returned {
        self.visit(|key, value| run(key, value).map(ControlFlow::Continue))
            .map(drop)
    }

    /// The number of keys.
    pub(crate) fn count(self) -> Result<usize, NativeError> {
        let mut count = 0;
        self.for_each(|_, _| {
            count += 1;
            Ok(())
        })?;
        Ok(count)
    }

    /// `None` unless all keys are positive integers.
    pub(crate) fn indexes(self) -> Result<Option<Indexes>, NativeError> {
        let mut indexes = Indexes::default();
        let is_array = self.visit(|key, _| match key {
            Value::Number(index) if index >= 1.0 && long(index) as f64 == index => {
                indexes.count += 1;
                indexes.largest = indexes.largest.max(index as usize);
                Ok(ControlFlow::Continue(()))
            }
            _ => Ok(ControlFlow::Break(())),
        })?;
        Ok(is_array.then_some(indexes))
    }
}

/// The keys of an array, which may have holes.
#[derive(Default)]
pub(crate) struct Indexes {
    pub count: usize,
    pub largest: usize,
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

/// `native.expect(letters, ...)`: checks arguments for the prelude. Each letter names a type, and a
/// capital one also allows nil.
pub(crate) fn expect(frame: &Frame<'_>) -> Returned {
    for (&letter, number) in frame.string(1)?.iter().zip(1..) {
        let place = frame.get(number + 1);
        let kind = place.map(|it| it.value().kind());
        match (letter, kind) {
            (b'a', None) => return bad_argument(number, "value expected"),
            (b'a', _)
            | (b'N' | b'F', None | Some("nil"))
            | (b't', Some("table"))
            | (b'T', Some("nil" | "table"))
            | (b'f' | b'F', Some("function"))
            | (b'c', Some("thread")) => {}
            (b'n' | b'N', _) if place.and_then(Place::to_number).is_some() => {}
            (b'n' | b'N', _) => return mismatch(number, "number", place),
            (b't', _) => return mismatch(number, "table", place),
            (b'T', _) => return bad_argument(number, "nil or table expected"),
            (b'c', _) => return bad_argument(number, "coroutine expected"),
            _ => return mismatch(number, "function", place),
        }
    }
    Ok(())
}

/// `native.fail(message)`: raises an error at the script's line, not the prelude's.
pub(crate) fn fail(frame: &Frame<'_>) -> Returned {
    text(limits::truncated(frame.string(1)?, MESSAGE_BYTES_MAX))
}

/// Converts a caught mlua error to the value that the script sees.
pub(crate) fn unwrap(lua: &Lua, error: &mlua::Error) -> mlua::Result<mlua::Value> {
    if matches!(error, mlua::Error::CallbackError { traceback, .. } if traceback.len() > TRACEBACK_BYTES_MAX)
    {
        lua.gc_collect()?;
    }
    let message = crate::stdlib::redis::message(lua, error);
    lua.create_string(message).map(mlua::Value::String)
}

/// The Lua value for the error in the mailbox. The failing function calls this.
fn error_value(lua: &Lua, (): ()) -> mlua::Result<mlua::Value> {
    let mailbox = mailbox(lua);
    let create = |message: &str| {
        mailbox.note_error(message.as_bytes());
        let bytes = message.as_bytes();
        lua.create_string(bytes.get(..MESSAGE_BYTES_MAX).unwrap_or(bytes))
    };
    let message = match mailbox.native_error.take() {
        Some(NativeError::Reply(message)) => {
            let table = lua.create_table_from([("err", create(&message)?)])?;
            return Ok(mlua::Value::Table(table));
        }
        Some(NativeError::Text(message)) => located(lua, |_| message),
        Some(NativeError::Argument(number, message)) => located(lua, |name| {
            let name = name.unwrap_or("?");
            format!("bad argument #{number} to '{name}' ({message})")
        }),
        Some(NativeError::Lua(_)) | None => unreachable!("an error of Lua has its value already"),
    };
    create(&message).map(mlua::Value::String)
}

/// Prefixes a message with the caller's position, as Lua's own functions do. A C caller has none.
/// `message` receives the name under which the function was called. That function is at level 1.
fn located(lua: &Lua, message: impl FnOnce(Option<&str>) -> String) -> String {
    let (mut name, mut place) = (name_at(lua, 1), None);
    for level in 2..LEVELS_MAX {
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
