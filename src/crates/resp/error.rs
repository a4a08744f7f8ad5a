//! Protocol errors, with Redis's messages.
//!
//! The server replies with the error and closes the connection, because the start of the next
//! command is unknown.

use thiserror::Error;

use crate::Reply;

/// An unrecoverable parse error. Its message is Redis's, without the `ERR` prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProtocolError {
    /// An inline command exceeds the line length limit.
    #[error("Protocol error: too big inline request")]
    InlineTooBig,
    /// An inline command has an unclosed quote, or a closing quote in the middle of a word.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// The argument count's line exceeds the line length limit.
    #[error("Protocol error: too big mbulk count string")]
    CountTooLong,
    /// The count of arguments is not a number, or above the limit.
    #[error("Protocol error: invalid multibulk length")]
    CountInvalid,
    /// More arguments than a client may send before it has authenticated.
    #[error("Protocol error: unauthenticated multibulk length")]
    CountUnauthenticated,
    /// A bulk length's line exceeds the line length limit.
    #[error("Protocol error: too big bulk count string")]
    LengthTooLong,
    /// An argument does not start with `$`.
    #[error("Protocol error: expected '$', got '{}'", printable(*.got))]
    DollarExpected {
        /// The byte that was found.
        got: u8,
    },
    /// The length of an argument is not a number, negative, or above the limit.
    #[error("Protocol error: invalid bulk length")]
    LengthInvalid,
    /// A longer argument than a client may send before it has authenticated.
    #[error("Protocol error: unauthenticated bulk length")]
    LengthUnauthenticated,
}

impl ProtocolError {
    /// Writes the error that the client gets before its connection closes.
    pub fn write_to(&self, reply: &mut Reply) {
        match *self {
            // Echo the raw byte, which may not be valid UTF-8.
            Self::DollarExpected { got } => {
                reply
                    .error([b"ERR Protocol error: expected '$', got '", &[got][..], b"'"].concat());
            }
            _ => reply.error(format!("ERR {self}")),
        }
    }
}

/// Converts a byte for the server log. CR and LF become spaces, as in the reply.
fn printable(byte: u8) -> char {
    match byte {
        b'\r' | b'\n' => ' ',
        byte if byte.is_ascii() => char::from(byte),
        _ => char::REPLACEMENT_CHARACTER,
    }
}
