//! A stream entry as one line of JSON: `{"key":"journal","id":"7-0","fields":{"amount":"30"}}`.
//!
//! Runs compare lines byte by byte, so an entry's line is part of the format.

use std::borrow::Cow;
use std::io::Write as _;

use holdfast_formats::rdb::StreamId;
use serde::Deserialize;

use crate::base::report::bytes_of;
use crate::encode::json::text;
use crate::model::json_text::{self, Charset};

/// It cannot occur within the key, whose quotes are escaped.
const BEFORE_ID: &[u8] = br#","id":""#;

/// Appends an entry. `words` alternates between names and values.
pub(crate) fn write(key: &[u8], id: StreamId, words: &[&[u8]], out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(br#"{"key":"#);
    text(key, out);
    out.extend_from_slice(BEFORE_ID);
    write!(out, "{id}").expect("memory takes every write");
    let (opening, after_name, closing) = match has_repeated_name(words) {
        true => (r#"","pairs":["#, b',', "]}\n"),
        false => (r#"","fields":{"#, b':', "}}\n"),
    };
    out.extend_from_slice(opening.as_bytes());
    for (index, word) in words.iter().enumerate() {
        if index > 0 {
            out.push(if index % 2 == 1 { after_name } else { b',' });
        }
        text(word, out);
    }
    out.extend_from_slice(closing.as_bytes());
    if let Cow::Owned(with_charset) = json_text::as_text(&out[start..]) {
        out.truncate(start);
        out.extend(with_charset);
    }
}

fn has_repeated_name(words: &[&[u8]]) -> bool {
    let mut names: Vec<_> = words.iter().step_by(2).collect();
    names.sort_unstable();
    names.windows(2).any(|pair| pair[0] == pair[1])
}

/// The complete lines of a text, each with its line feed.
pub(super) fn split(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut start = 0;
    memchr::memchr_iter(b'\n', text)
        .map(move |end| &text[std::mem::replace(&mut start, end + 1)..=end])
}

pub(super) fn key_of(line: &[u8]) -> Option<Vec<u8>> {
    #[derive(Deserialize)]
    struct Named {
        key: String,
    }
    let line = json_text::as_bytes(line, Charset::Bytes);
    let named: Named = serde_json::from_slice(&line).ok()?;
    Some(bytes_of(&named.key))
}

/// The names and values of an entry, in their order.
pub(crate) fn words_of(line: &[u8]) -> Vec<Vec<u8>> {
    /// `key`, the key, `id`, the id, and `fields` or `pairs`.
    const STRINGS_BEFORE: usize = 5;
    let bytes = json_text::as_bytes(line, Charset::Bytes);
    let strings = json_text::strings(&bytes).skip(STRINGS_BEFORE);
    let mut words: Vec<_> = strings.map(|(_, text)| bytes_of(&text)).collect();
    // Only the member `charset` ends a line with a string.
    if line.ends_with(b"\"}\n") {
        words.truncate(words.len().saturating_sub(2));
    }
    words
}

pub(super) fn id_of(line: &[u8]) -> Option<StreamId> {
    let rest = memchr::memchr_iter(b',', line).find_map(|at| line[at..].strip_prefix(BEFORE_ID))?;
    parse_id(&rest[..memchr::memchr(b'"', rest)?])
}

/// Parses an id that has both of its parts.
pub(crate) fn parse_id(text: &[u8]) -> Option<StreamId> {
    let (ms, sequence) = std::str::from_utf8(text).ok()?.split_once('-')?;
    let (ms, sequence) = (ms.parse().ok()?, sequence.parse().ok()?);
    Some(StreamId { ms, sequence })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: StreamId = StreamId { ms: 7, sequence: 1 };

    #[test]
    fn a_line_keeps_every_byte_and_every_repeated_name() {
        let cases: [(&[&[u8]], &str); 4] = [
            (
                &[b"b", b"1", b"a", b"\n"],
                r#""fields":{"b":"1","a":"\u000a"}"#,
            ),
            (&[b"a", b"1", b"a", b""], r#""pairs":["a","1","a",""]"#),
            (
                &[b"a", b"\xc3\xab"],
                r#""fields":{"a":"ë"},"charset":"utf-8""#,
            ),
            (&[b"a", b"\xeb"], r#""fields":{"a":"ë"},"charset":"bytes""#),
        ];
        for (words, rest) in cases {
            let mut line = Vec::new();
            write(b"k", ID, words, &mut line);
            let expected = format!("{{\"key\":\"k\",\"id\":\"7-1\",{rest}}}\n");
            assert_eq!(words_of(&line), words);
            assert_eq!(String::from_utf8(line).unwrap(), expected);
        }
    }

    #[test]
    fn no_key_or_field_is_taken_for_a_member_of_the_line() {
        for key in [
            &b""[..],
            b"a,",
            br#","id":"9-9""#,
            b"\\",
            b"\xff",
            b"\xc3\xab",
        ] {
            let mut line = Vec::new();
            write(key, ID, &[b"charset", b"bytes", b"id", b"8-8"], &mut line);
            assert_eq!(
                (key_of(&line), id_of(&line)),
                (Some(key.to_vec()), Some(ID))
            );
        }
    }
}
