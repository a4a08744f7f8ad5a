//! One client connection's state, as the core keeps it. The socket's task is in `connection`.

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

/// Names a session for ever: ids are not used twice while the process lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SessionId(pub u64);

/// A command line that owns its words.
pub type OwnedCommand = Vec<Box<[u8]>>;

/// What `cmd=` of CLIENT LIST shows before the first command and after an unknown one.
pub(crate) const NO_COMMAND: &str = "NULL";

/// Whether and when the connection ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Closing {
    /// It goes on.
    #[default]
    No,
    /// Once everything has been sent; nothing more is read.
    AfterReplies,
    /// At once.
    Now,
}

/// What `CLIENT REPLY` asked for.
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

/// Where the reads of a session run while its node follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reads {
    /// On the leader.
    #[default]
    Leader,
    /// Here, whatever the leader has done since.
    Stale,
    /// Here, once all is executed that was acknowledged before.
    Linearizable,
}

/// A command that waits for a key.
#[derive(Debug)]
pub struct Blocked {
    /// The command as it was given.
    pub command: OwnedCommand,
    /// The database in which it runs.
    pub database: DatabaseIndex,
    /// The keys for which it waits.
    pub keys: Vec<Box<[u8]>>,
    /// When it gives up.
    pub deadline: Option<Instant>,
    /// What it answers then.
    pub on_timeout: OnTimeout,
    /// It waits for work of the server's own, such as a save, which ends by itself.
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
    /// Those that were queued.
    pub commands: Vec<OwnedCommand>,
    /// One could not be queued: EXEC refuses.
    pub is_broken: bool,
    /// Their bytes, against the limit on queued commands.
    pub bytes: usize,
    /// What they need together: EXEC is refused where one of them would be.
    pub needs: Requirements,
}

impl Transaction {
    /// A command is among those that EXEC is to run.
    pub(crate) const fn note(&mut self, command: &Registered) {
        let more = Requirements::of(command);
        self.needs.memory |= more.memory;
        self.needs.writing |= more.writing;
        self.needs.fresh_data |= more.fresh_data;
        self.needs.whole_data |= more.whole_data;
    }
}

/// What commands ask of the state of their node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Requirements {
    /// It is below `maxmemory`.
    pub memory: bool,
    /// It takes writes.
    pub writing: bool,
    /// It has not lost the link to a primary.
    pub fresh_data: bool,
    /// It is not amid an import.
    pub whole_data: bool,
}

impl Requirements {
    /// Those of one command.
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
    /// Channels and patterns together: what replies to SUBSCRIBE count.
    pub fn count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// Whether there is none of any kind.
    pub fn is_empty(&self) -> bool {
        self.count() == 0 && self.shard_channels.is_empty()
    }
}

/// One client connection.
#[derive(Debug)]
pub struct Session {
    /// Its id, as `CLIENT ID` answers.
    pub id: SessionId,
    /// Its socket.
    pub stream: Rc<Stream>,
    /// What it has to send.
    pub out: ReplyQueue,
    /// The batch that the reply being made depends on, for commands of the server itself.
    pub need: u64,
    /// Its selected database.
    pub database: DatabaseIndex,
    /// The name given by `CLIENT SETNAME`.
    pub name: Box<[u8]>,
    /// `CLIENT SETINFO LIB-NAME` and `LIB-VER`.
    pub library: (Box<[u8]>, Box<[u8]>),
    /// Who it is.
    pub user: Rc<User>,
    /// Whether it may run commands.
    pub is_authenticated: bool,
    /// `CLIENT NO-EVICT`.
    pub no_evict: bool,
    /// `CLIENT NO-TOUCH`.
    pub no_touch: bool,
    /// It is not a connection's: a script's commands run in it.
    pub is_script: bool,
    /// It is fed every command by MONITOR.
    pub is_monitor: bool,
    /// It is a Redis replica, which is fed the effects.
    pub replica: Option<Box<Replica>>,
    /// Its SYNC is to bring the function libraries and nothing else.
    pub syncs_functions_only: bool,
    /// `CLIENT REPLY`.
    pub reply_mode: ReplyMode,
    /// Between MULTI and EXEC.
    pub transaction: Option<Transaction>,
    /// Where its reads run on a node that follows.
    pub reads: Reads,
    /// Its connection to the leader, on a node that follows.
    pub upstream: Option<Box<Upstream>>,
    /// A command runs that was given to another leader before.
    pub(crate) is_retrying: bool,
    /// It is a client of another node, which passes its commands on.
    pub passed: Option<Rc<ForwardedClient>>,
    /// Keys that it watches.
    pub watched: Vec<Watched>,
    /// What it asked for by `CLIENT TRACKING`.
    pub(crate) tracking: Option<Rc<TrackingOptions>>,
    /// What it is subscribed to.
    pub subscriptions: Subscriptions,
    /// Whether the command that runs may wait: not inside EXEC.
    pub may_block: bool,
    /// The command that it waits with.
    pub blocked: Option<Blocked>,
    /// The pending statistics of that command.
    pub(crate) blocked_call: BlockedCall,
    /// Whether the connection ends.
    pub closing: Closing,
    /// The client has ended its side: it sends nothing more, and waits for replies at most.
    pub has_hung_up: bool,
    /// When it connected.
    pub since: Instant,
    /// When it last sent something.
    pub active: Instant,
    /// When it was last found to take replies or to wait for some, which is looked at once a second.
    pub(crate) attended: Instant,
    /// Its socket has taken something since that look: a mark, so that sending needs no clock.
    pub(crate) was_sent_to: bool,
    /// Whole commands of it wait to be executed.
    pub(crate) has_backlog: bool,
    /// It is closed as leadership has ended: commands that have arrived are told that they did not run.
    pub(crate) refuses_input: bool,
    /// Hashes whose due fields its next command waits for.
    pub(crate) expiring: BTreeSet<Box<[u8]>>,
    /// Among the clients that pipeline writes.
    pub(crate) writer_mark: WriterMark,
    /// The last command's name.
    pub last_command: &'static str,
    /// How many commands it ran.
    pub commands_count: u64,
    /// Bytes read and not executed, as `CLIENT LIST` shows them.
    pub input_bytes: usize,
    /// Room in the buffer of what was read.
    pub input_free_bytes: usize,
    /// It has been idle: its task frees that buffer.
    pub gives_input_back: bool,
    /// Since when its output has been over the soft limit.
    pub over_soft_limit_since: Option<Instant>,
    /// What it takes, as last counted against `maxmemory-clients`.
    pub(crate) counted_bytes: usize,
    /// Wakes its task.
    pub waker: Option<Waker>,
}

/// A watched key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// Its database.
    pub database: DatabaseIndex,
    /// The key.
    pub key: Box<[u8]>,
    /// It held a value when it was watched: that it expires is a change, then.
    pub was_alive: bool,
}

impl Session {
    /// A connection that was just accepted.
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
            attended: now,
            was_sent_to: false,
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
        // One of these is made for each script: it costs no look at the clock.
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

    /// Lets its task run once more: it was unblocked, is to be closed, or has something to send.
    pub fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker.wake_by_ref();
        }
    }

    /// Lets its task run once more after a while.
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
        if let Some(passed) = &self.passed {
            return passed.address.clone();
        }
        match self.stream.peer() {
            Some(peer) => peer.to_string(),
            None => format!("{}:0", self.stream.unix_path().unwrap_or_default()),
        }
    }

    /// From now on it is a client of another node.
    pub(crate) fn mark_forwarded(&mut self, passed: ForwardedClient) {
        self.passed = Some(Rc::new(passed));
        self.out.frame();
    }

    /// Whether it is a Redis replica, be it fed by this node or by the leader.
    pub fn is_replica(&self) -> bool {
        let upstream = self.upstream.as_ref();
        self.replica.is_some() || upstream.is_some_and(|one| one.replica().is_some())
    }

    /// Whether it may run commands: it has authenticated, or need not any more.
    pub(crate) fn may_run_commands(&self) -> bool {
        self.is_authenticated || self.user.is_passwordless()
    }

    /// Whether its connection is being closed, by either side.
    pub(crate) fn is_ending(&self) -> bool {
        self.closing != Closing::No || self.has_hung_up
    }

    /// Whether its command waits for another client to change a key, here or at the leader.
    pub(crate) fn waits_for_keys(&self) -> bool {
        let blocked = self.blocked.as_ref();
        blocked.is_some_and(|blocked| !blocked.keys.is_empty())
            || self.upstream.as_ref().is_some_and(|one| one.is_blocked())
    }

    /// In RESP2, a session with subscriptions may only change them.
    pub fn is_in_subscriber_mode(&self) -> bool {
        self.out.reply.protocol() == Protocol::Resp2 && !self.subscriptions.is_empty()
    }

    /// Sends what may leave, as far as the socket takes it, and counts it. Returns whether all of it is gone.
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
                    self.was_sent_to = true;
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
        if let Some(passed) = &self.passed {
            passed.note_rejected(command);
        }
    }
}

/// In which period and batch a client was counted last.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriterMark {
    pub(crate) period: Option<Instant>,
    pub(crate) batch: u64,
}
