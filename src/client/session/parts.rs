//! The parts of a session's state: its modes, blocked command, transaction and subscriptions.

use std::cell::Cell;
use std::time::{Duration, Instant};

use holdfast_engine::OnTimeout;
use holdfast_engine::keyspace::DatabaseIndex;

use crate::client::types::OwnedCommand;

/// Whether and when the connection is closed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Closing {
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
pub enum ReplyMode {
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
pub enum Reads {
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
pub struct Blocked {
    /// The command to retry.
    pub command: OwnedCommand,
    /// The database that was selected when the command blocked.
    pub database: DatabaseIndex,
    /// The keys that the command waits for.
    pub keys: Vec<Box<[u8]>>,
    /// When the command times out.
    pub deadline: Option<Instant>,
    /// The reply on timeout.
    pub on_timeout: OnTimeout,
    /// Whether the command waits for background work, such as a save, which needs no other client
    /// to finish.
    pub is_work: bool,
}

/// What the statistics need to record a blocked command when its wait ends.
#[derive(Debug, Default)]
pub(crate) struct BlockedCall {
    /// The arguments as the client sent them, if the handler has rewritten them (`$` of XREAD).
    pub(crate) original: Option<OwnedCommand>,
    /// The execution time of all attempts so far, without the time spent waiting.
    pub(crate) nanos: u64,
}

/// What another shard has said when it connected.
#[derive(Debug)]
pub(crate) struct ShardLink {
    /// The deployment and the shard that it wants to reach, or `None` if it wants to add this group.
    pub(crate) to: Option<(u128, u32)>,
}

/// A limit on one of a connection's buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BufferLimit {
    /// `client-query-buffer-limit`.
    Input,
    /// `client-output-buffer-limit`.
    Output,
}

/// Counters since a client connected.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    /// The input that has been executed.
    pub(crate) consumed_bytes: u64,
    /// The commands that have run, here or at the leader.
    pub(crate) calls_count: Cell<u64>,
    /// The time slices in which commands were dispatched, and the sum of those commands.
    pub(crate) pipelines_count: u64,
    pub(crate) pipelined_count: u64,
}

impl Totals {
    /// Counts the input of one time slice.
    #[inline]
    pub(crate) fn note_slice(&mut self, consumed_bytes: usize, commands_count: usize) {
        self.consumed_bytes += consumed_bytes as u64;
        self.pipelines_count += u64::from(commands_count > 0);
        self.pipelined_count += commands_count as u64;
    }
}

/// The period and the batch in which a pipelining writer was last counted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriterMark {
    pub(crate) period: Option<Instant>,
    pub(crate) batch: u64,
}

/// When a client last accepted output or waited for the server. The idle check samples this once
/// a second, so that sending needs no clock read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutputActivity {
    last_seen: Instant,
    /// Whether the socket has accepted bytes since the last sample.
    pub(super) has_sent: bool,
}

impl OutputActivity {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            last_seen: now,
            has_sent: false,
        }
    }

    /// Takes a sample. Returns for how long there has been no activity.
    pub(crate) fn sample(&mut self, now: Instant, waits_for_server: bool) -> Duration {
        if std::mem::take(&mut self.has_sent) || waits_for_server {
            self.last_seen = now;
        }
        now.duration_since(self.last_seen)
    }
}
