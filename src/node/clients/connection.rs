//! The task of one client connection: reads the socket, parses, dispatches, sends what may leave.
//!
//! One poll is one connection's share of a turn: at most [`COMMANDS_PER_POLL_MAX`] commands or
//! [`POLL_TIME_MAX`], so that no client keeps the others waiting (RULES.md 7).

use std::future::Future;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use holdfast_net::Stream;
use holdfast_resp::{CommandParser, Limits, Progress, ProtocolError, Stage};
use smallvec::SmallVec;
use tokio::time::Sleep;
use tracing::{debug, warn};

use super::{memory_limit, tracking};
use crate::client::forwarding::upstream;
use crate::client::output_limits::{close_for_output, exceeds_output_limit, output_limit};
use crate::client::pipeline::{Pipeline, Rest};
use crate::client::refusal::Refusal;
use crate::client::session::{Closing, Session, SessionId};
use crate::node::core::{Core, Shared};
use crate::node::exec::dispatch::{self, Flow};
use crate::node::exec::{blocking, completion};
use crate::node::forward::retry;
use crate::node::tasks::{commit, expiry};
use crate::shard::watch;

const COMMANDS_PER_POLL_MAX: usize = 64;
const POLL_TIME_MAX: Duration = Duration::from_micros(200);
/// What is read from a socket at once, in bytes.
const READ_BYTES: usize = 16 * 1024;
/// Input buffers larger than this are given back once commands no longer need them.
const KEPT_INPUT_BYTES_MAX: usize = 64 * 1024;
/// Replies that are this long leave before other connections have their turn.
const SENT_AT_ONCE_BYTES_MIN: usize = 16 * 1024;
/// Arguments that fit on the stack; a command with more takes one allocation.
const ARGUMENTS_INLINE: usize = 16;

/// The task of one connection. It ends when the connection does.
pub struct Connection {
    core: Shared,
    id: SessionId,
    stream: Rc<Stream>,
    input: BytesMut,
    parser: CommandParser,
    /// The deadline of the command that the session waits with.
    wait: Option<Pin<Box<Sleep>>>,
    /// The last poll left commands that could have been read whole: no more is read than was asked
    /// for, or one client's input would grow while the others have their turns.
    has_backlog: bool,
    /// Replies are ready, and leave at the next poll: see `lets_others_first`.
    let_others_first: bool,
}

/// Whether the connection goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// Nothing can be done until something happens.
    Wait,
    /// There is more to do, after the others had their turn.
    Again,
    /// The connection is over.
    End,
}

impl Connection {
    /// A connection whose session has been added to the core.
    pub fn new(core: Shared, id: SessionId, stream: Rc<Stream>) -> Self {
        Self::with_input(core, id, stream, BytesMut::new())
    }

    /// The same, of which this has been read already.
    pub(crate) fn with_input(
        core: Shared,
        id: SessionId,
        stream: Rc<Stream>,
        input: BytesMut,
    ) -> Self {
        Self {
            core,
            id,
            stream,
            input,
            parser: CommandParser::new(),
            wait: None,
            has_backlog: false,
            let_others_first: false,
        }
    }

    fn step(&mut self, context: &mut Context<'_>) -> Next {
        let shared = Rc::clone(&self.core);
        let mut core = shared.borrow_mut();
        let Some(mut session) = core.clients.sessions_mut().take(self.id) else {
            return Next::End; // killed and forgotten by another session
        };
        let changes_before = core.shard.keyspace().changes_count;
        let mut next = self.step_with(&mut core, &mut session, context);
        self.show_input(&mut session);
        memory_limit::count_session(&mut core, &mut session);
        if session.closing == Closing::Now {
            next = Next::End;
        }
        core.clients.sessions_mut().put_back(session);
        let changes_count = core
            .shard
            .keyspace()
            .changes_count
            .saturating_sub(changes_before);
        expiry::expire_for_writer(&mut core, changes_count);
        next
    }

    fn step_with(
        &mut self,
        core: &mut Core,
        session: &mut Session,
        context: &mut Context<'_>,
    ) -> Next {
        remember_waker(session, context);
        if std::mem::take(&mut session.gives_input_back) && self.input.is_empty() {
            self.input = BytesMut::new();
        }
        if session.closing == Closing::Now {
            return Next::End;
        }
        self.end_wait_in_time(core, session, context);
        let was_over_bounds = self.is_over_bounds(core, session);
        let mut read = self.read(core, session, context);
        let count_before = session.commands_count;
        let limit = output_limit(&core.config.output_limits, session);
        session.out.reply.set_bytes_max(limit.bytes_max());
        let ran = self.run_commands(core, session);
        session.out.reply.set_bytes_max(usize::MAX);
        if session.out.reply.has_overflowed() {
            close_for_output(session);
            return Next::End;
        }
        if session.waits_for_keys() {
            // At the limit nothing more is read, not the input's end either: the next element would go to one who has gone.
            check_query_buffer(core, session, self.input.len());
        }
        let has_run = session.commands_count != count_before;
        if session.upstream.is_some() && upstream::drive(core, session, context) {
            read = Next::Again; // commands may go on that waited for replies
        }
        self.follow_wait(session, context);
        if self.lets_others_first(core, session, has_run) {
            return Next::Again;
        }
        let was_held_back = is_held_back(session);
        let sent = match session.send(&mut core.process.stats_mut().traffic) {
            Ok(sent) => sent,
            Err(error) => {
                debug!(id = session.id.0, %error, "connection broken while sending");
                return Next::End;
            }
        };
        if sent && self.may_end(core, session) {
            return Next::End;
        }
        if was_held_back && !is_held_back(session) {
            read = Next::Again; // there is room for what the leader sent
        }
        if was_over_bounds && !self.is_over_bounds(core, session) {
            // Nothing was read, so nobody has asked to be woken for what has arrived meanwhile.
            read = Next::Again;
        }
        if !sent && self.await_writable(context) == Next::Again {
            return Next::Again;
        }
        if exceeds_output_limit(&core.config.output_limits, session) {
            close_for_output(session);
            return Next::End;
        }
        if read == Next::Again || ran == Next::Again {
            Next::Again
        } else {
            Next::Wait
        }
    }

    /// Whether the replies of commands that have just run wait until the other connections that are ready had
    /// their turn. Sent one by one between the commands of others, they would each wake a client that has just
    /// gone to sleep, which costs more than small commands do.
    fn lets_others_first(&mut self, core: &Core, session: &Session, has_run: bool) -> bool {
        let bytes = session.out.sendable().len();
        self.let_others_first = has_run
            && !self.let_others_first
            && (1..SENT_AT_ONCE_BYTES_MIN).contains(&bytes)
            && session.closing == Closing::No
            && core.clients.sessions().len() > 1;
        self.let_others_first
    }

    /// Whether nothing is left to do for a session that is ending.
    fn may_end(&self, core: &Core, session: &Session) -> bool {
        let is_owed = session
            .upstream
            .as_ref()
            .is_some_and(|one| one.expects_reply())
            || session.blocked.as_ref().is_some_and(|one| one.is_work);
        // What waits for other clients may do so for ever: it goes with its client.
        let has_work = self.has_backlog
            && !session.waits_for_keys()
            && !core.clients.pause().is_waiting(session.id);
        let is_done = session.has_hung_up && !has_work && !is_owed;
        let wants_to = session.closing != Closing::No || is_done;
        wants_to && !session.out.is_holding() || session.closing == Closing::Now
    }

    // ---- input ---------------------------------------------------------------------------------

    /// Reads what has arrived, unless there is enough to do already.
    fn read(&mut self, core: &mut Core, session: &mut Session, context: &mut Context<'_>) -> Next {
        if session.has_hung_up
            || session.closing != Closing::No
            || self.is_over_bounds(core, session)
        {
            return Next::Wait;
        }
        loop {
            match self.stream.poll_readable(context) {
                Poll::Pending => return Next::Wait,
                Poll::Ready(Err(_)) => {
                    session.closing = Closing::Now;
                    return Next::Again;
                }
                Poll::Ready(Ok(())) => {}
            }
            self.input.reserve(READ_BYTES.max(self.wanted_bytes()));
            match self.stream.try_read(&mut self.input) {
                Ok(0) => {
                    session.has_hung_up = true;
                    return Next::Again;
                }
                Ok(count) => {
                    core.process.stats_mut().traffic.received_bytes += count as u64;
                    core.process.stats_mut().traffic.reads_count += 1;
                    session.active = Instant::now();
                    // What filled the buffer may be followed by more: that is for the next poll.
                    return if self.input.len() == self.input.capacity() {
                        Next::Again
                    } else {
                        self.drained(context)
                    };
                }
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                Err(error) => {
                    debug!(id = session.id.0, %error, "connection broken while reading");
                    session.closing = Closing::Now;
                    return Next::Again;
                }
            }
        }
    }

    /// Asks to be woken for what arrives next.
    fn drained(&self, context: &mut Context<'_>) -> Next {
        self.stream.note_drained();
        match self.stream.poll_readable(context) {
            Poll::Pending => Next::Wait,
            Poll::Ready(_) => Next::Again,
        }
    }

    /// Beyond its own bounds only this connection stops being read.
    fn is_over_bounds(&self, core: &Core, session: &Session) -> bool {
        let has_enough = session.blocked.is_some() || self.has_backlog;
        // The end of the input stands behind all of it, and who has gone must not be given an element.
        let waits = has_enough && self.input.len() >= READ_BYTES && !session.waits_for_keys();
        waits
            || self.input.len() >= core.config.query_buffer_bytes_max
            || session.out.len() >= core.config.held_bytes_max && session.out.is_holding()
    }

    /// How much room the rest of a long argument deserves: doubled steps, not the client's word.
    fn wanted_bytes(&self) -> usize {
        self.input.len().min(1 << 20)
    }

    // ---- commands ------------------------------------------------------------------------------

    fn run_commands(&mut self, core: &mut Core, session: &mut Session) -> Next {
        if session.blocked.is_some() || session.closing != Closing::No {
            if std::mem::take(&mut session.refuses_input) {
                self.refuse_backlog(core, session);
            }
            return Next::Wait;
        }
        let awaits_retry = session.upstream.is_some() && !retry::run_pending(core, session);
        if awaits_retry || core.is_closed_to(session) {
            self.has_backlog = !self.input.is_empty();
            return Next::Wait;
        }
        if self.input.is_empty() {
            return Next::Wait;
        }
        core.tick();
        self.show_input(session);
        self.has_backlog = false;
        let mut turn = Turn::begin(core);
        let next = loop {
            if let Some(next) = self.run_round(core, session, &mut turn) {
                break next;
            }
        };
        let took = core
            .execution
            .command_began()
            .saturating_duration_since(turn.began);
        core.process.stats_mut().record_task_time(took);
        commit::end_time_slice(core, session, turn.commands_count);
        self.consume(turn.at);
        // A share that the last command used up leaves nothing: a client that has hung up is done then.
        self.has_backlog &= !self.input.is_empty();
        next
    }

    /// Answers each command that has arrived with a definite error (RULES.md 6). Not behind one that has no reply yet, as the
    /// first error would be taken for that; and another node tells its clients itself.
    fn refuse_backlog(&mut self, core: &mut Core, session: &mut Session) {
        if session.blocked.is_some() || session.is_forwarded() {
            return;
        }
        let limits = limits_of(core, session);
        self.parser.reset();
        loop {
            match self.parser.parse(&self.input, &limits) {
                Ok(Progress::Command { consumed_bytes }) => {
                    dispatch::refuse(core, session, &Refusal::NoLeader);
                    self.input.advance(consumed_bytes);
                }
                Ok(Progress::Empty { consumed_bytes }) => self.input.advance(consumed_bytes),
                Ok(Progress::Incomplete { .. }) | Err(_) => return,
            }
        }
    }

    /// Parses some commands ahead and runs them. Returns how the poll goes on, once it is over.
    fn run_round(
        &mut self,
        core: &mut Core,
        session: &mut Session,
        turn: &mut Turn,
    ) -> Option<Next> {
        let limits = limits_of(core, session);
        // A command may change the limits of those behind it only by authenticating.
        let count_max = match limits.stage {
            Stage::Authenticated => COMMANDS_PER_POLL_MAX,
            Stage::Unauthenticated => 1,
        };
        let input = self.input.get(turn.at..).unwrap_or_default();
        let from = turn.at;
        let (ahead, rest) = Pipeline::parse(&mut self.parser, input, &limits, count_max);
        if ahead.is_empty() {
            let waiting_bytes = input.len();
            drop(ahead);
            return match rest {
                Rest::Inline => self.run_inline(core, session, turn, &limits),
                Rest::Unfinished | Rest::More => {
                    check_query_buffer(core, session, waiting_bytes);
                    Some(Next::Wait)
                }
                Rest::Malformed(error) => {
                    refuse_input(core, session, &error);
                    Some(Next::Wait)
                }
            };
        }
        ahead.warm(core.shard.keyspace(), session.database);
        for (arguments, end) in ahead.iter() {
            let flow = if arguments.is_empty() {
                Flow::Go
            } else {
                dispatch::dispatch_renamed(core, session, arguments)
            };
            if let Some(next) = turn.after(core, flow, from + end) {
                self.has_backlog = flow == Flow::Park || next == Next::Again;
                // What was parsed ahead may be parsed again: the parser may stand behind it.
                self.parser.reset();
                return Some(next);
            }
        }
        matches!(rest, Rest::Unfinished).then(|| {
            check_query_buffer(core, session, self.input.len() - turn.at);
            Next::Wait
        })
    }

    /// Runs one inline command, whose words stand in the parser.
    fn run_inline(
        &mut self,
        core: &mut Core,
        session: &mut Session,
        turn: &mut Turn,
        limits: &Limits,
    ) -> Option<Next> {
        let input = self.input.get(turn.at..).unwrap_or_default();
        match self.parser.parse(input, limits) {
            Ok(Progress::Empty { consumed_bytes }) => {
                turn.at += consumed_bytes;
                None
            }
            Ok(Progress::Command { consumed_bytes }) => {
                let arguments: SmallVec<[&[u8]; ARGUMENTS_INLINE]> =
                    self.parser.arguments(input).collect();
                let flow = dispatch::dispatch_renamed(core, session, &arguments);
                let next = turn.after(core, flow, turn.at + consumed_bytes);
                self.has_backlog = flow == Flow::Park || next == Some(Next::Again);
                next
            }
            Ok(Progress::Incomplete { .. }) => {
                check_query_buffer(core, session, input.len());
                Some(Next::Wait)
            }
            Err(error) => {
                refuse_input(core, session, &error);
                Some(Next::Wait)
            }
        }
    }

    /// What `CLIENT LIST` and `timeout` know of the input.
    fn show_input(&self, session: &mut Session) {
        session.has_backlog = self.has_backlog;
        session.input_bytes = self.input.len();
        session.input_free_bytes = self.input.capacity() - self.input.len();
    }

    fn consume(&mut self, bytes: usize) {
        self.input.advance(bytes);
        // After large commands more of them may come: the buffer goes after the first small ones.
        let is_large = self.input.capacity() > KEPT_INPUT_BYTES_MAX;
        if is_large && self.input.is_empty() && bytes < KEPT_INPUT_BYTES_MAX {
            self.input = BytesMut::with_capacity(READ_BYTES);
        }
        if self.input.is_empty() {
            // Takes the room in front back, which moves nothing while nothing is there.
            self.input.reserve(READ_BYTES);
        }
    }

    // ---- waiting -------------------------------------------------------------------------------

    /// Answers for a command whose time is over.
    fn end_wait_in_time(
        &mut self,
        core: &mut Core,
        session: &mut Session,
        context: &mut Context<'_>,
    ) {
        if session.blocked.is_none() {
            self.wait = None;
        }
        if let Some(wait) = &mut self.wait
            && wait.as_mut().poll(context).is_ready()
        {
            self.wait = None;
            core.tick();
            blocking::time_out(core, session);
        }
    }

    /// Sets an alarm for a command that began to wait.
    fn follow_wait(&mut self, session: &Session, context: &mut Context<'_>) {
        let deadline = session
            .blocked
            .as_ref()
            .and_then(|blocked| blocked.deadline);
        let Some(deadline) = deadline else {
            return;
        };
        let wait = self
            .wait
            .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline.into())));
        if wait.as_mut().poll(context).is_ready() {
            context.waker().wake_by_ref();
        }
    }

    fn await_writable(&self, context: &mut Context<'_>) -> Next {
        match self.stream.poll_writable(context) {
            Poll::Pending => Next::Wait,
            Poll::Ready(_) => Next::Again,
        }
    }
}

/// One connection's share of a turn.
struct Turn {
    began: Instant,
    ends: Instant,
    commands_count: usize,
    /// How much of the input has been executed.
    at: usize,
}

impl Turn {
    fn begin(core: &mut Core) -> Self {
        let began = Instant::now();
        core.execution.start_timing(began);
        Self {
            began,
            ends: began + POLL_TIME_MAX,
            commands_count: 0,
            at: 0,
        }
    }

    /// Takes note of a command that ended so in the input; says how to go on if the share is used up.
    fn after(&mut self, core: &Core, flow: Flow, end: usize) -> Option<Next> {
        if flow == Flow::Park {
            return Some(Next::Wait);
        }
        self.at = end;
        self.commands_count += 1;
        let is_used_up = self.commands_count >= COMMANDS_PER_POLL_MAX
            || core.execution.command_began() >= self.ends;
        match flow {
            Flow::Stop => Some(Next::Wait),
            _ if is_used_up => Some(Next::Again),
            _ => None,
        }
    }
}

/// Whether replies of the leader wait until the client has taken others.
fn is_held_back(session: &Session) -> bool {
    let upstream = session.upstream.as_ref();
    upstream.is_some_and(|upstream| upstream.is_held_back(session))
}

fn limits_of(core: &Core, session: &Session) -> Limits {
    Limits {
        bulk_bytes_max: core.config.bulk_bytes_max,
        stage: if session.may_run_commands() {
            Stage::Authenticated
        } else {
            Stage::Unauthenticated
        },
    }
}

/// Closes a connection whose input that cannot be executed has become larger than its buffer may be.
fn check_query_buffer(core: &Core, session: &mut Session, waiting_bytes: usize) {
    if waiting_bytes >= core.config.query_buffer_bytes_max {
        warn!(
            id = session.id.0,
            "connection closed: client-query-buffer-limit reached"
        );
        session.closing = Closing::Now;
    }
}

fn refuse_input(core: &mut Core, session: &mut Session, error: &ProtocolError) {
    debug!(id = session.id.0, %error, "connection closed after malformed input");
    error.write_to(&mut session.out.reply);
    completion::end_command(core, session, 0);
    session.closing = Closing::AfterReplies;
}

fn remember_waker(session: &mut Session, context: &Context<'_>) {
    let waker = context.waker();
    if !session
        .waker
        .as_ref()
        .is_some_and(|known| known.will_wake(waker))
    {
        session.waker = Some(waker.clone());
    }
}

impl Future for Connection {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match self.step(context) {
            Next::Wait => Poll::Pending,
            // The runtime looks at the sockets before it comes back. A task that wakes itself would get 61 shares before that.
            Next::Again if !self.input.is_empty() => {
                let yielded = pin!(tokio::task::yield_now()).poll(context);
                debug_assert!(
                    yielded.is_pending(),
                    "its first poll only asks for the next"
                );
                Poll::Pending
            }
            Next::Again => {
                context.waker().wake_by_ref();
                Poll::Pending
            }
            Next::End => Poll::Ready(()),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.stream.end();
        // The runtime may drop tasks while the core is borrowed only when the process ends.
        if let Ok(mut core) = self.core.try_borrow_mut() {
            remove_session(&mut core, self.id);
        }
    }
}

/// Forgets a session whose connection has ended.
fn remove_session(core: &mut Core, id: SessionId) {
    let Some(mut session) = core.clients.sessions_mut().remove(id) else {
        return;
    };
    blocking::forget_blocked(core, &mut session);
    watch::clear(&mut core.shard, &mut session);
    if session.tracking.is_some() {
        tracking::forget_tracking(core, id);
    }
    core.clients.forget(&session);
}
