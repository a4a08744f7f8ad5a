//! Parses a connection's buffered input and dispatches the commands, for one time slice.

use std::time::{Duration, Instant};

use bytes::Buf;
use holdfast_resp::{Limits, Progress, ProtocolError, Stage};
use smallvec::SmallVec;
use tracing::{debug, warn};

use super::{Connection, Next};
use crate::client::pipeline::{Pipeline, Rest};
use crate::client::refusal::Refusal;
use crate::client::requests::Wait;
use crate::client::session::{BufferLimit, Closing, Session};
use crate::node::admission::waiting;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::node::exec::flow;
use crate::node::exec::flow::Flow;
use crate::node::logins::{self, Stop, certificate};
use crate::node::routing::dispatch;
use crate::node::routing::retry;
use crate::node::tasks::commit;
use crate::platform::clock;

/// The most commands in one time slice.
const SLICE_COMMANDS_MAX: usize = 64;
/// A time slice ends after the command that passes this duration.
const SLICE_TIME_MAX: Duration = Duration::from_micros(200);
/// How many arguments of an inline command fit on the stack.
const ARGUMENTS_INLINE: usize = 16;

impl Connection {
    /// Runs buffered commands for one time slice.
    pub(super) fn run_commands(&mut self, core: &mut Core, session: &mut Session) -> Next {
        if session.blocked.is_some() || session.closing != Closing::No {
            if session.io.take_refuses_input() {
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
        self.publish_input_state(session);
        self.has_backlog = false;
        let mut slice = TimeSlice::begin(core);
        let next = loop {
            if let Some(next) = self.run_pipeline(core, session, &mut slice) {
                break next;
            }
        };
        let took = core
            .execution
            .command_began()
            .saturating_duration_since(slice.began);
        let stats = &mut core.stats;
        stats.record_task_time(took);
        stats.activity.count_slice(slice.commands_count);
        commit::end_time_slice(core, session, slice.commands_count);
        session
            .usage
            .note_slice(slice.consumed_bytes, slice.commands_count);
        self.consume(slice.consumed_bytes);
        // If the last command used up the slice, nothing is left, and a client that has hung up can
        // be closed.
        self.has_backlog &= !self.input.is_empty();
        next
    }

    /// Answers each buffered command with a definite error.
    fn refuse_backlog(&mut self, core: &mut Core, session: &mut Session) {
        let limits = limits_of(core, session);
        self.parser.reset();
        loop {
            match self.parser.parse(&self.input, &limits) {
                Ok(Progress::Command { consumed_bytes }) => {
                    flow::refuse(core, session, &Refusal::NoLeader);
                    self.input.advance(consumed_bytes);
                }
                Ok(Progress::Empty { consumed_bytes }) => self.input.advance(consumed_bytes),
                Ok(Progress::Incomplete { .. }) | Err(_) => return,
            }
        }
    }

    /// Parses a group of commands and runs them. Returns `Some` when the time slice ends.
    fn run_pipeline(
        &mut self,
        core: &mut Core,
        session: &mut Session,
        slice: &mut TimeSlice,
    ) -> Option<Next> {
        let limits = limits_of(core, session);
        // Authentication changes the limits for later commands, so do not parse past it.
        let count_max = match limits.stage {
            Stage::Authenticated => SLICE_COMMANDS_MAX,
            Stage::Unauthenticated => 1,
        };
        let input = self.input.get(slice.consumed_bytes..).unwrap_or_default();
        let from = slice.consumed_bytes;
        let pipe = session.io.pipe_mut();
        let mut pipeline = Pipeline::new();
        let rest = match pipe.and_then(|pipe| pipe.parsed(input, &limits)) {
            Some(parsed) => parsed.fill(&mut pipeline, input),
            None => pipeline.parse(&mut self.parser, input, &limits, count_max),
        };
        if pipeline.is_empty() {
            let missing_bytes = pipeline.missing_bytes;
            drop(pipeline);
            return match rest {
                Rest::Inline => self.run_inline(core, session, slice, &limits),
                Rest::Unfinished | Rest::More => {
                    self.missing_bytes = missing_bytes;
                    check_query_buffer(core, session, self.input.len() - slice.consumed_bytes);
                    Some(Next::Wait)
                }
                Rest::Malformed(error) => Some(self.refuse_input(core, session, &error)),
            };
        }
        pipeline.prefetch(core.group.keyspace(), session.database);
        for (arguments, end) in pipeline.iter() {
            let flow = if arguments.is_empty() {
                Flow::Go
            } else {
                session.usage.note_command(from + end);
                dispatch::dispatch_renamed(core, session, arguments)
            };
            if let Some(next) = slice.advance(core, flow, from + end) {
                self.has_backlog = flow == Flow::Park || next == Next::Again;
                // The remaining commands are parsed again, so drop the parser's progress beyond
                // them.
                self.parser.reset();
                return Some(next);
            }
        }
        matches!(rest, Rest::Unfinished).then(|| {
            self.missing_bytes = pipeline.missing_bytes;
            check_query_buffer(core, session, self.input.len() - slice.consumed_bytes);
            Next::Wait
        })
    }

    /// Runs one inline command. Returns `Some` when the time slice ends.
    fn run_inline(
        &mut self,
        core: &mut Core,
        session: &mut Session,
        slice: &mut TimeSlice,
        limits: &Limits,
    ) -> Option<Next> {
        let input = self.input.get(slice.consumed_bytes..).unwrap_or_default();
        match self.parser.parse(input, limits) {
            Ok(Progress::Empty { consumed_bytes }) => {
                slice.consumed_bytes += consumed_bytes;
                None
            }
            Ok(Progress::Command { consumed_bytes }) => {
                let arguments: SmallVec<&[u8], ARGUMENTS_INLINE> =
                    self.parser.arguments(input).collect();
                let end = slice.consumed_bytes + consumed_bytes;
                session.usage.note_command(end);
                let flow = dispatch::dispatch_renamed(core, session, &arguments);
                let next = slice.advance(core, flow, end);
                self.has_backlog = flow == Flow::Park || next == Some(Next::Again);
                next
            }
            Ok(Progress::Incomplete { .. }) => {
                check_query_buffer(core, session, input.len());
                Some(Next::Wait)
            }
            Err(error) => Some(self.refuse_input(core, session, &error)),
        }
    }

    /// Answers malformed input and closes the connection, once the leader has answered the
    /// commands before it.
    fn refuse_input(
        &mut self,
        core: &mut Core,
        session: &mut Session,
        error: &ProtocolError,
    ) -> Next {
        if session.requests.has_forwarded() {
            self.keep_input();
            return Next::Wait;
        }
        let needs_login = matches!(
            error,
            ProtocolError::CountUnauthenticated | ProtocolError::LengthUnauthenticated
        );
        match needs_login.then(|| logins::prepare_unread(core, session)) {
            Some(Err(Stop::Wait)) => {
                waiting::park(core, session, Wait::Login);
                self.keep_input();
                return Next::Wait;
            }
            Some(Ok(())) if session.may_run_commands() => {
                self.keep_input();
                return Next::Again;
            }
            Some(Err(Stop::Refuse(refusal))) => session.out.reply.error(refusal.to_string()),
            Some(Ok(())) | None => error.write_to(&mut session.out.reply),
        }
        debug!(id = session.id.0, %error, "connection closed: protocol error");
        completion::end_command(core, session, 0);
        session.closing = Closing::AfterReplies;
        Next::Wait
    }

    /// Leaves the next command to a later time slice, which parses it from its start.
    fn keep_input(&mut self) {
        self.has_backlog = true;
        self.parser.reset();
    }
}

/// The commands that one connection runs in one poll.
struct TimeSlice {
    began: Instant,
    ends: Instant,
    commands_count: usize,
    /// How many bytes of input have been executed.
    consumed_bytes: usize,
}

impl TimeSlice {
    fn begin(core: &mut Core) -> Self {
        let began = clock::now();
        core.execution.start_timing(began);
        core.group.replication_mut().begin_time_slice(began);
        Self {
            began,
            ends: began + SLICE_TIME_MAX,
            commands_count: 0,
            consumed_bytes: 0,
        }
    }

    /// Accounts for a dispatched command whose input ends at `end`. Returns `Some` if the slice
    /// ends.
    fn advance(&mut self, core: &Core, flow: Flow, end: usize) -> Option<Next> {
        if flow == Flow::Park {
            return Some(Next::Wait);
        }
        self.consumed_bytes = end;
        self.commands_count += 1;
        let is_used_up = self.commands_count >= SLICE_COMMANDS_MAX
            || core.execution.command_began() >= self.ends;
        match flow {
            Flow::Stop => Some(Next::Wait),
            _ if is_used_up => Some(Next::Again),
            _ => None,
        }
    }
}

fn limits_of(core: &Core, session: &Session) -> Limits {
    Limits {
        bulk_bytes_max: match session.origin.shard_link() {
            None => core.config.bulk_bytes_max,
            // Another shard sends whole values, which may have grown to any size.
            Some(_) => isize::MAX.unsigned_abs(),
        },
        stage: if session.may_run_commands() || certificate::may_log_in(core, session) {
            Stage::Authenticated
        } else {
            Stage::Unauthenticated
        },
    }
}

/// Closes the connection if its unexecuted input has reached `client-query-buffer-limit`.
pub(super) fn check_query_buffer(core: &Core, session: &mut Session, waiting_bytes: usize) {
    if waiting_bytes >= core.config.query_buffer_bytes_max && !session.origin.is_shard() {
        warn!(
            id = session.id.0,
            "connection closed: client-query-buffer-limit reached"
        );
        session.usage.note_exceeded(BufferLimit::Input);
        session.closing = Closing::Now;
    }
}
