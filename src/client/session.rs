//! The state of one client connection. `node::clients::connection` has the task that serves it.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::task::Waker;
use std::time::{Duration, Instant};

use holdfast_engine::OnTimeout;
use holdfast_engine::command::Flags;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_net::Stream;
use holdfast_resp::Protocol;
use indexmap::IndexSet;

use crate::client::acl::User;
use crate::client::forwarding::forwarded::ForwardedClient;
use crate::client::forwarding::upstream::Upstream;
use crate::client::registry::Registered;
use crate::client::replicas::Replica;
use crate::client::reply_queue::ReplyQueue;
use crate::client::tracking::options::TrackingOptions;
use crate::platform::rates::Traffic;

/// Identifies a session. A process never reuses an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SessionId(pub u64);

/// A command line that owns its arguments.
pub type OwnedCommand = Vec<Box<[u8]>>;

/// What `cmd=` of CLIENT LIST shows before the first command and after an unknown one.
pub(crate) const NO_COMMAND: &str = "NULL";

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

/// The commands between MULTI and EXEC.
#[derive(Debug, Default)]
pub struct Transaction {
    /// The queued commands.
    pub commands: Vec<OwnedCommand>,
    /// Whether a command was refused while being queued. EXEC then fails.
    pub is_broken: bool,
    /// The size of the commands, counted against `holdfast-transaction-bytes-max`.
    pub bytes: usize,
    /// The requirements of all commands. EXEC is refused if any of them would be.
    pub needs: Requirements,
}

impl Transaction {
    /// Adds the requirements of a queued command.
    pub(crate) const fn note(&mut self, command: &Registered) {
        let more = Requirements::of(command);
        self.needs.memory |= more.memory;
        self.needs.writing |= more.writing;
        self.needs.fresh_data |= more.fresh_data;
        self.needs.whole_data |= more.whole_data;
    }
}

/// What a command requires of the node's state.
#[derive(Clone, Copy, Debug, Default)]
pub struct Requirements {
    /// Memory use is below `maxmemory`.
    pub memory: bool,
    /// The node accepts writes.
    pub writing: bool,
    /// The link to the primary, if there is one, is up.
    pub fresh_data: bool,
    /// No import is loading.
    pub whole_data: bool,
}

impl Requirements {
    /// The requirements of one command.
    pub(crate) const fn of(command: &Registered) -> Self {
        Self {
            memory: command.has(Flags::DENY_OOM),
            writing: command.has(Flags::WRITE),
            fresh_data: !command.has(Flags::STALE),
            whole_data: !command.has(Flags::LOADING),
        }
    }
}

/// What a session is subscribed to.
#[derive(Debug, Default)]
pub struct Subscriptions {
    /// Channels, in order of subscription.
    pub channels: IndexSet<Box<[u8]>>,
    /// Patterns, in order of subscription.
    pub patterns: IndexSet<Box<[u8]>>,
    /// Shard channels, in order of subscription.
    pub shard_channels: IndexSet<Box<[u8]>>,
}

impl Subscriptions {
    /// The number of channels and patterns, as replies to SUBSCRIBE report it.
    pub fn count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// Whether there is no subscription of any kind.
    pub fn is_empty(&self) -> bool {
        self.count() == 0 && self.shard_channels.is_empty()
    }
}

/// One client connection.
#[derive(Debug)]
pub struct Session {
    /// The id that CLIENT ID reports.
    pub id: SessionId,
    /// The socket.
    pub stream: Rc<Stream>,
    /// Replies and push messages that have not been sent yet.
    pub out: ReplyQueue,
    /// The batch that the current reply depends on. Set by the handlers of server commands.
    pub need: u64,
    /// The selected database.
    pub database: DatabaseIndex,
    /// The name given by `CLIENT SETNAME`.
    pub name: Box<[u8]>,
    /// `CLIENT SETINFO LIB-NAME` and `LIB-VER`.
    pub library: (Box<[u8]>, Box<[u8]>),
    /// The ACL user.
    pub user: Rc<User>,
    /// Whether the client has authenticated, or connected without needing to.
    pub is_authenticated: bool,
    /// `CLIENT NO-EVICT`.
    pub no_evict: bool,
    /// `CLIENT NO-TOUCH`.
    pub no_touch: bool,
    /// Whether this session runs the commands of a script instead of a connection's.
    pub is_script: bool,
    /// Whether the client is in MONITOR mode.
    pub is_monitor: bool,
    /// Set if the client is a Redis replica.
    pub replica: Option<Box<Replica>>,
    /// Whether SYNC sends only the function libraries.
    pub syncs_functions_only: bool,
    /// `CLIENT REPLY`.
    pub reply_mode: ReplyMode,
    /// The open transaction, between MULTI and EXEC.
    pub transaction: Option<Transaction>,
    /// Where reads are executed when this node is a follower.
    pub reads: Reads,
    /// On a follower: the connection over which commands are forwarded to the leader.
    pub upstream: Option<Box<Upstream>>,
    /// Whether the running command is a retry of one that an earlier leader did not execute.
    pub(crate) is_retrying: bool,
    /// On the leader: set if a follower forwards this session's commands.
    pub passed: Option<Rc<ForwardedClient>>,
    /// The keys of WATCH.
    pub watched: Vec<Watched>,
    /// The options of CLIENT TRACKING.
    pub(crate) tracking: Option<Rc<TrackingOptions>>,
    /// Pub/sub subscriptions.
    pub subscriptions: Subscriptions,
    /// Whether the running command may block. Inside EXEC and scripts it may not.
    pub may_block: bool,
    /// The command in which the session is blocked.
    pub blocked: Option<Blocked>,
    /// The pending statistics of that command.
    pub(crate) blocked_call: BlockedCall,
    /// Whether and when the connection is closed.
    pub closing: Closing,
    /// Whether the client has closed its sending side. It may still wait for replies.
    pub has_hung_up: bool,
    /// When the client connected.
    pub since: Instant,
    /// When input last arrived.
    pub active: Instant,
    /// What the idle check knows about output.
    pub(crate) output_activity: OutputActivity,
    /// Whether the input buffer holds complete commands that have not run yet.
    pub(crate) has_backlog: bool,
    /// Whether the session is closing because this node has stepped down. Buffered commands are
    /// then answered with an error that says that they did not run.
    pub(crate) refuses_input: bool,
    /// The hashes whose expired fields must be removed before the next command runs.
    pub(crate) expiring: BTreeSet<Box<[u8]>>,
    /// Lets the group commit count this client once among those that pipeline writes.
    pub(crate) writer_mark: WriterMark,
    /// The last command's name.
    pub last_command: &'static str,
    /// The number of commands dispatched.
    pub commands_count: u64,
    /// Bytes read and not executed, as `CLIENT LIST` shows them.
    pub input_bytes: usize,
    /// Unused capacity of the input buffer.
    pub input_free_bytes: usize,
    /// Asks the connection's task to free the input buffer, because the client is idle.
    pub gives_input_back: bool,
    /// Since when the queued output has exceeded the soft limit.
    pub over_soft_limit_since: Option<Instant>,
    /// The memory last counted against `maxmemory-clients`.
    pub(crate) counted_bytes: usize,
    /// Wakes the connection's task.
    pub waker: Option<Waker>,
}

/// A watched key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// The key's database.
    pub database: DatabaseIndex,
    /// The key.
    pub key: Box<[u8]>,
    /// Whether the key existed when it was watched. If so, its expiry counts as a change.
    pub was_alive: bool,
}

impl Session {
    /// A session for a newly accepted connection.
    pub fn new(id: SessionId, stream: Rc<Stream>, user: Rc<User>) -> Self {
        Self::new_at(Instant::now(), id, stream, user)
    }

    fn new_at(now: Instant, id: SessionId, stream: Rc<Stream>, user: Rc<User>) -> Self {
        Self {
            id,
            stream,
            out: ReplyQueue::new(Protocol::Resp2),
            need: 0,
            database: DatabaseIndex::default(),
            name: Box::default(),
            library: Default::default(),
            is_authenticated: user.is_passwordless(),
            user,
            no_evict: false,
            no_touch: false,
            is_script: false,
            is_monitor: false,
            replica: None,
            syncs_functions_only: false,
            reply_mode: ReplyMode::On,
            transaction: None,
            reads: Reads::Leader,
            upstream: None,
            is_retrying: false,
            passed: None,
            watched: Vec::new(),
            tracking: None,
            subscriptions: Subscriptions::default(),
            may_block: true,
            blocked: None,
            blocked_call: BlockedCall::default(),
            closing: Closing::No,
            has_hung_up: false,
            since: now,
            active: now,
            output_activity: OutputActivity::new(now),
            has_backlog: false,
            refuses_input: false,
            expiring: BTreeSet::new(),
            writer_mark: WriterMark::default(),
            last_command: NO_COMMAND,
            commands_count: 0,
            input_bytes: 0,
            input_free_bytes: 0,
            gives_input_back: false,
            over_soft_limit_since: None,
            counted_bytes: 0,
            waker: None,
        }
    }

    /// A session for the commands of a script that this one called.
    pub(crate) fn for_script(&self) -> Self {
        // Reusing `since` saves a clock read per script.
        let (stream, user) = (Rc::clone(&self.stream), Rc::clone(&self.user));
        let mut session = Self::new_at(self.since, self.id, stream, user);
        session.is_authenticated = true;
        session.tracking.clone_from(&self.tracking);
        session.passed.clone_from(&self.passed);
        session.database = self.database;
        session.no_touch = self.no_touch;
        // ACL LOG describes the calling client through this session.
        session.name = self.name.clone();
        session.library.clone_from(&self.library);
        session.last_command = self.last_command;
        session.active = self.active;
        session.may_block = false;
        session.is_script = true;
        session
    }

    /// Schedules the connection's task, for example because it has output or must close.
    pub fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker.wake_by_ref();
        }
    }

    /// Schedules the connection's task after a delay.
    pub fn wake_in(&self, pause: Duration) {
        if let Some(waker) = self.waker.clone() {
            tokio::task::spawn_local(async move {
                tokio::time::sleep(pause).await;
                waker.wake();
            });
        }
    }

    /// The client's address, as `CLIENT LIST` shows it.
    pub fn address(&self) -> String {
        if let Some(forwarded) = &self.passed {
            return forwarded.address.clone();
        }
        match self.stream.peer() {
            Some(peer) => peer.to_string(),
            None => format!("{}:0", self.stream.unix_path().unwrap_or_default()),
        }
    }

    /// Marks the session as forwarded by a follower. Its output is framed from now on.
    pub(crate) fn mark_forwarded(&mut self, client: ForwardedClient) {
        self.passed = Some(Rc::new(client));
        self.out.frame();
    }

    /// Whether the client is a Redis replica, fed either by this node or by the leader through it.
    pub fn is_replica(&self) -> bool {
        let upstream = self.upstream.as_ref();
        self.replica.is_some() || upstream.is_some_and(|one| one.replica().is_some())
    }

    /// Whether the client has authenticated, or its user needs no password.
    pub(crate) fn may_run_commands(&self) -> bool {
        self.is_authenticated || self.user.is_passwordless()
    }

    /// Whether either side is closing the connection.
    pub(crate) fn is_ending(&self) -> bool {
        self.closing != Closing::No || self.has_hung_up
    }

    /// Whether the client is blocked on keys, on this node or on the leader.
    pub(crate) fn waits_for_keys(&self) -> bool {
        let blocked = self.blocked.as_ref();
        blocked.is_some_and(|blocked| !blocked.keys.is_empty())
            || self.upstream.as_ref().is_some_and(|one| one.is_blocked())
    }

    /// Whether the client is a RESP2 subscriber, which may only change its subscriptions.
    pub fn is_in_subscriber_mode(&self) -> bool {
        self.out.reply.protocol() == Protocol::Resp2 && !self.subscriptions.is_empty()
    }

    /// Writes released output until the socket is full. Returns whether all of it was written.
    ///
    /// # Errors
    /// The connection is broken.
    pub fn send(&mut self, traffic: &mut Traffic) -> std::io::Result<bool> {
        loop {
            let bytes = self.out.sendable();
            if bytes.is_empty() {
                return Ok(true);
            }
            match self.stream.try_write(bytes) {
                Ok(0) => return Err(std::io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    traffic.sent_bytes += count as u64;
                    traffic.writes_count += 1;
                    self.output_activity.has_sent = true;
                    self.out.advance(count);
                }
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                    if self.replica.is_none() {
                        self.out.message_memory.end();
                    }
                    return Ok(false);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Whether a follower forwards this session's commands on behalf of one of its clients.
    pub(crate) const fn is_forwarded(&self) -> bool {
        self.passed.is_some()
    }

    /// Closes the connection without sending what is queued.
    pub(crate) fn close_now(&mut self) {
        self.closing = Closing::Now;
        self.wake();
    }

    /// Drops the reply that starts at `reply_start` if CLIENT REPLY has turned it off.
    pub(crate) fn apply_reply_mode(&mut self, reply_start: usize) {
        match self.reply_mode {
            ReplyMode::On => {}
            ReplyMode::Off => self.out.reply.truncate(reply_start),
            ReplyMode::SkipNext => self.reply_mode = ReplyMode::Skip,
            ReplyMode::Skip => {
                self.out.reply.truncate(reply_start);
                self.reply_mode = ReplyMode::On;
            }
        }
    }

    /// Ends CLIENT CACHING, which applies to the next command or to a whole transaction. The
    /// leader is told if it tracks for this session and did not see the command.
    pub(crate) fn end_caching_choice(&mut self, command: &Registered) {
        if self.transaction.is_some() || command.has(Flags::KEEPS_CACHING_CHOICE) {
            return;
        }
        if let Some(options) = &self.tracking {
            options.has_chosen.set(false);
        }
        if let Some(mut upstream) = self.upstream.take() {
            upstream.end_caching_choice(self);
            self.upstream = Some(upstream);
        }
    }

    /// Counts a command in `rejected_calls`, here and on the follower that forwarded it.
    pub(crate) fn count_rejected(&self, command: &Registered) {
        command.calls.reject();
        if let Some(forwarded) = &self.passed {
            forwarded.note_rejected(command);
        }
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
    has_sent: bool,
}

impl OutputActivity {
    const fn new(now: Instant) -> Self {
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
