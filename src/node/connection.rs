//! The task of one client connection: it reads the socket, dispatches commands, and sends the
//! replies that have been released. `commands` parses and dispatches. If an I/O thread
//! serves the socket, the task reads and writes the session's pipe instead.
//!
//! Each poll runs one bounded time slice of commands, so that no client starves the others. See
//! "Bounded work" in `docs/internals/invariants.md`.
//!
//! `drain` paces a pipeline with large replies. `idle` closes connections that send nothing.

mod commands;
mod drain;
pub(crate) mod idle;

use std::future::Future;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::{Buf, BytesMut};
use holdfast_net::Stream;
use holdfast_resp::CommandParser;
use tokio::time::Sleep;
use tracing::debug;

use crate::client::forwarding::upstream;
use crate::client::input_buffer::make_room;
use crate::client::io_threads::Received;
use crate::client::output_limits::{close_for_output, exceeds_output_limit, output_limit};
use crate::client::session::{Closing, Origin, Session, SessionId};
use crate::node::admission::waiting;
use crate::node::client_memory;
use crate::node::core::{Core, Shared};
use crate::node::exec::blocking;
use crate::node::files::inputs;
use crate::node::maintenance::expiry;
use crate::node::push::tracking;
use crate::platform::clock;
use crate::raft_group::watch;
use commands::check_query_buffer;
use drain::Drain;

/// The least free capacity for one read from the socket.
const READ_BYTES: usize = 16 * 1024;
/// An input buffer larger than this is freed once commands no longer need it.
const KEPT_INPUT_BYTES_MAX: usize = 64 * 1024;
/// The buffer of a longer command is freed at once.
const REUSED_INPUT_BYTES_MAX: usize = 8 << 20;
/// Output of at least this size is sent at once, without yielding to other connections first.
const SENT_AT_ONCE_BYTES_MIN: usize = 16 * 1024;

/// The task of one connection. It ends when the connection does.
pub(crate) struct Connection {
    core: Shared,
    id: SessionId,
    stream: Rc<Stream>,
    input: BytesMut,
    /// If the input holds only the start of one command: how much that lacks at least.
    missing_bytes: usize,
    parser: CommandParser,
    /// The timer of the command in which the session is blocked.
    block_timer: Option<Pin<Box<Sleep>>>,
    /// Whether the last poll left complete commands unexecuted. Reading then pauses, or a
    /// pipelining client's input would grow while other connections run.
    has_backlog: bool,
    /// Set while that backlog waits for the client to read.
    drain: Option<Drain>,
    /// Whether the last poll put off sending. See [`Self::defers_send`].
    is_send_deferred: bool,
}

/// What the task does after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// Sleep until woken.
    Wait,
    /// Yield to other tasks, and then continue.
    Again,
    /// Close the connection.
    End,
}

impl Connection {
    /// The task for a session that is already in the session table.
    pub(crate) fn new(core: Shared, id: SessionId, stream: Rc<Stream>) -> Self {
        Self::with_input(core, id, stream, BytesMut::new())
    }

    /// Like [`Self::new`], with input that has already been read from the socket.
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
            missing_bytes: 0,
            parser: CommandParser::new(),
            block_timer: None,
            has_backlog: false,
            drain: None,
            is_send_deferred: false,
        }
    }

    fn step(&mut self, context: &mut Context<'_>) -> Next {
        let shared = Rc::clone(&self.core);
        let mut core = shared.borrow_mut();
        let Some(mut session) = core.clients.sessions_mut().take(self.id) else {
            return Next::End; // Another session has killed and removed it.
        };
        let changes_before = core.group.keyspace().changes_count;
        let mut next = self.serve(&mut core, &mut session, context);
        self.publish_input_state(&mut session);
        waiting::forget_past_change(&mut session);
        client_memory::count_session(&mut core, &mut session);
        if session.closing == Closing::Now {
            next = Next::End;
        }
        // A script outlives its client, and the receipt of its effects needs the reply.
        if next == Next::End && session.is_forwarded() && core.execution.scripts().runs_for(self.id)
        {
            (session.closing, next) = (Closing::Now, Next::Wait);
        }
        session.io.is_runnable = next == Next::Again;
        core.clients.sessions_mut().put_back(session);
        let changes_count = core
            .group
            .keyspace()
            .changes_count
            .saturating_sub(changes_before);
        expiry::expire_for_writer(&mut core, changes_count);
        next
    }

    /// Reads, executes and sends, each as far as is possible without blocking.
    fn serve(&mut self, core: &mut Core, session: &mut Session, context: &mut Context<'_>) -> Next {
        remember_waker(session, context);
        if std::mem::take(&mut session.gives_input_back) && self.input.is_empty() {
            self.input = BytesMut::new();
            if let Some(pipe) = session.io.pipe_mut() {
                pipe.free_input();
            }
        }
        if session.closing == Closing::Now || session.has_lost_channel() {
            return Next::End;
        }
        self.check_block_timer(core, session, context);
        let was_read_paused = self.is_read_paused(core, session);
        let mut read = self.read(core, session, context);
        let count_before = session.commands_count;
        let limit = output_limit(&core.config.output_limits, session);
        session.out.reply.set_bytes_max(limit.bytes_max());
        let ran = self.run_unless_draining(core, session, context);
        session.out.reply.set_bytes_max(usize::MAX);
        if session.out.reply.has_overflowed() {
            close_for_output(session);
            return Next::End;
        }
        if session.waits_for_keys() {
            // At the limit reading stops, so EOF would go unnoticed and a disconnected client could
            // pop an element. Close the connection instead.
            check_query_buffer(core, session, self.input.len());
        }
        let has_run = session.commands_count != count_before;
        if session.upstream.is_some() && upstream::relay::drive(core, session, context) {
            read = Next::Again; // Commands that waited for the leader's replies can run.
        }
        self.arm_block_timer(session, context);
        if self.defers_send(core, session, has_run) {
            return Next::Again;
        }
        let was_held_back = is_held_back(session);
        let sent = match session.send(&mut core.stats.traffic) {
            Ok(sent) => sent,
            Err(error) => {
                debug!(id = session.id.0, %error, "connection closed: write failed");
                return Next::End;
            }
        };
        if sent && self.may_end(session) && is_flushed(session, context) {
            return Next::End;
        }
        if was_held_back && !is_held_back(session) || sent && self.drain.is_some() {
            read = Next::Again; // There is room for more replies.
        }
        if was_read_paused && !self.is_read_paused(core, session) {
            // Reading was skipped, so no waker is registered for input that has arrived since.
            read = Next::Again;
        }
        if !sent && self.await_writable(session, context) == Next::Again {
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

    /// Runs a time slice, unless the client is still reading the replies of the last one.
    #[inline]
    fn run_unless_draining(
        &mut self,
        core: &mut Core,
        session: &mut Session,
        context: &mut Context<'_>,
    ) -> Next {
        if let Some(drain) = &mut self.drain {
            if session.closing == Closing::No && !drain.is_over(session, context) {
                return Next::Wait;
            }
            self.drain = None;
        }
        let earlier_bytes = session.out.len();
        let ran = self.run_commands(core, session);
        if ran == Next::Again && self.has_backlog {
            self.drain = Drain::after_slice(session, earlier_bytes);
        }
        ran
    }

    /// Whether to let the other ready connections run before these replies are sent. Sending
    /// between the commands of other connections would wake each client just after it has gone to
    /// sleep, which costs more than small commands do. The second poll is not worth it for the only
    /// active client, or if an I/O thread sends.
    fn defers_send(&mut self, core: &mut Core, session: &Session, has_run: bool) -> bool {
        let bytes = session.out.sendable().len();
        self.is_send_deferred = has_run
            && core.clients.sessions_mut().note_active(session.id)
            && !self.is_send_deferred
            && (1..SENT_AT_ONCE_BYTES_MIN).contains(&bytes)
            && session.closing == Closing::No
            && session.stream.has_socket()
            && session.io.pipe().is_none();
        self.is_send_deferred
    }

    /// Whether the session is ending and has nothing left to execute or wait for.
    fn may_end(&self, session: &Session) -> bool {
        let expects_reply = || match &session.blocked {
            Some(blocked) => blocked.is_work,
            None => session.expects_leaders_reply(),
        };
        // A command that waits for other clients might wait forever, so it ends with its client.
        let has_work =
            self.has_backlog && !session.waits_for_keys() && !waiting::ends_with_client(session);
        let is_done = session.has_hung_up && !has_work && !expects_reply();
        let should_close = session.closing != Closing::No || is_done;
        should_close && !session.out.is_holding() || session.closing == Closing::Now
    }

    // ---- input ---------------------------------------------------------------------------------

    /// Reads from the socket once, unless reading is paused.
    fn read(&mut self, core: &mut Core, session: &mut Session, context: &mut Context<'_>) -> Next {
        if session.has_hung_up
            || session.closing != Closing::No
            || self.is_read_paused(core, session)
        {
            return Next::Wait;
        }
        let traffic = &mut core.stats.traffic;
        let received = match session.io.pipe_mut() {
            Some(pipe) => pipe.receive(&mut self.input, self.missing_bytes, context),
            None => self.read_socket(context),
        };
        let (count, next) = match received {
            Received::Nothing => return Next::Wait,
            Received::All(count) => (count, Next::Wait),
            Received::Part(count) => (count, Next::Again),
            Received::End => {
                session.has_hung_up = true;
                return Next::Again;
            }
            Received::Broken(error) => {
                debug!(id = session.id.0, %error, "connection closed: read failed");
                session.closing = Closing::Now;
                return Next::Again;
            }
        };
        self.missing_bytes = self.missing_bytes.saturating_sub(count);
        traffic.received_bytes += count as u64;
        // An I/O thread counts its own reads.
        traffic.reads_count += u64::from(session.io.pipe().is_none());
        session.active = clock::now();
        next
    }

    #[inline]
    fn read_socket(&mut self, context: &mut Context<'_>) -> Received {
        loop {
            match self.stream.poll_readable(context) {
                Poll::Pending => return Received::Nothing,
                Poll::Ready(Err(error)) => return Received::Broken(error),
                Poll::Ready(Ok(())) => {}
            }
            make_room(&mut self.input, READ_BYTES, self.missing_bytes);
            match self.stream.try_read(&mut self.input) {
                Ok(0) => return Received::End,
                // A full buffer suggests more input, which the next poll reads.
                Ok(count) if self.input.len() == self.input.capacity() => {
                    return Received::Part(count);
                }
                Ok(count) => {
                    self.stream.note_drained();
                    return match self.stream.poll_readable(context) {
                        Poll::Pending => Received::All(count),
                        Poll::Ready(_) => Received::Part(count),
                    };
                }
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                Err(error) => return Received::Broken(error),
            }
        }
    }

    /// Per-connection backpressure: whether too much input or held output is buffered to read more.
    fn is_read_paused(&self, core: &Core, session: &Session) -> bool {
        let held_bytes_max = core.config.replication.tuning().held_bytes_max;
        let has_enough = session.blocked.is_some() || self.has_backlog;
        // Keep reading while blocked on keys. EOF shows only after all buffered input, and a
        // disconnected client must not pop an element. Nor must a write run that its client has
        // given up during a leader change.
        let waits = has_enough
            && self.input.len() >= READ_BYTES
            && !session.waits_for_keys()
            && (self.input.len() >= held_bytes_max || !waiting::reads_ahead(session));
        waits
            || self.input.len() >= core.config.query_buffer_bytes_max && !session.origin.is_shard()
            || session.out.len() >= held_bytes_max && session.out.is_holding()
    }

    /// Copies the state of the input buffer to the session, for CLIENT LIST, the idle check and
    /// `maxmemory`.
    fn publish_input_state(&self, session: &mut Session) {
        session.io.set_has_backlog(self.has_backlog);
        session.input_bytes = self.input.len();
        session.input_free_bytes = self.input.capacity() - self.input.len();
        if let Origin::Shard(link) = &mut session.origin {
            link.input_memory.resize(self.input.capacity());
        }
    }

    fn consume(&mut self, bytes: usize) {
        self.input.advance(bytes);
        // More large commands may follow, so a large buffer is freed only after small ones.
        let is_large = self.input.capacity() > KEPT_INPUT_BYTES_MAX;
        let is_needless = is_large && bytes < KEPT_INPUT_BYTES_MAX;
        if self.input.is_empty() && (is_needless || bytes > REUSED_INPUT_BYTES_MAX) {
            self.input = BytesMut::with_capacity(READ_BYTES);
        }
        if self.input.is_empty() {
            // Reclaims the consumed front of the buffer. While it is empty, that copies nothing.
            self.input.reserve(READ_BYTES);
        }
    }

    // ---- waiting -------------------------------------------------------------------------------

    /// Times out the blocked command if its timer has fired.
    fn check_block_timer(
        &mut self,
        core: &mut Core,
        session: &mut Session,
        context: &mut Context<'_>,
    ) {
        if session.blocked.is_none() {
            self.block_timer = None;
        }
        if let Some(timer) = &mut self.block_timer
            && timer.as_mut().poll(context).is_ready()
        {
            self.block_timer = None;
            core.tick();
            blocking::time_out(core, session);
        }
    }

    /// Starts the timer of a command that has blocked with a timeout.
    fn arm_block_timer(&mut self, session: &Session, context: &mut Context<'_>) {
        let deadline = session
            .blocked
            .as_ref()
            .and_then(|blocked| blocked.deadline);
        let Some(deadline) = deadline else {
            return;
        };
        let timer = self
            .block_timer
            .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline.into())));
        if timer.as_mut().poll(context).is_ready() {
            context.waker().wake_by_ref();
        }
    }

    fn await_writable(&self, session: &Session, context: &mut Context<'_>) -> Next {
        let is_writable = match session.io.pipe() {
            Some(pipe) => pipe.poll_flushed(context).is_ready(),
            None => self.stream.poll_writable(context).is_ready(),
        };
        if is_writable { Next::Again } else { Next::Wait }
    }
}

/// Whether the connection can close without losing output that it has sent. If not, the task is
/// woken when it can.
fn is_flushed(session: &Session, context: &Context<'_>) -> bool {
    let pipe = session.io.pipe();
    session.closing == Closing::Now || pipe.is_none_or(|pipe| pipe.poll_flushed(context).is_ready())
}

/// Whether the leader's stream stays unread until the replica has accepted more of it.
fn is_held_back(session: &Session) -> bool {
    let link = session.link();
    link.is_some_and(|link| upstream::relay::is_held_back(link, session))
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
            // `yield_now` makes the runtime poll the sockets first. A task that wakes itself would
            // get 61 time slices before that.
            Next::Again if !self.input.is_empty() => {
                let yielded = pin!(tokio::task::yield_now()).poll(context);
                debug_assert!(
                    yielded.is_pending(),
                    "the first poll of yield_now only reschedules the task"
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
        // An I/O thread ends its stream itself, after the last output.
        if !matches!(*self.stream, Stream::Shared(_)) {
            self.stream.end();
        }
        // The core can be borrowed here only when the runtime drops its tasks at exit.
        if let Ok(mut core) = self.core.try_borrow_mut() {
            remove_session(&mut core, self.id);
        }
    }
}

/// Removes all state of a session whose connection has ended.
fn remove_session(core: &mut Core, id: SessionId) {
    let Some(mut session) = core.clients.sessions_mut().remove(id) else {
        return;
    };
    blocking::forget_blocked(core, &mut session);
    inputs::forget(core, id);
    watch::clear(&mut core.group, &mut session);
    if session.tracking.is_some() {
        tracking::forget_tracking(core, id);
    }
    core.stats.activity.count_closed(&session.usage);
    core.clients.forget(&session);
}
