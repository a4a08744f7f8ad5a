//! Writes a session's requests to the leader, and relays the leader's frames to the client.

use std::borrow::Cow;
use std::io;
use std::task::Context;

use bytes::{Buf as _, BytesMut};
use holdfast_resp::{Token, encode_command, tokens};

use super::disconnect::read_commands;
use super::{Link, Tracking, Upstream, sizes};
use crate::client::forwarding::frame::{FrameKind, HEAD_BYTES, read_head};
use crate::client::forwarding::host::Host;
use crate::client::forwarding::link_state::Disconnect;
use crate::client::forwarding::questions::Answer;
use crate::client::forwarding::{mirror, report};
use crate::client::input_buffer::make_room;
use crate::client::requests::{Forwarded, Purpose};
use crate::client::session::{Closing, Session};
use crate::platform::clock;

/// An empty buffer with a larger capacity is freed.
const IDLE_BUFFER_BYTES_MAX: usize = 64 << 10;
/// Above this many bytes of unsent output to a Redis replica, the leader's stream is not read.
const REPLICA_UNSENT_BYTES_MAX: usize = 256 << 10;

/// Sends and receives as much as possible. Returns whether parked commands may now proceed.
pub(crate) fn drive(
    host: &mut impl Host,
    session: &mut Session,
    context: &mut Context<'_>,
) -> bool {
    let link = session.upstream.as_mut().and_then(|it| it.link.take());
    let Some((mut link, mut upstream)) = link.and_then(|it| Some((it, session.upstream.take()?)))
    else {
        return false;
    };
    let sent_count = session.requests.sent.len();
    let mut relay = Relay {
        host,
        session,
        upstream: &mut upstream,
        link: &mut link,
    };
    let result = match relay.exchange(context) {
        Err(Disconnect::Broken) => relay.recover(),
        result => result,
    };
    match result {
        // A client that was killed gets no more replies.
        Err(disconnect) if relay.session.closing != Closing::Now => relay.end(disconnect),
        _ => upstream.link = Some(link),
    }
    session.upstream = Some(upstream);
    result.is_err() || session.requests.sent.len() != sent_count
}

/// Whether reading is paused because the client is a Redis replica that is behind. The leader then
/// reads its snapshot no faster than the replica does.
pub(crate) fn is_held_back(link: &Link, session: &Session) -> bool {
    link.replica.is_some() && session.out.len() >= REPLICA_UNSENT_BYTES_MAX
}

/// A session whose link is being served.
pub(super) struct Relay<'a, H> {
    pub(super) host: &'a mut H,
    pub(super) session: &'a mut Session,
    pub(super) upstream: &'a mut Upstream,
    pub(super) link: &'a mut Link,
}

impl<H: Host> Relay<'_, H> {
    fn exchange(&mut self, context: &mut Context<'_>) -> Result<(), Disconnect> {
        self.link.write(context);
        self.receive(context)?;
        let (written, requests) = (self.link.written, &self.session.requests);
        let is_all_written = written > 0 && written == self.link.output.len();
        if self.session.has_hung_up && is_all_written && requests.is_blocked_elsewhere() {
            self.link.channel.half_close();
        }
        Ok(())
    }

    /// Reads whatever has arrived, however far the client is behind: as on a single node, only its
    /// output buffer limit bounds that. It may be sending a long pipeline before it reads.
    fn receive(&mut self, context: &mut Context<'_>) -> Result<(), Disconnect> {
        while !is_held_back(self.link, self.session)
            && self.link.channel.stream().poll_readable(context).is_ready()
        {
            match self.link.channel.stream().try_read(&mut self.link.input) {
                Ok(0) => return Err(Disconnect::Closed),
                Ok(_) => self.process_input()?,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return Err(Disconnect::Broken),
            }
        }
        Ok(())
    }

    /// Processes the complete frames in the input buffer. The client never gets part of a reply, so
    /// a command can be retried until its whole reply is here.
    pub(super) fn process_input(&mut self) -> Result<(), Disconnect> {
        let mut input = std::mem::take(&mut self.link.input);
        while let Some((kind, length)) = read_head(&input).map_err(|_| Disconnect::Closed)? {
            let end = usize::try_from(length)
                .map_or(usize::MAX, |length| length.saturating_add(HEAD_BYTES));
            let Some(payload) = input.get(HEAD_BYTES..end) else {
                let missing_bytes = end - input.len();
                make_room(&mut input, 0, missing_bytes);
                break;
            };
            self.on_frame(kind, payload)?;
            input.advance(end);
            if input.is_empty() && end > IDLE_BUFFER_BYTES_MAX {
                input = BytesMut::new();
            }
        }
        self.link.input = input;
        Ok(())
    }

    fn on_frame(&mut self, kind: FrameKind, payload: &[u8]) -> Result<(), Disconnect> {
        let malformed = |_| Disconnect::Closed;
        match kind {
            FrameKind::Reply => return self.on_reply(payload),
            FrameKind::Report => self.on_report(payload),
            FrameKind::Push => {
                self.link.replica = self.link.replica.map(|_| "online");
                mirror::note_push(&mut self.session.subscriptions, payload);
                self.send_to_client(payload);
            }
            FrameKind::Waits | FrameKind::Changed => self.on_blocked(payload, kind),
            FrameKind::Served => self.link.is_served = true,
            FrameKind::Handback => {
                let handback = serde_json::from_slice(payload).map_err(malformed)?;
                self.upstream.on_handback(handback);
            }
            FrameKind::Tracking => {
                let mut later = self.session.requests.sent.commands();
                self.upstream.tracking = match serde_json::from_slice(payload).map_err(malformed)? {
                    Some(options) => Tracking::On(options),
                    None if later.any(|it| it.sets_tracking) => Tracking::Unknown,
                    None => Tracking::Off,
                };
            }
            FrameKind::Moved => return Err(Disconnect::NotExecuted),
            FrameKind::Killed if payload.is_empty() => {
                self.session.closing = Closing::Now;
                return Err(Disconnect::Closed);
            }
            FrameKind::Killed => {
                // The leader refused the client, so no command has an unknown outcome.
                self.session.requests.discard_forwarded();
                self.send_to_client(payload);
                self.session.closing = Closing::AfterReplies;
                return Err(Disconnect::Closed);
            }
        }
        Ok(())
    }

    fn on_blocked(&mut self, payload: &[u8], kind: FrameKind) {
        self.link.is_served = true;
        let oldest = self.session.requests.sent.oldest_mut();
        if let Some(Purpose::Command(command)) = oldest.map(|it| &mut it.purpose) {
            if kind == FrameKind::Changed {
                // Its timeout is what was left just now.
                (command.rewritten, command.blocked_since) = (read_commands(payload).pop(), None);
            }
            command.blocked_since.get_or_insert_with(clock::now);
        }
    }

    /// Counts the calls reported for the client's command, but not those for the setup before it.
    fn on_report(&mut self, mut report: &[u8]) {
        let Some(oldest) = self.session.requests.sent.front() else {
            return;
        };
        let is_prepared = oldest.span.settings_replies == 0 && oldest.span.queued_replies == 0;
        if is_prepared && let Some(command) = oldest.command() {
            let (mut commands, mut encoded) = (self.link.commands(0, oldest.span), BytesMut::new());
            if let Some(whole) = command
                .session_changes
                .as_ref()
                .and_then(|it| it.whole_command())
            {
                encode_command(&whole, &mut encoded);
                commands = &encoded;
            }
            self.host.count_report(self.session, report, commands);
        }
        // The leader keeps the scripts of all nodes' clients, so it may reach its limit first.
        let scripts = &mut self.session.scripts;
        let mut calls = std::iter::from_fn(|| report::read(&mut report));
        if !scripts.is_empty() && calls.any(|call| call.error.starts_with("NOSCRIPT")) {
            scripts.forget_leader();
        }
    }

    fn on_reply(&mut self, reply: &[u8]) -> Result<(), Disconnect> {
        let sent = &mut self.session.requests.sent;
        let span = &mut sent.oldest_mut().ok_or(Disconnect::Closed)?.span;
        if span.settings_replies > 0 {
            span.settings_replies -= 1;
            // The commands behind it would run with the wrong database or protocol.
            return (!is_error(reply)).ok_or(Disconnect::Closed);
        }
        if span.queued_replies > 0 {
            span.queued_replies -= 1;
            return Ok(());
        }
        let answered = sent.pop().ok_or(Disconnect::Closed)?;
        let (request, bytes) = (self.link.commands(0, answered.span), answered.span.bytes);
        if answered.command().is_some() && self.host.is_large(request.len(), reply.len()) {
            sizes::log(self.host, self.session, request, reply);
        }
        // Only a protocol error answers a command before it is complete.
        let is_rejected = self.link.written < bytes;
        self.link.output.advance(bytes);
        self.link.written = self.link.written.saturating_sub(bytes);
        if self.link.output.is_empty() && bytes > IDLE_BUFFER_BYTES_MAX {
            self.link.output = BytesMut::new();
        }
        self.complete(answered.purpose, reply)?;
        if is_rejected {
            self.session.close_after_replies();
            return Err(Disconnect::Closed);
        }
        while let Some(next) = self.session.requests.sent.front()
            && let Purpose::Local(reply) = &next.purpose
        {
            self.send_to_client(&reply.clone());
            self.session.requests.sent.pop();
        }
        self.link.is_served = true;
        Ok(())
    }

    /// Acts on the final reply to a request.
    fn complete(&mut self, purpose: Purpose, reply: &[u8]) -> Result<(), Disconnect> {
        match purpose {
            Purpose::Command(command) => self.complete_command(&command, reply),
            Purpose::Admission(own) => {
                if let Some(transaction) = &mut self.session.transaction {
                    transaction.is_broken |= is_error(reply);
                }
                if let Some(own) = own {
                    self.send_to_client(if is_error(reply) { reply } else { &own });
                }
            }
            Purpose::Resume => {
                self.upstream.handback = None;
                if is_error(reply) {
                    self.upstream.on_resumption_refused(self.host, self.session);
                }
            }
            // No command follows either of them.
            Purpose::Login if is_error(reply) => return Err(Disconnect::NotExecuted),
            Purpose::Reset => return Err(Disconnect::NotExecuted),
            Purpose::Question(promise) => {
                let at = |end| Answer::At { end, time_ms: None };
                promise.keep(read_integer(reply).map_or_else(Answer::Refused, at));
            }
            Purpose::FlushesCount(sha) => {
                if let Some(script) = self.session.scripts.by_sha(&sha) {
                    script.flushes_count = read_integer(reply).unwrap_or(script.flushes_count);
                }
            }
            Purpose::Counts if self.session.requests.current().is_some() => {
                self.session.requests.current_mut().leader_counts = Some(reply.to_vec());
            }
            Purpose::Counts | Purpose::Login | Purpose::Internal | Purpose::Local(_) => {}
        }
        Ok(())
    }

    fn complete_command(&mut self, command: &Forwarded, reply: &[u8]) {
        let mut reply = Cow::Borrowed(match command.is_watch {
            true => self.on_watch_reply(reply),
            false => reply,
        });
        if command.sets_tracking && has_run(&reply) {
            self.upstream.tracking = Tracking::Unknown;
        }
        if let Some(changes) = command.session_changes.as_ref().filter(|_| has_run(&reply)) {
            self.upstream.is_subscribed |= changes.changes_subscriptions();
            changes.mirror(&mut self.session.subscriptions);
            for config_set in &changes.config_sets {
                config_set.complete(self.host, self.session, &mut reply);
            }
            match changes.database(&reply) {
                Some(database) if self.host.provide_database(database) => {
                    (self.session.database, self.link.settings.database) = (database, database);
                }
                Some(_) => self.session.close_after_replies(),
                None => {}
            }
        }
        if !command.is_silent {
            self.send_to_client(&reply);
        }
    }

    /// Notes since which batch the keys are watched. Returns the client's reply.
    fn on_watch_reply<'r>(&mut self, reply: &'r [u8]) -> &'r [u8] {
        let Ok(since) = read_integer(reply) else {
            self.upstream.watched.on_not_executed();
            self.host.fail_watches(self.session.id);
            return reply;
        };
        self.upstream.watched.on_accepted(since);
        b"+OK\r\n"
    }

    pub(super) fn send_to_client(&mut self, bytes: &[u8]) {
        self.session.out.reply.raw(bytes);
        self.session.out.finish(0, 0);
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
