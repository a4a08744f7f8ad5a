//! Runs a command's handler, and records the call for MONITOR and the statistics. Dispatch, EXEC,
//! scripts and unblocked commands all execute through here.

use holdfast_engine::command::{Flags, UnnamedKeys};
use holdfast_engine::ledger::guard;
use holdfast_engine::pieces::Owner;
use holdfast_engine::{Args, Caller, CommandError};

use super::scripts::suspended;
use super::{assertion, blocking, costs, once, tentative};
use crate::client::acl::DatabaseScope;
use crate::client::audit::Status;
use crate::client::calls::Call;
use crate::client::forwarding::report::CallFlags;
use crate::client::refusal::MemoryLimit;
use crate::client::registry::{HandlerIndex, Registered, Run};
use crate::client::replicas::Grouping;
use crate::client::session::{ReplyMode, Session};
use crate::node::access::audit;
use crate::node::core::Core;
use crate::node::effects::changes;
use crate::node::push::{monitor, publish, tracking};
use crate::node::{features, log_space};
use crate::platform::clock;
use crate::platform::latency::Event;

/// The result of one attempt to execute a command.
#[derive(Debug)]
pub(crate) struct Executed {
    /// The batch that the reply depends on.
    pub(crate) required_seq: u64,
    /// How long the attempt took.
    pub(crate) nanos: u64,
    /// The size of its reply.
    pub(crate) reply_bytes: usize,
    /// The error that it replied with.
    pub(crate) error: Option<CommandError>,
}

/// Executes and records a command. Returns the batch that its reply depends on.
pub(crate) fn call(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
    caller: Caller,
) -> u64 {
    let call = &Call::plain(command, arguments);
    let executed = execute(core, session, call, caller);
    record(core, session, call, &executed);
    executed.required_seq
}

/// Executes a command that is not part of a transaction or a script.
#[inline]
pub(crate) fn execute_top_level(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
) -> Executed {
    let caller = Caller {
        may_block: true,
        no_touch: session.no_touch,
        ..Caller::default()
    };
    core.clients
        .replicas_mut()
        .set_grouping(if call.command.has(Flags::READONLY) {
            Grouping::Separate
        } else {
            Grouping::Atomic
        });
    // A server command is not muted: it may turn replies on, or push a message.
    let is_muted = matches!(session.reply_mode, ReplyMode::Off | ReplyMode::Skip)
        && matches!(call.command.run, Run::Engine(_));
    let muted = is_muted.then(|| session.out.reply.mute());
    let executed = execute(core, session, call, caller);
    if let Some(muted) = muted {
        session.out.reply.unmute(&muted);
    }
    executed
}

/// Runs a command's handler without recording the call: a command may need several attempts, but
/// counts once.
pub(crate) fn execute(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
    caller: Caller,
) -> Executed {
    let (command, arguments) = (call.command, call.arguments);
    let began = core.execution.command_began();
    let reply_start = session.out.reply.len();
    let is_in_atomic_block = !caller.may_block;
    if is_in_atomic_block {
        core.execution.open_atomic_block();
    }
    let keyspace = core.group.keyspace();
    let is_guarded = command.is_guarded
        || changes::are_captured(core)
        || guard::may_refuse(keyspace, session.database, command.spec, arguments);
    let (required_seq, error) = match is_guarded {
        true => run_guarded(core, session, call, caller),
        false => run(core, session, call, caller),
    };
    changes::attribute(core, session);
    let reply_bytes = session.out.reply.len().saturating_sub(reply_start);
    if is_in_atomic_block && !core.group.keyspace().notices.is_empty() {
        // These precede whatever the next command of the block publishes.
        publish::notifications(core);
    }
    if core.group.keyspace().changed.any() {
        tracking::note_changed_keys(core, Some(session.id));
    }
    if let Some(options) = &session.tracking {
        tracking::remember_read(core, session, options, command, arguments);
    }
    let ended = clock::now();
    core.execution.start_timing(ended);
    let nanos = ended.saturating_duration_since(began).as_nanos();
    Executed {
        required_seq,
        nanos: u64::try_from(nanos).unwrap_or(u64::MAX),
        reply_bytes,
        error,
    }
}

/// Like [`run`], with the checks and the audit record that most commands do not need.
#[inline(never)]
fn run_guarded(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
    caller: Caller,
) -> (u64, Option<CommandError>) {
    let (command, arguments) = (call.command, call.arguments);
    if let Some(error) = refusal(core, session, command, arguments) {
        session.out.reply.error(error.text(core.compatibility()));
        return (core.group.keyspace().observed.take_need(), Some(error));
    }
    if command.writes_ledger {
        features::name_sender(core, session, arguments);
    }
    let before = core.group.replication().effects.mark();
    let (required_seq, error) = match session.usage.reached_memory_limit.get() {
        Some(limit) if command.writes_ledger => {
            run_without_memory(core, session, call, caller, limit)
        }
        _ => run(core, session, call, caller),
    };
    if let Some(error) = &error {
        features::on_command_error(core, session.database, (command, arguments), error);
        features::log_missing_route(core, session, call, error);
    }
    if command.is_audited {
        let status = error.as_ref().map_or(Status::Ok, |_| Status::Failed);
        audit::on_executed(core, session, (command, arguments), before, status);
    }
    (required_seq, error)
}

/// Runs a handler that refuses only some calls for lack of memory. Its error then names `limit`.
#[cold]
fn run_without_memory(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
    caller: Caller,
    limit: MemoryLimit,
) -> (u64, Option<CommandError>) {
    let reply_start = session.out.reply.len();
    core.group.keyspace_mut().ledger_sender.is_out_of_memory = true;
    let (required_seq, error) = run(core, session, call, caller);
    core.group.keyspace_mut().ledger_sender.is_out_of_memory = false;
    if error == Some(CommandError::OutOfMemory) {
        session.out.reply.truncate(reply_start);
        session.out.reply.error(limit.text());
    }
    (required_seq, error)
}

/// Returns the batch that the reply depends on, and its error.
#[inline(always)] // With several callers, every command would otherwise pay for a call.
fn run(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
    caller: Caller,
) -> (u64, Option<CommandError>) {
    let (command, arguments) = (call.command, call.arguments);
    match command.run {
        Run::Engine(handler) => {
            let caller = Caller {
                is_confined: is_confined(core, session, command, arguments),
                ..caller
            };
            let run = move |core: &mut Core, session: &mut Session| {
                let (skip, reply) = (command.name_words, &mut session.out.reply);
                let mut engine = core.group.engine();
                engine.execute(handler, arguments, skip, session.database, caller, reply)
            };
            let lookups = core.group.keyspace().observed.lookups();
            let outcome = if log_space::is_tight(core) {
                tentative::run(core, session, (command, arguments), run)
            } else {
                run(core, session)
            };
            if let Some(forwarded) = &session.passed {
                forwarded.note_lookups(lookups, core.group.keyspace().observed.lookups());
            }
            core.group
                .keyspace_mut()
                .uploads
                .claim(|| Owner::Client(session.id.0));
            if let Some(block) = outcome.block {
                blocking::block(&mut core.group, session, *block, arguments);
            }
            (outcome.need, outcome.error)
        }
        Run::Server(_) if let Some(wrapped) = call.wrapped() => {
            once::execute(core, session, arguments, &wrapped, caller)
        }
        Run::Server(index) => {
            session.may_block = caller.may_block;
            run_server_handler(core, session, index, call)
        }
    }
}

/// Why a command may not use its keys: they are on all shards, or one is a change stream or of a ledger.
fn refusal(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<CommandError> {
    let keyspace = core.group.keyspace();
    if let Err(error) =
        keyspace
            .change_rules
            .check_command(session.database, command.spec, arguments)
    {
        keyspace.observe_all();
        return Some(error);
    }
    if let Err(error) = features::check_ledger_keys(core, session, command, arguments) {
        return Some(error);
    }
    let uses_any_key =
        command.has(Flags::TOUCHES_ARBITRARY_KEYS) && matches!(command.run, Run::Engine(_));
    uses_any_key.then(|| features::label_query_refusal(core, command))?
}

fn run_server_handler(
    core: &mut Core,
    session: &mut Session,
    index: HandlerIndex,
    call: &Call<'_>,
) -> (u64, Option<CommandError>) {
    // MONITOR shows a script before the commands that it calls, and also if it fails to start.
    if call.command.has(Flags::RUNS_SCRIPT) && !core.clients.monitors().is_empty() {
        monitor::show(core, session, call.arguments);
    }
    session.need = 0;
    let reply_start = session.out.reply.len();
    let mut args = Args::new(call.arguments, call.command.name_words);
    let handler = core.execution.handler(index);
    let nesting = core.execution.enter_command();
    let result = match call.inner {
        Some(_) if core.execution.can_roll_back() => assertion::execute(core, session, call),
        _ => handler(core, session, &mut args),
    };
    core.execution.leave_command(nesting);
    if let Err(error) = &result {
        session.out.reply.truncate(reply_start);
        session.out.reply.error(error.text(core.compatibility()));
    }
    let observed_seq = core.group.keyspace().observed.take_need();
    (
        std::mem::take(&mut session.need).max(observed_seq),
        result.err(),
    )
}

/// Shows an executed command to monitors and adds it to the statistics. A command that has blocked
/// is added when its wait ends, and a suspended script when it has finished.
#[inline]
pub(crate) fn record(core: &mut Core, session: &mut Session, call: &Call<'_>, executed: &Executed) {
    // After the execution, so that the line is held until the command's effects commit.
    if !core.clients.monitors().is_empty() {
        monitor::feed(core, session, call.command, call.arguments);
    }
    add_to_statistics(core, session, call, executed);
}

/// The part of [`record`] that needs the command's whole duration.
#[inline]
pub(super) fn add_to_statistics(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
    executed: &Executed,
) {
    if let Some(wait) = &session.blocked {
        if !wait.is_work {
            session.requests.current_mut().blocked_call.nanos = executed.nanos;
            return;
        }
        if suspended::defer_call(core, session, call.arguments, executed.nanos) {
            return;
        }
    }
    let error = executed.error.as_ref();
    let how = CallFlags {
        in_script: session.is_script,
        failed: error.is_some(),
        ..CallFlags::default()
    };
    let error = error.and_then(|error| core.stats.count_error_of(error));
    let (command, nanos) = (call.command, executed.nanos);
    count(core, session, command, call.arguments, nanos, how);
    costs::charge(core, session, call, nanos, executed.reply_bytes);
    if let Some(passed) = &session.passed {
        passed.note_run(command, nanos, how, &error.unwrap_or_default());
    }
}

/// Counts a call, whether it ran here or on the leader for a client of this node.
pub(crate) fn count(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
    nanos: u64,
    how: CallFlags,
) {
    let micros = nanos / 1000;
    let calls = &command.calls;
    if core.config.latency_tracking {
        calls.durations.note(nanos);
    }
    let event = if command.has(Flags::FAST) {
        Event::FastCommand
    } else {
        Event::Command
    };
    let threshold_ms = core.config.latency_threshold_ms;
    core.latency.note(event, micros, threshold_ms);
    session.usage.note_call();
    calls.count.set(calls.count.get() + 1);
    calls.micros.set(calls.micros.get() + micros);
    if how.failed {
        calls.failed.set(calls.failed.get() + 1);
    }
    core.stats
        .record_command(command, micros, arguments, session);
}

/// Whether the user lacks permission for a key that the command may use without naming it.
fn is_confined(core: &Core, session: &Session, command: &Registered, arguments: &[&[u8]]) -> bool {
    if session.user.is_unrestricted() {
        return false;
    }
    let scope = DatabaseScope::new(core.group.keyspace(), session.database);
    match command.spec.unnamed_keys {
        UnnamedKeys::None => false,
        UnnamedKeys::ReadsAny => !session
            .user
            .permissions()
            .reads_all_keys(command, arguments, scope),
        UnnamedKeys::Linked(find) => {
            let linked = find(core.group.keyspace(), session.database, arguments);
            let permissions = session.user.permissions();
            !linked.is_empty()
                && !permissions.allows_linked_keys(command, arguments, scope, &linked)
        }
    }
}
