//! Converts a script's return value to a reply, by the rules of Redis's Lua API.

use holdfast_resp::{Protocol, Reply};
use mlua::{Function, Lua};

use crate::ffi::{self, Frame, Table};
use crate::limits;
use crate::native::{self, NativeError, Returned, Value, text};
use crate::output::Output;
use crate::vm::Mailbox;

/// The deepest nesting. It also stops tables that contain themselves.
const DEPTH_MAX: usize = 256;
const TOO_LARGE: &str = "the reply of this script is larger than holdfast-script-memory-max allows";
/// The fields that make a table something other than an array. The first that fits decides.
const SPECIAL_FIELDS: [&str; 7] = [
    "err",
    "ok",
    "double",
    "map",
    "set",
    "big_number",
    "verbatim_string",
];

/// If the value is an error table: its message, and whether the error statistics already include it.
pub(crate) fn error_of(lua: &Lua, value: &mlua::Value) -> Option<(String, bool)> {
    let table = value.as_table()?;
    let Ok(mlua::Value::String(text)) = table.raw_get("err") else {
        return None;
    };
    let counted = table.raw_get::<bool>("ignore_error_stats_update");
    let text = limits::message(lua, &text.as_bytes());
    Some((text, counted.unwrap_or(false)))
}

/// A native function that writes its argument. Its bound values are the [`SPECIAL_FIELDS`].
pub(crate) struct TableWriter(Function);

impl TableWriter {
    pub(crate) fn new(lua: &Lua) -> mlua::Result<Self> {
        let write = |frame: &Frame<'_>| {
            let mut writer = Writer {
                frame,
                scratch: &mut frame.mailbox.result.borrow_mut(),
                out: Output::new(frame),
            };
            writer.value(frame.value(1), 0)?;
            writer.scratch.raw(writer.out.bytes()?);
            Ok(())
        };
        let names = mlua::Variadic::from_iter(SPECIAL_FIELDS);
        ffi::function(lua, names, Box::new(write)).map(Self)
    }
}

/// Writes the value to the mailbox's result, which is empty.
pub(crate) fn write(
    mailbox: &Mailbox,
    value: &mlua::Value,
    writer: &TableWriter,
) -> mlua::Result<()> {
    let write = |value: Value<'_>| {
        scalar(
            value,
            &mut mailbox.result.borrow_mut(),
            mailbox.protocol.get(),
        );
    };
    match *value {
        mlua::Value::Table(ref table) => return writer.0.call(table),
        mlua::Value::String(ref text) => write(Value::String(&text.as_bytes())),
        mlua::Value::Boolean(value) => write(Value::Boolean(value)),
        mlua::Value::Integer(number) => write(Value::Number(number as f64)),
        mlua::Value::Number(number) => write(Value::Number(number)),
        _ => write(Value::Nil),
    }
    Ok(())
}

/// `script` is the protocol chosen by `redis.setresp`.
fn scalar(value: Value<'_>, reply: &mut Reply, script: Protocol) {
    match value {
        Value::String(text) => reply.bulk(text),
        Value::Boolean(value) if script == Protocol::Resp3 => reply.boolean(value),
        Value::Boolean(true) => reply.integer(1),
        Value::Number(number) => reply.integer(native::long(number)),
        _ => reply.null(),
    }
}

struct Writer<'a> {
    frame: &'a Frame<'a>,
    /// Encodes one element at a time, in the caller's protocol.
    scratch: &'a mut Reply,
    out: Output,
}

impl Writer<'_> {
    fn value(&mut self, value: Value<'_>, depth: usize) -> Returned {
        let script = self.frame.mailbox.protocol.get();
        match value {
            Value::Table(table) => self.table(table, depth)?,
            other => self.emit(|reply| scalar(other, reply, script)),
        }
        self.out.check().or_else(|_| text(TOO_LARGE))
    }

    fn emit(&mut self, encode: impl FnOnce(&mut Reply)) {
        encode(self.scratch);
        self.out.put(self.scratch.joined());
        self.scratch.truncate(0);
    }

    fn table(&mut self, table: Table<'_>, depth: usize) -> Returned {
        if depth >= DEPTH_MAX {
            return text("reached lua stack limit");
        }
        let Some(start) = self.out.begin_table(table, depth) else {
            return Ok(());
        };
        if !self.special(table, depth)? {
            self.array(table, depth)?;
        }
        self.out.end_table(table, depth, start);
        Ok(())
    }

    /// Writes a table that has one of the special fields. Returns whether it has.
    fn special(&mut self, table: Table<'_>, depth: usize) -> Result<bool, NativeError> {
        let frame = self.frame;
        for (name, index) in SPECIAL_FIELDS.into_iter().zip(0..) {
            table.push_field(frame.bound(index))?;
            if frame.take(|field| self.field(name, field.value(), depth))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn field(&mut self, name: &str, value: Value<'_>, depth: usize) -> Result<bool, NativeError> {
        match (value, name) {
            (Value::String(text), "err") => self.emit(|reply| reply.error(text)),
            (Value::String(text), "ok") => self.emit(|reply| reply.simple(text)),
            (Value::Number(number), "double") => self.emit(|reply| reply.double(number)),
            (Value::Table(map), "map") => self.map(map, depth)?,
            (Value::Table(set), "set") => self.set(set, depth)?,
            (Value::String(digits), "big_number") => self.big_number(digits)?,
            (Value::Table(verbatim), "verbatim_string") => self.verbatim(verbatim)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn map(&mut self, map: Table<'_>, depth: usize) -> Returned {
        let count = map.count()?;
        self.emit(|reply| reply.map(count));
        map.for_each(|key, value| {
            self.value(key, depth + 1)?;
            self.value(value, depth + 1)
        })
    }

    fn set(&mut self, set: Table<'_>, depth: usize) -> Returned {
        let count = set.count()?;
        self.emit(|reply| reply.set(count));
        set.for_each(|key, _| self.value(key, depth + 1))
    }

    fn big_number(&mut self, digits: &[u8]) -> Returned {
        if digits.len() > self.frame.mailbox.limits.get().message_bytes_max() {
            return text(TOO_LARGE);
        }
        let digits = String::from_utf8_lossy(digits).replace(['\r', '\n'], " ");
        self.emit(|reply| reply.big_number(&digits));
        Ok(())
    }

    fn verbatim(&mut self, table: Table<'_>) -> Returned {
        table.with_field("string", |text| {
            table.with_field("format", |format| {
                self.emit(|reply| match (text, format) {
                    (Value::String(text), Value::String(format)) => {
                        let mut tag = *b"txt";
                        tag.iter_mut()
                            .zip(format)
                            .for_each(|(to, from)| *to = *from);
                        reply.verbatim(tag, text);
                    }
                    _ => reply.null(),
                });
                Ok(())
            })
        })
    }

    fn array(&mut self, table: Table<'_>, depth: usize) -> Returned {
        let mut count = 0;
        while table.with_element(count + 1, |it| Ok(!matches!(it, Value::Nil)))? {
            count += 1;
        }
        self.emit(|reply| reply.array(count));
        (1..=count).try_for_each(|index| table.with_element(index, |it| self.value(it, depth + 1)))
    }
}
