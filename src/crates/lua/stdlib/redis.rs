//! The Rust part of the `redis` table: constants, settings, error handling and logging.

use holdfast_engine::options::Compatibility;
use holdfast_engine::scripts::ScriptSha;
use holdfast_resp::Protocol;
use mlua::{Lua, Table, Value};
use tracing::{debug, info, warn};

use crate::argv::number_text;
use crate::ffi::{Frame, Place};
use crate::native::{self, Named, Returned, position, reply};
use crate::vm::Mailbox;
use crate::{command, limits};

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
const FUNCTIONS: &[Named] = &[
    ("call", command::call),
    ("pcall", command::protected_call),
    ("acl_check_cmd", command::check),
    ("log", log),
    ("sha1hex", sha1hex),
    ("set_repl", set_repl),
    ("setresp", set_protocol),
    ("note_error", note_error),
    ("error_text", |it| {
        it.push(native::Value::String(&error_text(it.string(1)?)))
    }),
];

/// Adds the functions and constants to the table of natives.
pub(crate) fn register(lua: &Lua, into: &Table, version: &str) -> mlua::Result<()> {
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
    native::register(lua, into, FUNCTIONS)?;
    let unwrap = |lua: &Lua, error: Value| match error {
        Value::Error(error) => native::unwrap(lua, &error),
        other => Ok(other),
    };
    into.raw_set("unwrap", lua.create_function(unwrap)?)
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

fn note_error(frame: &Frame<'_>) -> Returned {
    frame.mailbox.note_error(frame.string(1)?);
    Ok(())
}

/// Formats an error reply: one line that starts with an error code.
fn error_text(text: &[u8]) -> Vec<u8> {
    // Redis reads it as a C string and drops trailing line ends.
    let text = text.split(|&byte| byte == 0).next().unwrap_or_default();
    let text = text.trim_prefix(b"-");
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

fn log(frame: &Frame<'_>) -> Returned {
    if frame.len() < 2 {
        return reply("redis.log() requires two arguments or more.");
    }
    let native::Value::Number(level) = frame.value(1) else {
        return reply("First argument must be a number (log level).");
    };
    let (mut message, mut bytes) = (Vec::new(), 0);
    let kept_bytes_max = frame.mailbox.limits.get().message_bytes_max();
    for part in frame.arguments().skip(1) {
        if (1..kept_bytes_max).contains(&message.len()) {
            message.push(b' ');
        }
        let mut append = |part: &[u8]| {
            bytes += part.len();
            let kept = part.get(..kept_bytes_max - message.len());
            message.extend_from_slice(kept.unwrap_or(part));
        };
        match part {
            native::Value::String(text) => append(text),
            native::Value::Number(number) => number_text(number, append),
            _ => {}
        }
    }
    if bytes > frame.buffer_bytes_max() {
        return reply("this log message is larger than holdfast-script-memory-max allows");
    }
    let message = String::from_utf8_lossy(&message);
    match native::int(level) {
        0 | 1 => debug!(%message, "script log"),
        2 => info!(%message, "script log"),
        3 => warn!(%message, "script log"),
        _ if frame.mailbox.compatibility.get().is_eight() => return reply("Invalid log level."),
        _ => return reply("Invalid debug level."),
    }
    Ok(())
}

fn sha1hex(frame: &Frame<'_>) -> Returned {
    let (1, Some(value)) = (frame.len(), frame.get(1)) else {
        return reply("wrong number of arguments");
    };
    // Other types count as the empty string, as in Redis.
    let digest = ScriptSha::of(value.to_text()?.unwrap_or_default());
    frame.push(native::Value::String(digest.as_str().as_bytes()))
}

/// The only argument as an integer. Other types count as 0, as in Redis.
fn only_int(frame: &Frame<'_>) -> Option<i32> {
    let number = frame.get(1).and_then(Place::to_number).unwrap_or_default();
    (frame.len() == 1).then_some(native::int(number))
}

/// Validates the flags and ignores them: every write is always replicated.
fn set_repl(frame: &Frame<'_>) -> Returned {
    let Some(flags) = only_int(frame) else {
        return reply(match frame.mailbox.compatibility.get() {
            Compatibility::Seven => "redis.set_repl() requires two arguments.",
            Compatibility::Eight => "redis.set_repl() requires one argument.",
        });
    };
    if (0..=3).contains(&flags) {
        Ok(())
    } else {
        reply("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
    }
}

fn set_protocol(frame: &Frame<'_>) -> Returned {
    let Some(version) = only_int(frame) else {
        return reply("redis.setresp() requires one argument.");
    };
    frame.mailbox.protocol.set(match version {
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
                let kept = bytes.get(..native::mailbox(lua).limits.get().message_bytes_max());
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
            limits::message(lua, message.trim_prefix("ERR ").as_bytes())
        }
        mlua::Error::MemoryError(_) => "not enough memory".to_owned(),
        mlua::Error::CallbackError { cause, .. } => message(lua, cause),
        other => other.to_string(),
    }
}
