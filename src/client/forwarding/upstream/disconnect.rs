//! Ends a link to the leader, and retries or fails its unanswered commands.

use std::collections::VecDeque;

use bytes::BytesMut;
use holdfast_resp::{CommandParser, Limits, Progress};
use tokio::time::Instant;

use super::request::{Pending, RetriedCommand};
use super::{Effect, Link, Request, Retry, Upstream};
use crate::client::forwarding::busy_script::ABANDONED;
use crate::client::forwarding::host::Host;
use crate::client::forwarding::link_state::Disconnect;
use crate::client::forwarding::trunk::Recovery;
use crate::client::refusal::{Refusal, UNKNOWN_OUTCOME};
use crate::client::registry::{Found, Registry};
use crate::client::session::{OwnedCommand, Session, Transaction};
use crate::platform::rare::Rare;

/// Closes a session's link to the leader, because the client's identity changes. The client awaits
/// no reply, since routing parks local commands until all have arrived.
pub(crate) fn leave(host: &mut impl Host, session: &mut Session) {
    if let Some(mut upstream) = session.upstream.take() {
        upstream.reset_link(host, session);
        session.upstream = Some(upstream);
        session.wake();
    }
}

impl Upstream {
    /// Sends RESET if the leader pushes messages to the session, and returns whether it did. Closing
    /// the link would end them too, but other clients could see the subscriber or monitor for a
    /// moment after its reply.
    pub(crate) fn reset_at_leader(&mut self) -> bool {
        let gets_messages = self.is_subscribed || self.is_tracking || self.has_feed;
        if !gets_messages || !self.is_connected() || self.replica.is_some() {
            return false;
        }
        self.forget_messages();
        self.take_watch();
        self.has_feed = false;
        self.push(self.state, Request::Reset, &[&[b"RESET"]]);
        true
    }

    /// What is left after RESET: as in Redis, other clients' invalidations are still redirected here.
    pub(crate) fn after_reset(&self) -> Option<Box<Self>> {
        self.is_redirect_target.then(|| {
            Box::new(Self {
                is_redirect_target: true,
                must_resume: true,
                handback: Some(Box::default()),
                ..Self::default()
            })
        })
    }

    /// Finds out what became of the commands on a broken link. Returns `Ok` while it waits for the
    /// log.
    pub(super) fn recover(
        &mut self,
        host: &mut impl Host,
        session: &mut Session,
    ) -> Result<(), Disconnect> {
        let Link::Channel(channel) = &self.link else {
            return Err(Disconnect::Closed);
        };
        channel.trunk().retire();
        if self.possible_effect() == Effect::None {
            return Err(Disconnect::NotExecuted);
        }
        match channel.recover() {
            Recovery::Pending => {
                host.request_end_marks();
                Ok(())
            }
            Recovery::Impossible => Err(Disconnect::Closed),
            Recovery::Frames { bytes, is_complete } => {
                if !bytes.is_empty() {
                    Rare::ReplyFromReceipt.note();
                }
                if !is_complete {
                    Rare::ReceiptGap.note();
                }
                self.input.extend_from_slice(&bytes);
                self.process_input(host, session)?;
                Err(match self.possible_effect() {
                    Effect::None => Disconnect::NotExecuted,
                    Effect::Logged if is_complete => {
                        Rare::RetryAfterReceipt.note();
                        Disconnect::NotExecuted
                    }
                    Effect::Logged | Effect::Unlogged => Disconnect::Closed,
                })
            }
        }
    }

    /// The most that the unanswered commands may have done.
    fn possible_effect(&self) -> Effect {
        let mut end = 0;
        let was_sent = |pending: &&Pending| {
            end += pending.bytes;
            end <= self.sent
        };
        let sent = self.pending.iter().take_while(was_sent);
        let effects = sent.filter_map(Pending::command).map(|one| one.effect);
        effects.max().unwrap_or(Effect::None)
    }

    /// Closes the link, and schedules its commands for the next leader. The caller must be certain
    /// that none of them has had an effect.
    pub(super) fn requeue(&mut self, host: &mut impl Host, session: &mut Session) {
        let mut at = 0;
        let mut retries = VecDeque::new();
        let busy = self.link.busy_script();
        self.watched.on_not_executed();
        // Routing sends a WATCH or an EXEC only when nothing is pending, so none follows this one.
        if self.awaits_watched_exec() {
            self.watched = std::mem::take(&mut self.watched_by_exec);
        }
        for pending in std::mem::take(&mut self.pending) {
            let from = at + pending.state_bytes;
            at += pending.bytes;
            match pending.request {
                Request::Command(forwarded) => {
                    let encoded = self.commands.get(from..at).unwrap_or_default();
                    let mut commands = read_commands(encoded);
                    if let Some(busy) = &busy
                        && commands.iter().any(|line| busy.is_called_by(line))
                    {
                        Rare::BusyScriptAbandoned.note();
                        host.count_error(ABANDONED);
                        (self.blocked_since, self.rewritten) = (None, None);
                        if forwarded.exec.is_some_and(|exec| exec.is_watched) {
                            self.take_watch();
                        }
                        let reply = Retry::Local(format!("-{ABANDONED}\r\n").into());
                        retries.extend((!forwarded.is_silent).then_some(reply));
                        continue;
                    }
                    let whole = forwarded.session_changes.and_then(|it| it.whole_command());
                    let Some(command) = self.rewritten.take().or(whole).or_else(|| commands.pop())
                    else {
                        continue;
                    };
                    let transaction = forwarded.exec.map(|exec| {
                        let queued = commands.split_off(commands.len().min(1)); // Skip MULTI.
                        transaction_of(host.registry(), queued, exec.is_broken)
                    });
                    retries.push_back(Retry::Command(RetriedCommand {
                        command,
                        transaction,
                        is_silent: forwarded.is_silent,
                        blocked_since: self.blocked_since.take().filter(|_| forwarded.may_block),
                    }));
                }
                other => retries.extend(own_reply(other).map(Retry::Local)),
            }
        }
        retries.append(&mut self.retries);
        self.retries = retries;
        // The wait for a leader restarts after a link that has served the client. It does not
        // restart while one node after another declines the command.
        let is_command = |retry: &Retry| matches!(retry, Retry::Command(_));
        let has_commands = self.retries.iter().any(is_command);
        let since = self.waiting_since.unwrap_or_else(Instant::now);
        self.waiting_since = has_commands.then_some(since);
        self.back_off();
        self.reset_link(host, session);
    }

    /// The position of the last pending write that was sent whole.
    fn last_sent_write(&self) -> Option<usize> {
        let (mut end, mut last) = (0, None);
        for (at, pending) in self.pending.iter().enumerate() {
            end += pending.bytes;
            let is_write =
                matches!(&pending.request, Request::Command(it) if it.effect != Effect::None);
            if is_write && end <= self.sent {
                last = Some(at);
            }
        }
        last
    }

    /// Closes the link, and fails its commands. A write that was sent has an unknown outcome, and so
    /// do the commands before it: a client may report only the first error of a pipeline.
    pub(super) fn abort(&mut self, host: &mut impl Host, session: &mut Session) {
        let last_write = self.last_sent_write();
        // The leader may have closed a subscriber on purpose, so it is not moved.
        let must_close =
            last_write.is_some() || self.is_subscribed && !session.subscriptions.is_empty();
        for (at, pending) in std::mem::take(&mut self.pending).into_iter().enumerate() {
            let Request::Command(forwarded) = pending.request else {
                send_to_client(session, &own_reply(pending.request).unwrap_or_default());
                continue;
            };
            let text = if Some(at) <= last_write {
                UNKNOWN_OUTCOME.to_owned()
            } else {
                Refusal::NoLeader.to_string()
            };
            host.count_error(&text);
            if !forwarded.is_silent {
                session.out.reply.error(&text);
                session.out.finish(0, 0);
            }
        }
        if must_close {
            session.close_after_replies();
        }
        if self.awaits_update() {
            self.on_resumption_refused(host, session);
        }
        self.waiting_since = None;
        self.reset_link(host, session);
    }

    /// Closes the link, and forgets the requests on it.
    pub(crate) fn reset_link(&mut self, host: &mut impl Host, session: &mut Session) {
        self.link = Link::None;
        self.pending.clear();
        self.commands = BytesMut::new();
        self.sent = 0;
        self.input = BytesMut::new();
        self.blocked_since = None;
        self.rewritten = None;
        self.session_changes_count = 0;
        session.scripts.forget_leader();
        self.updates_count = 0;
        self.prepare_resumption(host, session);
        // The next leader cannot continue a feed.
        self.replica = None;
        if std::mem::take(&mut self.has_feed) {
            session.close_after_replies();
        }
    }
}

pub(super) fn send_to_client(session: &mut Session, bytes: &[u8]) {
    session.out.reply.raw(bytes);
    session.out.finish(0, 0);
}

/// The reply that the client gets for a request which the leader will not answer, if this node has
/// made one.
fn own_reply(request: Request) -> Option<bytes::Bytes> {
    match request {
        Request::Local(reply) => Some(reply),
        Request::Admission { reply, is_silent } => (!is_silent).then_some(reply),
        Request::Command(_)
        | Request::Internal
        | Request::Resume
        | Request::Login
        | Request::Reset
        | Request::ReadIndex
        | Request::UserCheck(_)
        | Request::Counts
        | Request::FlushesCount(_) => None,
    }
}

/// Rebuilds a transaction from the commands that were sent with its EXEC.
fn transaction_of(
    registry: &Registry,
    commands: Vec<OwnedCommand>,
    is_broken: bool,
) -> Transaction {
    let mut transaction = Transaction {
        is_broken,
        ..Transaction::default()
    };
    for queued in &commands {
        let arguments: Vec<&[u8]> = queued.iter().map(AsRef::as_ref).collect();
        if let Found::Command(command) = registry.find(&arguments) {
            transaction.note(command);
        }
    }
    transaction.commands = commands;
    transaction
}

/// Decodes commands that a node has encoded.
pub(super) fn read_commands(mut bytes: &[u8]) -> Vec<OwnedCommand> {
    let limits = Limits {
        bulk_bytes_max: usize::MAX,
        ..Limits::default()
    };
    let mut parser = CommandParser::new();
    let mut commands = Vec::new();
    while let Ok(Progress::Command { consumed_bytes }) = parser.parse(bytes, &limits) {
        commands.push(parser.arguments(bytes).map(Into::into).collect());
        bytes = bytes.get(consumed_bytes..).unwrap_or_default();
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_resp::encode_command;

    #[test]
    fn commands_round_trip() {
        let mut bytes = BytesMut::new();
        encode_command(&[b"MULTI"], &mut bytes);
        encode_command::<&[u8]>(&[b"SET", b"k", b"\r\n*1\r\n"], &mut bytes);
        let commands = read_commands(&bytes);
        assert_eq!(commands.len(), 2);
        let command: Vec<&[u8]> = commands[1].iter().map(AsRef::as_ref).collect();
        assert_eq!(command, [&b"SET"[..], b"k", b"\r\n*1\r\n"]);
    }
}
