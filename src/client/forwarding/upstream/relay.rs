//! Writes a session's commands to the leader, and relays the leader's frames to the client.

use std::borrow::Cow;
use std::io;
use std::task::Context;

use bytes::{Buf as _, BytesMut};
use holdfast_resp::{Token, tokens};
use tokio::time::Instant;

use super::disconnect::{read_commands, send_to_client};
use super::request::Pending;
use super::{Forwarded, Link, Request, Upstream, sizes};
use crate::client::forwarding::frame::{FrameKind, HEAD_BYTES, read_head};
use crate::client::forwarding::handback::WatchedKeys;
use crate::client::forwarding::host::Host;
use crate::client::forwarding::link_state::Disconnect;
use crate::client::forwarding::user_checks::UserAnswer;
use crate::client::forwarding::{mirror, report};
use crate::client::input_buffer::make_room;
use crate::client::session::{Closing, Session};

/// An empty buffer with a larger capacity is freed.
const IDLE_BUFFER_BYTES_MAX: usize = 64 << 10;
/// The least free capacity for one read from a socket.
const READ_BYTES: usize = 16 << 10;
/// Above this many bytes of unsent output to a Redis replica, the leader's stream is not read.
const REPLICA_UNSENT_BYTES_MAX: usize = 256 << 10;

/// Sends and receives as much as possible. Returns whether parked commands may now proceed.
pub(crate) fn drive(
    host: &mut impl Host,
    session: &mut Session,
    context: &mut Context<'_>,
) -> bool {
    let Some(mut upstream) = session.upstream.take() else {
        return false;
    };
    let before = (upstream.pending.len(), upstream.is_connected());
    let result = match upstream.exchange(host, session, context) {
        Err(Disconnect::Broken) => upstream.recover(host, session),
        result => result,
    };
    match result {
        Ok(()) => {}
        // The client was killed and gets no more replies.
        Err(_) if session.closing == Closing::Now => {}
        // The leader has ended the blocked command of a client that has hung up.
        Err(Disconnect::Closed) if session.has_hung_up && upstream.is_blocked() => {
            upstream.retries.clear();
            upstream.reset_link(host, session);
            session.close_after_replies();
        }
        Err(Disconnect::Closed) if session.has_hung_up && upstream.sent == 0 => {
            upstream.requeue(host, session);
        }
        Err(Disconnect::NotExecuted) => upstream.requeue(host, session),
        Err(Disconnect::Closed | Disconnect::Broken) => upstream.abort(host, session),
    }
    let changed = before != (upstream.pending.len(), upstream.is_connected());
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
        if let Link::Dedicated(dedicated) = &mut self.link {
            dedicated.poll_connect(context)?;
        }
        self.send(context);
        self.receive(host, session, context)?;
        match &mut self.link {
            Link::Dedicated(dedicated) => {
                dedicated.check(host.leader(), host.leader_wait(), self.sent == 0)
            }
            Link::Channel(channel) => {
                let is_all_sent = self.sent == self.commands.len();
                if session.has_hung_up && self.blocked_since.is_some() && is_all_sent {
                    channel.half_close();
                }
                Ok(())
            }
            Link::None => Ok(()),
        }
    }

    /// Writes the unsent commands. If the link is broken, reading reports that, after the frames
    /// that did arrive.
    fn send(&mut self, context: &mut Context<'_>) {
        let Some(stream) = self.link.stream() else {
            return;
        };
        while let Some(unsent @ [_, ..]) = self.commands.get(self.sent..) {
            match stream.try_write(unsent) {
                Ok(count @ 1..) => self.sent += count,
                Err(error)
                    if error.kind() == io::ErrorKind::WouldBlock
                        && stream.poll_writable(context).is_ready() => {}
                Ok(0) | Err(_) => return,
            }
        }
    }

    /// Reads whatever has arrived, however far the client is behind: as on a single node, only its
    /// output buffer limit bounds that. It may be sending a long pipeline before it reads.
    fn receive(
        &mut self,
        host: &mut impl Host,
        session: &mut Session,
        context: &mut Context<'_>,
    ) -> Result<(), Disconnect> {
        while !self.is_held_back(session)
            && let Some(stream) = self.link.stream()
            && stream.poll_readable(context).is_ready()
        {
            if stream.has_socket() {
                self.input.reserve(READ_BYTES);
            }
            match stream.try_read(&mut self.input) {
                Ok(0) => return Err(Disconnect::Closed),
                Ok(_) => self.process_input(host, session)?,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return Err(Disconnect::Broken),
            }
        }
        Ok(())
    }

    /// Whether reading is paused because the client is a Redis replica that is behind. The leader
    /// then reads its snapshot no faster than the replica does.
    pub(crate) fn is_held_back(&self, session: &Session) -> bool {
        self.replica.is_some() && session.out.len() >= REPLICA_UNSENT_BYTES_MAX
    }

    /// Processes the complete frames in the input buffer. The client never gets part of a reply, so
    /// a command can be retried until its whole reply is here.
    pub(super) fn process_input(
        &mut self,
        host: &mut impl Host,
        session: &mut Session,
    ) -> Result<(), Disconnect> {
        let mut input = std::mem::take(&mut self.input);
        while let Some((kind, length)) = read_head(&input).map_err(|_| Disconnect::Closed)? {
            let end = usize::try_from(length)
                .map_or(usize::MAX, |length| length.saturating_add(HEAD_BYTES));
            let Some(payload) = input.get(HEAD_BYTES..end) else {
                let missing_bytes = end - input.len();
                make_room(&mut input, 0, missing_bytes);
                break;
            };
            self.is_known = true;
            self.on_frame(kind, payload, host, session)?;
            input.advance(end);
            if input.is_empty() && end > IDLE_BUFFER_BYTES_MAX {
                input = BytesMut::new();
            }
        }
        self.input = input;
        Ok(())
    }

    fn on_frame(
        &mut self,
        kind: FrameKind,
        payload: &[u8],
        host: &mut impl Host,
        session: &mut Session,
    ) -> Result<(), Disconnect> {
        match kind {
            FrameKind::Reply => return self.on_reply(payload, host, session),
            FrameKind::Report => self.on_report(payload, host, session),
            FrameKind::Push => {
                self.replica = self.replica.map(|_| "online");
                mirror::note_push(&mut session.subscriptions, payload);
                send_to_client(session, payload);
            }
            FrameKind::Waits => {
                self.blocked_since.get_or_insert_with(Instant::now);
                self.note_progress();
            }
            FrameKind::Changed => {
                self.rewritten = read_commands(payload).pop();
                self.blocked_since = Some(Instant::now());
            }
            FrameKind::Receipts => {
                if let Link::Channel(channel) = &mut self.link {
                    channel.note_receipts();
                }
                self.note_progress();
            }
            FrameKind::Handback => {
                self.on_handback(serde_json::from_slice(payload).map_err(|_| Disconnect::Closed)?);
            }
            FrameKind::Tracking => {
                self.on_tracking(serde_json::from_slice(payload).map_err(|_| Disconnect::Closed)?);
            }
            FrameKind::Moved => return Err(Disconnect::NotExecuted),
            FrameKind::Killed if payload.is_empty() => {
                session.closing = Closing::Now;
                return Err(Disconnect::Closed);
            }
            FrameKind::Killed => {
                // The leader refused the client, so no command has an unknown outcome.
                self.pending.clear();
                self.retries.clear();
                send_to_client(session, payload);
                session.closing = Closing::AfterReplies;
                return Err(Disconnect::Closed);
            }
        }
        Ok(())
    }

    /// Counts the calls reported for the client's command, but not those for the setup before it.
    fn on_report(&self, mut report: &[u8], host: &mut impl Host, session: &mut Session) {
        let Some(pending) = self.pending.front() else {
            return;
        };
        let is_prepared = pending.state_replies == 0 && pending.queued_replies == 0;
        if is_prepared && pending.command().is_some() {
            let commands = self.commands.get(pending.state_bytes..pending.bytes);
            host.count_report(session, report, commands.unwrap_or_default());
        }
        // The leader keeps the scripts of all nodes' clients, so it may reach its limit first.
        let mut calls = std::iter::from_fn(|| report::read(&mut report));
        if !session.scripts.is_empty() && calls.any(|call| call.error.starts_with("NOSCRIPT")) {
            session.scripts.forget_leader();
        }
    }

    fn on_reply(
        &mut self,
        reply: &[u8],
        host: &mut impl Host,
        session: &mut Session,
    ) -> Result<(), Disconnect> {
        (self.blocked_since, self.rewritten) = (None, None);
        let pending = self.pending.front_mut().ok_or(Disconnect::Closed)?;
        if pending.state_replies > 0 {
            pending.state_replies -= 1;
            // The commands behind it would run with the wrong database or protocol.
            return if is_error(reply) {
                Err(Disconnect::Closed)
            } else {
                Ok(())
            };
        }
        if pending.queued_replies > 0 {
            pending.queued_replies -= 1;
            return Ok(());
        }
        if matches!(pending.request, Request::Login) && is_error(reply) {
            return Err(Disconnect::NotExecuted);
        }
        if let Some(answered) = self.pending.pop_front() {
            if answered.command().is_some()
                && let Some(request) = self.commands.get(answered.state_bytes..answered.bytes)
                && host.is_large(request.len(), reply.len())
            {
                sizes::log(host, session, request, reply);
            }
            self.commands.advance(answered.bytes);
            // Only a protocol error answers a command before it is complete.
            let is_rejected = self.sent < answered.bytes;
            self.sent = self.sent.saturating_sub(answered.bytes);
            if self.commands.is_empty() && answered.bytes > IDLE_BUFFER_BYTES_MAX {
                self.commands = BytesMut::new();
            }
            self.complete(answered.request, reply, host, session);
            if is_rejected {
                session.close_after_replies();
                return Err(Disconnect::Closed);
            }
        }
        while let Some(Pending {
            request: Request::Local(reply),
            ..
        }) = self.pending.front()
        {
            send_to_client(session, reply);
            self.pending.pop_front();
        }
        self.note_progress();
        Ok(())
    }

    /// Acts on the final reply to a request.
    fn complete(
        &mut self,
        request: Request,
        reply: &[u8],
        host: &mut impl Host,
        session: &mut Session,
    ) {
        match request {
            Request::Command(command) => self.complete_command(&command, reply, host, session),
            Request::Admission {
                reply: own,
                is_silent,
            } => {
                if let Some(transaction) = &mut session.transaction {
                    transaction.is_broken |= is_error(reply);
                }
                if !is_silent {
                    send_to_client(session, if is_error(reply) { reply } else { &own });
                }
            }
            Request::Resume => {
                (self.updates_count, self.handback) = (self.updates_count - 1, None);
                if is_error(reply) {
                    self.on_resumption_refused(host, session);
                }
            }
            Request::Login => self.updates_count -= 1,
            Request::Reset => self.reset_link(host, session),
            Request::ReadIndex => self.read_index = Some(read_integer(reply)),
            Request::UserCheck(promise) => promise.keep(match read_integer(reply) {
                Ok(end) => UserAnswer::At(end),
                Err(error) if error.starts_with(b"-CLUSTERDOWN") => UserAnswer::Declined,
                // It is busy or loading, and an operator must get through to end that.
                Err(_) => UserAnswer::Same,
            }),
            Request::FlushesCount(sha) => {
                if let Some(script) = session.scripts.by_sha(&sha) {
                    script.flushes_count = read_integer(reply).unwrap_or(script.flushes_count);
                }
            }
            Request::Counts => self.counts_reply = Some(reply.to_vec()),
            Request::Internal | Request::Local(_) => {}
        }
    }

    fn complete_command(
        &mut self,
        command: &Forwarded,
        reply: &[u8],
        host: &mut impl Host,
        session: &mut Session,
    ) {
        let mut reply = Cow::Borrowed(match command.is_watch {
            true => self.on_watch_reply(reply),
            false => reply,
        });
        if command.sets_tracking && has_run(&reply) {
            self.tracking = None;
        }
        if command.exec.is_some() {
            self.watched_by_exec = WatchedKeys::default();
        }
        if let Some(changes) = &command.session_changes {
            self.session_changes_count -= 1;
            if has_run(&reply) {
                self.is_subscribed |= changes.changes_subscriptions();
                changes.mirror(&mut session.subscriptions);
                for config_set in &changes.config_sets {
                    config_set.complete(host, session, &mut reply);
                }
                match changes.database(&reply) {
                    Some(database) if host.provide_database(database) => {
                        (session.database, self.state.database) = (database, database);
                    }
                    Some(_) => session.close_after_replies(),
                    None => {}
                }
            }
        }
        if !command.is_silent {
            send_to_client(session, &reply);
        }
    }

    /// Notes since which batch the keys are watched. Returns the client's reply.
    fn on_watch_reply<'r>(&mut self, reply: &'r [u8]) -> &'r [u8] {
        if is_error(reply) {
            self.watched.on_not_executed();
            return reply;
        }
        self.watched.on_accepted(read_integer(reply).ok());
        b"+OK\r\n"
    }
}

fn is_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-")
}

/// Whether a reply is neither an error nor the nil of a transaction that did not run.
fn has_run(reply: &[u8]) -> bool {
    !is_error(reply) && !matches!(reply, b"*-1\r\n" | b"_\r\n")
}

fn read_integer(reply: &[u8]) -> Result<u64, Vec<u8>> {
    match tokens(reply).next() {
        Some(Token::Integer(number @ 0..)) => Ok(number.unsigned_abs()),
        _ => Err(reply.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_index_reply_is_an_integer_or_an_error() {
        assert_eq!(read_integer(b":42\r\n"), Ok(42));
        let error = b"-CLUSTERDOWN x\r\n";
        assert_eq!(read_integer(error), Err(error.to_vec()));
    }
}
