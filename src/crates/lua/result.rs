//! Converts a script's return value to a reply, by the rules of Redis's Lua API.

use holdfast_engine::options::Compatibility;
use holdfast_resp::{Protocol, Reply};
use mlua::{Lua, String as LuaString, Table, Value};

use crate::argv::number_argument;
use crate::output::Output;
use crate::{limits, native};

/// The deepest nesting. It also stops tables that contain themselves.
const DEPTH_MAX: usize = 256;
/// Reading a table allocates only the names of the special fields.
const NAMES_BYTES_MAX: usize = 1 << 10;
const TOO_LARGE: &str = "the reply of this script is larger than holdfast-script-memory-max allows";

/// If the value is an error table: its message, and whether the error statistics already include it.
pub(crate) fn error_of(lua: &Lua, value: &Value) -> Option<(String, bool)> {
    let table = value.as_table()?;
    let Ok(Value::String(text)) = limits::prepaid(lua, NAMES_BYTES_MAX, || table.raw_get("err"))
    else {
        return None;
    };
    let counted = table.raw_get::<bool>("ignore_error_stats_update");
    let text = limits::message(lua, &text.as_bytes());
    Some((text, counted.unwrap_or(false)))
}

/// Writes the value to `reply`, which is empty. `script` is the protocol chosen by `redis.setresp`.
pub(crate) fn write(
    lua: &Lua,
    value: &Value,
    reply: &mut Reply,
    script: Protocol,
) -> mlua::Result<()> {
    let Value::Table(table) = value else {
        scalar(value, reply, script);
        return Ok(());
    };
    let mut writer = Writer {
        lua,
        script,
        scratch: reply,
        out: Output::new(lua),
    };
    limits::prepaid(lua, NAMES_BYTES_MAX, || writer.table(table, 0))?;
    let bytes = writer.out.bytes().map_err(|_| too_large())?;
    writer.scratch.raw(bytes);
    Ok(())
}

fn scalar(value: &Value, reply: &mut Reply, script: Protocol) {
    match value {
        Value::String(text) => reply.bulk(&text.as_bytes()),
        Value::Boolean(value) if script == Protocol::Resp3 => reply.boolean(*value),
        Value::Boolean(true) => reply.integer(1),
        Value::Integer(number) => reply.integer(*number),
        Value::Number(number) => reply.integer(native::long(*number)),
        _ => reply.null(),
    }
}

fn too_large() -> mlua::Error {
    mlua::Error::runtime(TOO_LARGE)
}

struct Writer<'a> {
    lua: &'a Lua,
    script: Protocol,
    /// Encodes one element at a time, in the caller's protocol.
    scratch: &'a mut Reply,
    out: Output,
}

impl Writer<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        let script = self.script;
        match value {
            Value::Table(table) => self.table(table, depth)?,
            other => self.emit(|reply| scalar(other, reply, script)),
        }
        self.out.check().map_err(|_| too_large())
    }

    fn emit(&mut self, encode: impl FnOnce(&mut Reply)) {
        encode(self.scratch);
        self.out.put(self.scratch.joined());
        self.scratch.truncate(0);
    }

    fn table(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        if depth >= DEPTH_MAX {
            return Err(mlua::Error::runtime("reached lua stack limit"));
        }
        let Some(start) = self.out.begin_table(table, depth) else {
            return Ok(());
        };
        if let Value::String(text) = table.raw_get("err")? {
            self.emit(|reply| reply.error(&*text.as_bytes()));
        } else if let Value::String(text) = table.raw_get("ok")? {
            self.emit(|reply| reply.simple(&*text.as_bytes()));
        } else if let Some(number) = number(&table.raw_get("double")?) {
            self.emit(|reply| reply.double(number));
        } else if let Value::Table(map) = table.raw_get("map")? {
            self.map(&map, depth)?;
        } else if let Value::Table(set) = table.raw_get("set")? {
            self.set(&set, depth)?;
        } else if let Value::String(digits) = table.raw_get("big_number")? {
            self.big_number(&digits)?;
        } else if let Value::Table(verbatim) = table.raw_get("verbatim_string")? {
            self.verbatim(&verbatim)?;
        } else {
            self.array(table, depth)?;
        }
        self.out.end_table(table, depth, start);
        Ok(())
    }

    fn map(&mut self, map: &Table, depth: usize) -> mlua::Result<()> {
        let count = count(map)?;
        self.emit(|reply| reply.map(count));
        map.for_each(|key: Value, value: Value| {
            self.value(&key, depth + 1)?;
            self.value(&value, depth + 1)
        })
    }

    fn set(&mut self, set: &Table, depth: usize) -> mlua::Result<()> {
        let count = count(set)?;
        self.emit(|reply| reply.set(count));
        set.for_each(|key: Value, _: Value| self.value(&key, depth + 1))
    }

    fn big_number(&mut self, digits: &LuaString) -> mlua::Result<()> {
        if digits.as_bytes().len() > limits::message_bytes_max(self.lua) {
            return Err(too_large());
        }
        let digits = digits.to_string_lossy().replace(['\r', '\n'], " ");
        self.emit(|reply| reply.big_number(&digits));
        Ok(())
    }

    fn verbatim(&mut self, table: &Table) -> mlua::Result<()> {
        let (Value::String(text), Value::String(format)) =
            (table.raw_get("string")?, table.raw_get("format")?)
        else {
            self.emit(Reply::null);
            return Ok(());
        };
        let mut tag = *b"txt";
        for (to, from) in tag.iter_mut().zip(format.as_bytes().iter()) {
            *to = *from;
        }
        self.emit(|reply| reply.verbatim(tag, &text.as_bytes()));
        Ok(())
    }

    fn array(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let mut count = 0_usize;
        while !table.raw_get::<Value>(count + 1)?.is_nil() {
            count += 1;
        }
        self.emit(|reply| reply.array(count));
        (1..=count).try_for_each(|index| self.value(&table.raw_get(index)?, depth + 1))
    }
}

fn count(table: &Table) -> mlua::Result<usize> {
    let mut count = 0;
    table.for_each(|_: Value, _: Value| {
        count += 1;
        Ok(())
    })?;
    Ok(count)
}

fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Calls `push` with the value as a command argument. Returns false unless it is a string or number.
pub(crate) fn argument(value: &Value, mode: Compatibility, push: impl FnOnce(&[u8])) -> bool {
    match value {
        Value::String(text) => push(&text.as_bytes()),
        _ => match number(value) {
            Some(number) => number_argument(number, mode, push),
            None => return false,
        },
    }
    true
}
