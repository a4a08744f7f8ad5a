//! The path of a command, from its arguments to its held reply. [`dispatch`], [`run_admitted`] and
//! [`run_here`] name every step.

use std::rc::Rc;

use holdfast_engine::command::{Flags, Routing};
use smallvec::SmallVec;
use tracing::warn;

use crate::client::audit::Sender;
use crate::client::calls::{Call, inner_at};
use crate::client::refusal::Refusal;
use crate::client::registry::{Found, Registered};
use crate::client::requests::Wait;
use crate::client::session::{Closing, NO_COMMAND, Session};
use crate::node::access::audit;
use crate::node::admission::{backpressure, fetch, waiting};
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::node::exec::flow::{Flow, finish, hold_if_stale, refuse, write_refusal};
use crate::node::exec::inspect::is_repeatable;
use crate::node::exec::scripts::kept;
use crate::node::exec::{blocking, call, transaction};
use crate::node::features::Objection;
use crate::node::files::inputs;
use crate::node::logins;
use crate::node::logins::Stop;
use crate::node::push;
use crate::node::routing::{reloading, route, step_down};
use crate::node::{admission, features};
use crate::raft_group::{RaftGroup, watch};

/// Dispatches a command line from a client, translating the names of `rename-command`.
#[inline]
pub(crate) fn dispatch_renamed(
    core: &mut Core,
    session: &mut Session,
    arguments: &[&[u8]],
) -> Flow {
    // Nodes use the original names with each other.
    if core.config.acl.renames.is_empty() || session.is_forwarded() || session.origin.is_internal()
    {
        return dispatch(core, session, arguments);
    }
    let mut original = SmallVec::<&[u8], 8>::from(arguments);
    let renames = &core.config.acl.renames;
    let unknown = match renames.translate(&mut original) {
        None => Some(arguments),
        Some(line) => (core.execution.registry().command(line[0]))
            .and_then(inner_at)
            .filter(|&at| at < arguments.len() && renames.translate(&mut original[at..]).is_none())
            .map(|at| &arguments[at..]),
    };
    let Some(unknown) = unknown else {
        return dispatch(core, session, &original);
    };
    session.last_command = NO_COMMAND;
    if let Found::Command(command) = Rc::clone(core.execution.registry()).find(arguments) {
        watch::on_refused(&mut core.group, session, command);
    }
    refuse(core, session, &Refusal::unknown_command(unknown))
}

/// Runs one command line of a session.
///
/// A write changes the keyspace at once and adds its effects to the open batch, but its reply is
/// held. `tasks::commit` then seals the batch and proposes it to Raft, and `tasks::events`
/// releases the reply when a quorum has synced the entry. A read takes the same path, and is held
/// only if it has seen an uncommitted write.
pub(crate) fn dispatch(core: &mut Core, session: &mut Session, arguments: &[&[u8]]) -> Flow {
    if let Some(flow) = waiting::stop_if_abandoned(core, session, arguments) {
        return flow;
    }
    if session.upstream.is_some() && route::awaits_replies(core, session, arguments) {
        return waiting::park(core, session, Wait::Replies);
    }
    if step_down::awaits_outcome(core, session) {
        return waiting::park(core, session, Wait::Outcome);
    }
    if core.group.is_reloading() && reloading::holds(core, session, arguments) {
        return waiting::park(core, session, Wait::Reload);
    }

    match logins::prepare(core, session, arguments) {
        Ok(()) => {}
        Err(Stop::Wait) => return waiting::park(core, session, Wait::Login),
        Err(Stop::Refuse(refusal)) => return reject(core, session, arguments, refusal),
    }

    // 1. Resolve the line, and check its arity, the user's permissions and the node's state.
    let registry = Rc::clone(core.execution.registry());
    session.commands_count += 1;
    let admitted = admission::admit(core, session, &registry, arguments);
    match &admitted {
        Ok(call) if !call.unwrapped().command.has(Flags::SENDS_SCRIPT) => {}
        Ok(call) => kept::note(core, session, call),
        Err(_) if let Some(call) = Call::resolve(&registry, arguments) => {
            kept::note(core, session, &call);
        }
        Err(_) => {}
    }
    // Admission may evict keys. Their invalidations precede this command's reply.
    push::deliver_pending(core, session);
    let call = &match admitted {
        Ok(call) => call,
        Err(refusal) => return reject(core, session, arguments, refusal),
    };
    if features::may_be_stranger(core)
        && let Some(flow) = stop_at_stranger(core, session, call)
    {
        return flow;
    }
    if features::is_sharded(core)
        && !features::is_plainly_local(core, session, call.command, arguments)
    {
        return run_in_cluster_mode(core, session, call);
    }
    run_admitted(core, session, call)
}

/// Keeps a command from running on a node that may stand in the place of a lost shard.
#[cold]
fn stop_at_stranger(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Option<Flow> {
    Some(match features::stranger_objection(core, session, call)? {
        Objection::Wait => waiting::park(core, session, Wait::Slots),
        Objection::Refuse(error) => {
            session.count_rejected(call.command);
            let refusal = Refusal::Cluster(error.into());
            reject(core, session, call.arguments, refusal)
        }
    })
}

/// Refuses a command that breaks the rules of strict mode. In open mode it runs, and is counted by
/// its client's node, once however often it is dispatched.
#[inline(never)]
fn run_in_cluster_mode(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Flow {
    let is_transaction = call.command.has(Flags::RUNS_TRANSACTION);
    let is_queued = session.transaction.is_some() && !call.command.has(Flags::NEVER_QUEUED);
    let is_counted = !is_queued && !session.is_forwarded() && !session.requests.is_retrying();
    let mut checked = features::check_slots(core, session, call);
    if features::move_holds(core, session, call, &mut checked) {
        return waiting::park(core, session, Wait::Slots);
    }
    match checked {
        Err(error) if features::is_strict(core) => {
            session.count_rejected(call.command);
            watch::on_refused(&mut core.group, session, call.command);
            if is_transaction {
                session.transaction = None;
                watch::clear(&mut core.group, session);
            }
            refuse(core, session, &Refusal::Cluster(error.into()))
        }
        checked => {
            let flow = run_admitted(core, session, call);
            if let Err(error) = checked
                && is_counted
                && flow != Flow::Park
            {
                features::count_slot_violation(core, &error);
            }
            flow
        }
    }
}

/// The steps after admission.
#[inline(always)] // With two callers, every command would otherwise pay for a call.
fn run_admitted(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Flow {
    // 2. Wait for a pause, a leadership transfer, free memory, or room in the log.
    if let Some(wait) = backpressure::before_routing(core, session, call) {
        return waiting::park(core, session, wait);
    }

    // Fetch what it needs from files.
    if inputs::are_possible(core, session, call.command) {
        return fetch::fetch_then(core, session, call, route_and_run);
    }

    route_and_run(core, session, call)
}

#[inline(always)] // As for `run_admitted`.
fn route_and_run(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Flow {
    // 3. On a follower, forward the command to the leader.
    if (session.upstream.is_some() || session.is_forwarded() || !core.group.is_leading())
        && let Some(flow) = route::route(core, session, call)
    {
        return flow;
    }

    run_here(core, session, call)
}

/// The steps after routing.
#[inline(always)] // As for `run_admitted`.
pub(crate) fn run_here(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Flow {
    let reply_start = session.out.reply.len();

    // 4. Inside MULTI, only queue it.
    if session.transaction.is_some() && !call.command.has(Flags::NEVER_QUEUED) {
        transaction::queue(core, session, call);
        session.out.note_session_change();
        return finish(core, session, reply_start, 0);
    }

    // 5. Wait for the leader lease, a search index, a ledger's old entries and the like.
    if let Some(wait) = backpressure::before_execution(core, session, call) {
        return waiting::park(core, session, wait);
    }

    // 6. Execute it: change the keyspace, record the effects, and write the reply.
    let executed = call::execute_top_level(core, session, call);
    if session.requests.current().is_some() {
        features::end_recall(core);
    } else if let Some(error) = &executed.error
        && features::waits_for_entries_after(core, session, call, error)
    {
        session.out.reply.truncate(reply_start);
        // It may have released overdue holds first.
        completion::propagate(core);
        serve_blocked(core, session);
        return waiting::park(core, session, Wait::Volumes);
    }

    // 7. Check that no other leader can have made the reply stale.
    let is_stale = may_be_stale(&core.group, session, call.command, executed.required_seq);
    if is_stale && is_repeatable(&core.group, call.command) {
        // A quorum may be about to renew the lease. If not, this node steps down soon.
        session.out.reply.truncate(reply_start);
        return waiting::park(core, session, Wait::Lease);
    }
    call::record(core, session, call, &executed);
    if executed.error.is_some() {
        watch::on_refused(&mut core.group, session, call.command);
    }
    let required_seq = if is_stale {
        hold_if_stale(core, session, reply_start, executed.required_seq)
    } else if core.group.is_stepping_down() {
        refuse_if_uncommitted(core, session, reply_start, executed.required_seq)
    } else {
        executed.required_seq
    };

    // 8. Hold the reply until its batch commits, and schedule the group commit.
    let flow = finish_executed(core, session, call.command, reply_start, required_seq);

    // 9. Serve the clients that were blocked on the keys that it changed.
    serve_blocked(core, session);
    flow
}

#[inline]
fn serve_blocked(core: &mut Core, session: &mut Session) {
    if core.group.keyspace().interest.any_touched() && !core.execution.scripts().is_busy() {
        blocking::serve_touched_keys(core);
        push::deliver_pending(core, session);
    }
}

/// Whether a reply needs the leader lease, and this node does not hold it. A reply that waits for
/// a batch needs no lease: the commit of that batch proves the leadership.
fn may_be_stale(
    group: &RaftGroup,
    session: &Session,
    command: &Registered,
    required_seq: u64,
) -> bool {
    !command.has(Flags::LOCAL)
        && session.blocked.is_none()
        && required_seq <= group.committed()
        && !group.may_serve()
}

/// On a node that is stepping down, replaces a reply that depends on a batch which may never commit.
/// Returns the batch to wait for.
#[cold]
fn refuse_if_uncommitted(
    core: &mut Core,
    session: &mut Session,
    reply_start: usize,
    required_seq: u64,
) -> u64 {
    if required_seq <= core.group.committed() || session.blocked.is_some() {
        return required_seq;
    }
    session.out.reply.truncate(reply_start);
    write_refusal(core, session, &Refusal::NoLeader);
    0
}

#[inline]
fn finish_executed(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    reply_start: usize,
    required_seq: u64,
) -> Flow {
    // Subscriptions are confirmed by push messages, which CLIENT REPLY OFF does not silence.
    let silenced_from = if command.has(Flags::CHANGES_SUBSCRIPTIONS) {
        session.out.reply.len()
    } else {
        reply_start
    };
    if session.tracking.is_some() || session.upstream.is_some() {
        session.end_caching_choice(command);
    }
    if command.has(Flags::READONLY) || command.has(Flags::REPORTS_STATUS) {
        session.out.note_read();
    } else if command.changes_only_session() {
        session.out.note_session_change();
    }

    finish(core, session, silenced_from, required_seq)
}

/// Answers a command line that was not admitted.
fn reject(core: &mut Core, session: &mut Session, arguments: &[&[u8]], refusal: Refusal) -> Flow {
    // It is no command, so that other lines pay nothing for it.
    if let [audit::ON_BEHALF, user, address, line @ ..] = arguments
        && session.origin.is_shard()
    {
        let (user, address) = ((*user).into(), String::from_utf8_lossy(address).into());
        session.requests.current_mut().sender = Some(Sender { user, address });
        return dispatch(core, session, line);
    }
    if matches!(refusal, Refusal::UnknownCommand { .. }) && is_http(arguments) {
        warn!(
            address = session.address(),
            "closed a connection that sent HTTP: a web page may be trying to run commands"
        );
        session.closing = Closing::Now;
        return Flow::Stop;
    }
    match Rc::clone(core.execution.registry()).find(arguments) {
        // As in Redis, a refused EXEC answers EXECABORT even outside a transaction.
        Found::Command(command) if command.has(Flags::RUNS_TRANSACTION) => {
            session.transaction = None;
            watch::clear(&mut core.group, session);
            return refuse(core, session, &Refusal::ExecRefused(Box::new(refusal)));
        }
        // Redis accepts these while it loads. The commands behind them must not run once this node is ready.
        Found::Command(command)
            if matches!(refusal, Refusal::Loading) && gives_context(command) =>
        {
            session.close_after_replies();
        }
        Found::Command(command) => {
            watch::on_refused(&mut core.group, session, command);
            route::owe_tracking_options(session, command);
        }
        _ => {}
    }
    refuse(core, session, &refusal)
}

/// Whether later commands mean something else without this one: they would run singly, unguarded, or in another
/// database.
fn gives_context(command: &Registered) -> bool {
    matches!(
        command.rules.routing,
        Routing::OpensQueue | Routing::Watches
    ) || command.selects_database()
}

/// Whether this is a line of an HTTP request, whose body would otherwise be run as commands.
pub(crate) fn is_http(arguments: &[&[u8]]) -> bool {
    let name = arguments.first().copied().unwrap_or_default();
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}
