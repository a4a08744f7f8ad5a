//! [`Token`]: the syntax of replies. Every `redis.call` of a script runs this code.

use super::ReplyError::{self, Incomplete, Malformed};
use crate::decimal::parse_i64;

/// A scalar value, or the header of an aggregate. It borrows its text from the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token<'a> {
    /// `+`: a status.
    Simple(&'a [u8]),
    /// `-`: an error, which starts with its code.
    Error(&'a [u8]),
    /// `:`.
    Integer(i64),
    /// `$`.
    Bulk(&'a [u8]),
    /// `$-1`.
    NullBulk,
    /// `*`, with the number of elements.
    Array(usize),
    /// `*-1`.
    NullArray,
    /// `_`.
    Null,
    /// `#`.
    Boolean(bool),
    /// `,`, with its unchecked text.
    Double(&'a [u8]),
    /// `(`, with its unchecked text.
    BigNumber(&'a [u8]),
    /// `!`.
    BulkError(&'a [u8]),
    /// `=`, with a format such as `txt`, and the text.
    Verbatim(&'a [u8; 3], &'a [u8]),
    /// `%`, with the number of pairs.
    Map(usize),
    /// `~`, with the number of elements.
    Set(usize),
    /// `>`, with the number of elements.
    Push(usize),
    /// `|`, with the number of pairs. The value that they describe follows them.
    Attribute(usize),
}

impl<'a> Token<'a> {
    /// Reads the token at the front of `input`, and advances past it.
    ///
    /// # Errors
    /// The token is incomplete or malformed. `input` is then unchanged.
    // Inlining merges this `match` with the caller's.
    #[inline(always)]
    pub fn take(input: &mut &'a [u8]) -> Result<Self, ReplyError> {
        let mut rest = *input;
        let (marker, text) = take_line(&mut rest)?.split_first().ok_or(Malformed)?;
        let token = match marker {
            b'+' => Self::Simple(text),
            b'-' => Self::Error(text),
            b':' => Self::Integer(parse_i64(text).ok_or(Malformed)?),
            b'$' if text == b"-1" => Self::NullBulk,
            b'$' => Self::Bulk(take_string(&mut rest, length(text)?)?),
            b'*' if text == b"-1" => Self::NullArray,
            b'*' => Self::Array(length(text)?),
            b'_' if text.is_empty() => Self::Null,
            b'#' if matches!(text, b"t" | b"f") => Self::Boolean(text == b"t"),
            b',' => Self::Double(text),
            b'(' => Self::BigNumber(text),
            b'!' => Self::BulkError(take_string(&mut rest, length(text)?)?),
            b'=' => match take_string(&mut rest, length(text)?)?.split_first_chunk() {
                Some((format, [b':', text @ ..])) => Self::Verbatim(format, text),
                _ => return Err(Malformed),
            },
            b'%' => Self::Map(length(text)?),
            b'~' => Self::Set(length(text)?),
            b'>' => Self::Push(length(text)?),
            b'|' => Self::Attribute(length(text)?),
            _ => return Err(Malformed),
        };
        *input = rest;
        Ok(token)
    }

    /// How many of the following values belong to this token. Those of an attribute include the
    /// value that it describes.
    #[must_use]
    #[inline]
    pub const fn children_count(self) -> usize {
        match self {
            Self::Array(count) | Self::Set(count) | Self::Push(count) => count,
            Self::Map(pairs) => pairs.saturating_mul(2),
            Self::Attribute(pairs) => pairs.saturating_mul(2).saturating_add(1),
            _ => 0,
        }
    }
}

#[inline(always)]
fn length(text: &[u8]) -> Result<usize, ReplyError> {
    if let [digit @ b'0'..=b'9'] = text {
        return Ok(usize::from(digit.wrapping_sub(b'0')));
    }
    let length = parse_i64(text).and_then(|length| usize::try_from(length).ok());
    length.ok_or(Malformed)
}

#[inline(always)]
fn take_line<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], ReplyError> {
    let end = input.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
    take_string(input, end.ok_or(Incomplete)?)
}

/// Takes `length` bytes and the line end after them.
#[inline(always)]
fn take_string<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8], ReplyError> {
    let (string, rest) = input.split_at_checked(length).ok_or(Incomplete)?;
    *input = match rest.strip_prefix(b"\r\n") {
        Some(rest) => rest,
        None if matches!(rest, [] | [b'\r']) => return Err(Incomplete),
        None => return Err(Malformed),
    };
    Ok(string)
}
