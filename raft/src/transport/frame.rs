//! Frames between nodes: what is sent over a connection, and how it is read and written without ever losing one's place.
//!
//! A frame is `length u32 | crc32 u32 | kind u8 | seq u64 | body`, little-endian; `length` counts what follows the checksum,
//! which covers the same bytes. A reply carries the `seq` of its request. Both ends of a link keep what is half read or half
//! written, so any future here may be dropped between two polls.

use std::any::Any;
use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf,
};

/// A frame's bytes after its checksum, at most. Entries are at most about a mebibyte each (RULES.md 8).
pub(crate) const FRAME_BYTES_MAX: usize = 64 << 20;
/// The same before the other end has proved who it is.
pub(crate) const HANDSHAKE_BYTES_MAX: usize = 4 << 10;
/// What is sent but not yet taken by the socket, at most: beyond it a sender waits.
const OUT_BYTES_MAX: usize = 4 << 20;

const HEAD_BYTES: usize = 8;
const KIND_AND_SEQ_BYTES: usize = 9;
const READ_BYTES: usize = 64 << 10;

/// A connection to another node, whatever carries it.
pub trait PeerStream: AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static {
    /// The same as a value of any type, for those who need to know what carries it.
    fn into_any(self: Box<Self>) -> Box<dyn Any + Send>;
}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static> PeerStream for S {
    fn into_any(self: Box<Self>) -> Box<dyn Any + Send> {
        self
    }
}

impl std::fmt::Debug for dyn PeerStream {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("PeerStream")
    }
}

/// What a frame holds.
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
    /// Frames over a new connection. Until [`Link::trust`] only short ones are taken.
    pub(crate) fn new(stream: Box<dyn PeerStream>) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self {
            reader,
            writer,
            input: BytesMut::new(),
            output: BytesMut::new(),
            frame_bytes_max: HANDSHAKE_BYTES_MAX,
        }
    }

    /// The other end has proved who it is.
    pub(crate) fn trust(&mut self) {
        self.frame_bytes_max = FRAME_BYTES_MAX;
    }

    /// The connection itself, for bytes that are no frames, and what was read beyond the last frame.
    pub(crate) fn into_stream(self) -> (Box<dyn PeerStream>, BytesMut) {
        (self.reader.unsplit(self.writer), self.input)
    }

    /// The next frame. An end of the connection is an error: peers say what they want before they go.
    ///
    /// # Errors
    /// The connection ended or broke, or what it brought is no frame.
    pub(crate) async fn next(&mut self) -> io::Result<Frame> {
        loop {
            if let Some(frame) = self.take()? {
                return Ok(frame);
            }
            // The buffer grows with what arrives, never by what a length promises.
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
                "a frame of {length} bytes, where at most {most} are taken"
            )));
        }
        let Some(covered) = rest.get(..length) else {
            return Ok(None);
        };
        let found = crc32fast::hash(covered);
        if found != checksum {
            return Err(malformed(format!(
                "a frame's checksum is {checksum:08x}, its bytes have {found:08x}"
            )));
        }
        self.input.advance(HEAD_BYTES);
        let body = self.input.split_to(length);
        // Entries stay in the log's tail, and would keep the whole buffer: a new one for each, however small.
        let mut body = match length < READ_BYTES {
            true => Bytes::copy_from_slice(&body),
            false => body.freeze(),
        };
        let kind = body.get_u8();
        let seq = body.get_u64_le();
        Ok(Some(Frame { kind, seq, body }))
    }

    /// Puts a frame behind those that wait to be sent; `write` adds its body.
    ///
    /// # Errors
    /// The body is larger than any node takes. Nothing is sent of it.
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

    /// Whether another frame may be pushed without holding too much.
    pub(crate) fn has_capacity(&self) -> bool {
        self.output.len() < OUT_BYTES_MAX
    }

    /// Sends what waits. What was sent stays sent when this is dropped half-way.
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

    /// The next frame, while what waits is being sent.
    ///
    /// # Errors
    /// As [`Link::next`] and [`Link::flush`].
    pub(crate) async fn exchange(&mut self) -> io::Result<Frame> {
        loop {
            if let Some(frame) = self.take()? {
                return Ok(frame);
            }
            self.input.reserve(READ_BYTES);
            let has_output = !self.output.is_empty();
            // In this order, as what is to be sent comes to an end and what is to be read may not. Chance has no say in any
            // `select!` of this crate, so that a simulation can be repeated.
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

/// Bytes that no node of this version sends.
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
            .expect_err("too long before the greeting");
        assert_eq!(refused.kind(), io::ErrorKind::InvalidData);
    }
}
