//! Ends a link to the leader, and retries or fails its unanswered requests as `outcome` decides.

use std::rc::Rc;

use holdfast_resp::{CommandParser, Limits, Progress};

use super::relay::Relay;
use super::{Link, Upstream};
use crate::client::calls::{Call, Words};
use crate::client::forwarding::host::Host;
use crate::client::forwarding::link_state::Disconnect;
use crate::client::forwarding::trunk::Recovery;
use crate::client::registry::Registry;
use crate::client::requests::outcome::{self, Effect, Event, Outcome, State, Verdict};
use crate::client::requests::{Forwarded, Purpose, Retry, Returned, Sent};
use crate::client::session::{OwnedCommand, Session, Transaction};
use crate::platform::clock;
use crate::platform::rare::Rare;

/// Closes a session's link, on which its client awaits no reply.
pub(crate) fn leave(host: &mut impl Host, session: &mut Session) {
    if let Some(mut upstream) = session.upstream.take() {
        if let Some(link) = upstream.link.take() {
            session.requests.sent = Default::default();
            upstream.on_link_end(&link, host, session);
        }
        session.upstream = Some(upstream);
        session.wake();
    }
}

impl Upstream {
    fn on_link_end(&mut self, link: &Link, host: &mut impl Host, session: &mut Session) {
        session.scripts.forget_leader();
        self.prepare_resumption(host, session);
        if link.has_feed {
            session.close_after_replies();
        }
    }
}

impl<H: Host> Relay<'_, H> {
    /// Finds out what became of the commands on a broken link. Returns `Ok` while it waits for the
    /// log.
    pub(super) fn recover(&mut self) -> Result<(), Disconnect> {
        let channel = &self.link.channel;
        channel.trunk().retire();
        if !self.verdict(Disconnect::Broken).closes {
            return Err(Disconnect::Broken);
        }
        match channel.recover() {
            Recovery::Pending => {
                self.host.request_end_marks();
                Ok(())
            }
            Recovery::Impossible => Err(Disconnect::Broken),
            Recovery::Frames { bytes, is_complete } => {
                if !bytes.is_empty() {
                    Rare::ReplyFromReceipt.note();
                }
                self.link.input.extend_from_slice(&bytes);
                self.process_input()?;
                if !is_complete {
                    Rare::ReceiptGap.note();
                    return Err(Disconnect::Broken);
                }
                if self.verdict(Disconnect::NotLogged) != self.verdict(Disconnect::Broken) {
                    Rare::RetryAfterReceipt.note();
                }
                Err(Disconnect::NotLogged)
            }
        }
    }

    /// Settles the requests of a link that has ended.
    pub(super) fn end(&mut self, mut disconnect: Disconnect) {
        // The leader closes the session of a client that has hung up, and so ends its blocked command.
        if self.session.has_hung_up && disconnect == Disconnect::Closed {
            if self.session.requests.is_blocked_elsewhere() {
                self.session.requests.discard_forwarded();
                self.session.close_after_replies();
            } else if self.link.written == 0 {
                disconnect = Disconnect::NotExecuted;
            }
        }
        if self.link.is_served {
            self.upstream.backoff = None;
            self.session.requests.note_leader();
        }
        let verdict = self.verdict(disconnect);
        match verdict.closes || disconnect == Disconnect::Closed {
            true => self.fail(verdict),
            false => self.take_back(verdict),
        }
        (self.upstream).on_link_end(self.link, self.host, self.session);
    }

    fn verdict(&self, disconnect: Disconnect) -> Verdict {
        let channel = &self.link.channel;
        let (busy, is_waived) = (channel.busy_script(), channel.is_waived());
        let mut end = 0;
        let state_of = |sent: &Sent| {
            let lines = self.link.commands(end, sent.span);
            end += sent.span.bytes;
            let effect = match sent.command().filter(|_| end <= self.link.written) {
                Some(command) if command.may_publish && is_waived => Effect::Unlogged,
                Some(command) => command.effect,
                None => Effect::None,
            };
            match &busy {
                Some(busy) if read_commands(lines).iter().any(|it| busy.is_called_by(it)) => {
                    State::Busy(effect)
                }
                _ => State::Sent(effect),
            }
        };
        let queue = Vec::from_iter(self.session.requests.sent.iter().map(state_of));
        outcome::decide(&queue, Event::LinkEnded(disconnect))
    }

    /// Answers all requests. The session's state moves on only if the leader has accepted it.
    fn fail(&mut self, verdict: Verdict) {
        // The leader may have closed a subscriber on purpose, so it is not moved.
        if verdict.closes || self.upstream.is_subscribed && !self.session.subscriptions.is_empty() {
            self.session.close_after_replies();
        }
        if self.session.requests.sent.has_update() {
            self.upstream.on_resumption_refused(self.host, self.session);
        }
        self.session.requests.note_leader();
        for request in self.settle(verdict) {
            match request {
                Returned::Answered(reply) => self.send_to_client(&reply),
                Returned::Command(_) => unreachable!("a link fails as a whole"),
            }
        }
    }

    /// Schedules the requests for the next leader.
    fn take_back(&mut self, verdict: Verdict) {
        // The wait for a leader goes on while one node after another declines the command.
        let oldest = self.session.requests.sent.commands().next();
        let since = oldest.and_then(|it| it.leaderless_since.filter(|_| !self.link.is_served));
        self.upstream.watched.on_not_executed();
        self.upstream.back_off(self.link.leader());
        let returned = self.settle(verdict);
        let is_command = |it: &Returned| matches!(it, Returned::Command(_));
        let has_retries = returned.iter().any(is_command);
        let requests = &mut self.session.requests;
        requests.take_back(returned.into_iter());
        if has_retries {
            requests.current_mut().leaderless_since = Some(since.unwrap_or_else(clock::now));
        }
    }

    /// Turns each sent request into its retry or its reply, if it has one.
    fn settle(&mut self, verdict: Verdict) -> Vec<Returned> {
        let (mut queue, mut end) = (std::mem::take(&mut self.session.requests.sent), 0);
        let settle_next = |outcome: Outcome| {
            let sent = queue.pop()?;
            let lines = self.link.commands(end, sent.span);
            end += sent.span.bytes;
            let Purpose::Command(command) = sent.purpose else {
                return sent.own_reply().map(Returned::Answered);
            };
            let Some(error) = outcome.error() else {
                let lines = read_commands(lines);
                return self.retry_of(command, lines).map(Returned::Command);
            };
            if outcome == Outcome::Abandoned {
                Rare::BusyScriptAbandoned.note();
            }
            if command.is_watch {
                self.host.fail_watches(self.session.id);
            }
            self.host.count_error(error);
            (!command.is_silent).then(|| Returned::Answered(format!("-{error}\r\n").into()))
        };
        Vec::from_iter(verdict.outcomes.into_iter().filter_map(settle_next))
    }

    fn retry_of(&mut self, sent: Forwarded, mut lines: Vec<OwnedCommand>) -> Option<Retry> {
        let last = lines.pop()?;
        let whole = sent.session_changes.and_then(|it| it.whole_command());
        let transaction = sent.exec.map(|exec| {
            // Routing sends a WATCH or an EXEC only when nothing is pending, so none follows this one.
            self.upstream.watched = exec.watched;
            let queued = lines.split_off(lines.len().min(1)); // Skip MULTI.
            transaction_of(self.host.registry(), &queued, exec.is_broken)
        });
        Some(Retry {
            command: sent.rewritten.or(whole).unwrap_or(last),
            transaction,
            is_silent: sent.is_silent,
            blocked_since: sent.blocked_since.filter(|_| sent.may_block),
        })
    }
}

/// Rebuilds a transaction from the commands that were sent with its EXEC.
fn transaction_of(registry: &Rc<Registry>, lines: &[OwnedCommand], is_broken: bool) -> Transaction {
    let mut transaction = Transaction::default();
    for line in lines {
        let arguments: Words<'_> = line.iter().map(AsRef::as_ref).collect();
        if let Some(call) = Call::resolve(registry, &arguments) {
            transaction.push(registry, &call);
        }
    }
    transaction.is_broken = is_broken;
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
    use bytes::BytesMut;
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
