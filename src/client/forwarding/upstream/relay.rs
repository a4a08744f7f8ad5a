//! Writes a session's commands to the leader, and relays the leader's frames to the client.

use std::future::Future as _;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf as _, BytesMut};
use holdfast_net::Stream;
use tracing::debug;

use super::disconnect::read_commands;
use super::{
    Disconnect, Disposition, Host, Incoming, Link, NIL_BYTES, Pending, READ_BYTES, Request,
    UNSENT_BYTES_MAX, Upstream, send_to_client,
};
use crate::client::forwarding::frame::{FrameKind, HEAD_BYTES, read_head};
use crate::client::session::{Closing, Session};

/// An empty buffer with a larger capacity is freed.
const IDLE_BUFFER_BYTES_MAX: usize = 64 << 10;

/// Sends and receives as much as possible. Returns whether parked commands may now proceed.
pub(crate) fn drive(
    host: &mut impl Host,
    session: &mut Session,
    context: &mut Context<'_>,
) -> bool {
    let Some(mut upstream) = session.upstream.take() else {
        return false;
    };
    let before = (upstream.pending.len(), upstream.has_room());
    let was_connected = upstream.is_connected();
    match upstream.exchange(host, session, context) {
        Ok(()) if upstream.is_superseded(host) || upstream.has_timed_out() => {
            if upstream.sent == 0 && !upstream.has_timed_out() {
                upstream.requeue(host, session);
            } else {
                upstream.abort(host, session);
            }
        }
        Ok(()) => {}
        // The client was killed and gets no more replies.
        Err(_) if session.closing == Closing::Now => {}
        Err(Disconnect::Broken) => upstream.abort(host, session),
        Err(end) => {
            upstream.back_off(end);
            upstream.requeue(host, session);
        }
    }
    let after = (upstream.pending.len(), upstream.has_room());
    let changed = before != after || was_connected != upstream.is_connected();
    session.upstream = Some(upstream);
    changed
}

impl Upstream {
    fn exchange(
        &mut self,
        host: &mut impl Host,
        session: &mut Session,
        context: &mut Context<'_>,
    ) -> Result<(), Disconnect> {
        if let Link::Connecting(connecting) = &mut self.link {
            let stream = match Pin::new(connecting).poll(context) {
                Poll::Pending => return Ok(()),
                Poll::Ready(Ok(Ok(stream))) => stream,
                Poll::Ready(Ok(Err(error))) => {
                    debug!(leader = self.leader, %error, "cannot connect to the leader");
                    return Err(Disconnect::Unreachable);
                }
                Poll::Ready(Err(_)) => return Err(Disconnect::Unreachable),
            };
            let stream = Stream::of_peer(stream).map_err(|_| Disconnect::Unreachable)?;
            self.link = Link::Open(stream);
        }
        if matches!(self.link, Link::None) {
            return Ok(());
        }
        self.send(context)?;
        self.receive(host, session, context)
    }

    fn send(&mut self, context: &mut Context<'_>) -> Result<(), Disconnect> {
        let Link::Open(stream) = &self.link else {
            return Ok(());
        };
        while let Some(unsent) = self.commands.get(self.sent..)
            && !unsent.is_empty()
        {
            match stream.try_write(unsent) {
                Ok(0) => return Err(Disconnect::Broken),
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if stream.poll_writable(context).is_pending() {
                        break;
                    }
                }
                Err(_) => return Err(Disconnect::Broken),
            }
        }
        Ok(())
    }

    fn receive(
        &mut self,
        host: &mut impl Host,
        session: &mut Session,
        context: &mut Context<'_>,
    ) -> Result<(), Disconnect> {
        self.process_input(host, session)?;
        while session.out.len() < UNSENT_BYTES_MAX {
            let Link::Open(stream) = &self.link else {
                return Ok(());
            };
            if stream.poll_readable(context).is_pending() {
                return Ok(());
            }
            self.input.reserve(READ_BYTES);
            match stream.try_read(&mut self.input) {
                Ok(0) => return Err(Disconnect::Broken),
                Ok(_) => self.process_input(host, session)?,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return Err(Disconnect::Broken),
            }
        }
        Ok(())
    }

    /// Whether reading from the leader is paused because the client does not read its replies.
    pub(crate) fn is_held_back(&self, session: &Session) -> bool {
        self.is_connected() && session.out.len() >= UNSENT_BYTES_MAX
    }

    /// Processes the frames in the input buffer.
    fn process_input(
        &mut self,
        host: &mut impl Host,
        session: &mut Session,
    ) -> Result<(), Disconnect> {
        loop {
            let Some(incoming) = &mut self.incoming else {
                let Some((kind, remaining)) =
                    read_head(&self.input).map_err(|_| Disconnect::Broken)?
                else {
                    return Ok(());
                };
                self.input.advance(HEAD_BYTES);
                let disposition = self.disposition(kind, session)?;
                self.incoming = Some(Incoming {
                    kind,
                    remaining,
                    disposition,
                    has_started: false,
                });
                continue;
            };
            let count = usize::try_from(incoming.remaining).unwrap_or(usize::MAX);
            let bytes = self.input.split_to(count.min(self.input.len()));
            if !bytes.is_empty() {
                if incoming.disposition == Disposition::ExpectSuccess
                    && !incoming.has_started
                    && bytes[0] == b'-'
                {
                    return Err(Disconnect::Broken);
                }
                if !incoming.has_started && bytes[0] == b'*' && incoming.remaining > NIL_BYTES {
                    let is_final_reply = |pending: &&mut Pending| {
                        pending.state_replies + pending.queued_replies == 0
                    };
                    let answered = self.pending.front_mut().filter(is_final_reply);
                    if let Some(pending) = answered.filter(|_| incoming.kind == FrameKind::Reply) {
                        pending.has_run = true;
                    }
                }
                incoming.has_started = true;
                incoming.remaining -= bytes.len() as u64;
                match incoming.disposition {
                    Disposition::Relay => send_to_client(session, &bytes),
                    Disposition::Buffer => self.buffered.extend_from_slice(&bytes),
                    Disposition::Discard | Disposition::ExpectSuccess => {}
                }
            }
            if incoming.remaining > 0 {
                return Ok(());
            }
            let kind = incoming.kind;
            self.incoming = None;
            self.is_known = true;
            self.finish_frame(kind, host, session)?;
        }
    }

    /// Acts on a frame whose payload is complete.
    fn finish_frame(
        &mut self,
        kind: FrameKind,
        host: &mut impl Host,
        session: &mut Session,
    ) -> Result<(), Disconnect> {
        match kind {
            FrameKind::Reply => self.finish_reply(session),
            FrameKind::Waits => {
                self.is_blocked = true;
                self.waiting_since = None; // The command has reached a leader.
            }
            FrameKind::Report => self.take_report(host, session),
            FrameKind::Push => {
                self.replica = self.replica.map(|_| "online");
                // This is empty unless the message was buffered.
                send_to_client(session, &std::mem::take(&mut self.buffered));
            }
            FrameKind::Changed => {
                self.rewritten = read_commands(&std::mem::take(&mut self.buffered)).pop();
            }
            FrameKind::Killed if self.buffered.is_empty() => session.closing = Closing::Now,
            FrameKind::Killed => {
                // The leader refused the client, so no command has an unknown outcome.
                self.pending.clear();
                self.retries.clear();
                send_to_client(session, &self.buffered);
                session.closing = Closing::AfterReplies;
                return Err(Disconnect::Broken);
            }
            FrameKind::Moved => {}
        }
        Ok(())
    }

    /// Counts the calls reported for the client's command, but not those for the setup before it.
    fn take_report(&mut self, host: &mut impl Host, session: &Session) {
        let report = std::mem::take(&mut self.buffered);
        let Some(pending) = self.pending.front() else {
            return;
        };
        let is_prepared = pending.state_replies == 0 && pending.queued_replies == 0;
        if is_prepared && matches!(pending.request, Request::Command { .. }) {
            let commands = self.commands.get(pending.state_bytes..pending.bytes);
            let parse_commands = || {
                let mut commands = read_commands(commands.unwrap_or_default());
                let is_transaction = commands.len() > 1;
                commands.drain(..usize::from(is_transaction)); // MULTI
                commands
            };
            host.count_report(session, &report, parse_commands);
        }
    }

    fn disposition(&self, kind: FrameKind, session: &Session) -> Result<Disposition, Disconnect> {
        match kind {
            // This node's own MONITOR lines must not land inside one of the leader's.
            FrameKind::Push if session.is_monitor => return Ok(Disposition::Buffer),
            FrameKind::Report | FrameKind::Changed | FrameKind::Killed => {
                return Ok(Disposition::Buffer);
            }
            FrameKind::Push => return Ok(Disposition::Relay),
            FrameKind::Moved => return Err(Disconnect::Moved),
            FrameKind::Waits => return Ok(Disposition::Discard),
            FrameKind::Reply => {}
        }
        let pending = self.pending.front().ok_or(Disconnect::Broken)?;
        if pending.state_replies > 0 {
            return Ok(Disposition::ExpectSuccess);
        }
        if pending.queued_replies > 0 {
            return Ok(Disposition::Discard);
        }
        Ok(match pending.request {
            Request::Command {
                is_silent: false, ..
            } => Disposition::Relay,
            Request::ReadIndex | Request::Counts | Request::Admission { .. } => Disposition::Buffer,
            Request::Command { .. } | Request::Internal | Request::Local(_) => Disposition::Discard,
        })
    }

    /// Handles the end of a reply frame.
    fn finish_reply(&mut self, session: &mut Session) {
        self.is_blocked = false;
        let Some(pending) = self.pending.front_mut() else {
            return;
        };
        if pending.state_replies > 0 {
            pending.state_replies -= 1;
            return;
        }
        if pending.queued_replies > 0 {
            pending.queued_replies -= 1;
            return;
        }
        if let Some(session_changes) = pending.session_changes.take().filter(|_| pending.has_run) {
            self.is_subscribed |= session_changes.changes_subscriptions();
            session_changes.mirror(session);
            self.state.database = session.database;
        }
        let bytes = pending.bytes;
        match &pending.request {
            Request::ReadIndex => {
                self.read_index = Some(read_integer(std::mem::take(&mut self.buffered)));
            }
            Request::Counts => self.counts_reply = Some(std::mem::take(&mut self.buffered)),
            Request::Admission { reply, is_silent } => {
                let answer = std::mem::take(&mut self.buffered);
                let is_refused = answer.starts_with(b"-");
                if is_refused {
                    break_transaction(session);
                }
                if !is_silent {
                    send_to_client(session, if is_refused { &answer } else { reply });
                }
            }
            _ => {}
        }
        self.pending.pop_front();
        self.commands.advance(bytes);
        self.sent -= bytes;
        for buffer in [&mut self.commands, &mut self.input] {
            if buffer.is_empty() && buffer.capacity() > IDLE_BUFFER_BYTES_MAX {
                *buffer = BytesMut::new();
            }
        }
        self.waiting_since = None;
        self.backoff = None;
        while let Some(Pending {
            request: Request::Local(reply),
            ..
        }) = self.pending.front()
        {
            send_to_client(session, reply);
            self.pending.pop_front();
        }
    }
}

/// Aborts the open transaction, because the leader has refused one of its commands.
fn break_transaction(session: &mut Session) {
    if let Some(transaction) = &mut session.transaction {
        transaction.is_broken = true;
    }
}

fn read_integer(answer: Vec<u8>) -> Result<u64, Vec<u8>> {
    let text = std::str::from_utf8(&answer).ok();
    let number = text
        .and_then(|text| text.strip_prefix(':'))
        .and_then(|text| text.trim_end().parse().ok());
    number.ok_or(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_index_reply_is_an_integer_or_an_error() {
        assert_eq!(read_integer(b":42\r\n".to_vec()), Ok(42));
        let error = b"-CLUSTERDOWN x\r\n".to_vec();
        assert_eq!(read_integer(error.clone()), Err(error));
    }
}
