//! `AofWriter`: commands in the form of append-only files.
//!
//! Used by exports. The caller must sync the file.

use std::io::{self, Write};

use bytes::BytesMut;
use holdfast_resp::encode_command;

/// The buffer is written to the stream when it reaches this size.
const BUFFER_BYTES: usize = 64 * 1024;

/// Writes the commands of one append-only file to any stream.
#[derive(Debug)]
pub struct AofWriter<W> {
    stream: W,
    buffer: BytesMut,
}

impl<W: Write> AofWriter<W> {
    /// Creates a writer. To continue after an RDB preamble, pass the stream that
    /// `RdbWriter::finish` returned.
    #[must_use]
    pub fn new(stream: W) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
        }
    }

    /// Writes one command.
    ///
    /// # Errors
    /// If writing to the underlying stream fails.
    pub fn command<A: AsRef<[u8]>>(&mut self, arguments: &[A]) -> io::Result<()> {
        encode_command(arguments, &mut self.buffer);
        self.after_item()
    }

    /// Writes a timestamp annotation: later commands were written in or after this Unix second.
    /// Redis before 7.0 rejects it.
    ///
    /// # Errors
    /// Same as `command`.
    #[cfg(test)]
    pub(crate) fn timestamp(&mut self, unix_seconds: i64) -> io::Result<()> {
        self.buffer.extend_from_slice(b"#TS:");
        self.buffer
            .extend_from_slice(unix_seconds.to_string().as_bytes());
        self.buffer.extend_from_slice(b"\r\n");
        self.after_item()
    }

    /// Flushes the buffer and returns the stream. Does not sync.
    ///
    /// # Errors
    /// Same as `command`.
    pub fn finish(mut self) -> io::Result<W> {
        self.stream.write_all(&self.buffer)?;
        self.stream.flush()?;
        Ok(self.stream)
    }

    fn after_item(&mut self) -> io::Result<()> {
        if self.buffer.len() >= BUFFER_BYTES {
            self.stream.write_all(&self.buffer)?;
            self.buffer.clear();
        }
        Ok(())
    }
}
