//! [`Upstream`]: a follower's connection to the leader for one client, with the commands sent on it
//! and their pending replies. The client's own task drives it.
//!
//! - `relay`: writes commands, and relays the leader's frames to the client.
//! - `disconnect`: retries or fails the pending commands when the connection ends.

mod disconnect;
mod relay;

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_net::Stream;
use holdfast_raft::PeerStream;
use holdfast_resp::{Protocol, encode_command};
use tokio::sync::oneshot;

use super::frame::FrameKind;
use super::mirror::SessionChanges;
use crate::client::registry::Registry;
use crate::client::session::{OwnedCommand, Session, SessionId, Transaction};

pub(crate) use disconnect::leave;
pub(crate) use relay::drive;

/// Above this many bytes of unanswered commands, the client's input is not read.
const COMMANDS_BYTES_MAX: usize = 1 << 20;
/// The maximum number of pending replies.
const PENDING_COUNT_MAX: usize = 4096;
/// The length of `*-1\r\n`, the reply to a transaction that did not run.
const NIL_BYTES: u64 = 5;
/// Above this many bytes of unsent output to the client, the leader's frames are not read.
const UNSENT_BYTES_MAX: usize = 256 << 10;
const READ_BYTES: usize = 16 << 10;
/// The backoff after a failed connection attempt.
const UNREACHABLE_BACKOFF: Duration = Duration::from_millis(50);
/// The first backoff after `Moved`. It is short because the node may be about to become leader, and
/// it doubles with each attempt.
const MOVED_BACKOFF: Duration = Duration::from_millis(2);

/// What a connection to the leader needs from the node that it runs on.
pub(crate) trait Host {
    /// The node's commands.
    fn registry(&self) -> &Registry;

    /// The leader, as far as the node knows.
    fn leader(&self) -> KnownLeader;

    /// Counts an error reply for INFO.
    fn count_error(&mut self, text: &str);

    /// Makes the session's next transaction fail.
    fn fail_watches(&mut self, id: SessionId);

    /// Counts the calls in a report from the leader. `commands` parses the command lines that the
    /// report covers, which only the slow log needs.
    fn count_report(
        &mut self,
        session: &Session,
        report: &[u8],
        commands: impl Fn() -> Vec<OwnedCommand>,
    );
}

/// The leader, as far as a node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KnownLeader {
    /// Another node, with this id.
    Other(u64),
    ThisNode,
    /// No leader has been known, or heard from, for this long.
    NoneFor(Duration),
}

/// One client's connection to the leader, and what the follower knows of the session there.
#[derive(Debug, Default)]
pub struct Upstream {
    link: Link,
    /// The id of the node at the other end.
    leader: u64,
    /// The encoded commands, starting with the oldest unanswered one.
    commands: BytesMut,
    /// How many bytes of `commands` have been sent.
    sent: usize,
    pending: VecDeque<Pending>,
    input: BytesMut,
    incoming: Option<Incoming>,
    /// The oldest unanswered command is blocked at the leader.
    is_blocked: bool,
    /// The payload of a frame that is buffered until it is complete.
    buffered: Vec<u8>,
    /// The oldest unanswered command, as the leader rewrote it while it was blocked.
    rewritten: Option<OwnedCommand>,
    state: SessionSettings,
    /// The session watches keys at the leader.
    watches: bool,
    /// The session has subscriptions at the leader.
    pub(crate) is_subscribed: bool,
    /// Client tracking may be on, so the leader may send invalidations.
    pub(crate) is_tracking: bool,
    /// The last command that the leader received was CLIENT CACHING.
    pub(crate) has_caching_choice: bool,
    /// The session receives another feed from the leader, such as MONITOR or a replication stream.
    pub(crate) has_feed: bool,
    /// If the client is a Redis replica, its state as INFO shows it.
    pub(crate) replica: Option<&'static str>,
    /// The session has forwarded a write that this node may not have applied yet.
    pub(crate) has_written: bool,
    /// Commands that a leader did not execute. They run before any new command.
    pub(crate) retries: VecDeque<Retry>,
    /// The leader has sent a frame on this connection.
    is_known: bool,
    /// When the connection attempt started.
    opened: Option<Instant>,
    /// When the next command started to wait for a leader.
    pub(crate) waiting_since: Option<Instant>,
    /// The last node that was unreachable or not the leader.
    backoff: Option<Backoff>,
    /// When another node was first seen to be the leader.
    superseded_since: Option<Instant>,
    /// The read index for the parked read, or the error reply that came instead.
    pub(crate) read_index: Option<Result<u64, Vec<u8>>>,
    /// The read that requested the read index has not run yet. For any later read, that index would
    /// be too old.
    pub(crate) awaits_read_index: bool,
    /// The leader's reply to RAFT COUNTS, for the parked INFO.
    pub(crate) counts_reply: Option<Vec<u8>>,
}

/// The backoff for a node that was unreachable or not the leader.
#[derive(Clone, Copy, Debug)]
struct Backoff {
    node: u64,
    at: Instant,
    /// How long to wait before the next attempt.
    pause: Duration,
}

#[derive(Debug, Default)]
enum Link {
    #[default]
    None,
    Connecting(oneshot::Receiver<io::Result<Box<dyn PeerStream>>>),
    Open(Stream),
}

/// The settings of the session at the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SessionSettings {
    database: DatabaseIndex,
    is_resp3: bool,
    no_touch: bool,
}

/// A request whose reply has not arrived or has not been relayed yet.
#[derive(Debug)]
struct Pending {
    request: Request,
    /// Its length in `Upstream::commands`.
    bytes: usize,
    /// The length of its leading commands that only update the session's settings.
    state_bytes: usize,
    /// The replies to those commands, which arrive first.
    state_replies: usize,
    /// The replies to MULTI and the queued commands, which arrive next.
    queued_replies: usize,
    /// For EXEC: keys were watched.
    is_watched: bool,
    /// For EXEC: how the transaction changes the session if it runs.
    session_changes: Option<Box<SessionChanges>>,
    /// For EXEC: the start of the reply shows that the transaction ran.
    has_run: bool,
    /// For EXEC: a queued command was refused, so the transaction must not run.
    is_broken: bool,
}

/// What a pending reply answers.
#[derive(Debug)]
pub(crate) enum Request {
    /// A command of the client.
    Command {
        effect: Effect,
        /// Whether it may block indefinitely.
        may_block: bool,
        /// Whether CLIENT REPLY suppresses its reply.
        is_silent: bool,
    },
    /// An admission check. The client gets `reply` unless the leader answers with an error.
    Admission { reply: Bytes, is_silent: bool },
    /// A command of the follower itself, whose reply is discarded.
    Internal,
    /// RAFT INDEX.
    ReadIndex,
    /// RAFT COUNTS.
    Counts,
    /// A local reply that keeps its position among the leader's replies.
    Local(Bytes),
}

/// What a command may have done if its reply is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Reads,
    Writes,
    /// EXEC, sent together with its transaction.
    Transaction,
}

/// A command that was certainly not executed, or a local reply that follows one.
#[derive(Debug)]
pub(crate) enum Retry {
    Command {
        command: OwnedCommand,
        transaction: Option<Transaction>,
        is_silent: bool,
        /// Keys were watched at a former leader, so the transaction must not run.
        is_watched: bool,
    },
    Local(Bytes),
}

/// The frame that is being received.
#[derive(Debug)]
struct Incoming {
    kind: FrameKind,
    remaining: u64,
    disposition: Disposition,
    has_started: bool,
}

/// What to do with the payload of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disposition {
    Relay,
    Discard,
    /// Discard it, and fail the connection if it is an error reply.
    ExpectSuccess,
    Buffer,
}

/// Why a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disconnect {
    /// The connection could not be established.
    Unreachable,
    /// The node answered that it is not the leader.
    Moved,
    /// What was sent may have been executed.
    Broken,
}

impl Upstream {
    /// Whether replies or retries are pending, which later replies must not overtake.
    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty() || !self.retries.is_empty()
    }

    /// Ends the current command. A read index or counters that were requested for it must not be
    /// used for the next one.
    pub(crate) fn end_command(&mut self) {
        self.awaits_read_index = false;
        self.counts_reply = None;
    }

    /// Whether no reply is pending. Retries may be.
    pub(crate) fn has_no_pending_replies(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether a reply is pending for a command that cannot block indefinitely.
    pub(crate) fn expects_reply(&self) -> bool {
        let waits = |pending: &Pending| {
            matches!(
                pending.request,
                Request::Command {
                    may_block: true,
                    ..
                }
            )
        };
        self.has_pending() && !self.pending.front().is_some_and(waits)
    }

    /// Whether the leader has reported that the client's command is blocked.
    pub(crate) const fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// The replication state of a client that is a Redis replica of the leader.
    pub(crate) const fn replica(&self) -> Option<&'static str> {
        self.replica
    }

    /// Tells the leader of a protocol change at once, because push messages depend on it.
    pub(crate) fn sync_protocol(&mut self, session: &Session) {
        let is_resp3 = session.out.reply.protocol() == Protocol::Resp3;
        if self.is_connected() && self.state.is_resp3 != is_resp3 {
            self.push(session, Request::Internal, &[&[b"PING"]]);
        }
    }

    /// Whether another command can be queued. Nothing may follow an unanswered EXEC that changes
    /// the session, because the resulting state is not known yet.
    pub(crate) fn has_room(&self) -> bool {
        let is_known = self
            .pending
            .back()
            .is_none_or(|pending| pending.session_changes.is_none());
        is_known
            && self.commands.len() < COMMANDS_BYTES_MAX
            && self.pending.len() < PENDING_COUNT_MAX
    }

    pub(crate) const fn is_connected(&self) -> bool {
        !matches!(self.link, Link::None)
    }

    /// Whether the session exists at the leader.
    pub(crate) const fn is_known(&self) -> bool {
        self.is_known && self.is_connected()
    }

    /// The remaining backoff before `leader` may be tried again.
    pub(crate) fn backoff_for(&self, leader: u64) -> Option<Duration> {
        let backoff = self.backoff.filter(|backoff| backoff.node == leader)?;
        let pause = backoff.pause.saturating_sub(backoff.at.elapsed());
        (!pause.is_zero()).then_some(pause)
    }

    /// Starts or extends the backoff for a node that is unreachable or not the leader.
    fn back_off(&mut self, end: Disconnect) {
        let before = self.backoff.filter(|backoff| backoff.node == self.leader);
        let pause = match (end, before) {
            (Disconnect::Moved, None) => MOVED_BACKOFF,
            (Disconnect::Moved, Some(before)) => (before.pause * 2).min(UNREACHABLE_BACKOFF),
            _ => UNREACHABLE_BACKOFF,
        };
        self.backoff = Some(Backoff {
            node: self.leader,
            at: Instant::now(),
            pause,
        });
    }

    /// Starts to connect to the leader.
    pub(crate) fn open(
        &mut self,
        leader: u64,
        connecting: oneshot::Receiver<io::Result<Box<dyn PeerStream>>>,
    ) {
        self.link = Link::Connecting(connecting);
        self.leader = leader;
        self.is_known = false;
        self.state = SessionSettings::default();
        self.opened = Some(Instant::now());
        self.waiting_since.get_or_insert_with(Instant::now);
    }

    /// Queues a request, preceded by any commands that bring the leader's session up to date.
    pub(crate) fn push(&mut self, session: &Session, request: Request, commands: &[&[&[u8]]]) {
        let before = self.commands.len();
        let state_replies = self.push_state(session);
        let state_bytes = self.commands.len() - before;
        for command in commands {
            encode_command(command, &mut self.commands);
        }
        self.pending.push_back(Pending {
            request,
            bytes: self.commands.len() - before,
            state_bytes,
            state_replies,
            queued_replies: commands.len() - 1,
            is_watched: false,
            session_changes: None,
            has_run: false,
            is_broken: false,
        });
    }

    fn push_state(&mut self, session: &Session) -> usize {
        let wanted = SessionSettings {
            database: session.database,
            is_resp3: session.out.reply.protocol() == Protocol::Resp3,
            no_touch: session.no_touch,
        };
        let known = std::mem::replace(&mut self.state, wanted);
        let mut count = 0;
        let mut encode = |command: &[&[u8]]| {
            encode_command(command, &mut self.commands);
            count += 1;
        };
        if known.is_resp3 != wanted.is_resp3 {
            encode(&[b"HELLO", if wanted.is_resp3 { b"3" } else { b"2" }]);
        }
        if known.database != wanted.database {
            encode(&[b"SELECT", wanted.database.0.to_string().as_bytes()]);
        }
        if known.no_touch != wanted.no_touch {
            let mode: &[u8] = if wanted.no_touch { b"ON" } else { b"OFF" };
            encode(&[b"CLIENT", b"NO-TOUCH", mode]);
        }
        count
    }

    /// Whether keys are watched at the leader.
    pub(crate) const fn watches(&self) -> bool {
        self.watches
    }

    /// Records that keys are watched at the leader.
    pub(crate) const fn watch(&mut self) {
        self.watches = true;
    }

    /// Sends UNWATCH if keys are watched at the leader.
    pub(crate) fn unwatch(&mut self, session: &Session) {
        if std::mem::take(&mut self.watches) && self.is_connected() {
            self.push(session, Request::Internal, &[&[b"UNWATCH"]]);
        }
    }

    /// Ends the effect of CLIENT CACHING at the leader after a command has run locally. Any command
    /// does that, so this sends a harmless one.
    pub(crate) fn end_caching_choice(&mut self, session: &Session) {
        if std::mem::take(&mut self.has_caching_choice) && self.is_connected() {
            self.push(session, Request::Internal, &[&[b"HELLO"]]);
        }
    }

    /// Records that the EXEC just queued ends the watch at the leader.
    pub(crate) fn mark_exec_watched(&mut self) {
        let is_watched = std::mem::take(&mut self.watches);
        if let Some(last) = self.pending.back_mut() {
            last.is_watched = is_watched;
        }
    }

    /// Records how the EXEC just queued changes the session, and whether it must be aborted.
    pub(crate) fn describe_exec(
        &mut self,
        session_changes: Option<SessionChanges>,
        is_broken: bool,
    ) {
        if let Some(last) = self.pending.back_mut() {
            last.session_changes = session_changes.map(Box::new);
            last.is_broken = is_broken;
        }
    }

    /// Schedules a formerly blocked command to be dispatched again, before all other retries.
    pub(crate) fn retry(&mut self, command: OwnedCommand, is_silent: bool) {
        self.retries.push_front(Retry::Command {
            command,
            transaction: None,
            is_silent,
            is_watched: false,
        });
    }

    /// Queues a local reply behind the pending ones.
    pub(crate) fn push_local(&mut self, reply: Bytes) {
        self.pending.push_back(Pending {
            request: Request::Local(reply),
            bytes: 0,
            state_bytes: 0,
            state_replies: 0,
            queued_replies: 0,
            is_watched: false,
            session_changes: None,
            has_run: false,
            is_broken: false,
        });
    }
}

fn send_to_client(session: &mut Session, bytes: &[u8]) {
    session.out.reply.raw(bytes);
    session.out.finish(0, 0);
}
