//! Ends a connection to the leader, and retries or fails its unanswered commands.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use holdfast_resp::{CommandParser, Limits, Progress};

use super::{
    Disposition, Effect, Host, KnownLeader, Link, Request, Retry, Upstream, send_to_client,
};
use crate::client::forwarding::LEADER_WAIT_MAX;
use crate::client::refusal::{Refusal, UNKNOWN_OUTCOME};
use crate::client::registry::{Found, Registry};
use crate::client::session::{Closing, OwnedCommand, Session, Transaction};

/// How long a former leader may take to answer its last commands.
const FORMER_LEADER_WAIT_MAX: Duration = Duration::from_millis(200);

/// Closes a session's connection to the leader, because the client's identity changes. No reply is
/// pending, since routing parks local commands until all have arrived.
pub(crate) fn leave(host: &mut impl Host, session: &mut Session) {
    if let Some(mut upstream) = session.upstream.take() {
        upstream.reset_link(host, session);
    }
}

impl Upstream {
    /// Whether to give up this connection because its node is no longer the leader.
    pub(super) fn is_superseded(&mut self, host: &impl Host) -> bool {
        let leader = host.leader();
        if !self.is_connected() || leader == KnownLeader::Other(self.leader) {
            self.superseded_since = None;
            return false;
        }
        if let KnownLeader::NoneFor(time) = leader {
            return time >= LEADER_WAIT_MAX;
        }
        // The former leader may still report the outcome of its last commands.
        let since = *self.superseded_since.get_or_insert_with(Instant::now);
        let is_idle = self.pending.is_empty() || matches!(self.link, Link::Connecting(_));
        is_idle || since.elapsed() >= FORMER_LEADER_WAIT_MAX
    }

    /// Closes the connection, and schedules its commands for the next leader. The caller must be
    /// certain that none of them was executed.
    pub(super) fn requeue(&mut self, host: &mut impl Host, session: &mut Session) {
        let mut at = 0;
        let mut retries = VecDeque::new();
        for pending in std::mem::take(&mut self.pending) {
            let from = at + pending.state_bytes;
            at += pending.bytes;
            let commands = self.commands.get(from..at).unwrap_or_default();
            match pending.request {
                Request::Command {
                    effect, is_silent, ..
                } => {
                    let mut commands = read_commands(commands);
                    let rewritten = self.rewritten.take();
                    let Some(command) = rewritten.or_else(|| commands.pop()) else {
                        continue;
                    };
                    let transaction = (effect == Effect::Transaction).then(|| {
                        let queued = commands.split_off(commands.len().min(1)); // Skip MULTI.
                        transaction_of(host.registry(), queued, pending.is_broken)
                    });
                    retries.push_back(Retry::Command {
                        command,
                        transaction,
                        is_silent,
                        is_watched: pending.is_watched,
                    });
                }
                Request::Local(reply) => retries.push_back(Retry::Local(reply)),
                Request::Admission {
                    reply,
                    is_silent: false,
                } => retries.push_back(Retry::Local(reply)),
                Request::Admission { .. }
                | Request::Internal
                | Request::ReadIndex
                | Request::Counts => {}
            }
        }
        retries.append(&mut self.retries);
        self.retries = retries;
        // The wait for a leader restarts after a long-lived connection, where the command may have
        // been blocked. It does not restart while one node after another declines the command.
        let was_long_lived = self
            .opened
            .is_some_and(|opened| opened.elapsed() >= LEADER_WAIT_MAX);
        let before = self.waiting_since.filter(|_| !was_long_lived);
        let is_command = |retry: &Retry| matches!(retry, Retry::Command { .. });
        let has_commands = self.retries.iter().any(is_command);
        self.waiting_since = has_commands.then(|| before.unwrap_or_else(Instant::now));
        self.reset_link(host, session);
    }

    /// Closes the connection, and fails its commands. A write that was sent has an unknown outcome.
    pub(crate) fn abort(&mut self, host: &mut impl Host, session: &mut Session) {
        let mut end = 0;
        let mut is_unknown = false;
        if self.incoming.as_ref().is_some_and(|incoming| {
            incoming.has_started && incoming.disposition == Disposition::Relay
        }) {
            session.closing = Closing::Now; // The client has received part of a reply.
        }
        for pending in std::mem::take(&mut self.pending) {
            end += pending.bytes;
            let was_sent = end <= self.sent;
            match pending.request {
                Request::Command {
                    effect, is_silent, ..
                } => {
                    let may_have_run = was_sent && effect != Effect::Reads;
                    is_unknown |= may_have_run;
                    let text = if may_have_run {
                        UNKNOWN_OUTCOME.to_owned()
                    } else {
                        Refusal::NoLeader.to_string()
                    };
                    host.count_error(&text);
                    if !is_silent {
                        session.out.reply.error(&text);
                        session.out.finish(0, 0);
                    }
                }
                Request::Local(reply) => send_to_client(session, &reply),
                Request::Admission {
                    reply,
                    is_silent: false,
                } => send_to_client(session, &reply),
                Request::Admission { .. }
                | Request::Internal
                | Request::ReadIndex
                | Request::Counts => {}
            }
        }
        if is_unknown && session.closing == Closing::No {
            session.closing = Closing::AfterReplies;
        }
        self.waiting_since = None;
        self.reset_link(host, session);
    }

    fn reset_link(&mut self, host: &mut impl Host, session: &mut Session) {
        self.link = Link::None;
        self.commands = BytesMut::new();
        self.sent = 0;
        self.input = BytesMut::new();
        self.incoming = None;
        self.is_blocked = false;
        self.buffered = Vec::new();
        self.rewritten = None;
        self.superseded_since = None;
        if std::mem::take(&mut self.watches) {
            // Nothing watches the keys any longer, so the transaction must not run.
            host.fail_watches(session.id);
        }
        let is_subscribed = std::mem::take(&mut self.is_subscribed);
        let listens = is_subscribed && !session.subscriptions.is_empty();
        // The client may miss messages or invalidations from now on, so it must reconnect.
        self.replica = None;
        let has_feed = std::mem::take(&mut self.has_feed) | std::mem::take(&mut self.is_tracking);
        if (has_feed || listens) && session.closing == Closing::No {
            session.closing = Closing::AfterReplies;
        }
    }

    /// Whether the connection attempt has taken longer than a command may wait for a leader.
    pub(super) fn has_timed_out(&self) -> bool {
        matches!(self.link, Link::Connecting(_))
            && self
                .waiting_since
                .is_some_and(|since| since.elapsed() >= LEADER_WAIT_MAX)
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
