//! Strictly parses one command or annotation from bytes in memory.
//!
//! No returned range lies outside the input, and no allocation is sized by a length in the file. A
//! fault names the first byte that no server would write there.

use std::ops::Range;

use holdfast_formats::parse_i64;

/// Maximum length of a count or length line, including the CR LF.
const NUMBER_BYTES_MAX: usize = 24;
/// The longest annotation that servers accept.
const ANNOTATION_BYTES_MAX: usize = 1024;

/// One element of an append-only file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item {
    /// A command. Its argument ranges are stored in the caller's `words`.
    Command,
    /// What follows was written in or after this Unix second.
    Timestamp(i64),
    /// Any other annotation. It does not affect the data.
    Annotation,
}

/// A parse error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The offset of the first invalid byte.
    pub at: usize,
    /// The kind of error.
    pub kind: FaultKind,
}

/// The kinds of parse error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// The file ends within the item.
    Cut,
    /// Neither `*` nor `#`.
    Start,
    /// The argument count is invalid.
    Count,
    /// An argument does not begin with `$`.
    Word,
    /// An argument length is invalid.
    Length,
    /// An argument is not followed by CR LF at its stated length.
    WordEnd,
    /// An annotation is too long, or its timestamp is invalid.
    Annotation,
}

impl FaultKind {
    /// Describes what the parser expected.
    #[must_use]
    pub const fn expected(self) -> &'static str {
        match self {
            Self::Cut => "the rest of the command",
            Self::Start => "`*` or `#`, the start of a command or an annotation",
            Self::Count => "the argument count and CR LF",
            Self::Word => "`$`, the start of an argument",
            Self::Length => "the argument length and CR LF",
            Self::WordEnd => "CR LF after an argument of the stated length",
            Self::Annotation => "an annotation of at most 1024 bytes, and CR LF",
        }
    }
}

/// Parses the item at offset `at`, and returns it with its end offset. Overwrites `words` with a
/// command's argument ranges; after a fault, `words` holds those parsed so far.
///
/// # Errors
/// At the first invalid byte.
pub fn item_at(
    bytes: &[u8],
    at: usize,
    words: &mut Vec<Range<usize>>,
) -> Result<(Item, usize), Fault> {
    words.clear();
    match bytes.get(at) {
        Some(b'*') => command_at(bytes, at, words).map(|end| (Item::Command, end)),
        Some(b'#') => annotation_at(bytes, at),
        Some(_) => Err(fault(at, FaultKind::Start)),
        None => Err(fault(at, FaultKind::Cut)),
    }
}

/// Parses a `$length` header and returns the range of the argument that follows.
///
/// # Errors
/// As `item_at`. The range is not checked against the end of `bytes`.
pub(super) fn word_header_at(bytes: &[u8], at: usize) -> Result<Range<usize>, Fault> {
    match bytes.get(at) {
        Some(b'$') => {}
        Some(_) => return Err(fault(at, FaultKind::Word)),
        None => return Err(fault(at, FaultKind::Cut)),
    }
    let (length, start) = number_after(bytes, at, FaultKind::Length)?;
    let end = start
        .checked_add(length)
        .ok_or(fault(at, FaultKind::Length))?;
    Ok(start..end)
}

/// Parses the command header at `at`, ignoring its first byte. Returns the argument count and the
/// header's end offset.
pub(super) fn count_at(bytes: &[u8], at: usize) -> Result<(usize, usize), Fault> {
    let (count, end) = number_after(bytes, at, FaultKind::Count)?;
    if count == 0 {
        return Err(fault(at.saturating_add(1), FaultKind::Count));
    }
    Ok((count, end))
}

fn command_at(bytes: &[u8], at: usize, words: &mut Vec<Range<usize>>) -> Result<usize, Fault> {
    let (count, mut at) = count_at(bytes, at)?;
    for _ in 0..count {
        let word = word_header_at(bytes, at)?;
        match bytes.get(word.end..) {
            Some([b'\r', b'\n', ..]) => {}
            Some([]) | Some([b'\r']) | None => return Err(fault(bytes.len(), FaultKind::Cut)),
            Some(_) => return Err(fault(word.end, FaultKind::WordEnd)),
        }
        at = word.end.saturating_add(2);
        words.push(word);
    }
    Ok(at)
}

/// Parses the number after the type byte at `at`. Returns it with the line's end offset.
fn number_after(bytes: &[u8], at: usize, kind: FaultKind) -> Result<(usize, usize), Fault> {
    let start = at.saturating_add(1);
    let line = bytes.get(start..).unwrap_or_default();
    let line = line.get(..NUMBER_BYTES_MAX).unwrap_or(line);
    let digits = line.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let wrong = fault(start.saturating_add(digits), kind);
    match line.get(digits..) {
        Some([b'\r', b'\n', ..]) => {}
        Some([] | [b'\r']) if line.len() < NUMBER_BYTES_MAX => {
            return Err(fault(bytes.len(), FaultKind::Cut));
        }
        _ => return Err(wrong),
    }
    let number = line.get(..digits).and_then(parse_i64);
    let number = number.and_then(|number| usize::try_from(number).ok());
    let end = wrong.at.saturating_add(2);
    number.map(|number| (number, end)).ok_or(fault(start, kind))
}

fn annotation_at(bytes: &[u8], at: usize) -> Result<(Item, usize), Fault> {
    let line = bytes.get(at..).unwrap_or_default();
    let is_whole = line.len() > ANNOTATION_BYTES_MAX;
    let line = line.get(..ANNOTATION_BYTES_MAX).unwrap_or(line);
    let Some(length) = line.windows(2).position(|pair| pair == b"\r\n") else {
        let kind = match is_whole {
            true => FaultKind::Annotation,
            false => FaultKind::Cut,
        };
        return Err(fault(at, kind));
    };
    let end = at.saturating_add(length).saturating_add(2);
    let text = line.get(..length).unwrap_or_default();
    let item = match text.strip_prefix(b"#TS:") {
        None => Item::Annotation,
        Some(seconds) => {
            Item::Timestamp(parse_i64(seconds).ok_or(fault(at, FaultKind::Annotation))?)
        }
    };
    Ok((item, end))
}

fn fault(at: usize, kind: FaultKind) -> Fault {
    Fault { at, kind }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<(Item, usize, Vec<&[u8]>), Fault> {
        let mut words = Vec::new();
        let (item, end) = item_at(bytes, 0, &mut words)?;
        let words = words.into_iter().map(|range| &bytes[range]).collect();
        Ok((item, end, words))
    }

    #[test]
    fn items_are_read_with_their_ends() {
        let command = b"*2\r\n$3\r\nGET\r\n$0\r\n\r\n*1";
        assert_eq!(
            read(command),
            Ok((Item::Command, 19, vec![&b"GET"[..], b""]))
        );
        assert_eq!(
            read(b"#TS:12\r\n"),
            Ok((Item::Timestamp(12), 8, Vec::new()))
        );
        assert_eq!(read(b"#any\r\n*"), Ok((Item::Annotation, 6, Vec::new())));
    }

    #[test]
    fn a_fault_names_the_first_wrong_byte() {
        for (bytes, at, kind) in [
            (&b""[..], 0, FaultKind::Cut),
            (b"SET", 0, FaultKind::Start),
            (b"*0\r\n", 1, FaultKind::Count),
            (b"*x\r\n", 1, FaultKind::Count),
            (b"*1\r\n", 4, FaultKind::Cut),
            (b"*1\r\n3", 4, FaultKind::Word),
            (b"*1\r\n$x", 5, FaultKind::Length),
            (b"*1\r\n$3\r\nSE", 10, FaultKind::Cut),
            (b"*1\r\n$3\r\nSET\r", 12, FaultKind::Cut),
            (b"*1\r\n$2\r\nSET\r\n", 10, FaultKind::WordEnd),
            (b"*1\r\n$99999999999999999999\r\n", 5, FaultKind::Length),
            (b"*1\r\n$9223372036854775807\r\nx", 27, FaultKind::Cut),
            (b"#TS:x\r\n", 0, FaultKind::Annotation),
            (b"#TS:1", 0, FaultKind::Cut),
        ] {
            let text = String::from_utf8_lossy(bytes);
            assert_eq!(read(bytes), Err(Fault { at, kind }), "{text}");
        }
    }
}
