//! How a table writes the bytes that a user has given: as UTF-8, each cell by itself, and without a loss.

use std::borrow::Cow;

use crate::encode::csv;

/// Writes `\xe9` for a byte that is not UTF-8, and for a backslash that would be read as such an escape.
pub(super) fn escaped(bytes: &[u8]) -> Cow<'_, [u8]> {
    escaped_with(bytes, |_| false)
}

/// CSV has no escapes of its own, so control characters get these too. Quotes protect tabs and line breaks.
pub(super) fn escaped_for_csv(bytes: &[u8]) -> Cow<'_, [u8]> {
    escaped_with(bytes, |it| {
        it.is_ascii_control() && !b"\t\r\n".contains(&it)
    })
}

fn escaped_with(bytes: &[u8], is_unfit: impl Fn(u8) -> bool) -> Cow<'_, [u8]> {
    if bytes
        .iter()
        .all(|&it| it.is_ascii() && it != b'\\' && !is_unfit(it))
    {
        return bytes.into();
    }
    let mut text = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let valid = chunk.valid().as_bytes();
        for (at, &byte) in valid.iter().chain(chunk.invalid()).enumerate() {
            match at >= valid.len() || is_unfit(byte) || begins_with_escape(&valid[at..]) {
                true => text.extend(format!("\\x{byte:02x}").bytes()),
                false => text.push(byte),
            }
        }
    }
    text.into()
}

fn begins_with_escape(text: &[u8]) -> bool {
    matches!(text, [b'\\', b'x', high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit())
}

/// The UUID of an id or a reference whose 16 bytes are no printable text.
pub(super) fn binary_uuid(bytes: &[u8]) -> Option<uuid::Uuid> {
    let uuid = uuid::Uuid::from_slice(bytes).ok()?;
    let is_printable = str::from_utf8(bytes).is_ok_and(|it| !it.contains(char::is_control));
    (!is_printable).then_some(uuid)
}

/// Puts `'` before a text, unless it is only words.
pub(super) fn marked(bytes: &[u8]) -> Cow<'_, [u8]> {
    csv::marked(bytes, |_| !is_words(&String::from_utf8_lossy(bytes)))
}

/// In any language, a formula begins with a sign, and a number or a date has a digit.
fn is_words(text: &str) -> bool {
    let is_boolean = ["true", "false"]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(text.trim_end()));
    text.starts_with(char::is_alphabetic) && !text.contains(char::is_numeric) && !is_boolean
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_words_stay_unmarked() {
        for text in ["", "ann", "Top-up by card", "seller:tea", "Zoë", "東京"] {
            assert_eq!(marked(text.as_bytes()), text.as_bytes());
        }
        for text in [
            "NOV-26", "mars-1", "Okt\t3", "007", "=A", " a", "'a", "$5", "(a)", "#N/A", "True",
            "a５",
        ] {
            assert_eq!(marked(text.as_bytes()), format!("'{text}").as_bytes());
        }
        assert_eq!(*marked(b"a;=b"), *b"a;'=b");
    }

    #[test]
    fn different_bytes_get_different_texts() {
        for (bytes, text) in [
            (&b"f\xc3\xbcr M\xc3"[..], r"für M\xc3"),
            (br"M\xc3", r"M\x5cxc3"),
            (br"C:\x\new", r"C:\x\new"),
            (b"\\\xff", r"\\xff"),
            (b"\0\x1b\x7f\t\n", "\\x00\\x1b\\x7f\t\n"),
        ] {
            assert_eq!(escaped_for_csv(bytes), text.as_bytes());
        }
        assert_eq!(*escaped(b"\0\xff"), *b"\0\\xff");
    }
}
