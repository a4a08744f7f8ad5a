//! The connection over which one client's commands go to the leader: what was given to it, and what is owed. Moved by the
//! client's own task.
//!
//! - `moving` bytes to and from the leader · `ends` what becomes of commands without a reply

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

/// Bytes of commands without a reply, at most: beyond it the client is not read.
const COMMANDS_BYTES_MAX: usize = 1 << 20;
/// Commands without a reply, at most.
const OWED_COUNT_MAX: usize = 4096;
/// `*-1`: the reply to a transaction that did not run.
const NIL_BYTES: u64 = 5;
/// Bytes that the client has not taken; beyond it the leader is not read.
const UNTAKEN_BYTES_MAX: usize = 256 << 10;
const READ_BYTES: usize = 16 << 10;
/// A node that cannot be reached is not tried again before.
const UNREACHABLE_PAUSE: Duration = Duration::from_millis(50);
/// One that does not lead may be about to hear that it does: it is tried again after this time, then after twice as much.
const MOVED_PAUSE: Duration = Duration::from_millis(2);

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

    /// Counts the calls in a report from the leader. `commands` parses the command lines that it
    /// is about, which only the slow log needs.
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

/// See the module.
#[derive(Debug, Default)]
pub struct Upstream {
    link: Link,
    /// The node that it leads to.
    leader: u64,
    /// All commands from the oldest without a reply on.
    commands: BytesMut,
    /// How many of those bytes were sent.
    sent: usize,
    owed: VecDeque<Owed>,
    input: BytesMut,
    incoming: Option<Incoming>,
    /// The oldest command without a reply waits at the leader.
    is_waiting: bool,
    /// A piece that is kept until it is whole.
    kept: Vec<u8>,
    /// What the oldest command without a reply has become while it waited.
    changed: Option<OwnedCommand>,
    state: State,
    /// The session has watched keys there.
    watches: bool,
    /// It is subscribed there.
    pub(crate) is_subscribed: bool,
    /// It may cache what it reads, and is told from there what has changed.
    pub(crate) tracks: bool,
    /// CLIENT CACHING was the last that the leader has heard of it.
    pub(crate) has_chosen: bool,
    /// It has asked there for something else that comes without further commands, such as all commands or the stream of effects.
    pub(crate) is_fed: bool,
    /// It is a Redis replica: the word that INFO has for its stage.
    pub(crate) replica: Option<&'static str>,
    /// It has changed something there, which may not have been executed here.
    pub(crate) has_written: bool,
    /// What must run before anything else: it was given to a leader that did not execute it.
    pub(crate) retries: VecDeque<Retry>,
    /// The leader has answered on this connection.
    is_known: bool,
    /// When the connection was begun.
    opened: Option<Instant>,
    /// Since when the next command has waited for a leader.
    pub(crate) waits_since: Option<Instant>,
    /// The node that was no help.
    failed: Option<Failed>,
    /// Since when another node leads.
    superseded_since: Option<Instant>,
    /// The end of the leader's log, for a read that is to come, or why it is not known.
    pub(crate) log_end: Option<Result<u64, Vec<u8>>>,
    /// The command for which that was asked is still to come. To any later one the answer would be too old.
    pub(crate) awaits_log_end: bool,
    /// The leader's reply to RAFT COUNTS, for an INFO that is to come.
    pub(crate) counts_reply: Option<Vec<u8>>,
}

/// A node that did not help.
#[derive(Clone, Copy, Debug)]
struct Failed {
    node: u64,
    at: Instant,
    /// For how long it is left alone.
    pause: Duration,
}

#[derive(Debug, Default)]
enum Link {
    #[default]
    None,
    Connecting(oneshot::Receiver<io::Result<Box<dyn PeerStream>>>),
    Open(Stream),
}

/// What the session at the other end is like.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct State {
    database: DatabaseIndex,
    is_resp3: bool,
    no_touch: bool,
}

/// A reply that the client is to get.
#[derive(Debug)]
struct Owed {
    what: What,
    /// Its bytes in `commands`.
    bytes: usize,
    /// Of these, the first ones that only prepare the session at the other end.
    state_bytes: usize,
    /// Replies that come before the client's: first those to the preparations.
    state_replies: usize,
    /// Then those to MULTI and to what it queued.
    queued_replies: usize,
    /// It is an EXEC that must not run if watched keys have changed.
    is_watched: bool,
    /// It is an EXEC that changes the session, if it runs.
    aftermath: Option<Box<SessionChanges>>,
    /// Its reply has begun as that of a transaction that ran.
    has_run: bool,
    /// It is the EXEC of a transaction that lost a command, and must not run.
    is_broken: bool,
}

/// What a reply answers.
#[derive(Debug)]
pub(crate) enum What {
    /// A command of the client.
    Command {
        effect: Effect,
        /// Whether it may wait for as long as it likes.
        may_wait: bool,
        /// Whether the client wants no reply.
        is_silent: bool,
    },
    /// The question whether the leader would take a command: if it would, or says nothing, this is the reply.
    Consent { reply: Bytes, is_silent: bool },
    /// Something of our own.
    Silent,
    /// The question for the end of the log.
    LogEnd,
    /// The question for what only a leader counts.
    Counts,
    /// It was answered here, and stands in its place.
    Local(Bytes),
}

/// What a command without a reply may have done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Reads,
    Writes,
    /// A transaction of its own.
    Executes,
}

/// A command that was certainly not executed, or a reply behind it.
#[derive(Debug)]
pub(crate) enum Retry {
    Command {
        words: OwnedCommand,
        transaction: Option<Transaction>,
        is_silent: bool,
        /// Keys were watched for it at a leader that is none any more: it must not run.
        is_watched: bool,
    },
    Local(Bytes),
}

/// A piece that is being received.
#[derive(Debug)]
struct Incoming {
    piece: FrameKind,
    left: u64,
    fate: Fate,
    is_begun: bool,
}

/// What becomes of a piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Shown,
    Dropped,
    /// It is dropped, and must be no error.
    Checked,
    Kept,
}

/// Why a connection is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// There never was one.
    Unreachable,
    /// The other end does not lead, and said so.
    Moved,
    /// What was sent may have been executed.
    Broken,
}

impl Upstream {
    /// Whether replies are owed, so that others must wait for their turn.
    pub(crate) fn has_pending(&self) -> bool {
        !self.owed.is_empty() || !self.retries.is_empty()
    }

    /// A command was answered or passed on: what the leader said for its sake, or still will, is not for the next one.
    pub(crate) fn end_command(&mut self) {
        self.awaits_log_end = false;
        self.counts_reply = None;
    }

    /// Whether every reply that a leader owes has come.
    pub(crate) fn has_nothing_owed(&self) -> bool {
        self.owed.is_empty()
    }

    /// Whether a reply is owed that will come by itself.
    pub(crate) fn expects_reply(&self) -> bool {
        let waits = |owed: &Owed| matches!(owed.what, What::Command { may_wait: true, .. });
        self.has_pending() && !self.owed.front().is_some_and(waits)
    }

    /// Whether the leader has said that the client's command waits there.
    pub(crate) const fn is_blocked(&self) -> bool {
        self.is_waiting
    }

    /// The stage of a client that is a Redis replica, which the leader feeds.
    pub(crate) const fn replica(&self) -> Option<&'static str> {
        self.replica
    }

    /// Tells the leader in which protocol the client hears what comes without a command.
    pub(crate) fn sync_protocol(&mut self, session: &Session) {
        let is_resp3 = session.out.reply.protocol() == Protocol::Resp3;
        if self.is_linked() && self.state.is_resp3 != is_resp3 {
            self.push(session, What::Silent, &[&[b"PING"]]);
        }
    }

    /// Whether another command may be given to it, and it is known what the session will be like by then.
    pub(crate) fn has_room(&self) -> bool {
        let is_known = self.owed.back().is_none_or(|owed| owed.aftermath.is_none());
        is_known && self.commands.len() < COMMANDS_BYTES_MAX && self.owed.len() < OWED_COUNT_MAX
    }

    pub(crate) const fn is_linked(&self) -> bool {
        !matches!(self.link, Link::None)
    }

    /// Whether the session exists at the leader.
    pub(crate) const fn is_known(&self) -> bool {
        self.is_known && self.is_linked()
    }

    /// How long this node is not to be asked again.
    pub(crate) fn pause_before(&self, leader: u64) -> Option<Duration> {
        let failed = self.failed.filter(|failed| failed.node == leader)?;
        let pause = failed.pause.saturating_sub(failed.at.elapsed());
        (!pause.is_zero()).then_some(pause)
    }

    /// The node that was taken for the leader does not lead, or cannot be reached.
    fn note_failed(&mut self, end: End) {
        let before = self.failed.filter(|failed| failed.node == self.leader);
        let pause = match (end, before) {
            (End::Moved, None) => MOVED_PAUSE,
            (End::Moved, Some(before)) => (before.pause * 2).min(UNREACHABLE_PAUSE),
            _ => UNREACHABLE_PAUSE,
        };
        self.failed = Some(Failed {
            node: self.leader,
            at: Instant::now(),
            pause,
        });
    }

    /// Begins to connect to the leader.
    pub(crate) fn open(
        &mut self,
        leader: u64,
        connecting: oneshot::Receiver<io::Result<Box<dyn PeerStream>>>,
    ) {
        self.link = Link::Connecting(connecting);
        self.leader = leader;
        self.is_known = false;
        self.state = State::default();
        self.opened = Some(Instant::now());
        self.waits_since.get_or_insert_with(Instant::now);
    }

    /// Puts a command behind those that wait to be sent; before it what makes the session there like this one.
    pub(crate) fn push(&mut self, session: &Session, what: What, commands: &[&[&[u8]]]) {
        let before = self.commands.len();
        let state_replies = self.push_state(session);
        let state_bytes = self.commands.len() - before;
        for command in commands {
            encode_command(command, &mut self.commands);
        }
        self.owed.push_back(Owed {
            what,
            bytes: self.commands.len() - before,
            state_bytes,
            state_replies,
            queued_replies: commands.len() - 1,
            is_watched: false,
            aftermath: None,
            has_run: false,
            is_broken: false,
        });
    }

    fn push_state(&mut self, session: &Session) -> usize {
        let wanted = State {
            database: session.database,
            is_resp3: session.out.reply.protocol() == Protocol::Resp3,
            no_touch: session.no_touch,
        };
        let known = std::mem::replace(&mut self.state, wanted);
        let mut count = 0;
        let mut say = |words: &[&[u8]]| {
            encode_command(words, &mut self.commands);
            count += 1;
        };
        if known.is_resp3 != wanted.is_resp3 {
            say(&[b"HELLO", if wanted.is_resp3 { b"3" } else { b"2" }]);
        }
        if known.database != wanted.database {
            say(&[b"SELECT", wanted.database.0.to_string().as_bytes()]);
        }
        if known.no_touch != wanted.no_touch {
            let word: &[u8] = if wanted.no_touch { b"ON" } else { b"OFF" };
            say(&[b"CLIENT", b"NO-TOUCH", word]);
        }
        count
    }

    /// Whether keys are watched there.
    pub(crate) const fn watches(&self) -> bool {
        self.watches
    }

    /// Notes that keys are watched there.
    pub(crate) const fn watch(&mut self) {
        self.watches = true;
    }

    /// Has the keys there no longer watched; `executes` if EXEC does that.
    pub(crate) fn unwatch(&mut self, session: &Session) {
        if std::mem::take(&mut self.watches) && self.is_linked() {
            self.push(session, What::Silent, &[&[b"UNWATCH"]]);
        }
    }

    /// A command was answered here: any that the leader sees in its place has the same effect on CLIENT CACHING.
    pub(crate) fn end_caching_choice(&mut self, session: &Session) {
        if std::mem::take(&mut self.has_chosen) && self.is_linked() {
            self.push(session, What::Silent, &[&[b"HELLO"]]);
        }
    }

    /// EXEC is on its way: it ends the watch there.
    pub(crate) fn ends_watch(&mut self) {
        let is_watched = std::mem::take(&mut self.watches);
        if let Some(last) = self.owed.back_mut() {
            last.is_watched = is_watched;
        }
    }

    /// What there is to know of the EXEC that was pushed last: how it changes the session if it executes, until which nothing
    /// may follow it; and whether it must not.
    pub(crate) fn executes(&mut self, aftermath: Option<SessionChanges>, is_broken: bool) {
        if let Some(last) = self.owed.back_mut() {
            last.aftermath = aftermath.map(Box::new);
            last.is_broken = is_broken;
        }
    }

    /// Has a command that waited run once more, wherever that is now, and before those that wait behind it.
    pub(crate) fn retry(&mut self, words: OwnedCommand, is_silent: bool) {
        self.retries.push_front(Retry::Command {
            words,
            transaction: None,
            is_silent,
            is_watched: false,
        });
    }

    /// Keeps a reply that was made here until its turn.
    pub(crate) fn push_local(&mut self, reply: Bytes) {
        self.owed.push_back(Owed {
            what: What::Local(reply),
            bytes: 0,
            state_bytes: 0,
            state_replies: 0,
            queued_replies: 0,
            is_watched: false,
            aftermath: None,
            has_run: false,
            is_broken: false,
        });
    }
}

fn show(session: &mut Session, bytes: &[u8]) {
    session.out.reply.raw(bytes);
    session.out.finish(0, 0);
}
