//! Translates JSON lines between one character per byte, which holds any value, and UTF-8 text.
//!
//! A written line that is not ASCII says in its member `charset` which of the two it uses, so binary
//! values stay exact. A line without that member is text, unless the reader knows better: from `--raw`, or
//! because it reads a journal archive.

use std::borrow::Cow;
use std::io::{self, Write};
use std::ops::Range;

use serde::Deserialize;

use crate::base::report::{bytes_of, characters};

const UTF8: &str = "utf-8";
const BYTES: &str = "bytes";

/// What the characters of a line stand for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Charset {
    Utf8,
    Bytes,
}

/// Converts a line from one character per byte to UTF-8 text, if all its strings are valid UTF-8.
pub(crate) fn as_text(line: &[u8]) -> Cow<'_, [u8]> {
    let Some(object) = line.strip_suffix(b"}\n").filter(|_| !line.is_ascii()) else {
        return Cow::Borrowed(line);
    };
    let bytes = bytes_of(&String::from_utf8_lossy(object));
    let (object, charset) = match std::str::from_utf8(&bytes) {
        Ok(_) => (bytes.as_slice(), UTF8),
        Err(_) => (object, BYTES),
    };
    Cow::Owned([object, b",\"charset\":\"", charset.as_bytes(), b"\"}\n"].concat())
}

/// Converts an input line to one character per byte. `unmarked` applies if it does not name its charset.
/// Invalid JSON is left for the parser to report.
pub(crate) fn as_bytes(line: &[u8], unmarked: Charset) -> Cow<'_, [u8]> {
    if is_plain(line) || charset(line).unwrap_or(unmarked) == Charset::Bytes {
        return Cow::Borrowed(line);
    }
    let (mut out, mut copied) = (Vec::with_capacity(line.len()), 0);
    for (range, text) in strings(line) {
        out.extend_from_slice(&line[copied..range.start]);
        serde_json::to_writer(&mut out, &characters(text.as_bytes()))
            .expect("memory takes every write");
        copied = range.end;
    }
    out.extend_from_slice(&line[copied..]);
    Cow::Owned(out)
}

/// Whether a line means the same in both forms.
fn is_plain(line: &[u8]) -> bool {
    line.is_ascii() && memchr::memmem::find(line, b"\\u").is_none()
}

/// Checks the value of the member `charset`.
pub(super) fn check_charset(name: &str) -> Result<(), String> {
    match name.to_ascii_lowercase().as_str() {
        UTF8 | BYTES => Ok(()),
        _ => Err(format!("`charset` must be `{UTF8}` or `{BYTES}`")),
    }
}

fn charset(line: &[u8]) -> Option<Charset> {
    #[derive(Deserialize)]
    struct Marked {
        charset: String,
    }
    memchr::memmem::find(line, b"\"charset\"")?;
    let marked: Marked = serde_json::from_slice(line).ok()?;
    Some(match marked.charset.eq_ignore_ascii_case(UTF8) {
        true => Charset::Utf8,
        false => Charset::Bytes,
    })
}

/// The string literals of a line, up to the first invalid one.
pub(crate) fn strings(line: &[u8]) -> impl Iterator<Item = (Range<usize>, String)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let start = at + memchr::memchr(b'"', &line[at..])?;
        let mut values = serde_json::Deserializer::from_slice(&line[start..]).into_iter();
        let text: String = values.next()?.ok()?;
        at = start + values.byte_offset();
        Some((start..at, text))
    })
}

/// Passes each whole line through `as_text`.
pub(crate) struct TextLines<W> {
    out: W,
    line: Vec<u8>,
}

impl<W> TextLines<W> {
    pub(crate) const fn new(out: W) -> Self {
        Self {
            out,
            line: Vec::new(),
        }
    }
}

impl<W: Write> Write for TextLines<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(piece);
            if piece.ends_with(b"\n") {
                self.out.write_all(&as_text(&self.line))?;
                self.line.clear();
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
