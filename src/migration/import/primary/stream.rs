//! Splits a primary's replication stream into atomic blocks: one command, or all commands between
//! MULTI and EXEC.
//!
//! The offset advances only past complete blocks, so after a disconnect the primary resends an
//! incomplete block from its start.

use bytes::{Buf as _, BytesMut};
use holdfast_resp::{CommandParser, Limits, Progress, ProtocolError};
use thiserror::Error;

use crate::client::session::OwnedCommand;

/// Commands that take effect together.
pub(super) type Block = Vec<OwnedCommand>;

/// The memory overhead of an argument.
const ARGUMENT_BYTES: usize = size_of::<Box<[u8]>>();

/// Why the stream cannot be parsed.
#[derive(Debug, Error)]
pub(super) enum StreamError {
    #[error("the primary sent a malformed command: {0}")]
    Malformed(#[from] ProtocolError),
    #[error("the primary sent a command or transaction larger than client-query-buffer-limit")]
    TooLarge,
}

/// The complete blocks in a chunk of input.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Parsed {
    pub(super) blocks: Vec<Block>,
    /// How far the replication offset advances.
    pub(super) bytes: u64,
    /// The primary has requested an acknowledgement.
    pub(super) wants_ack: bool,
}

/// The parser state for one connection.
pub(super) struct Stream {
    input: BytesMut,
    parser: CommandParser,
    block_bytes_max: usize,
    block: Block,
    is_in_transaction: bool,
    /// The encoded size of the incomplete block.
    block_bytes: usize,
    block_arguments_count: usize,
}

impl Stream {
    pub(super) fn new(block_bytes_max: usize) -> Self {
        Self {
            input: BytesMut::new(),
            parser: CommandParser::new(),
            block_bytes_max,
            block: Block::new(),
            is_in_transaction: false,
            block_bytes: 0,
            block_arguments_count: 0,
        }
    }

    /// Parses the next chunk of input.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<Parsed, StreamError> {
        self.input.extend_from_slice(bytes);
        let limits = Limits {
            bulk_bytes_max: self.block_bytes_max,
            ..Limits::default()
        };
        let mut parsed = Parsed::default();
        loop {
            let consumed_bytes = match self.parser.parse(&self.input, &limits)? {
                Progress::Incomplete { .. } => break,
                Progress::Empty { consumed_bytes } => consumed_bytes,
                Progress::Command { consumed_bytes } => {
                    let command = self.parser.arguments(&self.input).map(Box::from).collect();
                    self.add_command(command, &mut parsed);
                    consumed_bytes
                }
            };
            self.input.advance(consumed_bytes);
            self.block_bytes += consumed_bytes;
            if !self.is_in_transaction {
                parsed.bytes += std::mem::take(&mut self.block_bytes) as u64;
                self.block_arguments_count = 0;
                if !self.block.is_empty() {
                    parsed.blocks.push(std::mem::take(&mut self.block));
                }
            }
        }
        let kept_bytes = self.block_bytes + self.block_arguments_count * ARGUMENT_BYTES;
        if kept_bytes + self.input.len() > self.block_bytes_max {
            return Err(StreamError::TooLarge);
        }
        Ok(parsed)
    }

    fn add_command(&mut self, command: OwnedCommand, parsed: &mut Parsed) {
        let is = |name: &[u8]| {
            command
                .first()
                .is_some_and(|first| first.eq_ignore_ascii_case(name))
        };
        if is(b"multi") || is(b"exec") {
            self.is_in_transaction = is(b"multi");
        } else if is(b"replconf") {
            parsed.wants_ack = true; // A primary sends only REPLCONF GETACK.
        } else if !is(b"ping") {
            self.block_arguments_count += command.len();
            self.block.push(command);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use holdfast_resp::encode_command;

    use super::*;

    fn encoded(lines: &[&str]) -> BytesMut {
        let mut bytes = BytesMut::new();
        for line in lines {
            encode_command(&line.split(' ').collect::<Vec<_>>(), &mut bytes);
        }
        bytes
    }

    #[test]
    fn the_offset_never_points_inside_a_transaction() {
        let before = encoded(&["SET a 1", "PING"]);
        let transaction = encoded(&["MULTI", "INCR a", "SELECT 1", "DECR b", "EXEC"]);
        for cut in 0..transaction.len() {
            let mut stream = Stream::new(1024);
            let first = stream.feed(&[&before, &transaction[..cut]].concat());
            let first = first.expect("well-formed");
            assert_eq!((first.blocks.len(), first.bytes), (1, before.len() as u64));
            let second = stream.feed(&transaction[cut..]).expect("well-formed");
            assert_eq!(second.blocks.iter().map(Vec::len).collect::<Vec<_>>(), [3]);
            assert_eq!(second.bytes, transaction.len() as u64);
        }
    }

    #[test]
    fn a_transaction_without_an_end_is_refused() {
        let mut stream = Stream::new(1024);
        assert!(stream.feed(&encoded(&["MULTI"])).is_ok());
        let refused = (0..100).find_map(|_| stream.feed(&encoded(&["INCR a"])).err());
        assert_matches!(refused, Some(StreamError::TooLarge));
    }
}
