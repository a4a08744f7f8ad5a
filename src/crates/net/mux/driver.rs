//! [`Driver`]: moves frames between a connection and its channels.

use std::collections::btree_map::Entry;
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use tokio::time::Instant;

use super::channel::ChannelState;
use super::frame::{HEADER_BYTES, Header, Kind, malformed};
use super::{Channel, Multiplexer, State};
use crate::Stream;

/// The least free capacity for one read from the connection.
const READ_BYTES: usize = 128 << 10;

/// What the other end has sent, apart from the data of channels.
#[derive(Debug)]
pub enum Event {
    /// A new channel, with its introduction.
    Opened(Channel, Vec<u8>),
    /// A message.
    Message(Vec<u8>),
}

/// Owns a multiplexed connection. Dropping it breaks all channels.
#[derive(Debug)]
pub struct Driver {
    multiplexer: Multiplexer,
    stream: Stream,
    input: BytesMut,
    heard_at: Instant,
}

impl Driver {
    /// Multiplexes `stream`, from which `input` has been read already.
    pub fn new(stream: Stream, input: BytesMut) -> Self {
        let state = State {
            addresses: stream.local().zip(stream.peer()),
            ..State::default()
        };
        Self {
            multiplexer: Multiplexer(Arc::new(Mutex::new(state))),
            stream,
            input,
            heard_at: Instant::now(),
        }
    }

    /// The handle of this connection.
    pub const fn multiplexer(&self) -> &Multiplexer {
        &self.multiplexer
    }

    /// How long nothing has arrived.
    pub fn silence(&self) -> Duration {
        self.heard_at.elapsed()
    }

    /// Writes and reads frames until there is an event. Cancelling it loses nothing.
    ///
    /// # Errors
    /// The connection has ended, or the other end violates the protocol.
    pub async fn next(&mut self) -> io::Result<Event> {
        poll_fn(|context| self.poll_next(context)).await
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Event>> {
        self.flush(context)?;
        loop {
            if let Some(event) = self.dispatch_frames()? {
                return Poll::Ready(Ok(event));
            }
            ready!(self.stream.poll_readable(context))?;
            self.input.reserve(READ_BYTES);
            match self.stream.try_read(&mut self.input) {
                Ok(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                Ok(_) => {
                    self.heard_at = Instant::now();
                    if self.input.len() < self.input.capacity() {
                        self.stream.note_drained();
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }

    /// Writes output until the connection is full, and resumes the channels that waited for room.
    fn flush(&self, context: &mut Context<'_>) -> io::Result<()> {
        let state = &mut *self.multiplexer.lock();
        if state.is_broken {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let output = &mut state.output;
        match &mut output.driver {
            Some(driver) => driver.clone_from(context.waker()),
            None => output.driver = Some(context.waker().clone()),
        }
        while !output.bytes.is_empty() {
            match self.stream.try_write(&output.bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => output.bytes.advance(count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if self.stream.poll_writable(context)?.is_pending() {
                        break;
                    }
                }
                Err(error) => return Err(error),
            }
        }
        if !output.is_full() {
            for id in output.waiting.drain(..) {
                if let Some(channel) = state.channels.get_mut(&id) {
                    channel.resume_writer();
                }
            }
        }
        Ok(())
    }

    /// Hands the complete frames in the input to their channels, up to the first event.
    fn dispatch_frames(&mut self) -> io::Result<Option<Event>> {
        let mut state = self.multiplexer.lock();
        while let Some((header, payload)) = Header::read(&self.input)? {
            let id = header.channel;
            let event = match (header.kind, state.channels.entry(id)) {
                (Kind::Message, _) => {
                    (!payload.is_empty()).then(|| Event::Message(payload.to_vec()))
                }
                (Kind::Open, Entry::Vacant(entry)) => {
                    entry.insert(ChannelState::default());
                    let channel = Channel::new(self.multiplexer.clone(), id);
                    Some(Event::Opened(channel, payload.to_vec()))
                }
                (Kind::Open, Entry::Occupied(_)) => {
                    return Err(malformed(format!("channel {id} is open already")));
                }
                // This end has dropped the channel while the frame was on its way.
                (_, Entry::Vacant(_)) => None,
                (Kind::Data, Entry::Occupied(entry)) => {
                    entry.into_mut().on_data(header.consumed, payload)?;
                    None
                }
                (Kind::Close | Kind::Reset | Kind::HalfClose, Entry::Occupied(entry)) => {
                    entry.into_mut().on_end(header.kind);
                    None
                }
            };
            self.input.advance(HEADER_BYTES + payload.len());
            if event.is_some() {
                return Ok(event);
            }
        }
        Ok(None)
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.multiplexer.abort();
        self.stream.end();
    }
}
