//! `cjson.encode`: Lua values to JSON.

use mlua::{Lua, Table, Value};

use super::{ARRAY_MARK, ARRAY_METATABLE, DEPTH_LIMIT, Invalid, Settings};
use crate::native::{self, NativeError, Shape, Steps, text};
use crate::output::Output;

pub(super) fn write(lua: &Lua, value: &Value, settings: &Settings) -> Result<Output, NativeError> {
    let mut writer = Writer {
        lua,
        out: Output::new(lua),
        settings,
        steps: Steps::new(lua),
    };
    writer.value(value, 0)?;
    Ok(writer.out)
}

struct Writer<'l, 's> {
    lua: &'l Lua,
    out: Output,
    settings: &'s Settings,
    steps: Steps<'l>,
}

impl Writer<'_, '_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<(), NativeError> {
        self.steps.take()?;
        self.out.check()?;
        match value {
            Value::String(string) => self.string(&string.as_bytes()),
            Value::Integer(number) => self.number(*number as f64)?,
            Value::Number(number) => self.number(*number)?,
            Value::Boolean(true) => self.out.put(b"true"),
            Value::Boolean(false) => self.out.put(b"false"),
            Value::Table(table) => {
                if let Some(start) = self.out.begin_table(table, depth) {
                    self.table(table, depth + 1)?;
                    self.out.end_table(table, depth, start);
                }
            }
            Value::Nil => self.out.put(b"null"),
            Value::LightUserData(pointer) if pointer.0.is_null() => {
                self.out.put(b"null");
            }
            other => {
                return text(format!(
                    "Cannot serialise {}: type not supported",
                    native::kind(other)
                ));
            }
        }
        Ok(())
    }

    fn number(&mut self, number: f64) -> Result<(), NativeError> {
        if !number.is_finite() {
            match self.settings.encode_invalid {
                Invalid::Refused => {
                    return text("Cannot serialise number: must not be NaN or Inf");
                }
                Invalid::Null => self.out.put(b"null"),
                Invalid::Written => self.out.put(if number.is_nan() {
                    b"nan"
                } else if number > 0.0 {
                    b"inf"
                } else {
                    b"-inf"
                }),
            }
            return Ok(());
        }
        let written = general(number, self.settings.precision);
        self.out.put(written.as_bytes());
        Ok(())
    }

    fn string(&mut self, mut string: &[u8]) {
        const HEX: &[u8; 16] = b"0123456789abcdef";
        let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | b'/' | 0..0x20 | 0x7f);
        self.out.push(b'"');
        while let Some(at) = string.iter().position(is_special) {
            self.out.put(&string[..at]);
            match string[at] {
                byte @ (b'"' | b'\\' | b'/') => self.out.put(&[b'\\', byte]),
                0x08 => self.out.put(b"\\b"),
                b'\t' => self.out.put(b"\\t"),
                b'\n' => self.out.put(b"\\n"),
                0x0c => self.out.put(b"\\f"),
                b'\r' => self.out.put(b"\\r"),
                byte => {
                    let [high, low] = [byte >> 4, byte & 15].map(|digit| HEX[usize::from(digit)]);
                    self.out.put(&[b'\\', b'u', b'0', b'0', high, low]);
                }
            }
            string = &string[at + 1..];
        }
        self.out.put(string);
        self.out.push(b'"');
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<(), NativeError> {
        if depth > self.settings.encode_depth_max.min(DEPTH_LIMIT) {
            return text(format!("Cannot serialise, excessive nesting ({depth})"));
        }
        if let Some(metatable) = table.metatable()
            && (metatable.raw_get::<bool>(ARRAY_MARK)?
                || metatable == self.lua.named_registry_value::<Table>(ARRAY_METATABLE)?)
        {
            let len = i64::try_from(table.raw_len()).unwrap_or(i64::MAX);
            return self.array(table, len, depth);
        }
        let shape = Shape::of(table)?;
        let len = usize::try_from(shape.largest).unwrap_or(usize::MAX);
        if shape.is_array && shape.count > 0 && !self.is_too_sparse(len, shape.count)? {
            return self.array(table, shape.largest, depth);
        }
        self.object(table, depth)
    }

    /// Whether an array is so sparse that it is encoded as an object.
    fn is_too_sparse(&self, len: usize, count: usize) -> Result<bool, NativeError> {
        let (converts, ratio, safe) = self.settings.sparse;
        if ratio > 0 && len > count.saturating_mul(ratio) && len > safe {
            if !converts {
                return text("Cannot serialise table: excessively sparse array");
            }
            return Ok(true);
        }
        Ok(false)
    }

    fn array(&mut self, table: &Table, len: i64, depth: usize) -> Result<(), NativeError> {
        self.out.push(b'[');
        for index in 1..=len {
            if index > 1 {
                self.out.push(b',');
            }
            let element: Value = table.raw_get(index)?;
            self.value(&element, depth)?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: usize) -> Result<(), NativeError> {
        self.out.push(b'{');
        let mut is_first = true;
        native::each_pair(table, |key, value| {
            if !std::mem::replace(&mut is_first, false) {
                self.out.push(b',');
            }
            match key {
                Value::String(name) => self.string(&name.as_bytes()),
                Value::Integer(_) | Value::Number(_) => {
                    self.out.push(b'"');
                    self.value(key, depth)?;
                    self.out.push(b'"');
                }
                other => {
                    let kind = native::kind(other);
                    return text(format!(
                        "Cannot serialise {kind}: table key must be a number or string"
                    ));
                }
            }
            self.out.push(b':');
            self.value(value, depth)
        })?;
        self.out.push(b'}');
        Ok(())
    }
}

/// Formats a number like C's `%.*g`.
fn general(number: f64, precision: usize) -> String {
    let scientific = format!("{number:.*e}", precision.saturating_sub(1));
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let precision_i32 = i32::try_from(precision).unwrap_or(i32::MAX);
    if exponent < -4 || exponent >= precision_i32 {
        let sign = if exponent < 0 { '-' } else { '+' };
        return format!("{}e{sign}{:02}", trimmed(digits), exponent.unsigned_abs());
    }
    let decimals = usize::try_from(precision_i32 - 1 - exponent).unwrap_or(0);
    trimmed(&format!("{number:.decimals$}")).to_owned()
}

/// Removes trailing zeros from a fraction.
fn trimmed(digits: &str) -> &str {
    if digits.contains('.') {
        digits.trim_end_matches('0').trim_end_matches('.')
    } else {
        digits
    }
}

#[cfg(test)]
mod tests {
    use super::general;

    #[test]
    fn numbers_are_written_as_c_writes_them() {
        for (number, want) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (100.0, "100"),
            (0.1, "0.1"),
            (1e14, "1e+14"),
            (123_456_789_012_345.0, "1.2345678901234e+14"),
            (1e-5, "1e-05"),
            (0.0001, "0.0001"),
            (-1.5e300, "-1.5e+300"),
        ] {
            assert_eq!(general(number, 14), want, "{number:e}");
        }
    }
}
