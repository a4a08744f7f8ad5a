//! Writes keys as CSV, one element per line. Bytes are written unchanged, quoted where necessary.

use std::io::{self, Write};

use super::commands::score_text;
use super::time_series::series_of;
use crate::model::{Key, Value, entries};

/// The names of the columns.
pub(crate) const HEAD: &[u8] = b"db,key,type,expires_at_ms,element,value\n";

/// Writes the lines of a key.
///
/// # Errors
/// What the stream says.
pub(crate) fn lines<W: Write>(key: &Key, stream: &mut W) -> io::Result<()> {
    let mut line = |element: &[u8], value: &[u8]| -> io::Result<()> {
        write!(stream, "{},", key.database)?;
        cell(&key.name, stream)?;
        write!(stream, ",{},", key.value.type_name())?;
        if let Some(at) = key.expires_at_ms {
            write!(stream, "{at}")?;
        }
        stream.write_all(b",")?;
        cell(element, stream)?;
        stream.write_all(b",")?;
        cell(value, stream)?;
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
        Value::Stream(stream) => entries(stream).try_for_each(|entry| {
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
            None => line(b"", payload),
        },
    }
}

fn cell<W: Write>(bytes: &[u8], stream: &mut W) -> io::Result<()> {
    let needs_quotes = bytes.iter().any(|byte| b",\"\r\n".contains(byte));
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
    fn cells_with_commas_and_quotes_are_quoted() {
        for (bytes, want) in [
            (&b"plain"[..], &b"plain"[..]),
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
