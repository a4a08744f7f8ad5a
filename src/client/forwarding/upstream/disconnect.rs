//! How a connection to the leader ends, and what becomes of the commands that have no reply.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use holdfast_resp::{CommandParser, Limits, Progress};

use super::{Effect, Fate, Host, KnownLeader, Link, Retry, Upstream, What, show};
use crate::client::forwarding::LEADER_WAIT_MAX;
use crate::client::refusal::{Refusal, UNKNOWN_OUTCOME};
use crate::client::registry::{Found, Registry};
use crate::client::session::{Closing, OwnedCommand, Session, Transaction};

/// How long a leader whose time is over is given to say what became of the last commands.
const LAST_WORD_MAX: Duration = Duration::from_millis(200);

/// Ends a session's connection to the leader: it is to be another client there. Nothing is owed, as the dispatcher lets
/// commands about the connection wait until then.
pub(crate) fn leave(host: &mut impl Host, session: &mut Session) {
    if let Some(mut upstream) = session.upstream.take() {
        upstream.forget_link(host, session);
    }
}

impl Upstream {
    /// Whether another node leads, be it this one, and this connection is of no use any more.
    pub(super) fn is_superseded(&mut self, host: &impl Host) -> bool {
        let leader = host.leader();
        if !self.is_linked() || leader == KnownLeader::Other(self.leader) {
            self.superseded_since = None;
            return false;
        }
        if let KnownLeader::NoneFor(time) = leader {
            return time >= LEADER_WAIT_MAX;
        }
        // It may still be about to say what became of the last commands.
        let since = *self.superseded_since.get_or_insert_with(Instant::now);
        let is_idle = self.owed.is_empty() || matches!(self.link, Link::Connecting(_));
        is_idle || since.elapsed() >= LAST_WORD_MAX
    }

    /// The commands were certainly not executed: another leader is to.
    pub(super) fn give_back(&mut self, host: &mut impl Host, session: &mut Session) {
        let mut at = 0;
        let mut retries = VecDeque::new();
        for owed in std::mem::take(&mut self.owed) {
            let from = at + owed.state_bytes;
            at += owed.bytes;
            let commands = self.commands.get(from..at).unwrap_or_default();
            match owed.what {
                What::Command {
                    effect, is_silent, ..
                } => {
                    let mut commands = read_commands(commands);
                    let changed = self.changed.take();
                    let Some(words) = changed.or_else(|| commands.pop()) else {
                        continue;
                    };
                    let transaction = (effect == Effect::Executes).then(|| {
                        let queued = commands.split_off(commands.len().min(1)); // behind MULTI
                        transaction_of(host.registry(), queued, owed.is_broken)
                    });
                    retries.push_back(Retry::Command {
                        words,
                        transaction,
                        is_silent,
                        is_watched: owed.is_watched,
                    });
                }
                What::Local(reply) => retries.push_back(Retry::Local(reply)),
                What::Consent {
                    reply,
                    is_silent: false,
                } => retries.push_back(Retry::Local(reply)),
                What::Consent { .. } | What::Silent | What::LogEnd | What::Counts => {}
            }
        }
        retries.append(&mut self.retries);
        self.retries = retries;
        // A command may have waited at the other end for as long as it likes: its time begins anew. It does not where one
        // node after the other sends it away.
        let was_settled = self
            .opened
            .is_some_and(|opened| opened.elapsed() >= LEADER_WAIT_MAX);
        let before = self.waits_since.filter(|_| !was_settled);
        let is_command = |retry: &Retry| matches!(retry, Retry::Command { .. });
        let some_wait = self.retries.iter().any(is_command);
        self.waits_since = some_wait.then(|| before.unwrap_or_else(Instant::now));
        self.forget_link(host, session);
    }

    /// Nobody will say what became of the commands.
    pub(crate) fn break_off(&mut self, host: &mut impl Host, session: &mut Session) {
        let mut end = 0;
        let mut is_unknown = false;
        if self
            .incoming
            .as_ref()
            .is_some_and(|incoming| incoming.is_begun && incoming.fate == Fate::Shown)
        {
            session.closing = Closing::Now; // half a reply cannot be taken back
        }
        for owed in std::mem::take(&mut self.owed) {
            end += owed.bytes;
            let was_sent = end <= self.sent;
            match owed.what {
                What::Command {
                    effect, is_silent, ..
                } => {
                    let is_open = was_sent && effect != Effect::Reads;
                    is_unknown |= is_open;
                    let text = if is_open {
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
                What::Local(reply) => show(session, &reply),
                What::Consent {
                    reply,
                    is_silent: false,
                } => show(session, &reply),
                What::Consent { .. } | What::Silent | What::LogEnd | What::Counts => {}
            }
        }
        if is_unknown && session.closing == Closing::No {
            session.closing = Closing::AfterReplies;
        }
        self.waits_since = None;
        self.forget_link(host, session);
    }

    fn forget_link(&mut self, host: &mut impl Host, session: &mut Session) {
        self.link = Link::None;
        self.commands = BytesMut::new();
        self.sent = 0;
        self.input = BytesMut::new();
        self.incoming = None;
        self.is_waiting = false;
        self.kept = Vec::new();
        self.changed = None;
        self.superseded_since = None;
        if std::mem::take(&mut self.watches) {
            // Nobody looked at the keys meanwhile: the transaction must not run.
            host.fail_watches(session.id);
        }
        let is_subscribed = std::mem::take(&mut self.is_subscribed);
        let listens = is_subscribed && !session.subscriptions.is_empty();
        // What it keeps, or waits to hear, may be wrong from now on: it begins anew.
        self.replica = None;
        let is_fed = std::mem::take(&mut self.is_fed) | std::mem::take(&mut self.tracks);
        if (is_fed || listens) && session.closing == Closing::No {
            session.closing = Closing::AfterReplies;
        }
    }
    /// A connection that is not made within the grace is given up.
    pub(super) fn has_waited_too_long(&self) -> bool {
        matches!(self.link, Link::Connecting(_))
            && self
                .waits_since
                .is_some_and(|since| since.elapsed() >= LEADER_WAIT_MAX)
    }
}

/// The transaction whose EXEC was given to a leader with these commands.
fn transaction_of(
    registry: &Registry,
    commands: Vec<OwnedCommand>,
    is_broken: bool,
) -> Transaction {
    let mut transaction = Transaction {
        is_broken,
        ..Transaction::default()
    };
    for words in &commands {
        let arguments: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        if let Found::Command(command) = registry.find(&arguments) {
            transaction.note(command);
        }
    }
    transaction.commands = commands;
    transaction
}

/// Reads commands back that were encoded here.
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
    fn commands_are_read_back_as_they_were_encoded() {
        let mut bytes = BytesMut::new();
        encode_command(&[b"MULTI"], &mut bytes);
        encode_command::<&[u8]>(&[b"SET", b"k", b"\r\n*1\r\n"], &mut bytes);
        let commands = read_commands(&bytes);
        assert_eq!(commands.len(), 2);
        let words: Vec<&[u8]> = commands[1].iter().map(AsRef::as_ref).collect();
        assert_eq!(words, [&b"SET"[..], b"k", b"\r\n*1\r\n"]);
    }
}
