//! Framing for peer connections.
//!
//! A frame is `length u32 | crc32 u32 | kind u8 | seq u64 | body`, little-endian. `length` counts
//! the bytes after the checksum, and the checksum covers the same bytes. A response carries the
//! `seq` of its request. A link buffers partial reads and writes, so every future here is
//! cancel-safe.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};

use crate::transport::PeerStream;
use crate::transport::announced::Announced;

/// The maximum frame length. The server splits large writes into entries of about 1 MiB.
pub(crate) const FRAME_BYTES_MAX: usize = 64 << 20;
/// The maximum frame length before the peer is authenticated.
pub(crate) const HANDSHAKE_BYTES_MAX: usize = 4 << 10;
/// A sender waits once this much output is buffered.
const OUT_BYTES_MAX: usize = 4 << 20;

const HEAD_BYTES: usize = 8;
const KIND_AND_SEQ_BYTES: usize = 9;
const READ_BYTES: usize = 64 << 10;

/// A decoded frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) kind: u8,
    pub(crate) seq: u64,
    pub(crate) body: Bytes,
}

/// A framed connection.
pub(crate) struct Link {
    reader: ReadHalf<Box<dyn PeerStream>>,
    writer: WriteHalf<Box<dyn PeerStream>>,
    input: BytesMut,
    output: BytesMut,
    frame_bytes_max: usize,
    announced: Announced,
}

impl std::fmt::Debug for Link {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Link")
            .field("unsent_bytes", &self.output.len())
            .finish_non_exhaustive()
    }
}

impl Link {
    /// Wraps a new connection. Only short frames are accepted until [`Link::trust`].
    pub(crate) fn new(stream: Box<dyn PeerStream>) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self {
            reader,
            writer,
            input: BytesMut::new(),
            output: BytesMut::new(),
            frame_bytes_max: HANDSHAKE_BYTES_MAX,
            announced: Announced::default(),
        }
    }

    /// Raises the frame size limit once the peer is authenticated.
    pub(crate) fn trust(&mut self) {
        self.frame_bytes_max = FRAME_BYTES_MAX;
    }

    /// What the peer announced in the handshake.
    pub(crate) const fn announced(&self) -> Announced {
        self.announced
    }

    pub(super) const fn set_announced(&mut self, announced: Announced) {
        self.announced = announced;
    }

    /// Returns the raw stream, and the bytes already read after the last frame.
    pub(crate) fn into_stream(self) -> (Box<dyn PeerStream>, BytesMut) {
        (self.reader.unsplit(self.writer), self.input)
    }

    /// Reads the next frame. EOF is an error, because callers always expect a frame.
    ///
    /// # Errors
    /// The connection closed or broke, or the frame is malformed.
    pub(crate) async fn next(&mut self) -> io::Result<Frame> {
        loop {
            if let Some(frame) = self.take()? {
                return Ok(frame);
            }
            self.input.reserve(READ_BYTES);
            if self.reader.read_buf(&mut self.input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    fn take(&mut self) -> io::Result<Option<Frame>> {
        let Some((mut head, rest)) = self.input.split_at_checked(HEAD_BYTES) else {
            return Ok(None);
        };
        let length = head.get_u32_le() as usize;
        let checksum = head.get_u32_le();
        if !(KIND_AND_SEQ_BYTES..=self.frame_bytes_max).contains(&length) {
            let most = self.frame_bytes_max;
            return Err(malformed(format!(
                "invalid frame length {length} (the limit is {most})"
            )));
        }
        let Some(covered) = rest.get(..length) else {
            // Only an authenticated peer can declare a long frame.
            let missing_bytes = length - rest.len();
            self.input.reserve(missing_bytes + READ_BYTES);
            return Ok(None);
        };
        let found = crc32fast::hash(covered);
        if found != checksum {
            return Err(malformed(format!(
                "frame checksum mismatch: expected {checksum:08x}, computed {found:08x}"
            )));
        }
        self.input.advance(HEAD_BYTES);
        let body = self.input.split_to(length);
        // Copy small frames: entries stay in the log's cache, and each would pin a whole read
        // buffer.
        let mut body = match length < READ_BYTES {
            true => Bytes::copy_from_slice(&body),
            false => body.freeze(),
        };
        let kind = body.get_u8();
        let seq = body.get_u64_le();
        Ok(Some(Frame { kind, seq, body }))
    }

    /// Queues a frame for sending. `write` appends its body.
    ///
    /// # Errors
    /// The body exceeds the frame size limit. Nothing is queued then.
    pub(crate) fn push(
        &mut self,
        kind: u8,
        seq: u64,
        write: impl FnOnce(&mut BytesMut),
    ) -> io::Result<()> {
        let start = self.output.len();
        self.output.put_bytes(0, HEAD_BYTES);
        self.output.put_u8(kind);
        self.output.put_u64_le(seq);
        write(&mut self.output);
        let covered = &self.output[start + HEAD_BYTES..];
        let length = covered.len();
        let checksum = crc32fast::hash(covered);
        if length > FRAME_BYTES_MAX {
            self.output.truncate(start);
            return Err(malformed(format!(
                "a frame of {length} bytes is too large to be sent"
            )));
        }
        let mut head = &mut self.output[start..start + HEAD_BYTES];
        head.put_u32_le(u32::try_from(length).expect("below the bound above"));
        head.put_u32_le(checksum);
        Ok(())
    }

    /// Whether the output buffer is below its limit.
    pub(crate) fn has_capacity(&self) -> bool {
        self.output.len() < OUT_BYTES_MAX
    }

    /// Sends all queued frames. Cancel-safe.
    ///
    /// # Errors
    /// The connection broke.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        while !self.output.is_empty() {
            self.write_some().await?;
        }
        Ok(())
    }

    async fn write_some(&mut self) -> io::Result<()> {
        if self.writer.write_buf(&mut self.output).await? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        Ok(())
    }

    /// Reads the next frame while sending the queued ones.
    ///
    /// # Errors
    /// As for [`Link::next`] and [`Link::flush`].
    pub(crate) async fn exchange(&mut self) -> io::Result<Frame> {
        loop {
            if let Some(frame) = self.take()? {
                return Ok(frame);
            }
            self.input.reserve(READ_BYTES);
            let has_output = !self.output.is_empty();
            // Write first: the output is finite, and the input may not be. Every `select!` in this
            // crate is biased, so that simulations are reproducible.
            tokio::select! {
                biased;
                written = self.writer.write_buf(&mut self.output), if has_output => if written? == 0 {
                    return Err(io::ErrorKind::WriteZero.into());
                },
                read = self.reader.read_buf(&mut self.input) => if read? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                },
            }
        }
    }
}

/// The error for bytes that no correct peer of this version sends.
pub(crate) fn malformed(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(bytes: usize) -> (Link, Link) {
        let (one, other) = tokio::io::duplex(bytes);
        (Link::new(Box::new(one)), Link::new(Box::new(other)))
    }

    #[tokio::test]
    async fn frames_arrive_whole_and_in_order_through_a_narrow_pipe() {
        let (mut sender, mut receiver) = pair(7);
        receiver.trust();
        for seq in 0..20_u64 {
            let fill = vec![u8::try_from(seq).expect("small"); 1000];
            sender
                .push(3, seq, |body| body.put_slice(&fill))
                .expect("a small frame");
        }
        let sending = tokio::spawn(async move { sender.flush().await.map(|()| sender) });
        for seq in 0..20_u64 {
            let frame = receiver.next().await.expect("a frame");
            assert_eq!((frame.kind, frame.seq, frame.body.len()), (3, seq, 1000));
        }
        drop(sending.await.expect("no panic").expect("all was sent"));
        let end = receiver.next().await.expect_err("the sender has gone");
        assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[tokio::test]
    async fn a_small_frame_does_not_keep_the_buffer_that_it_came_in() {
        let (mut sender, mut receiver) = pair(1024);
        sender.push(1, 1, |body| body.put_u8(7)).expect("small");
        sender.flush().await.expect("sent");
        assert!(receiver.next().await.expect("a frame").body.is_unique());
    }

    #[tokio::test]
    async fn reads_and_writes_are_cancel_safe() {
        let (mut sender, mut receiver) = pair(64);
        receiver.trust();
        sender
            .push(1, 1, |body| body.put_bytes(7, 500))
            .expect("a small frame");
        let mut taken = None;
        while taken.is_none() {
            // Both sides are dropped after one poll each time.
            tokio::select! { biased; sent = sender.flush() => sent.expect("open"), () = std::future::ready(()) => {} }
            tokio::select! { biased; frame = receiver.next() => taken = Some(frame.expect("a frame")), () = std::future::ready(()) => {} }
        }
        assert_eq!(taken.map(|frame| frame.body.len()), Some(500));
    }

    #[tokio::test]
    async fn damage_and_false_lengths_are_refused_without_being_read() {
        let (mut sender, _keep) = pair(1 << 16);
        sender
            .push(1, 1, |body| body.put_slice(b"entry"))
            .expect("a small frame");
        let sound = sender.output.clone();
        for bit in 0..sound.len() * 8 {
            let mut bytes = sound.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let (mut raw, other) = tokio::io::duplex(1 << 16);
            let mut link = Link::new(Box::new(other));
            raw.write_all(&bytes).await.expect("room");
            drop(raw);
            assert!(
                link.next().await.is_err(),
                "bit {bit} was flipped and the frame was taken"
            );
            assert!(link.input.capacity() <= 2 * READ_BYTES + HANDSHAKE_BYTES_MAX);
        }
        let (mut sender, mut receiver) = pair(1 << 16);
        sender
            .push(1, 1, |body| body.put_bytes(0, HANDSHAKE_BYTES_MAX))
            .expect("a small frame");
        sender.flush().await.expect("room");
        let refused = receiver
            .next()
            .await
            .expect_err("too long before the handshake");
        assert_eq!(refused.kind(), io::ErrorKind::InvalidData);
    }
}
