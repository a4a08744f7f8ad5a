//! The state of one client connection. `node::connection` has the task that serves it.

mod capabilities;
mod io_state;
pub(crate) mod kept_scripts;
pub(crate) mod login;
mod origin;
mod parts;
mod usage;

use std::cell::OnceCell;
use std::rc::Rc;
use std::task::Waker;
use std::time::{Duration, Instant};

use holdfast_engine::command::Flags;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_net::Stream;
use holdfast_resp::Protocol;
use holdfast_wal::mutants::{Mutant, has};

use crate::client::acl::User;
use crate::client::forwarding::forwarded::ForwardedClient;
use crate::client::forwarding::upstream::{Link, Upstream};
use crate::client::io_threads::Pipe;
use crate::client::registry::Registered;
use crate::client::replicas::replica::Replica;
use crate::client::reply_queue::ReplyQueue;
use crate::client::requests::Requests;
use crate::client::tracking::options::TrackingOptions;
use crate::platform::clock;
use crate::platform::rates::Traffic;
use capabilities::Capabilities;
use io_state::IoState;
use kept_scripts::KeptScripts;
use login::Login;

pub(crate) use crate::client::subscriptions::Subscriptions;
pub(crate) use crate::client::transaction::{Requirements, Transaction, Watched, Writes};
pub(crate) use crate::client::types::{OwnedCommand, SessionId};
pub(crate) use origin::{Origin, ShardLink};
pub(crate) use parts::WriterMark;
pub(crate) use parts::{Blocked, Closing, Reads, ReplyMode};
pub(crate) use usage::{BufferLimit, Usage};

/// What `cmd=` of CLIENT LIST shows before the first command and after an unknown one.
pub(crate) const NO_COMMAND: &str = "NULL";

/// One client connection.
#[derive(Debug)]
pub struct Session {
    pub(crate) origin: Origin,
    pub(crate) capabilities: Capabilities,
    pub(crate) io: IoState,
    pub(crate) login: Login,
    pub(crate) requests: Requests,
    pub(crate) usage: Usage,
    pub(crate) scripts: KeptScripts,
    /// The id that CLIENT ID reports.
    pub(crate) id: SessionId,
    /// The socket.
    pub(crate) stream: Rc<Stream>,
    /// Its remote and its local address, once they are needed. Each costs a system call.
    addresses: OnceCell<Box<[String; 2]>>,
    /// Whether the table of sessions keeps its share of the census.
    pub(super) is_settled: bool,
    /// Replies and push messages that have not been sent yet.
    pub(crate) out: ReplyQueue,
    /// The batch that the current reply depends on. Set by the handlers of server commands.
    pub(crate) need: u64,
    /// The selected database.
    pub(crate) database: DatabaseIndex,
    /// The name given by `CLIENT SETNAME`.
    pub(crate) name: Box<[u8]>,
    /// `CLIENT SETINFO LIB-NAME` and `LIB-VER`.
    pub(crate) library: (Box<[u8]>, Box<[u8]>),
    /// The ACL user.
    pub(crate) user: Rc<User>,
    /// Whether the client has authenticated, or connected without needing to.
    pub(crate) is_authenticated: bool,
    /// Whether the client has sent a password, even one that was not needed.
    pub(crate) has_sent_password: bool,
    /// `CLIENT NO-EVICT`.
    pub(crate) no_evict: bool,
    /// `CLIENT NO-TOUCH`.
    pub(crate) no_touch: bool,
    /// Whether this session runs the commands of a script instead of a connection's.
    pub(crate) is_script: bool,
    /// Whether the client is in MONITOR mode.
    pub(crate) is_monitor: bool,
    /// Set if the client is a Redis replica.
    pub(crate) replica: Option<Box<Replica>>,
    /// Whether SYNC sends only the function libraries.
    pub(crate) syncs_functions_only: bool,
    /// `CLIENT REPLY`.
    pub(crate) reply_mode: ReplyMode,
    /// The open transaction, between MULTI and EXEC.
    pub(crate) transaction: Option<Transaction>,
    /// The database that is selected after its commands, if it has any.
    pub(crate) queued_database: DatabaseIndex,
    /// Where reads are executed when this node is a follower.
    pub(crate) reads: Reads,
    /// On a follower: the link over which commands are forwarded to the leader.
    pub(crate) upstream: Option<Box<Upstream>>,
    /// On the leader: set if a follower forwards this session's commands.
    pub(crate) passed: Option<Rc<ForwardedClient>>,
    /// The keys of WATCH.
    pub(crate) watched: Vec<Watched>,
    /// The options of CLIENT TRACKING.
    pub(crate) tracking: Option<Rc<TrackingOptions>>,
    /// Pub/sub subscriptions.
    pub(crate) subscriptions: Subscriptions,
    /// Whether the running command may block. Inside EXEC and scripts it may not.
    pub(crate) may_block: bool,
    /// The command in which the session is blocked.
    pub(crate) blocked: Option<Blocked>,
    /// Whether and when the connection is closed.
    pub(crate) closing: Closing,
    /// Whether the client has closed its sending side. It may still wait for replies.
    pub(crate) has_hung_up: bool,
    /// When the client connected.
    pub(crate) since: Instant,
    /// When input last arrived.
    pub(crate) active: Instant,
    /// Lets the group commit count this client once among those that pipeline writes.
    pub(crate) writer_mark: WriterMark,
    /// The last command's name.
    pub(crate) last_command: &'static str,
    /// The number of commands dispatched.
    pub(crate) commands_count: u64,
    /// Bytes read and not executed, as `CLIENT LIST` shows them.
    pub(crate) input_bytes: usize,
    /// Unused capacity of the input buffer.
    pub(crate) input_free_bytes: usize,
    /// Asks the connection's task to free the input buffer, because the client is idle.
    pub(crate) gives_input_back: bool,
    /// Since when the queued output has exceeded the soft limit.
    pub(crate) over_soft_limit_since: Option<Instant>,
    /// Wakes the connection's task.
    pub(crate) waker: Option<Waker>,
}

impl Session {
    /// A session for a newly accepted connection.
    pub(crate) fn new(id: SessionId, stream: Rc<Stream>, user: Rc<User>) -> Self {
        Self::new_at(clock::now(), id, stream, user)
    }

    fn new_at(now: Instant, id: SessionId, stream: Rc<Stream>, user: Rc<User>) -> Self {
        Self {
            origin: Origin::Client,
            capabilities: Capabilities::default(),
            io: IoState::new(now),
            login: Login::default(),
            requests: Requests::default(),
            usage: Usage::default(),
            scripts: KeptScripts::default(),
            id,
            stream,
            addresses: OnceCell::new(),
            is_settled: false,
            out: ReplyQueue::new(Protocol::Resp2),
            need: 0,
            database: DatabaseIndex::default(),
            name: Box::default(),
            library: Default::default(),
            is_authenticated: user.is_passwordless(),
            user,
            has_sent_password: false,
            no_evict: false,
            no_touch: false,
            is_script: false,
            is_monitor: false,
            replica: None,
            syncs_functions_only: false,
            reply_mode: ReplyMode::On,
            transaction: None,
            queued_database: DatabaseIndex::default(),
            reads: Reads::Leader,
            upstream: None,
            passed: None,
            watched: Vec::new(),
            tracking: None,
            subscriptions: Subscriptions::default(),
            may_block: true,
            blocked: None,
            closing: Closing::No,
            has_hung_up: false,
            since: now,
            active: now,
            writer_mark: WriterMark::default(),
            last_command: NO_COMMAND,
            commands_count: 0,
            input_bytes: 0,
            input_free_bytes: 0,
            gives_input_back: false,
            over_soft_limit_since: None,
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
    pub(crate) fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker.wake_by_ref();
        }
    }

    /// Schedules the connection's task after a delay.
    pub(crate) fn wake_in(&self, pause: Duration) {
        if let Some(waker) = self.waker.clone() {
            tokio::task::spawn_local(async move {
                tokio::time::sleep(pause).await;
                waker.wake();
            });
        }
    }

    /// The client's address, as `CLIENT LIST` shows it.
    pub(crate) fn address(&self) -> String {
        if let Some(forwarded) = &self.passed {
            return forwarded.address.clone();
        }
        self.addresses()[0].clone()
    }

    /// The address that the client connected to.
    pub(crate) fn local_address(&self) -> &str {
        &self.addresses()[1]
    }

    fn addresses(&self) -> &[String; 2] {
        self.addresses.get_or_init(|| {
            Box::new(
                [self.stream.peer(), self.stream.local()].map(|it| match it {
                    Some(address) => address.to_string(),
                    None => format!("{}:0", self.stream.unix_path().unwrap_or_default()),
                }),
            )
        })
    }

    /// Marks the session as forwarded by a follower. Its output is framed from now on.
    pub(crate) fn mark_forwarded(&mut self, client: ForwardedClient) {
        self.out.frame();
        self.out.copy_frames_to(&client.journal);
        self.passed = Some(Rc::new(client));
    }

    /// On a follower: the link to the leader, while it is open.
    #[inline]
    pub(crate) fn link(&self) -> Option<&Link> {
        self.upstream.as_ref()?.link.as_deref()
    }

    /// Whether the session watches keys, on this node or on the leader.
    pub(crate) fn watches(&self) -> bool {
        !self.watched.is_empty() || self.upstream.as_deref().is_some_and(Upstream::watches)
    }

    /// Whether a leader may still answer a client that has hung up. The leader decides whether a
    /// blocked command ends, because it may just have served it.
    pub(crate) fn expects_leaders_reply(&self) -> bool {
        let requests = &self.requests;
        requests.awaits_replies() || requests.has_forwarded() && !requests.is_blocked_elsewhere()
    }

    /// Set if a follower forwards this session's commands.
    pub(crate) fn forwarded(&self) -> Option<&ForwardedClient> {
        self.passed.as_deref()
    }

    /// Whether the session is on a trunk of another term than the one in which this node leads.
    pub(crate) fn is_stale_forwarded(&self, leading_term: Option<u64>) -> bool {
        if has(Mutant::TrunkOutlivesTerm) && leading_term.is_some() {
            return false;
        }
        self.forwarded()
            .is_some_and(|it| Some(it.term) != leading_term)
    }

    /// Whether the session's channel has ended: its follower is gone, or has closed the client.
    pub(crate) fn has_lost_channel(&self) -> bool {
        self.is_forwarded() && self.stream.is_closed()
    }

    /// Whether the client is a Redis replica, fed either by this node or by the leader through it.
    pub(crate) fn is_replica(&self) -> bool {
        self.replica.is_some() || self.link().is_some_and(|link| link.replica.is_some())
    }

    /// Whether the client has authenticated, or its user needs no password.
    pub(crate) fn may_run_commands(&self) -> bool {
        self.is_authenticated || self.user.is_passwordless()
    }

    /// The database on which the next command will run. Inside MULTI, a queued SELECT decides.
    #[inline]
    pub(crate) fn next_database(&self) -> DatabaseIndex {
        match &self.transaction {
            Some(transaction) if !transaction.commands.is_empty() => self.queued_database,
            _ => self.database,
        }
    }

    /// Whether either side is closing the connection.
    pub(crate) fn is_ending(&self) -> bool {
        self.closing != Closing::No || self.has_hung_up || self.has_lost_channel()
    }

    /// Whether the client is blocked on keys, on this node or on the leader.
    pub(crate) fn waits_for_keys(&self) -> bool {
        let blocked = self.blocked.as_ref();
        blocked.is_some_and(|blocked| !blocked.keys.is_empty())
            || self.requests.is_blocked_elsewhere()
    }

    /// Whether the client is a RESP2 subscriber, which may only change its subscriptions.
    pub(crate) fn is_in_subscriber_mode(&self) -> bool {
        self.out.reply.protocol() == Protocol::Resp2 && !self.subscriptions.is_empty()
    }

    /// Writes released output until the socket is full. Returns whether all of it was written.
    ///
    /// # Errors
    /// The connection is broken.
    pub(crate) fn send(&mut self, traffic: &mut Traffic) -> std::io::Result<bool> {
        if let Some(pipe) = self.io.pipe() {
            return pipe.send(&mut self.out, traffic);
        }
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
                    self.io.note_sent();
                    self.out.advance(count);
                }
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
    }

    /// The output that counts against the client's limits.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.out.len() + self.io.pipe().map_or(0, Pipe::stalled_bytes)
    }

    /// Whether released output has yet to reach the socket.
    pub(crate) fn is_sending(&self) -> bool {
        !self.out.sendable().is_empty() || self.io.pipe().is_some_and(Pipe::has_output)
    }

    /// Whether a blocked command must not be served any more, because its client is leaving.
    ///
    /// One thread sees a disconnect before any command that was sent after it. I/O threads can
    /// overtake each other, so the kernel is asked.
    pub(crate) fn has_left(&self) -> bool {
        self.is_ending() || self.io.pipe().is_some_and(Pipe::has_hung_up)
    }

    /// Whether the client has closed, even behind unread input. Unlike `has_hung_up`, this does not
    /// include a close that this node has begun. It is a system call.
    pub(crate) fn has_gone(&self) -> bool {
        match self.io.pipe() {
            Some(pipe) => pipe.has_hung_up(),
            None => self.stream.has_hung_up(),
        }
    }

    /// All input that has been read from the connection.
    pub(crate) const fn received_bytes(&self) -> u64 {
        self.usage.consumed_bytes() + self.input_bytes as u64
    }

    /// The input that has reached this host and has not been executed. This is a system call.
    pub(crate) fn unexecuted_bytes(&self) -> u64 {
        // In the order in which input moves, so that none slips between two counts.
        let in_socket = self.stream.unread_bytes();
        let in_pipe = self.io.pipe().map_or(0, Pipe::unread_bytes);
        in_socket + (in_pipe + self.input_bytes) as u64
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

    /// Closes the connection once what is queued has been sent, unless it closes sooner.
    pub(crate) fn close_after_replies(&mut self) {
        if self.closing == Closing::No {
            self.closing = Closing::AfterReplies;
        }
    }

    /// Drops the reply that starts at `reply_start` if CLIENT REPLY has turned it off.
    #[inline]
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
        if let Some(upstream) = &mut self.upstream
            && std::mem::take(&mut upstream.has_caching_choice)
        {
            self.tell_leader(b"HELLO"); // Any command ends it.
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
