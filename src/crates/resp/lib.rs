//! The RESP2 and RESP3 protocols: parses and encodes commands and replies. The crate opens no file
//! or socket, and reads no clock.
//!
//! The server feeds its input to a [`CommandParser`] and gives each handler a [`Reply`] to write
//! to. The engine encodes effects with [`encode_command`] and decodes them with [`read_command`].
//! Input is untrusted: it never causes a panic, or an allocation of more than a small multiple of
//! the bytes received.
//!
//! | module | job |
//! |---|---|
//! | `parser` | parses commands from a connection's read buffer |
//! | `inline` | the quoting rules of inline commands |
//! | `error` | protocol errors, with Redis's texts |
//! | `command` | the strict command encoding that effects use in the Raft log |
//! | `reply` | encodes replies in the session's protocol version |
//! | `reader` | reads replies, for scripts and for connections to other servers |
//! | `client` | a blocking client over a stream that the caller has opened |
//! | `decimal` | formats integers and length headers |
//! | `double` | formats floating-point numbers |

#![deny(
    clippy::indexing_slicing,
    clippy::as_conversions,
    clippy::arithmetic_side_effects
)]
#![cfg_attr(
    test,
    allow(
        clippy::indexing_slicing,
        clippy::as_conversions,
        clippy::arithmetic_side_effects
    )
)]

mod client;
mod command;
mod decimal;
mod double;
mod error;
mod inline;
mod parser;
mod reader;
mod reply;

pub use client::RespClient;
pub use command::{MalformedCommand, encode_command, read_command};
pub use decimal::{DecimalText, parse_i64};
pub use double::DoubleText;
pub use error::ProtocolError;
pub use inline::split_inline;
pub use parser::{Arguments, CommandParser, Limits, Progress, Stage};
pub use reader::{ReplyError, ReplyScanner, Token, fold_reply, read_reply, tokens};
pub use reply::{Muted, Protocol, Reply};
