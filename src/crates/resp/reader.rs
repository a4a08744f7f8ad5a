//! Reads RESP2 and RESP3 replies. [`Token`] knows the syntax, and the rest is built on it.
//!
//! | to | use |
//! |---|---|
//! | walk a reply without allocating | [`Token::take`], [`tokens`] |
//! | find the end of a reply, which may arrive in pieces | [`ReplyScanner`] |
//! | receive a reply from a blocking stream | [`read_reply`] |
//! | convert a reply into a tree | [`fold_reply`] |
//!
//! All of them take linear time, and none allocates by a length that the input declares.

mod token;

use std::io::{self, BufRead, Read as _};

use thiserror::Error;

pub use token::Token;

/// The longest line that [`read_reply`] accepts, outside the contents of a bulk string. The error
/// of a script can be slightly longer than 1 MiB.
const LINE_BYTES_MAX: usize = 2 << 20;

/// Why a reply cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReplyError {
    /// More input may complete it.
    #[error("the reply is incomplete")]
    Incomplete,
    /// It is not RESP, or has a type that the caller does not accept.
    #[error("the reply is not in the Redis protocol")]
    Malformed,
    /// It exceeds the caller's limit on nesting.
    #[error("the reply is nested too deeply")]
    TooDeep,
    /// It exceeds a size limit of [`read_reply`].
    #[error("the reply is too large")]
    TooLarge,
}

impl From<ReplyError> for io::Error {
    fn from(error: ReplyError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Finds the end of one reply in a growing buffer, without parsing its complete tokens again.
#[derive(Debug)]
pub struct ReplyScanner {
    /// The size of the complete tokens.
    parsed_bytes: usize,
    /// The size of the input at the last call.
    seen_bytes: usize,
    missing_count: usize,
}

impl Default for ReplyScanner {
    fn default() -> Self {
        Self {
            parsed_bytes: 0,
            seen_bytes: 0,
            missing_count: 1,
        }
    }
}

impl ReplyScanner {
    /// Returns the size of the reply at the front of `input`, or `None` if it is incomplete. In that
    /// case, call it again once more bytes have been appended.
    ///
    /// # Errors
    /// The reply is malformed.
    #[inline]
    pub fn scan(&mut self, input: &[u8]) -> Result<Option<usize>, ReplyError> {
        let seen_bytes = std::mem::replace(&mut self.seen_bytes, input.len());
        // Every token ends with a line feed. Waiting for one avoids searching a long line repeatedly.
        if seen_bytes > 0 && !input.get(seen_bytes..).unwrap_or_default().contains(&b'\n') {
            return Ok(None);
        }
        let mut rest = input.get(self.parsed_bytes..).unwrap_or_default();
        while let Some(others_count) = self.missing_count.checked_sub(1) {
            let token = match Token::take(&mut rest) {
                Err(ReplyError::Incomplete) => return Ok(None),
                taken => taken?,
            };
            self.missing_count = others_count.saturating_add(token.children_count());
            self.parsed_bytes = input.len().saturating_sub(rest.len());
        }
        Ok(Some(self.parsed_bytes))
    }
}

/// The tokens of `input`, up to the first that is incomplete or malformed.
pub fn tokens(mut input: &[u8]) -> impl Iterator<Item = Token<'_>> {
    std::iter::from_fn(move || Token::take(&mut input).ok())
}

/// Receives one well-formed reply of at most `bytes_max` bytes, and consumes nothing after it.
///
/// # Errors
/// An error of the stream, `UnexpectedEof`, or `InvalidData` with a [`ReplyError`].
pub fn read_reply(stream: &mut dyn BufRead, bytes_max: usize) -> io::Result<Vec<u8>> {
    let (mut reply, mut scanner) = (Vec::new(), ReplyScanner::default());
    loop {
        let starts_token = scanner.parsed_bytes == reply.len();
        let mut allowed_bytes = bytes_max.saturating_sub(reply.len());
        if starts_token {
            allowed_bytes = allowed_bytes.min(LINE_BYTES_MAX);
        }
        let mut limited = (&mut *stream).take(u64::try_from(allowed_bytes).unwrap_or(u64::MAX));
        if limited.read_until(b'\n', &mut reply)? == 0 || !reply.ends_with(b"\n") {
            return Err(match limited.limit() {
                0 => ReplyError::TooLarge.into(),
                _ => io::ErrorKind::UnexpectedEof.into(),
            });
        }
        if scanner.scan(&reply)?.is_some() {
            return Ok(reply);
        }
    }
}

/// Converts the reply at the front of `input` into a tree, and advances past it. `build` gets each
/// token with its converted children, and returns `None` to refuse it.
///
/// # Errors
/// The reply is incomplete, malformed or refused, or has a value inside more than `depth_max`
/// aggregates.
pub fn fold_reply<T>(
    input: &mut &[u8],
    depth_max: usize,
    build: fn(Token<'_>, Vec<T>) -> Option<T>,
) -> Result<T, ReplyError> {
    let token = Token::take(input)?;
    let mut children = Vec::new();
    for _ in 0..token.children_count() {
        let depth_max = depth_max.checked_sub(1).ok_or(ReplyError::TooDeep)?;
        children.push(fold_reply(input, depth_max, build)?);
    }
    build(token, children).ok_or(ReplyError::Malformed)
}

#[cfg(test)]
mod tests;
