//! `cjson.encode`: Lua values to JSON.

use holdfast_resp::DecimalText;

use super::{ARRAY_MARK, ARRAY_METATABLE, DEPTH_LIMIT, Invalid, Settings};
use crate::ffi::{Frame, Table};
use crate::native::{NativeError, Returned, Value, text};
use crate::output::Output;

pub(super) fn write(
    frame: &Frame<'_>,
    value: Value<'_>,
    settings: &Settings,
) -> Result<Output, NativeError> {
    let mut writer = Writer {
        frame,
        out: Output::new(frame),
        settings,
    };
    writer.value(value, 0)?;
    Ok(writer.out)
}

struct Writer<'a> {
    frame: &'a Frame<'a>,
    out: Output,
    settings: &'a Settings,
}

impl Writer<'_> {
    fn value(&mut self, value: Value<'_>, depth: usize) -> Returned {
        self.frame.take_steps(1)?;
        self.out.check()?;
        match value {
            Value::String(string) => self.string(string),
            Value::Number(number) => self.number(number)?,
            Value::Boolean(true) => self.out.put(b"true"),
            Value::Boolean(false) => self.out.put(b"false"),
            Value::Table(table) => {
                if let Some(start) = self.out.begin_table(table, depth) {
                    self.table(table, depth + 1)?;
                    self.out.end_table(table, depth, start);
                }
            }
            Value::Nil | Value::Null => self.out.put(b"null"),
            Value::Other(kind, _) => {
                return text(format!("Cannot serialise {kind}: type not supported"));
            }
        }
        Ok(())
    }

    fn number(&mut self, number: f64) -> Returned {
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
        general(number, self.settings.precision, |text| self.out.put(text));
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

    fn table(&mut self, table: Table<'_>, depth: usize) -> Returned {
        if depth > self.settings.encode_depth_max.min(DEPTH_LIMIT) {
            return text(format!("Cannot serialise, excessive nesting ({depth})"));
        }
        if table.push_metatable()? && self.frame.take(|it| self.marks_arrays(it.value()))? {
            return self.array(table, table.len(), depth);
        }
        match table.indexes()? {
            Some(it) if it.count > 0 && !self.is_too_sparse(it.largest, it.count)? => {
                self.array(table, it.largest, depth)
            }
            _ => self.object(table, depth),
        }
    }

    fn marks_arrays(&self, metatable: Value<'_>) -> Result<bool, NativeError> {
        let Value::Table(metatable) = metatable else {
            return Ok(false);
        };
        self.frame.push_registered(ARRAY_METATABLE)?;
        let is_own = self.frame.take(|own| {
            Ok(matches!(own.value(), Value::Table(it) if it.address() == metatable.address()))
        })?;
        Ok(is_own || metatable.with_field(ARRAY_MARK, |it| Ok(it.is_true()))?)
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

    fn array(&mut self, table: Table<'_>, len: usize, depth: usize) -> Returned {
        self.out.push(b'[');
        for index in 1..=len {
            if index > 1 {
                self.out.push(b',');
            }
            table.with_element(index, |element| self.value(element, depth))?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: Table<'_>, depth: usize) -> Returned {
        self.out.push(b'{');
        let mut is_first = true;
        table.for_each(|key, value| {
            if !std::mem::replace(&mut is_first, false) {
                self.out.push(b',');
            }
            match key {
                Value::String(name) => self.string(name),
                Value::Number(_) => {
                    self.out.push(b'"');
                    self.value(key, depth)?;
                    self.out.push(b'"');
                }
                other => {
                    let kind = other.kind();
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

/// Calls `put` with a finite number as C's `%.*g` formats it, for a precision of at most 15.
///
/// The shortest text that parses back to the number is much cheaper than a rounded one. If it has no
/// more digits than the precision, both are the same: a double tells any two such texts apart.
fn general(number: f64, precision: usize, put: impl FnOnce(&[u8])) {
    let whole = number as i64;
    // This compares the bits, because minus zero keeps its sign.
    if (whole as f64).to_bits() == number.to_bits() {
        let mut text = DecimalText::new();
        let text = text.format(whole);
        if text.len() <= precision {
            return put(text);
        }
    } else if (1e-4..1e15).contains(&number.abs()) {
        let text = number.to_string();
        let digits = text.trim_start_matches(['-', '0', '.']).bytes();
        if digits.filter(u8::is_ascii_digit).count() <= precision {
            return put(text.as_bytes());
        }
    }
    put(rounded(number, precision).as_bytes());
}

/// Like [`general`], for any number of digits.
fn rounded(number: f64, precision: usize) -> String {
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
    use super::rounded;

    fn general(number: f64, precision: usize) -> String {
        let mut text = String::new();
        super::general(number, precision, |it| {
            text = String::from_utf8_lossy(it).into_owned();
        });
        text
    }

    #[test]
    fn short_numbers_are_written_as_if_they_were_rounded() {
        let mut state = 0x5eed_u64;
        let mut below = |bound: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 4) % bound
        };
        for _ in 0..3_000 {
            let end = 10u64.pow(below(18) as u32);
            let digits = [below(end), end - 1, end][below(3) as usize];
            let text = format!("{digits}e{}", below(26).cast_signed() - 21);
            let drawn: f64 = text.parse().unwrap();
            for number in [drawn, -drawn, drawn.next_up(), digits as f64] {
                for precision in [1 + below(14) as usize, 14] {
                    let want = rounded(number, precision);
                    assert_eq!(general(number, precision), want, "{number:e} {precision}");
                }
            }
        }
    }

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
