//! [`Upstream`]: a follower's link to the leader for one client, with the commands sent on it and
//! their pending replies. The client's own task drives it.
//!
//! - `link`, `request`: the stream, and what is sent on it.
//! - `relay`: writes commands, and relays the leader's frames to the client.
//! - `disconnect`: resolves, retries or fails the pending commands when the link ends.
//! - `resume`: carries watches, subscriptions and tracking over to the next link.

pub(crate) mod disconnect;
mod link;
pub(crate) mod relay;
mod request;
mod resume;
mod sizes;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_resp::encode_command;
use tokio::time::Instant;

use super::handback::{Handback, WatchedKeys};
use super::read_rounds::ReadTicket;
use crate::client::subscriptions::Subscriptions;
use crate::client::tracking::options::TrackingOptions;
use crate::client::types::OwnedCommand;

pub(crate) use link::Link;
use request::Pending;
pub(crate) use request::{Effect, Exec, Forwarded, Request, RetriedCommand, Retry};

/// Above this many bytes of unanswered commands, the client's input is not read.
const COMMANDS_BYTES_MAX: usize = 1 << 20;
/// The maximum number of pending replies.
const PENDING_COUNT_MAX: usize = 4096;
/// The backoff after a leader has declined a client. It starts short because the node may be about
/// to serve, and doubles with each attempt.
const BACKOFF_MIN: Duration = Duration::from_millis(2);
const BACKOFF_MAX: Duration = Duration::from_millis(50);

/// One client's link to the leader, and what the follower knows of the session there.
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
    /// Since when the oldest unanswered command has been blocked at the leader.
    blocked_since: Option<Instant>,
    /// The oldest unanswered command, as the leader rewrote it while it was blocked.
    rewritten: Option<OwnedCommand>,
    state: SessionSettings,
    /// How many unanswered commands may change the session's database or subscriptions.
    session_changes_count: usize,
    /// The keys that the session watches at the leader.
    pub(crate) watched: WatchedKeys,
    /// Those of an unanswered EXEC, in case it has to be sent again.
    watched_by_exec: WatchedKeys,
    /// The session has subscriptions at the leader, or will have at the next one.
    is_subscribed: bool,
    /// The session has watches, subscriptions or tracking that no leader knows of.
    pub(crate) must_resume: bool,
    /// What the last leader handed back, until the next one has accepted it.
    handback: Option<Box<Handback>>,
    /// How many RAFT SESSION commands are unanswered.
    updates_count: usize,
    /// Client tracking may be on, so the leader may send invalidations.
    pub(crate) is_tracking: bool,
    /// Its options as of the last reply, if the leader has named them.
    tracking: Option<Box<TrackingOptions>>,
    /// Another session may have redirected its invalidations to this one.
    pub(crate) is_redirect_target: bool,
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
    /// The leader has sent a frame on this link.
    is_known: bool,
    /// When the next command started to wait for a leader.
    pub(crate) waiting_since: Option<Instant>,
    /// The client hung up while its commands waited for a leader.
    pub(crate) has_left_while_waiting: bool,
    /// The last node that was unreachable or not the leader.
    backoff: Option<Backoff>,
    /// The read index for the parked read, or the error reply that came instead.
    pub(crate) read_index: Option<Result<u64, Vec<u8>>>,
    /// The read that requested the read index has not run yet. For any later read, that index would
    /// be too old.
    pub(crate) awaits_read_index: bool,
    /// The round of the session's reads. It is dropped when a leader gets a command of the session,
    /// because the reads behind that command must see all that it has seen or written.
    pub(crate) read_ticket: Option<ReadTicket>,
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

/// The settings of the session at the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SessionSettings {
    pub(crate) database: DatabaseIndex,
    pub(crate) is_resp3: bool,
    pub(crate) no_touch: bool,
}

impl Upstream {
    /// Whether replies or retries are pending, which later replies must not overtake.
    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty() || !self.retries.is_empty()
    }

    /// Whether any reply is pending besides those to a login's questions to an older leader.
    pub(crate) fn awaits_more_than_user_checks(&self) -> bool {
        let is_check = |it: &Pending| matches!(it.request, Request::UserCheck(_));
        !self.pending.iter().all(is_check)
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

    /// Whether a client that has hung up may still get a reply. On a trunk the leader decides
    /// whether a blocked command ends, because it may just have served it.
    pub(crate) fn expects_reply(&self) -> bool {
        let is_cancelled = match self.pending.front() {
            Some(first) => {
                self.is_dedicated() && first.command().is_some_and(|command| command.may_block)
            }
            None => true,
        };
        self.has_pending() && !(is_cancelled && self.is_blocked())
    }

    /// Whether the client's command is blocked at the leader, or on its way to the next one.
    pub(crate) fn is_blocked(&self) -> bool {
        match (self.pending.front(), self.retries.front()) {
            (None, Some(Retry::Command(retried))) => retried.blocked_since.is_some(),
            _ => self.blocked_since.is_some(),
        }
    }

    /// Whether an unanswered command may change the session's database or subscriptions. Until its
    /// reply is here, this node cannot tell what the next command means.
    pub(crate) const fn awaits_session_change(&self) -> bool {
        self.session_changes_count > 0
    }

    /// The replication state of a client that is a Redis replica of the leader.
    pub(crate) const fn replica(&self) -> Option<&'static str> {
        self.replica
    }

    /// Tells the leader of a protocol change at once, because push messages depend on it.
    pub(crate) fn sync_protocol(&mut self, settings: SessionSettings) {
        if self.is_connected() && self.state.is_resp3 != settings.is_resp3 {
            self.push(settings, Request::Internal, &[&[b"PING"]]);
        }
    }

    /// Whether another command can be queued.
    pub(crate) fn has_room(&self) -> bool {
        self.commands.len() < COMMANDS_BYTES_MAX && self.pending.len() < PENDING_COUNT_MAX
    }

    /// Whether the link has a connection of its own, which nothing else supervises.
    pub(crate) const fn is_dedicated(&self) -> bool {
        matches!(self.link, Link::Dedicated(_))
    }

    /// The id of the node at the other end.
    pub(crate) const fn leader(&self) -> u64 {
        self.leader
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
    fn back_off(&mut self) {
        let before = self.backoff.filter(|backoff| backoff.node == self.leader);
        self.backoff = Some(Backoff {
            node: self.leader,
            at: Instant::now(),
            pause: before.map_or(BACKOFF_MIN, |before| (before.pause * 2).min(BACKOFF_MAX)),
        });
    }

    /// Records that a leader serves the client.
    fn note_progress(&mut self) {
        (self.waiting_since, self.backoff) = (None, None);
    }

    /// Starts to use a link to `leader`, and moves the session's state there.
    pub(crate) fn open(
        &mut self,
        settings: SessionSettings,
        subscriptions: &Subscriptions,
        leader: u64,
        link: Link,
    ) {
        self.link = link;
        self.leader = leader;
        self.is_known = false;
        self.state = SessionSettings::default();
        self.send_resumption(settings, subscriptions);
    }

    /// Queues a request, preceded by any commands that bring the leader's session up to date.
    pub(crate) fn push(
        &mut self,
        settings: SessionSettings,
        request: Request,
        commands: &[&[&[u8]]],
    ) {
        self.read_ticket = None;
        if let (Link::Channel(channel), true) = (&mut self.link, self.pending.is_empty()) {
            channel.note_all_answered();
        }
        if let Request::Command(command) = &request {
            self.session_changes_count += usize::from(command.session_changes.is_some());
        }
        let before = self.commands.len();
        let state_replies = self.push_state(settings);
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
        });
    }

    fn push_state(&mut self, wanted: SessionSettings) -> usize {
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
    pub(crate) fn watches(&self) -> bool {
        !self.watched.is_empty()
    }

    /// Whether the leader has yet to answer a transaction that watched keys.
    pub(crate) fn awaits_watched_exec(&self) -> bool {
        let mut commands = self.pending.iter().filter_map(Pending::command);
        commands.any(|command| command.exec.is_some_and(|exec| exec.is_watched))
    }

    pub(crate) fn watched_count(&self) -> usize {
        self.watched.len()
    }

    /// Sends UNWATCH if keys are watched at the leader.
    pub(crate) fn unwatch(&mut self, settings: SessionSettings) {
        if self.take_watch() && self.is_connected() {
            self.push(settings, Request::Internal, &[&[b"UNWATCH"]]);
        }
    }

    /// Ends the effect of CLIENT CACHING at the leader after a command has run locally. Any command
    /// does that, so this sends a harmless one.
    pub(crate) fn end_caching_choice(&mut self, settings: SessionSettings) {
        if std::mem::take(&mut self.has_caching_choice) && self.is_connected() {
            self.push(settings, Request::Internal, &[&[b"HELLO"]]);
        }
    }

    /// Ends the watch as an EXEC is sent. Returns whether keys were watched.
    pub(crate) fn pass_watch_to_exec(&mut self) -> bool {
        self.watched_by_exec = std::mem::take(&mut self.watched);
        !self.watched_by_exec.is_empty()
    }

    /// Forgets the watched keys. Returns whether there were any.
    fn take_watch(&mut self) -> bool {
        !std::mem::take(&mut self.watched).is_empty()
    }

    /// Schedules a command that was blocked on this node to be dispatched again, before all other
    /// retries.
    pub(crate) fn retry_blocked(&mut self, command: OwnedCommand, is_silent: bool) {
        self.retries.push_front(Retry::Command(RetriedCommand {
            command,
            transaction: None,
            is_silent,
            blocked_since: Some(Instant::now()),
        }));
    }

    /// Queues a local reply behind the pending ones.
    pub(crate) fn push_local(&mut self, reply: Bytes) {
        self.pending.push_back(Pending {
            request: Request::Local(reply),
            bytes: 0,
            state_bytes: 0,
            state_replies: 0,
            queued_replies: 0,
        });
    }
}
