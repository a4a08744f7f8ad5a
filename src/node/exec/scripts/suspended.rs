//! A script that has exceeded `busy-reply-threshold`. It continues in time slices. Between them the
//! server answers BUSY and handles SCRIPT KILL, FUNCTION KILL and SHUTDOWN NOSAVE.
//!
//! The batch with the script's effects stays open until the script ends, and the leader's clock is
//! frozen.

use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use holdfast_engine::CommandError;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_lua::{Kind, Vm};
use holdfast_net::Stream;
use holdfast_resp::Protocol;

use super::run::{self, Running, Step, advance};
use crate::client::calls::Call;
use crate::client::refusal::SCRIPT_STOPPED;
use crate::client::session::{OwnedCommand, Session};
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::exec::call::{self, Executed};
use crate::node::exec::scripts::busy;
use crate::node::exec::transaction::{self, Ending, Progress};
use crate::node::exec::{blocking, flow, once};
use crate::node::features;
use crate::platform::rare::Rare;
use crate::platform::{clock, simulation};

/// How long a suspended script runs before the sockets are served again.
const SLICE: Duration = Duration::from_millis(5);
const KILLED: &str = "ERR Script killed by user with SCRIPT KILL.";

/// A script between two slices.
#[derive(Debug)]
pub(crate) struct Suspended {
    vm: Box<Vm>,
    pub(crate) running: Running,
    /// The script's or function's name.
    pub(crate) name: String,
    /// The command that called the script.
    pub(crate) command: OwnedCommand,
    /// The enclosing transaction, if any.
    transaction: Option<Progress>,
    /// The enclosing ONCE, if any. Its record is written when the script and its transaction end.
    pub(crate) once: Option<once::Attempt>,
    /// What the rest of the transaction needs of the caller, which may disconnect meanwhile.
    stream: Rc<Stream>,
    database: DatabaseIndex,
    protocol: Protocol,
    /// The commands that end with the script: its own, then any EXEC.
    calls: Vec<UnrecordedCall>,
}

/// A command that the statistics and the slow log get when it ends.
#[derive(Debug)]
struct UnrecordedCall {
    line: OwnedCommand,
    /// How long it had run at `deferred_at`.
    nanos: u64,
    deferred_at: Instant,
}

impl UnrecordedCall {
    fn record(
        self,
        core: &mut Core,
        session: &mut Session,
        reply_bytes: usize,
        error: Option<CommandError>,
    ) {
        let later_nanos = u64::try_from(clock::elapsed(self.deferred_at).as_nanos());
        let executed = Executed {
            required_seq: 0,
            nanos: self.nanos.saturating_add(later_nanos.unwrap_or(u64::MAX)),
            reply_bytes,
            error,
        };
        let arguments: Vec<&[u8]> = self.line.iter().map(AsRef::as_ref).collect();
        let registry = Rc::clone(core.execution.registry());
        if let Some(call) = Call::resolve(&registry, &arguments) {
            call::add_to_statistics(core, session, &call, &executed);
        }
    }
}

impl Suspended {
    pub(super) fn new(
        vm: Box<Vm>,
        running: Running,
        caller: &Session,
        name: &str,
        command: &[&[u8]],
    ) -> Self {
        Self {
            vm,
            stream: Rc::clone(&caller.stream),
            database: caller.database,
            protocol: caller.out.reply.protocol(),
            running,
            name: name.to_owned(),
            command: command.iter().map(|&argument| argument.into()).collect(),
            transaction: None,
            once: None,
            calls: Vec::new(),
        }
    }

    /// Whether it is a script or a function.
    pub(crate) const fn kind(&self) -> Kind {
        self.running.kind
    }

    /// Stores the progress of the enclosing EXEC, which resumes when the script ends.
    pub(crate) fn set_transaction(&mut self, progress: Progress) {
        self.transaction = Some(progress);
    }

    /// Makes the script fail at its next step.
    pub(crate) fn kill(&self) {
        self.vm.abort(KILLED);
    }
}

/// Parks a script until its next time slice.
pub(super) fn suspend(core: &mut Core, suspended: Suspended) {
    core.group.replication_mut().hold_open();
    core.execution.scripts_mut().suspended = Some(suspended);
    if let Some(waker) = core.execution.scripts_mut().waker.take() {
        waker.wake();
    }
}

/// Keeps a call until the session's suspended script ends. Returns `false` if it has none.
#[cold]
pub(crate) fn defer_call(core: &mut Core, session: &Session, line: &[&[u8]], nanos: u64) -> bool {
    let suspended = core.execution.scripts_mut().suspended.as_mut();
    let Some(suspended) = suspended.filter(|it| it.running.caller == session.id) else {
        return false;
    };
    suspended.calls.push(UnrecordedCall {
        line: line.iter().map(|&argument| argument.into()).collect(),
        nanos,
        deferred_at: clock::now(),
    });
    if let Some(forwarded) = &session.passed {
        forwarded.postpone_report();
    }
    true
}

/// Runs the suspended script for one slice. Returns whether a script is still suspended.
fn run_slice(core: &mut Core) -> bool {
    let Some(mut suspended) = core.execution.scripts_mut().suspended.take() else {
        return false;
    };
    let slice = match simulation::is_running() {
        // With a long threshold, the real clock ends no slice, and the run can be replayed.
        true => SLICE.max(run::busy_threshold(&core.config)),
        false => SLICE,
    };
    suspended.vm.set_slice_end(Instant::now() + slice);
    match advance(core, &mut suspended.vm, &mut suspended.running) {
        Step::Suspended => core.execution.scripts_mut().suspended = Some(suspended),
        Step::Done => end_suspended(core, suspended),
    }
    core.execution.scripts().is_busy()
}

fn end_suspended(core: &mut Core, suspended: Suspended) {
    // DEBUG can allow a script to call another, which may still be suspended.
    if !core.execution.scripts().is_busy() {
        core.group.replication_mut().allow_seal();
    }
    core.execution.start_timing(Instant::now());
    let Suspended {
        vm,
        running,
        transaction: mut progress,
        once: mut attempt,
        stream,
        database,
        protocol,
        calls,
        ..
    } = suspended;
    let user = Rc::clone(&running.session.user);
    // The caller may have disconnected. The script and its transaction still finish.
    let present = core.clients.sessions_mut().take(running.caller);
    let is_present = present.is_some();
    let mut session = present.unwrap_or_else(|| {
        let mut session = Box::new(Session::new(running.caller, stream, user));
        session.database = database;
        session.out.reply.set_protocol(protocol);
        session
    });
    blocking::forget_blocked(core, &mut session);
    busy::announce_end(core, &session);
    let reply_start = session.out.reply.len();
    if let Some(progress) = &progress {
        session.out.reply.raw(&progress.partial);
    }
    let mut calls = calls.into_iter();
    if finish_script(core, &mut session, &running, &vm, calls.next()) == Ending::Refused {
        match &mut progress {
            Some(progress) => progress.note_refusal(core),
            None => attempt = None,
        }
    }
    core.execution.scripts_mut().put_back(running.kind, vm);
    session.need = 0;
    let mut required_seq = running.required_seq;
    if let Some(mut progress) = progress {
        progress.required_seq = progress.required_seq.max(required_seq);
        if transaction::resume(core, &mut session, progress, reply_start) == Ending::Refused {
            attempt = None;
        }
        features::end_recall(core);
        required_seq = std::mem::take(&mut session.need);
    }
    for call in calls {
        let reply_bytes = session.out.reply.len().saturating_sub(reply_start);
        call.record(core, &mut session, reply_bytes, None);
    }
    // Only now, so that no key expires between two commands of the transaction.
    core.tick();
    if let Some(attempt) = attempt {
        required_seq = required_seq.max(once::complete(core, &session, attempt, reply_start));
    }
    if is_present {
        let required_seq = flow::hold_if_stale(core, &mut session, reply_start, required_seq);
        flow::finish(core, &mut session, reply_start, required_seq);
        session.wake();
        core.clients.sessions_mut().put_back(session);
    } else {
        completion::propagate(core);
    }
    if core.group.keyspace().interest.any_touched() && !core.execution.scripts().is_busy() {
        blocking::serve_touched_keys(core);
    }
    core.group.group_commit_mut().schedule();
}

/// Writes the script's reply, and records its call.
fn finish_script(
    core: &mut Core,
    session: &mut Session,
    running: &Running,
    vm: &Vm,
    call: Option<UnrecordedCall>,
) -> Ending {
    let reply_start = session.out.reply.len();
    let error = run::finish(core, session, running, vm, vm.outcome()).err();
    if let Some(error) = &error {
        session.out.reply.error(error.to_string());
    }
    let ending = match error.as_ref().is_some_and(|it| once::is_refusal(core, it)) {
        true => Ending::Refused,
        false => Ending::Ran,
    };
    if let Some(call) = call {
        let reply_bytes = session.out.reply.len().saturating_sub(reply_start);
        call.record(core, session, reply_bytes, error);
    }
    ending
}

/// Stops the suspended script, because this node no longer leads.
pub(crate) fn discard(core: &mut Core) {
    while let Some(suspended) = &core.execution.scripts().suspended {
        Rare::BusyScriptDiscarded.note();
        suspended.vm.abort(SCRIPT_STOPPED);
        run_slice(core);
    }
}

/// The task that resumes suspended scripts.
pub(crate) async fn run(shared: Shared) {
    loop {
        wait_for_suspension(&shared).await;
        while needs_another_slice(&shared) {
            match simulation::is_running() {
                // The simulated clock advances only while all tasks wait.
                true => tokio::time::sleep(SLICE * 10).await,
                // Tokio's `yield_now` also polls the sockets before this task runs again.
                false => tokio::task::yield_now().await,
            }
        }
    }
}

/// Runs the suspended script for one slice. Returns whether it needs another.
fn needs_another_slice(shared: &Shared) -> bool {
    let mut core = shared.borrow_mut();
    !core.process.is_exiting() && run_slice(&mut core)
}

/// Waits until a script is suspended.
async fn wait_for_suspension(shared: &Shared) {
    std::future::poll_fn(|context: &mut Context<'_>| {
        let mut core = shared.borrow_mut();
        if !core.process.is_exiting() && core.execution.scripts().is_busy() {
            return Poll::Ready(());
        }
        core.execution.scripts_mut().waker = Some(context.waker().clone());
        Poll::Pending
    })
    .await;
}
