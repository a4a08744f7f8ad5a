//! A script's result as a reply. (Replies of commands become values of Lua in `holdfast_lua`.)

use crate::number_text;
use holdfast_resp::{Protocol, Reply};
use mlua::{Table, Value};

/// How deep a result may be nested: one that is deeper, or contains itself, would be more than most
/// clients can read.
const DEPTH_MAX: usize = 256;

/// The error that a result is, and whether a command answered it before.
pub(crate) fn error_of(value: &Value) -> Option<(String, bool)> {
    let table = value.as_table()?;
    let text: mlua::String = match table.raw_get("err") {
        Ok(Value::String(text)) => text,
        _ => return None,
    };
    let counted = table.raw_get::<bool>("ignore_error_stats_update");
    Some((text.to_string_lossy(), counted.unwrap_or(false)))
}

/// Writes a script's result. `script` is the protocol that the script asked for.
pub(crate) fn write(value: &Value, reply: &mut Reply, script: Protocol) -> mlua::Result<()> {
    Writer { script }.value(value, reply, 0)
}

struct Writer {
    script: Protocol,
}

impl Writer {
    fn value(&self, value: &Value, reply: &mut Reply, depth: usize) -> mlua::Result<()> {
        match value {
            Value::String(text) => reply.bulk(&text.as_bytes()),
            Value::Boolean(value) if self.script == Protocol::Resp3 => reply.boolean(*value),
            Value::Boolean(true) => reply.integer(1),
            Value::Integer(number) => reply.integer(*number),
            Value::Number(number) => reply.integer(long(*number)),
            Value::Table(table) if depth < DEPTH_MAX => self.table(table, reply, depth)?,
            Value::Table(_) => return Err(mlua::Error::runtime("reached lua stack limit")),
            _ => reply.null(),
        }
        Ok(())
    }

    fn table(&self, table: &Table, reply: &mut Reply, depth: usize) -> mlua::Result<()> {
        if let Value::String(text) = table.raw_get("err")? {
            reply.error(&*text.as_bytes());
        } else if let Value::String(text) = table.raw_get("ok")? {
            reply.simple(&*text.as_bytes());
        } else if let Some(number) = number(&table.raw_get("double")?) {
            reply.double(number);
        } else if let Value::Table(map) = table.raw_get("map")? {
            self.map(&map, reply, depth)?;
        } else if let Value::Table(set) = table.raw_get("set")? {
            self.set(&set, reply, depth)?;
        } else if let Value::String(digits) = table.raw_get("big_number")? {
            let digits = digits.to_string_lossy().replace(['\r', '\n'], " ");
            reply.big_number(&digits);
        } else if let Value::Table(verbatim) = table.raw_get("verbatim_string")? {
            Self::verbatim(&verbatim, reply)?;
        } else {
            self.array(table, reply, depth)?;
        }
        Ok(())
    }

    fn map(&self, map: &Table, reply: &mut Reply, depth: usize) -> mlua::Result<()> {
        // Counted first: Lua has room for some thousand values in our hands at once.
        reply.map(count(map)?);
        map.for_each(|key: Value, value: Value| {
            self.value(&key, reply, depth + 1)?;
            self.value(&value, reply, depth + 1)
        })
    }

    fn set(&self, set: &Table, reply: &mut Reply, depth: usize) -> mlua::Result<()> {
        reply.set(count(set)?);
        set.for_each(|key: Value, _: Value| self.value(&key, reply, depth + 1))
    }

    fn verbatim(table: &Table, reply: &mut Reply) -> mlua::Result<()> {
        let (Value::String(text), Value::String(format)) =
            (table.raw_get("string")?, table.raw_get("format")?)
        else {
            reply.null();
            return Ok(());
        };
        let mut three = *b"txt";
        for (to, from) in three.iter_mut().zip(format.as_bytes().iter()) {
            *to = *from;
        }
        reply.verbatim(three, &text.as_bytes());
        Ok(())
    }

    fn array(&self, table: &Table, reply: &mut Reply, depth: usize) -> mlua::Result<()> {
        let mut count = 0;
        while !table.raw_get::<Value>(count + 1)?.is_nil() {
            count += 1;
        }
        reply.array(usize::try_from(count).unwrap_or(0));
        for index in 1..=count {
            let element: Value = table.raw_get(index)?;
            self.value(&element, reply, depth + 1)?;
        }
        Ok(())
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

/// A number as C makes a `long long` of it on the machines that Redis runs on.
fn long(number: f64) -> i64 {
    const BEYOND: f64 = 9_223_372_036_854_775_808.0;
    if (-BEYOND..BEYOND).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}

fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Calls `push` with the text of an argument of a command; false for what is no text.
pub(crate) fn argument(value: &Value, push: impl FnOnce(&[u8])) -> bool {
    match value {
        Value::String(text) => push(&text.as_bytes()),
        _ => match number(value) {
            Some(number) => number_text(number, push),
            None => return false,
        },
    }
    true
}
