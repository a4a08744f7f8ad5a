//! The requests that a follower sends for a client, and those that it must send again.

use bytes::Bytes;
use holdfast_engine::scripts::ScriptSha;
use tokio::time::Instant;

use crate::client::forwarding::mirror::SessionChanges;
use crate::client::forwarding::user_checks::Promise;
use crate::client::transaction::Transaction;
use crate::client::types::OwnedCommand;

/// What a pending reply answers.
#[derive(Debug)]
pub(crate) enum Request {
    /// A command of the client.
    Command(Forwarded),
    /// An admission check. The client gets `reply` unless the leader answers with an error.
    Admission { reply: Bytes, is_silent: bool },
    /// A command of the follower itself, whose reply is discarded.
    Internal,
    /// RAFT SESSION, with the state that the session had on its last link.
    Resume,
    /// RAFT SESSION, with the session's new user. An error ends the link.
    Login,
    /// RESET. Its reply ends the link, because the session at the leader has lost its user.
    Reset,
    /// RAFT INDEX.
    ReadIndex,
    /// RAFT INDEX, for a login under a leader of release 0.4.0 or older.
    UserCheck(Promise),
    /// RAFT COUNTS.
    Counts,
    /// RAFT SCRIPT, whose reply is recorded with this script.
    FlushesCount(ScriptSha),
    /// A local reply that keeps its position among the leader's replies.
    Local(Bytes),
}

/// A command of the client, or its transaction, on the way to the leader.
#[derive(Debug)]
pub(crate) struct Forwarded {
    pub(crate) effect: Effect,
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
    pub(crate) exec: Option<Exec>,
}

/// The state of a forwarded transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exec {
    pub(crate) is_watched: bool,
    /// A queued command was refused, so the transaction must not run.
    pub(crate) is_broken: bool,
}

/// What a command may have done if its reply is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    /// Nothing: it can run again.
    None,
    /// Only what its receipt shows.
    Logged,
    /// Something that the log does not show, such as a membership change or a MIGRATE.
    Unlogged,
}

/// A request whose reply has not arrived or has not been relayed yet.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) request: Request,
    /// Its length in `Upstream::commands`.
    pub(super) bytes: usize,
    /// The length of its leading commands that only update the session's settings.
    pub(super) state_bytes: usize,
    /// The replies to those commands, which arrive first.
    pub(super) state_replies: usize,
    /// The replies to MULTI and the queued commands, which arrive next.
    pub(super) queued_replies: usize,
}

impl Pending {
    pub(super) fn command(&self) -> Option<&Forwarded> {
        match &self.request {
            Request::Command(command) => Some(command),
            _ => None,
        }
    }
}

/// A command that was certainly not executed, or a local reply that follows one.
#[derive(Debug)]
pub(crate) enum Retry {
    Command(RetriedCommand),
    Local(Bytes),
}

/// A command to dispatch again.
#[derive(Debug)]
pub(crate) struct RetriedCommand {
    pub(crate) command: OwnedCommand,
    pub(crate) transaction: Option<Transaction>,
    pub(crate) is_silent: bool,
    /// If the command was blocked: since when its timeout argument has been running.
    pub(crate) blocked_since: Option<Instant>,
}
