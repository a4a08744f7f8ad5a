//! [`Sent`]: the record of a request that a follower has queued for the leader.

use std::collections::VecDeque;
use std::time::Instant;

use bytes::Bytes;
use holdfast_engine::scripts::ScriptSha;

use super::outcome::Effect;
use crate::client::forwarding::handback::WatchedKeys;
use crate::client::forwarding::mirror::SessionChanges;
use crate::client::forwarding::questions::Promise;
use crate::client::types::OwnedCommand;

/// A request whose reply has not been relayed yet.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) purpose: Purpose,
    pub(crate) span: Span,
}

/// What a request takes on its link.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Span {
    pub(crate) bytes: usize,
    /// The length of its leading commands that only update the session's settings.
    pub(crate) settings_bytes: usize,
    /// The replies to those commands, which arrive first.
    pub(crate) settings_replies: usize,
    /// The replies to MULTI and the queued commands, which arrive next.
    pub(crate) queued_replies: usize,
}

/// What the leader's reply is for.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// A command of the client.
    Command(Forwarded),
    /// An admission check. Unless the command is silent, the client gets this reply or the leader's
    /// error.
    Admission(Option<Bytes>),
    /// Nothing is sent: a local reply keeps its position among the leader's replies.
    Local(Bytes),
    /// A command of the follower itself, whose reply is discarded.
    Internal,
    /// RAFT SESSION, with the state that the session had on its last link.
    Resume,
    /// RAFT SESSION, with the session's new user. An error ends the link.
    Login,
    /// RESET. Its reply ends the link, because the session at the leader has lost its user.
    Reset,
    /// RAFT INDEX.
    Question(Promise),
    /// RAFT COUNTS.
    Counts,
    /// RAFT SCRIPT, whose reply is recorded with this script.
    FlushesCount(ScriptSha),
}

/// A command of the client, or its transaction.
#[derive(Debug, Default)]
pub(crate) struct Forwarded {
    pub(crate) effect: Effect,
    /// Whether it may publish a message, which has no receipt once this node has waived those.
    pub(crate) may_publish: bool,
    /// Whether it may wait for other clients.
    pub(crate) may_block: bool,
    /// Whether CLIENT REPLY suppresses its reply.
    pub(crate) is_silent: bool,
    /// Whether it is WATCH, to which the leader replies with a batch.
    pub(crate) is_watch: bool,
    /// Whether it is or contains CLIENT TRACKING.
    pub(crate) sets_tracking: bool,
    /// How it changes the session if the leader accepts it.
    pub(crate) session_changes: Option<Box<SessionChanges>>,
    /// Set for EXEC, which is sent together with its transaction.
    pub(crate) exec: Option<Box<Exec>>,
    /// Since when it had waited for a leader. That wait goes on if this one declines it.
    pub(crate) leaderless_since: Option<Instant>,
    /// Since when it has been blocked at the leader.
    pub(crate) blocked_since: Option<Instant>,
    /// The command as the leader rewrote it while it was blocked.
    pub(crate) rewritten: Option<OwnedCommand>,
}

/// What a forwarded transaction needs if it has to be sent again.
#[derive(Debug)]
pub(crate) struct Exec {
    pub(crate) watched: WatchedKeys,
    /// A queued command was refused, so the transaction must not run.
    pub(crate) is_broken: bool,
}

impl Sent {
    pub(crate) const fn command(&self) -> Option<&Forwarded> {
        match &self.purpose {
            Purpose::Command(command) => Some(command),
            _ => None,
        }
    }

    /// The reply that the client gets without the leader, if this node has made one.
    pub(crate) fn own_reply(self) -> Option<Bytes> {
        match self.purpose {
            Purpose::Local(reply) | Purpose::Admission(Some(reply)) => Some(reply),
            _ => None,
        }
    }

    fn changes_session(&self) -> bool {
        self.command()
            .is_some_and(|it| it.session_changes.is_some())
    }

    const fn is_update(&self) -> bool {
        matches!(self.purpose, Purpose::Resume | Purpose::Login)
    }
}

/// The requests on a link, oldest first. It counts those that each further command asks about.
#[derive(Debug, Default)]
pub(crate) struct SentQueue {
    requests: VecDeque<Sent>,
    session_changes_count: usize,
    updates_count: usize,
}

impl std::ops::Deref for SentQueue {
    type Target = VecDeque<Sent>;

    fn deref(&self) -> &Self::Target {
        &self.requests
    }
}

impl SentQueue {
    pub(crate) fn push(&mut self, purpose: Purpose, span: Span) {
        let sent = Sent { purpose, span };
        self.session_changes_count += usize::from(sent.changes_session());
        self.updates_count += usize::from(sent.is_update());
        self.requests.push_back(sent);
    }

    pub(crate) fn pop(&mut self) -> Option<Sent> {
        let sent = self.requests.pop_front()?;
        self.session_changes_count -= usize::from(sent.changes_session());
        self.updates_count -= usize::from(sent.is_update());
        Some(sent)
    }

    /// The request that the leader's next frame is about.
    pub(crate) fn oldest_mut(&mut self) -> Option<&mut Sent> {
        self.requests.front_mut()
    }

    pub(crate) fn commands(&self) -> impl Iterator<Item = &Forwarded> {
        self.iter().filter_map(Sent::command)
    }

    /// Whether a command may change the session's database or subscriptions. Until its reply is here,
    /// this node cannot tell what the next command means.
    pub(crate) const fn has_session_change(&self) -> bool {
        self.session_changes_count > 0
    }

    /// Whether the leader has yet to accept the session's state or user. No command may follow
    /// before it has: a leader that refuses the update would run the command without it.
    pub(crate) const fn has_update(&self) -> bool {
        self.updates_count > 0
    }

    /// Whether the leader has yet to answer a transaction that watched keys.
    pub(crate) fn has_watched_exec(&self) -> bool {
        let mut transactions = self.commands().filter_map(|it| it.exec.as_ref());
        transactions.any(|exec| !exec.watched.is_empty())
    }
}
