//! [`Requests`]: the records of a session's unfinished commands. Answering a command drops its record,
//! so the next one inherits nothing. A command that is answered at once never gets one.
//!
//! Replies keep their order, so the queue passes through these stages, oldest first:
//!
//! | stage | record | its command |
//! |---|---|---|
//! | held | in the `ReplyQueue`, beside the reply | has run here, and waits for a commit |
//! | sent | [`Sent`] | is on the link to the leader |
//! | current | [`Current`] | is being dispatched, is parked or is blocked on this node |
//! | returned | [`Returned`] | has come back from a leader without an effect |
//!
//! The rest is still in the connection's input. `outcome` decides what becomes of the queue when its
//! leader is lost.

mod current;
pub(crate) mod outcome;
mod sent;
mod unwritten;
mod wait;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::client::transaction::Transaction;
use crate::client::types::OwnedCommand;
use crate::platform::clock;

pub(crate) use current::{BlockedCall, Current, LoginCheck, Turn};
pub(crate) use sent::{Exec, Forwarded, Purpose, Sent, SentQueue, Span};
pub(crate) use wait::Wait;

/// The unfinished commands of one session.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    pub(crate) sent: SentQueue,
    current: Option<Box<Current>>,
    /// A parked retry stays at the front, as any other parked command stays in the input.
    pub(crate) returned: VecDeque<Returned>,
    /// Set while some may have waited across a leader change: those that are retried, and those that
    /// begin before this position in the input.
    pub(crate) overtaken_end: Option<u64>,
    /// The client has hung up while one of them waited for a leader.
    pub(crate) has_left_without_leader: bool,
}

/// A request that a leader has not answered, and never will.
#[derive(Debug)]
pub(crate) enum Returned {
    Command(Retry),
    /// This node has made the reply, which keeps its place behind the earlier commands.
    Answered(Bytes),
}

/// A command to dispatch again.
#[derive(Debug)]
pub(crate) struct Retry {
    pub(crate) command: OwnedCommand,
    pub(crate) transaction: Option<Transaction>,
    pub(crate) is_silent: bool,
    /// If the command was blocked: since when its timeout argument has been running.
    pub(crate) blocked_since: Option<Instant>,
}

impl Requests {
    /// The record of the current command, if it has needed one.
    #[inline]
    pub(crate) fn current(&self) -> Option<&Current> {
        self.current.as_deref()
    }

    /// The record of the current command. The first call creates it.
    pub(crate) fn current_mut(&mut self) -> &mut Current {
        self.current.get_or_insert_default()
    }

    /// Ends the current command, because it has been answered or sent.
    #[inline]
    pub(crate) fn end_current(&mut self) -> Option<Box<Current>> {
        self.current.take()
    }

    /// Puts requests before all that have not started. A parked command begins anew behind them,
    /// because it must see what they do.
    pub(crate) fn take_back(&mut self, requests: impl DoubleEndedIterator<Item = Returned>) {
        for request in requests.rev() {
            self.current = None;
            self.returned.push_front(request);
        }
    }

    /// Drops the requests that need a leader, without a reply.
    pub(crate) fn discard_forwarded(&mut self) {
        self.sent = SentQueue::default();
        self.returned.clear();
    }

    /// The current command has found a leader. If it loses that one too, it gets a new wait.
    pub(crate) fn note_leader(&mut self) {
        if let Some(current) = &mut self.current {
            current.leaderless_since = None;
        }
    }

    /// What the current command was last parked for.
    pub(crate) fn wait(&self) -> Option<Wait> {
        Some(self.current()?.parked?.0)
    }

    /// For how long the current command has been parked for this reason.
    pub(crate) fn waited_for(&self, wait: Wait) -> Duration {
        match self.current().and_then(|it| it.parked) {
            Some((reason, since)) if reason == wait => clock::elapsed(since),
            _ => Duration::ZERO,
        }
    }

    /// Whether the current command has come back from an earlier leader.
    pub(crate) fn is_retrying(&self) -> bool {
        self.current().is_some_and(|it| it.is_retry)
    }

    /// Whether the current command has run, and its reply waits for a file to be written.
    #[inline]
    pub(crate) fn awaits_files(&self) -> bool {
        self.current().is_some_and(|it| !it.unwritten.is_empty())
    }

    /// Whether the leader owes a reply, which the current command's must not overtake.
    #[inline]
    pub(crate) fn awaits_replies(&self) -> bool {
        !self.sent.is_empty()
    }

    /// Whether any request is at a leader, or on its way to the next one.
    pub(crate) fn has_forwarded(&self) -> bool {
        self.awaits_replies() || !self.returned.is_empty()
    }

    /// Whether the oldest command is blocked at the leader, or was at the last one.
    pub(crate) fn is_blocked_elsewhere(&self) -> bool {
        match (self.sent.front(), self.returned.front()) {
            (Some(sent), _) => sent.command().is_some_and(|it| it.blocked_since.is_some()),
            (None, Some(Returned::Command(retry))) => retry.blocked_since.is_some(),
            (None, _) => false,
        }
    }
}
