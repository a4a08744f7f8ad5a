//! Writes keys as CSV, one element per line, so that a spreadsheet shows them as they are.
//!
//! Quotes do not stop a spreadsheet from running a cell such as `=1+1`, or from making a number of `007`.
//! A leading `'` does. A byte that is not UTF-8 is written like `\xe9`. `--raw` only quotes.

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

/// Writes the lines of a key.
///
/// # Errors
/// If a write fails.
pub(crate) fn lines<W: Write>(key: &Key, options: TextOptions, stream: &mut W) -> io::Result<()> {
    let cell = |bytes: &[u8], safe: &[u8], stream: &mut W| {
        cell(if options.raw { bytes } else { safe }, stream)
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
        Value::Set(members) => members
            .iter()
            .try_for_each(|member| line(&member.name, b"")),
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
        Value::Module { .. } if let Some(paths) = key.value.paths() => {
            paths.0.iter().try_for_each(|(path, fields)| {
                let mut fields = fields.iter();
                fields
                    .try_for_each(|(field, value)| line(&[path, &b" "[..], field].concat(), value))
            })
        }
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
    }
}

/// A name or other text as UTF-8, with `'` wherever a spreadsheet would find a formula, or would change a number or a date.
pub(crate) fn as_text(bytes: &[u8]) -> Cow<'_, [u8]> {
    as_utf8(marked(bytes, |cell| has_sign(cell) || is_reformatted(cell)))
}

/// Like `as_text`, but negative numbers and fractions stay numbers.
fn as_value(bytes: &[u8]) -> Cow<'_, [u8]> {
    as_utf8(marked(bytes, |cell| is_formula(cell) || loses_digits(cell)))
}

/// One stray byte would make a spreadsheet refuse or garble the whole file.
fn as_utf8(bytes: Cow<'_, [u8]>) -> Cow<'_, [u8]> {
    if std::str::from_utf8(&bytes).is_ok() {
        return bytes;
    }
    let chunks = bytes.utf8_chunks();
    let escaped = chunks.flat_map(|it| it.valid().bytes().chain(it.invalid().escape_ascii()));
    Cow::Owned(escaped.collect())
}

/// Whether a cell is an integer with a leading zero, or with too many digits.
fn loses_digits(cell: &[u8]) -> bool {
    let is_padded = matches!(cell, [b'0', _, ..]);
    (is_padded || cell.len() > DIGITS_MAX) && cell.iter().all(u8::is_ascii_digit)
}

/// Whether a cell looks like a number, a date or a time, and is no integer that is shown as it is.
fn is_reformatted(cell: &[u8]) -> bool {
    let is_numeric = |byte: &u8| byte.is_ascii_digit() || b".,-+/:eE% ".contains(byte);
    match cell.iter().all(u8::is_ascii_digit) {
        true => loses_digits(cell),
        false => {
            matches!(
                cell.trim_ascii(),
                [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..]
            ) && cell.iter().all(is_numeric)
        }
    }
}

/// Puts `'` before each part that a spreadsheet may take for a cell with a formula. The caller judges the first.
pub(crate) fn marked(bytes: &[u8], first_needs_mark: impl Fn(&[u8]) -> bool) -> Cow<'_, [u8]> {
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
            ("0", "0", "0"),
            ("417", "417", "417"),
            ("000417", "'000417", "'000417"),
            ("4111111111111111", "'4111111111111111", "'4111111111111111"),
            ("1.50", "'1.50", "1.50"),
            ("12e3", "'12e3", "12e3"),
            ("2026-11", "'2026-11", "2026-11"),
        ] {
            assert_eq!(as_text(bytes.as_bytes()), text.as_bytes());
            assert_eq!(as_value(bytes.as_bytes()), value.as_bytes());
        }
    }

    #[test]
    fn only_the_stray_bytes_of_a_text_are_escaped() {
        assert_eq!(as_text(b"=f\xc3\xbcr M\xc3"), r"'=für M\xc3".as_bytes());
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
