//! The Rust part of the `redis` table: commands, error handling and logging.

use std::rc::Rc;

use crate::{Argv, Host};
use corosensei::Yielder;
use holdfast_engine::options::Compatibility;
use holdfast_engine::scripts::ScriptSha;
use holdfast_resp::{Protocol, Reply};
use mlua::{Lua, MultiValue, String as LuaString, Table, Value};
use tracing::{debug, info, warn};

use crate::ffi::ARGUMENTS_TOO_LARGE;
use crate::native::{self, NativeError, position, reply};
use crate::vm::{Mailbox, Request};
use crate::{limits, result};

/// The release of Valkey whose commands and Lua API scripts may use.
const VALKEY_VERSION: &str = "9.1.0";
const LOG_LEVELS: [&str; 4] = ["LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"];
const REPLICATION: [(&str, i64); 5] = [
    ("REPL_NONE", 0),
    ("REPL_AOF", 1),
    ("REPL_SLAVE", 2),
    ("REPL_REPLICA", 2),
    ("REPL_ALL", 3),
];

/// Adds the functions and constants to the table of natives.
pub(crate) fn register(
    lua: &Lua,
    into: &Table,
    mailbox: &Rc<Mailbox>,
    version: &str,
) -> mlua::Result<()> {
    let constants = lua.create_table()?;
    for (level, name) in LOG_LEVELS.into_iter().enumerate() {
        constants.raw_set(name, level)?;
    }
    for (name, flags) in REPLICATION {
        constants.raw_set(name, flags)?;
    }
    set_version(&constants, "REDIS", version)?;
    into.raw_set("constants", constants)?;
    into.raw_set("valkey_constants", valkey_constants(lua)?)?;
    let shared = Rc::clone(mailbox);
    let log =
        move |lua: &Lua, arguments: MultiValue| log(lua, shared.compatibility.get(), arguments);
    into.raw_set("log", native::function(lua, &[], log)?)?;
    into.raw_set("sha1hex", native::function(lua, &[], sha1hex)?)?;
    let shared = Rc::clone(mailbox);
    let set_repl = move |lua: &Lua, arguments: MultiValue| {
        set_repl(lua, shared.compatibility.get(), arguments)
    };
    into.raw_set("set_repl", native::function(lua, &[], set_repl)?)?;
    let shared = Rc::clone(mailbox);
    let setresp = move |lua: &Lua, arguments: MultiValue| set_protocol(lua, &shared, arguments);
    into.raw_set("setresp", native::function(lua, &[], setresp)?)?;
    let unwrap = |lua: &Lua, error: Value| match error {
        Value::Error(error) => native::unwrap(lua, &error),
        other => Ok(other),
    };
    into.raw_set("unwrap", lua.create_function(unwrap)?)?;
    let shared = Rc::clone(mailbox);
    let note_error = move |_: &Lua, text: LuaString| {
        shared.note_error(&text.as_bytes());
        Ok(())
    };
    into.raw_set("note_error", lua.create_function(note_error)?)?;
    let error_text = |lua: &Lua, text: LuaString| lua.create_string(error_text(&text.as_bytes()));
    into.raw_set("error_text", lua.create_function(error_text)?)
}

/// The constants that only Valkey has.
fn valkey_constants(lua: &Lua) -> mlua::Result<Table> {
    let constants = lua.create_table()?;
    constants.raw_set("SERVER_NAME", "valkey")?;
    set_version(&constants, "VALKEY", VALKEY_VERSION)?;
    Ok(constants)
}

/// Sets the two constants that state a product's version: as text, and as one number.
pub(crate) fn set_version(table: &Table, product: &str, version: &str) -> mlua::Result<()> {
    let parts = version
        .split('.')
        .filter_map(|part| part.parse::<u8>().ok());
    let number = parts.fold(0, |number, part| number << 8 | i64::from(part));
    table.raw_set(format!("{product}_VERSION"), version)?;
    table.raw_set(format!("{product}_VERSION_NUM"), number)
}

/// Executes a script's commands by yielding to the server.
pub(crate) struct Commands<'a> {
    pub yielder: &'a Yielder<(), Request>,
    pub mailbox: &'a Mailbox,
}

impl Host for Commands<'_> {
    fn execute(&self, words: &mut Argv, reply: &mut Reply) -> Result<(), &'static str> {
        let mailbox = self.mailbox;
        std::mem::swap(&mut *mailbox.argv.borrow_mut(), words);
        self.yielder.suspend(Request::Call);
        std::mem::swap(&mut *mailbox.argv.borrow_mut(), words);
        mailbox.take_reply(reply);
        mailbox.abort_reason.get().map_or(Ok(()), Err)
    }

    fn arguments_bytes_max(&self) -> usize {
        self.mailbox.limits.get().memory_bytes_max
    }

    fn on_arguments_too_large(&self) {
        self.mailbox.has_reached_limit.set(true);
    }

    fn compatibility(&self) -> Compatibility {
        self.mailbox.compatibility.get()
    }
}

/// `redis.acl_check_cmd`.
pub(crate) fn check(
    lua: &Lua,
    yielder: &Yielder<(), Request>,
    mailbox: &Mailbox,
    words: &MultiValue,
) -> mlua::Result<bool> {
    let result = give_words(mailbox, words).map_or_else(reply, |()| {
        yielder.suspend(Request::Check);
        mailbox.permission.get().or_else(reply)
    });
    native::raise(lua, result)
}

fn give_words(mailbox: &Mailbox, words: &MultiValue) -> Result<(), &'static str> {
    if words.is_empty() {
        return Err("Please specify at least one argument for this redis lib call");
    }
    let mut given = mailbox.argv.borrow_mut();
    given.clear();
    let bytes_max = mailbox.limits.get().memory_bytes_max;
    let mode = mailbox.compatibility.get();
    for word in words {
        let mut fits = true;
        if !result::argument(word, mode, |word| fits = given.try_push(word, bytes_max)) {
            return Err("Lua redis lib command arguments must be strings or integers");
        }
        if !fits {
            return Err(ARGUMENTS_TOO_LARGE.trim_start_matches("ERR "));
        }
    }
    Ok(())
}

/// Formats an error reply: one line that starts with an error code.
fn error_text(text: &[u8]) -> Vec<u8> {
    // Redis reads it as a C string and drops trailing line ends.
    let text = text.split(|&byte| byte == 0).next().unwrap_or_default();
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let end = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n'));
    let text = text.get(..end.map_or(0, |end| end + 1)).unwrap_or_default();
    let mut line: Vec<u8> = text
        .iter()
        .map(|&byte| {
            if matches!(byte, b'\r' | b'\n') {
                b' '
            } else {
                byte
            }
        })
        .collect();
    if !text.contains(&b' ') {
        line.splice(0..0, *b"ERR ");
    }
    line
}

fn log(lua: &Lua, compatibility: Compatibility, arguments: MultiValue) -> Result<(), NativeError> {
    let mut arguments = arguments.iter();
    let (Some(level), Some(first)) = (arguments.next(), arguments.next()) else {
        return reply("redis.log() requires two arguments or more.");
    };
    let level = match level {
        Value::Integer(level) => native::int(*level as f64),
        Value::Number(level) => native::int(*level),
        _ => return reply("First argument must be a number (log level)."),
    };
    let (mut message, mut bytes) = (Vec::new(), 0);
    let kept_bytes_max = limits::message_bytes_max(lua);
    for part in std::iter::once(first).chain(arguments) {
        if (1..kept_bytes_max).contains(&message.len()) {
            message.push(b' ');
        }
        result::argument(part, Compatibility::Seven, |part| {
            bytes += part.len();
            let kept = part.get(..kept_bytes_max - message.len());
            message.extend_from_slice(kept.unwrap_or(part));
        });
    }
    if bytes > limits::buffer_bytes_max(lua) {
        return reply("this log message is larger than holdfast-script-memory-max allows");
    }
    let message = String::from_utf8_lossy(&message);
    match level {
        0 | 1 => debug!(%message, "script log"),
        2 => info!(%message, "script log"),
        3 => warn!(%message, "script log"),
        _ if compatibility.is_eight() => return reply("Invalid log level."),
        _ => return reply("Invalid debug level."),
    }
    Ok(())
}

fn sha1hex(lua: &Lua, mut arguments: MultiValue) -> Result<String, NativeError> {
    let (1, Some(value)) = (arguments.len(), arguments.pop_front()) else {
        return reply("wrong number of arguments");
    };
    // Other types count as the empty string, as in Redis.
    let digest = match lua.coerce_string(value)? {
        Some(text) => ScriptSha::of(&text.as_bytes()),
        None => ScriptSha::of(b""),
    };
    Ok(digest.as_str().to_owned())
}

/// Validates the flags and ignores them: every write is always replicated.
fn set_repl(
    lua: &Lua,
    compatibility: Compatibility,
    mut arguments: MultiValue,
) -> Result<(), NativeError> {
    let (1, Some(flags)) = (arguments.len(), arguments.pop_front()) else {
        return reply(match compatibility {
            Compatibility::Seven => "redis.set_repl() requires two arguments.",
            Compatibility::Eight => "redis.set_repl() requires one argument.",
        });
    };
    // Other types count as REPL_NONE, as in Redis.
    let flags = native::int(lua.coerce_number(flags)?.unwrap_or_default());
    if (0..=3).contains(&flags) {
        Ok(())
    } else {
        reply("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
    }
}

fn set_protocol(
    lua: &Lua,
    mailbox: &Mailbox,
    mut arguments: MultiValue,
) -> Result<(), NativeError> {
    let (1, Some(version)) = (arguments.len(), arguments.pop_front()) else {
        return reply("redis.setresp() requires one argument.");
    };
    let version = native::int(lua.coerce_number(version)?.unwrap_or_default());
    mailbox.protocol.set(match version {
        2 => Protocol::Resp2,
        3 => Protocol::Resp3,
        _ => return reply("RESP version must be 2 or 3."),
    });
    Ok(())
}

/// The message handler: converts an error to a table with `err`, `source` and `line`.
pub(crate) fn describe(lua: &Lua, mailbox: &Mailbox, error: Value) -> mlua::Result<Table> {
    let at = position(lua);
    mailbox.position.replace(at.clone());
    let error = match error {
        Value::Error(error) => native::unwrap(lua, &error)?,
        other => other,
    };
    let table = match error {
        Value::Table(table) => {
            match lua.coerce_string(table.raw_get("err")?)? {
                Some(text) => table.raw_set("err", text)?,
                None => table.raw_set("err", "ERR unknown error")?,
            }
            table
        }
        other => {
            let table = lua.create_table()?;
            table.raw_set("err", lua.create_string(shown(lua, &other))?)?;
            table
        }
    };
    if let Some((source, line)) = at {
        table.raw_set("source", source)?;
        table.raw_set("line", line)?;
    }
    Ok(table)
}

fn shown(lua: &Lua, error: &Value) -> Vec<u8> {
    let mut text = b"ERR ".to_vec();
    match error {
        Value::Nil => text.extend_from_slice(b"nil"),
        Value::Boolean(value) => text.extend_from_slice(value.to_string().as_bytes()),
        other => match lua.coerce_string(other.clone()) {
            Ok(Some(string)) => {
                let bytes = string.as_bytes();
                let kept = bytes.get(..limits::message_bytes_max(lua));
                text.extend_from_slice(kept.unwrap_or(&bytes));
            }
            _ => text.extend_from_slice(other.type_name().as_bytes()),
        },
    }
    text
}

/// The message of a Lua error, without mlua's prefix and traceback.
pub(crate) fn message(lua: &Lua, error: &mlua::Error) -> String {
    match error {
        mlua::Error::SyntaxError { message, .. } | mlua::Error::RuntimeError(message) => {
            let message = message
                .split("\nstack traceback:")
                .next()
                .unwrap_or_default();
            limits::message(
                lua,
                message.strip_prefix("ERR ").unwrap_or(message).as_bytes(),
            )
        }
        mlua::Error::MemoryError(_) => "not enough memory".to_owned(),
        mlua::Error::CallbackError { cause, .. } => message(lua, cause),
        other => other.to_string(),
    }
}
