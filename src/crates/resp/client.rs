//! `RespClient`: the blocking client of the server, the doctor and the tests, over any stream.
//!
//! Each caller adds only how it connects, and what it makes of a reply.

use std::io::{self, BufReader, Read, Write};

use bytes::BytesMut;

use crate::command::encode_command;
use crate::reader::read_reply;

/// Sends commands, alone or as a pipeline, and receives their encoded replies.
pub struct RespClient<S> {
    /// For what is not a whole command or reply, such as a primary's snapshot.
    pub stream: BufReader<S>,
    /// The commands that the next flush sends.
    pub output: BytesMut,
    reply_bytes_max: usize,
}

impl<S: Read + Write> RespClient<S> {
    /// A client that takes replies of any size.
    pub fn new(stream: S) -> Self {
        Self::bounded(BufReader::new(stream), usize::MAX)
    }

    /// A client that refuses a longer reply.
    pub fn bounded(stream: BufReader<S>, reply_bytes_max: usize) -> Self {
        Self {
            stream,
            output: BytesMut::new(),
            reply_bytes_max,
        }
    }

    /// Sends a command, and receives the next reply.
    ///
    /// # Errors
    /// See [`Self::flush`] and [`Self::receive`].
    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<Vec<u8>> {
        self.send(words)?;
        self.receive()
    }

    /// Sends a command, after those that are queued.
    ///
    /// # Errors
    /// See [`Self::flush`].
    pub fn send(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<()> {
        self.queue(words);
        self.flush()
    }

    /// Adds a command to the pipeline.
    pub fn queue(&mut self, words: &[impl AsRef<[u8]>]) {
        encode_command(words, &mut self.output);
    }

    /// Sends the pipeline.
    ///
    /// # Errors
    /// The write has failed. Some of the commands may have arrived, so none is sent again.
    pub fn flush(&mut self) -> io::Result<()> {
        let stream = self.stream.get_mut();
        let sent = stream.write_all(&self.output).and_then(|()| stream.flush());
        self.output.clear();
        sent
    }

    /// The next reply or push message, which may be the server's error.
    ///
    /// # Errors
    /// The read has failed, or the reply is malformed or too long.
    pub fn receive(&mut self) -> io::Result<Vec<u8>> {
        read_reply(&mut self.stream, self.reply_bytes_max)
    }
}

/// The output may hold a password.
impl<S> std::fmt::Debug for RespClient<S> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("RespClient").finish_non_exhaustive()
    }
}
