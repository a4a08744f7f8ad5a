//! The plain values in a session: its modes and its blocked command.

use std::time::Instant;

use holdfast_engine::OnTimeout;
use holdfast_engine::keyspace::DatabaseIndex;

use crate::client::types::OwnedCommand;

/// Whether and when the connection is closed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Closing {
    /// The connection stays open.
    #[default]
    No,
    /// After all queued replies have been sent. No more input is read.
    AfterReplies,
    /// Immediately. Queued replies are dropped.
    Now,
}

/// The mode set by CLIENT REPLY.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    /// Replies are sent.
    #[default]
    On,
    /// No replies at all.
    Off,
    /// The command after this one gets no reply.
    SkipNext,
    /// This command gets no reply.
    Skip,
}

/// Where a session's reads are executed when its node is a follower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Reads {
    /// On the leader.
    #[default]
    Leader,
    /// On this node, which may lag behind the leader.
    Stale,
    /// On this node, once it has applied every write that was acknowledged before the read.
    Linearizable,
}

/// A command that is blocked on keys or on background work.
#[derive(Debug)]
pub(crate) struct Blocked {
    /// The command to retry.
    pub(crate) command: OwnedCommand,
    /// The database that was selected when the command blocked.
    pub(crate) database: DatabaseIndex,
    /// The keys that the command waits for.
    pub(crate) keys: Vec<Box<[u8]>>,
    /// When the command times out.
    pub(crate) deadline: Option<Instant>,
    /// The reply on timeout.
    pub(crate) on_timeout: OnTimeout,
    /// Whether the command waits for background work, such as a save, which needs no other client
    /// to finish.
    pub(crate) is_work: bool,
}

/// The period and the batch in which a pipelining writer was last counted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriterMark {
    pub(crate) period: Option<Instant>,
    pub(crate) batch: u64,
}
