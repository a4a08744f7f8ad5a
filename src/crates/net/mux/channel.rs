//! [`Channel`]: one byte stream of a multiplexed connection, and its flow control.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::BytesMut;

use super::frame::{Header, Kind, malformed};
use super::{CHUNK_BYTES_MAX, Multiplexer, Output, State, WINDOW_BYTES};
use crate::{Stream, VirtualStream};

/// An empty input buffer with a larger capacity is freed.
const KEPT_BYTES_MAX: usize = 16 << 10;

/// One end of a channel. It is closed when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Channel(Arc<End>);

#[derive(Debug)]
struct End {
    multiplexer: Multiplexer,
    id: u64,
}

/// Positions count bytes from the start of the channel.
#[derive(Debug, Default)]
pub(super) struct ChannelState {
    input: BytesMut,
    /// How much this end has read, and how much of that the other end has been told.
    consumed: u64,
    announced: u64,
    /// How much this end has written, and how much of that the other end has read.
    written: u64,
    confirmed: u64,
    /// The frame with which either end has ended the channel.
    ended_by: Option<Kind>,
    /// Whether this end, and the other one, have half-closed the channel.
    is_output_ended: bool,
    is_input_ended: bool,
    /// Whether the writer waits for the window or for the connection.
    is_stalled: bool,
    /// The one task that reads and writes the channel.
    task: Option<Waker>,
}

impl ChannelState {
    pub(super) fn received(&self) -> u64 {
        self.consumed + self.input.len() as u64
    }

    pub(super) fn wake(&self) {
        if let Some(task) = &self.task {
            task.wake_by_ref();
        }
    }

    pub(super) fn resume_writer(&mut self) {
        if std::mem::take(&mut self.is_stalled) {
            self.wake();
        }
    }

    pub(super) fn on_data(&mut self, consumed: u64, payload: &[u8]) -> io::Result<()> {
        if consumed > self.written || (self.input.len() + payload.len()) as u64 > WINDOW_BYTES {
            return Err(malformed("a channel has exceeded its window".to_owned()));
        }
        if consumed > self.confirmed {
            self.confirmed = consumed;
            self.resume_writer();
        }
        if !payload.is_empty() {
            self.input.extend_from_slice(payload);
            self.wake();
        }
        Ok(())
    }

    pub(super) fn on_end(&mut self, kind: Kind) {
        match kind {
            Kind::HalfClose => self.is_input_ended = true,
            _ => self.ended_by = self.ended_by.or(Some(kind)),
        }
        self.wake();
    }

    const fn window(&self) -> u64 {
        WINDOW_BYTES - (self.written - self.confirmed)
    }

    fn send(&mut self, id: u64, payload: &[u8], output: &mut Output) {
        self.announced = self.consumed;
        self.written += payload.len() as u64;
        let header = Header {
            consumed: self.consumed,
            ..Header::new(Kind::Data, id)
        };
        output.push(header, payload);
    }

    fn register(&mut self, context: &Context<'_>) {
        match &mut self.task {
            Some(task) => task.clone_from(context.waker()),
            None => self.task = Some(context.waker().clone()),
        }
    }
}

impl Channel {
    pub(super) fn new(multiplexer: Multiplexer, id: u64) -> Self {
        Self(Arc::new(End { multiplexer, id }))
    }

    /// The channel's number, which its connection never reuses.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// The channel as a stream.
    pub fn stream(&self) -> Stream {
        Stream::Virtual(Arc::clone(&self.0) as Arc<dyn VirtualStream>)
    }

    /// How many bytes this end has read.
    pub fn consumed(&self) -> u64 {
        self.0.with(|channel, _, _| channel.consumed)
    }

    /// How many bytes the other end is known to have read.
    pub fn confirmed(&self) -> u64 {
        self.0.with(|channel, _, _| channel.confirmed)
    }

    /// Ends this end's output. The other end reads EOF, and can still write.
    pub fn half_close(&self) {
        self.0.with(|channel, output, has_ended| {
            if !has_ended && !std::mem::replace(&mut channel.is_output_ended, true) {
                output.push(Header::new(Kind::HalfClose, self.0.id), &[]);
            }
        });
    }

    /// Ends the channel so that the other end reads an error, as if the connection had broken.
    pub fn reset(&self) {
        self.0.end(Kind::Reset);
    }
}

impl End {
    /// Calls `act` with the channel's state, the connection's output, and whether the channel has
    /// ended.
    fn with<T>(&self, act: impl FnOnce(&mut ChannelState, &mut Output, bool) -> T) -> T {
        let mut state = self.multiplexer.lock();
        let State {
            channels,
            output,
            is_broken,
            ..
        } = &mut *state;
        let channel = channels
            .get_mut(&self.id)
            .expect("the state is kept until this end is dropped");
        let has_ended = *is_broken || channel.ended_by.is_some();
        act(channel, output, has_ended)
    }

    fn end(&self, kind: Kind) {
        self.with(|channel, output, has_ended| {
            if !has_ended {
                channel.ended_by = Some(kind);
                output.push(Header::new(kind, self.id), &[]);
            }
        });
    }
}

impl VirtualStream for End {
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.with(|channel, output, has_ended| {
            if has_ended || channel.is_output_ended {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            if channel.window() == 0 || output.is_full() {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let window = usize::try_from(channel.window()).unwrap_or(usize::MAX);
            let count = bytes.len().min(window).min(CHUNK_BYTES_MAX);
            channel.send(self.id, bytes.get(..count).unwrap_or(bytes), output);
            Ok(count)
        })
    }

    fn try_read(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        self.with(|channel, output, has_ended| {
            let count = channel.input.len();
            if count == 0 {
                return match channel.ended_by {
                    Some(Kind::Close) => Ok(0),
                    _ if has_ended => Err(io::ErrorKind::ConnectionReset.into()),
                    _ if channel.is_input_ended => Ok(0),
                    _ => Err(io::ErrorKind::WouldBlock.into()),
                };
            }
            buffer.extend_from_slice(&channel.input);
            channel.input.clear();
            if channel.input.capacity() > KEPT_BYTES_MAX {
                channel.input = BytesMut::new();
            }
            channel.consumed += count as u64;
            // Otherwise the position travels with the next data.
            if channel.consumed - channel.announced >= WINDOW_BYTES / 4 && !has_ended {
                channel.send(self.id, &[], output);
            }
            Ok(count)
        })
    }

    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<()> {
        self.with(|channel, _, has_ended| {
            channel.register(context);
            if channel.input.is_empty() && !has_ended && !channel.is_input_ended {
                return Poll::Pending;
            }
            Poll::Ready(())
        })
    }

    fn poll_writable(&self, context: &mut Context<'_>) -> Poll<()> {
        self.with(|channel, output, has_ended| {
            if has_ended || channel.window() > 0 && !output.is_full() {
                return Poll::Ready(());
            }
            channel.register(context);
            if !std::mem::replace(&mut channel.is_stalled, true) && channel.window() > 0 {
                output.waiting.push(self.id);
            }
            Poll::Pending
        })
    }

    fn is_closed(&self) -> bool {
        self.with(|_, _, has_ended| has_ended)
    }

    fn close(&self) {
        self.end(Kind::Close);
    }

    fn addresses(&self) -> Option<(SocketAddr, SocketAddr)> {
        self.multiplexer.lock().addresses
    }
}

impl Drop for End {
    fn drop(&mut self) {
        self.close();
        self.multiplexer.lock().channels.remove(&self.id);
    }
}
