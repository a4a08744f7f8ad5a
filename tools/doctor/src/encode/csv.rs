//! Writes keys as CSV, one element per line. Bytes are written unchanged, quoted where necessary.
//!
//! Quotes do not stop a spreadsheet from running a cell such as `=1+1`. A leading `'` does, but changes
//! the data, so it is written only on request.

use std::borrow::Cow;
use std::io::{self, Write};

use super::commands::score_text;
use super::time_series::series_of;
use crate::base::text_options::TextOptions;
use crate::model::{Key, Value, document, shown_entries};

/// The names of the columns.
pub(crate) const HEAD: &[u8] = b"db,key,type,expires_at_ms,element,value\n";
/// A spreadsheet evaluates a cell that begins with one of these.
const SIGNS: [&str; 8] = ["=", "+", "-", "@", "＝", "＋", "－", "＠"];
/// A spreadsheet that splits at semicolons or tabs ignores our quotes, and begins a cell after these.
const OTHER_SEPARATORS: &[u8] = b";\t\r\n";
/// A spreadsheet rounds a number with more digits.
const DIGITS_MAX: usize = 15;

/// Writes the lines of a key. Returns how many cells a spreadsheet would take for formulas.
///
/// # Errors
/// If a write fails.
pub(crate) fn lines<W: Write>(key: &Key, options: TextOptions, stream: &mut W) -> io::Result<u64> {
    let mut formulas_count = 0;
    let mut cell = |bytes: &[u8], safe: &[u8], stream: &mut W| {
        formulas_count += u64::from(safe.len() > bytes.len());
        cell(if options.escape_formulas { safe } else { bytes }, stream)
    };
    let name = as_text(&key.name);
    let mut line = |element: &[u8], value: &[u8]| -> io::Result<()> {
        write!(stream, "{},", key.database)?;
        cell(&key.name, &name, stream)?;
        write!(stream, ",{},", key.value.type_name())?;
        if let Some(at) = key.expires_at_ms {
            write!(stream, "{at}")?;
        }
        stream.write_all(b",")?;
        cell(element, &as_value(element), stream)?;
        stream.write_all(b",")?;
        cell(value, &as_value(value), stream)?;
        stream.write_all(b"\n")
    };
    match &key.value {
        Value::String(bytes) => line(b"", bytes),
        Value::List(elements) => elements
            .iter()
            .enumerate()
            .try_for_each(|(index, element)| line(index.to_string().as_bytes(), element)),
        Value::Set(members) => members.iter().try_for_each(|member| line(member, b"")),
        Value::Hash(fields) => fields
            .iter()
            .try_for_each(|field| line(&field.name, &field.value)),
        Value::Zset(members) => members
            .iter()
            .try_for_each(|(member, score)| line(member, score_text(*score).as_bytes())),
        Value::Stream(stream) => shown_entries(&key.name, stream).try_for_each(|entry| {
            entry.pairs.iter().try_for_each(|(field, value)| {
                let id = format!("{}-{} ", entry.id.ms, entry.id.sequence);
                line(&[id.as_bytes(), field].concat(), value)
            })
        }),
        Value::Module { payload, .. } => match series_of(&key.value) {
            Some(series) => series.range(0, u64::MAX).try_for_each(|sample| {
                let (ms, value) = (sample.ms.to_string(), score_text(sample.value));
                line(ms.as_bytes(), value.as_bytes())
            }),
            None => line(
                b"",
                document::text_of(&key.value).as_ref().unwrap_or(payload),
            ),
        },
    }?;
    Ok(formulas_count)
}

/// A name or other text, with `'` wherever a spreadsheet would find a formula or a signed number.
pub(crate) fn as_text(bytes: &[u8]) -> Cow<'_, [u8]> {
    marked(bytes, has_sign)
}

/// Like `as_text`, but a negative number stays a number.
fn as_value(bytes: &[u8]) -> Cow<'_, [u8]> {
    marked(bytes, is_formula)
}

fn marked(bytes: &[u8], first_needs_mark: fn(&[u8]) -> bool) -> Cow<'_, [u8]> {
    let parts = bytes.split_inclusive(|byte| OTHER_SEPARATORS.contains(byte));
    let parts = parts.enumerate().map(|(index, part)| match index {
        0 => (first_needs_mark(part), part),
        _ => (is_formula(part), part),
    });
    if parts.clone().all(|(needs_mark, _)| !needs_mark) {
        return Cow::Borrowed(bytes);
    }
    let with_mark = |(needs_mark, part): (bool, &[u8])| {
        [if needs_mark { &b"'"[..] } else { b"" }, part].concat()
    };
    parts.flat_map(with_mark).collect()
}

fn has_sign(cell: &[u8]) -> bool {
    let is_ignored = |byte: &&u8| byte.is_ascii_whitespace() || **byte == b'"';
    let text = &cell[cell.iter().take_while(is_ignored).count()..];
    SIGNS.iter().any(|sign| text.starts_with(sign.as_bytes()))
}

/// Whether a cell has a sign, and is no negative number that a spreadsheet shows as it is.
fn is_formula(cell: &[u8]) -> bool {
    let is_number = |text: &str| {
        text.parse().is_ok_and(f64::is_finite) && (text.len() <= DIGITS_MAX || text.contains('.'))
    };
    let digits = || std::str::from_utf8(cell.strip_prefix(b"-")?).ok();
    has_sign(cell) && !digits().is_some_and(is_number)
}

pub(crate) fn cell<W: Write>(bytes: &[u8], stream: &mut W) -> io::Result<()> {
    let needs_quotes = bytes.iter().any(|byte| b",;\t\"\r\n".contains(byte));
    if !needs_quotes {
        return stream.write_all(bytes);
    }
    stream.write_all(b"\"")?;
    for part in bytes.split_inclusive(|byte| *byte == b'"') {
        stream.write_all(part)?;
        if part.ends_with(b"\"") {
            stream.write_all(b"\"")?;
        }
    }
    stream.write_all(b"\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_a_spreadsheet_would_evaluate_stays_unmarked() {
        for (bytes, text, value) in [
            ("plain-1", "plain-1", "plain-1"),
            (" =1+1", "' =1+1", "' =1+1"),
            ("+15555550100", "'+15555550100", "'+15555550100"),
            ("-5.25", "'-5.25", "-5.25"),
            (
                "-1001234567890123",
                "'-1001234567890123",
                "'-1001234567890123",
            ),
            ("a;=1;b\t@c", "a;'=1;b\t'@c", "a;'=1;b\t'@c"),
            ("a;\"=1", "a;'\"=1", "a;'\"=1"),
            ("a;-5", "a;-5", "a;-5"),
        ] {
            assert_eq!(as_text(bytes.as_bytes()), text.as_bytes());
            assert_eq!(as_value(bytes.as_bytes()), value.as_bytes());
        }
    }

    #[test]
    fn cells_with_commas_and_quotes_are_quoted() {
        for (bytes, want) in [
            (&b"plain"[..], &b"plain"[..]),
            (b"a;b", b"\"a;b\""),
            (b"a,b", b"\"a,b\""),
            (b"say \"hi\"", b"\"say \"\"hi\"\"\""),
            (b"line\n", b"\"line\n\""),
        ] {
            let mut found = Vec::new();
            cell(bytes, &mut found).expect("memory");
            assert_eq!(found, want);
        }
    }
}
