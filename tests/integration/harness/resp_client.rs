//! The RESP client of the Rust tests, over any stream. `tests/tls` and `tests/release` include this
//! file too. Each suite adds only how it connects, and the form in which it compares replies.

use std::io::{self, BufReader, Read, Write};

use bytes::BytesMut;
use holdfast_resp::{encode_command, read_reply};

pub(crate) struct RespClient<S> {
    /// For tests that send or expect something other than whole commands and replies.
    pub(crate) stream: BufReader<S>,
}

impl<S: Read + Write> RespClient<S> {
    pub(crate) fn new(stream: S) -> Self {
        let stream = BufReader::new(stream);
        Self { stream }
    }

    pub(crate) fn send(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut command = BytesMut::new();
        encode_command(words, &mut command);
        self.stream.get_mut().write_all(&command)
    }

    /// The next reply or push message, still encoded.
    pub(crate) fn receive(&mut self) -> io::Result<Vec<u8>> {
        read_reply(&mut self.stream, usize::MAX)
    }

    /// Sends a command and receives its reply.
    pub(crate) fn call(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<Vec<u8>> {
        self.send(words)?;
        self.receive()
    }
}
