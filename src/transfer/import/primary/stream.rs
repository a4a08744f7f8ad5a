//! A primary's stream of commands, cut into units: one command, or all between MULTI and EXEC.
//!
//! Always holds: the position is that behind a whole unit, so a link that breaks within one gets it again from its beginning.

use bytes::{Buf as _, BytesMut};
use holdfast_resp::{CommandParser, Limits, Progress, ProtocolError};
use thiserror::Error;

use crate::client::session::OwnedCommand;

/// Commands that take effect together.
pub(super) type Unit = Vec<OwnedCommand>;

/// What an argument costs beside its bytes.
const ARGUMENT_BYTES: usize = size_of::<Box<[u8]>>();

/// Why a stream cannot be followed.
#[derive(Debug, Error)]
pub(super) enum StreamError {
    #[error("the primary sent what is no command: {0}")]
    Malformed(#[from] ProtocolError),
    #[error("the primary sent a command or transaction beyond client-query-buffer-limit")]
    TooLarge,
}

/// What has become whole.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Arrived {
    pub(super) units: Vec<Unit>,
    /// By how much the offset moves on.
    pub(super) bytes: u64,
    /// The primary waits to hear that these have arrived.
    pub(super) is_awaited: bool,
}

/// The stream of one connection.
pub(super) struct Stream {
    input: BytesMut,
    parser: CommandParser,
    unit_bytes_max: usize,
    unit: Unit,
    is_in_transaction: bool,
    /// Of the unit so far, on the wire.
    unit_bytes: usize,
    unit_arguments_count: usize,
}

impl Stream {
    pub(super) fn new(unit_bytes_max: usize) -> Self {
        Self {
            input: BytesMut::new(),
            parser: CommandParser::new(),
            unit_bytes_max,
            unit: Unit::new(),
            is_in_transaction: false,
            unit_bytes: 0,
            unit_arguments_count: 0,
        }
    }

    /// Takes the next bytes.
    pub(super) fn take(&mut self, bytes: &[u8]) -> Result<Arrived, StreamError> {
        self.input.extend_from_slice(bytes);
        let limits = Limits {
            bulk_bytes_max: self.unit_bytes_max,
            ..Limits::default()
        };
        let mut arrived = Arrived::default();
        loop {
            let consumed_bytes = match self.parser.parse(&self.input, &limits)? {
                Progress::Incomplete { .. } => break,
                Progress::Empty { consumed_bytes } => consumed_bytes,
                Progress::Command { consumed_bytes } => {
                    let command = self.parser.arguments(&self.input).map(Box::from).collect();
                    self.sort(command, &mut arrived);
                    consumed_bytes
                }
            };
            self.input.advance(consumed_bytes);
            self.unit_bytes += consumed_bytes;
            if !self.is_in_transaction {
                arrived.bytes += std::mem::take(&mut self.unit_bytes) as u64;
                self.unit_arguments_count = 0;
                if !self.unit.is_empty() {
                    arrived.units.push(std::mem::take(&mut self.unit));
                }
            }
        }
        let kept_bytes = self.unit_bytes + self.unit_arguments_count * ARGUMENT_BYTES;
        if kept_bytes + self.input.len() > self.unit_bytes_max {
            return Err(StreamError::TooLarge);
        }
        Ok(arrived)
    }

    fn sort(&mut self, command: OwnedCommand, arrived: &mut Arrived) {
        let is = |name: &[u8]| {
            command
                .first()
                .is_some_and(|first| first.eq_ignore_ascii_case(name))
        };
        if is(b"multi") || is(b"exec") {
            self.is_in_transaction = is(b"multi");
        } else if is(b"replconf") {
            arrived.is_awaited = true; // GETACK is all that a primary says so
        } else if !is(b"ping") {
            self.unit_arguments_count += command.len();
            self.unit.push(command);
        }
    }
}

#[cfg(test)]
mod tests {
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
    fn the_offset_never_stands_within_a_transaction() {
        let before = encoded(&["SET a 1", "PING"]);
        let transaction = encoded(&["MULTI", "INCR a", "SELECT 1", "DECR b", "EXEC"]);
        for cut in 0..transaction.len() {
            let mut stream = Stream::new(1024);
            let first = stream.take(&[&before, &transaction[..cut]].concat());
            let first = first.expect("well-formed");
            assert_eq!((first.units.len(), first.bytes), (1, before.len() as u64));
            let second = stream.take(&transaction[cut..]).expect("well-formed");
            assert_eq!(second.units.iter().map(Vec::len).collect::<Vec<_>>(), [3]);
            assert_eq!(second.bytes, transaction.len() as u64);
        }
    }

    #[test]
    fn a_transaction_without_an_end_is_refused() {
        let mut stream = Stream::new(1024);
        assert!(stream.take(&encoded(&["MULTI"])).is_ok());
        let refused = (0..100).find_map(|_| stream.take(&encoded(&["INCR a"])).err());
        assert!(matches!(refused, Some(StreamError::TooLarge)));
    }
}
