//! Blocked clients. A session blocks when its command finds nothing to return. When one of its keys
//! changes, the command runs again in the same event-loop iteration, first come first served, as in
//! Redis. Its reply is held until commit like any other.
//!
//! Permissions are checked again before each attempt, because the user may have changed during the
//! wait. The statistics record a blocked command once, when its wait ends.

mod failover;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::command::{Flags, Group};
use holdfast_engine::keyspace::{DatabaseIndex, Entry, Touch};
use holdfast_engine::value::ValueRef;
use holdfast_engine::{Block, Caller, Keyspace, OnTimeout};
use holdfast_resp::Reply;

use super::{call, costs};
use crate::client::calls::Call;
use crate::client::forwarding::report::CallFlags;
use crate::client::refusal::Refusal;
use crate::client::registry::Registered;
use crate::client::replicas::Grouping;
use crate::client::requests::BlockedCall;
use crate::client::session::{Blocked, OwnedCommand, Session, SessionId};
use crate::node::access::{audit, users};
use crate::node::core::Core;
use crate::node::effects::changes;
use crate::node::effects::completion;
use crate::node::exec::flow;
use crate::node::features::{self, Objection};
use crate::platform::clock;
use crate::raft_group::blocked::{DatabaseKey, Lane};
use crate::raft_group::replication::Phase;
use crate::raft_group::{RaftGroup, watch};
pub(crate) use failover::{take_for_retry, waiting_for_data, waits_for_data};

/// How often a command whose time is up checks whether it may time out.
const RECHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Blocks a session on background work, such as a save. The code that finishes the work unblocks
/// the session.
pub(crate) fn block_for_work(core: &mut Core, session: &mut Session, arguments: &[&[u8]]) {
    let nothing = Block {
        command: None,
        keys: Vec::new(),
        timeout_ms: None,
        on_timeout: OnTimeout::Null,
    };
    block(&mut core.group, session, nothing, arguments);
    if let Some(blocked) = &mut session.blocked {
        blocked.is_work = true;
    }
}

/// Blocks a session on the keys of `block`.
pub(crate) fn block(
    group: &mut RaftGroup,
    session: &mut Session,
    block: Block,
    arguments: &[&[u8]],
) {
    if session.blocked.is_some() {
        return; // A retry found nothing. The session keeps its place and its timeout.
    }
    for key in &block.keys {
        group
            .keyspace_mut()
            .interest
            .register(session.database, key);
    }
    let lane = Lane::of(arguments);
    group
        .blocked_mut()
        .add(session.id, session.database, &block.keys, lane);
    let sent: OwnedCommand = arguments.iter().map(|&argument| argument.into()).collect();
    let (command, original) = match block.command {
        Some(rewritten) => (rewritten, Some(sent)),
        None => (sent, None),
    };
    session.requests.current_mut().block(original);
    session.blocked = Some(Blocked {
        command,
        database: session.database,
        keys: block.keys,
        deadline: block
            .timeout_ms
            .map(|ms| clock::now() + Duration::from_millis(ms)),
        on_timeout: block.on_timeout,
        is_work: false,
    });
}

/// Fails the watches and serves the blocked clients of all changed keys, including the keys that
/// serving them changes.
pub(crate) fn serve_touched_keys(core: &mut Core) {
    changes::append(core);
    // Advance the clock: a key that expired during the command must not be served.
    core.tick();
    while core.group.keyspace().interest.any_touched() {
        for (touched, touch) in core.group.keyspace_mut().interest.take_touched() {
            if touch != Touch::Wake {
                watch::on_touch(&mut core.group, &touched, touch);
                features::migrating_keys_mut(core).touch(&touched);
            }
            // After a step-down, the writes of a suspended script are about to be dropped.
            if core.group.is_leading() {
                serve_waiting(core, &touched);
            }
        }
    }
    core.clients.wake_pending();
}

/// Retries the clients blocked on a key, in order of arrival, until each lane has nothing left to
/// serve.
fn serve_waiting(core: &mut Core, touched: &DatabaseKey) {
    let (database, name) = touched;
    let key = core.group.keyspace().key(name);
    let mut heads: BinaryHeap<_> = core.group.blocked().heads(touched).map(Reverse).collect();
    while let Some(Reverse(waiter)) = heads.pop() {
        let exists = core.group.keyspace().stored(*database, key).is_some();
        if !exists && !waiter.lane.wakes_on_removal() {
            continue;
        }
        if retry(core, waiter.id, name) == Retried::FoundNothing && waiter.lane.is_competing() {
            continue;
        }
        heads.extend(core.group.blocked().behind(touched, waiter).map(Reverse));
    }
}

/// What became of a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retried {
    /// The wait has ended.
    Answered,
    /// The command ran, and waits on.
    FoundNothing,
    /// The command did not run.
    Skipped,
}

/// Retries a blocked session's command because `key` has changed.
fn retry(core: &mut Core, id: SessionId, key: &[u8]) -> Retried {
    assert_eq!(
        core.group.phase(),
        Phase::Leading,
        "only a leader serves blocked commands"
    );
    let Some(mut session) = core.clients.sessions_mut().take(id) else {
        return Retried::Skipped;
    };
    // A closing session may remain to send its last replies. An element that it popped would be
    // lost.
    let is_ending = session.has_left();
    let retried = match session.blocked.take_if(|_| !is_ending) {
        Some(blocked) => retry_command(core, &mut session, blocked, key),
        None => Retried::Skipped,
    };
    core.clients.sessions_mut().put_back(session);
    retried
}

fn retry_command(core: &mut Core, session: &mut Session, blocked: Blocked, key: &[u8]) -> Retried {
    let arguments: Vec<&[u8]> = blocked.command.iter().map(AsRef::as_ref).collect();
    let registry = Rc::clone(core.execution.registry());
    let Some(call) = Call::resolve(&registry, &arguments) else {
        return Retried::Skipped;
    };
    let mut calls = std::iter::once(call).chain(call.wrapped());
    // A blocked session cannot select another database, so its own is that of the command.
    let check = |it: Call<'_>| users::check(core, session, it.command, it.arguments).err();
    if let Some((refused, denied)) = calls.find_map(|it| Some((it, check(it)?))) {
        let waiting = call.unwrapped().command;
        if !is_key_ready(core.group.keyspace(), waiting, blocked.database, key) {
            session.blocked = Some(blocked);
            return Retried::Skipped;
        }
        users::log_denial(core, session, refused.command, refused.arguments, denied);
        session.count_rejected(call.command);
        let text = denied.text(core.compatibility(), &session.user.name, refused.command);
        refuse_blocked(core, session, &blocked, &Refusal::Denied(text));
        return Retried::Answered;
    }
    let woken_by = blocked.keys.iter().position(|known| **known == *key);
    let caller = Caller {
        may_block: true,
        has_waited: true,
        woken_by: woken_by.unwrap_or(0),
        no_touch: session.no_touch,
        in_script: false,
        is_confined: false,
    };
    let selected = std::mem::replace(&mut session.database, blocked.database);
    // Keep the session marked as blocked during the attempt, so that blocking again is a no-op.
    session.blocked = Some(Blocked {
        command: Vec::new(),
        keys: Vec::new(),
        ..blocked
    });
    let reply_start = session.out.reply.len();
    core.clients.replicas_mut().set_grouping(Grouping::Atomic);
    core.execution.start_timing(clock::now());
    let executed = call::execute(core, session, &call, caller);
    session.requests.current_mut().blocked_call.nanos += executed.nanos;
    session.database = selected;
    if session.out.reply.len() == reply_start {
        session.blocked = Some(blocked);
        completion::propagate(core);
        return Retried::FoundNothing;
    }
    session.blocked = None;
    stop_waiting(&mut core.group, session.id, &blocked);
    let error = executed.error.map(|error| error.to_string());
    record_blocked_call(
        core,
        session,
        &blocked,
        error.as_deref(),
        executed.reply_bytes,
    );
    session.apply_reply_mode(reply_start);
    completion::end_command(core, session, executed.required_seq);
    session.wake();
    Retried::Answered
}

/// Whether the key holds the type that the command waits for. Any change concerns XREADGROUP, whose
/// group may be gone.
fn is_key_ready(
    keyspace: &Keyspace,
    command: &Registered,
    database: DatabaseIndex,
    key: &[u8],
) -> bool {
    let stored = keyspace.stored(database, keyspace.key(key));
    command.spec.group == Group::Stream && command.has(Flags::WRITE)
        || matches!(
            (command.spec.group, stored.map(Entry::value)),
            (Group::List, Some(ValueRef::List(_)))
                | (Group::SortedSet, Some(ValueRef::SortedSet(_)))
                | (Group::Stream, Some(ValueRef::Stream(_)))
        )
}

/// Ends a wait with a refusal instead of running the command.
fn refuse_blocked(core: &mut Core, session: &mut Session, blocked: &Blocked, refusal: &Refusal) {
    stop_waiting(&mut core.group, session.id, blocked);
    let reply_start = session.out.reply.len();
    flow::write_refusal(core, session, refusal);
    session.apply_reply_mode(reply_start);
    // The reply reveals the write that ended the wait.
    completion::end_command(core, session, core.group.keyspace().dirty.need_of_all());
    session.wake();
}

/// Adds a command whose wait has ended to commandstats, the latency records and the slow log.
fn record_blocked_call(
    core: &mut Core,
    session: &mut Session,
    blocked: &Blocked,
    error: Option<&str>,
    reply_bytes: usize,
) {
    let BlockedCall { original, nanos } =
        std::mem::take(&mut session.requests.current_mut().blocked_call);
    let sent = original.as_ref().unwrap_or(&blocked.command);
    let arguments: Vec<&[u8]> = sent.iter().map(AsRef::as_ref).collect();
    let registry = Rc::clone(core.execution.registry());
    let Some(call @ Call { command, .. }) = Call::resolve(&registry, &arguments) else {
        return;
    };
    if let Some(text) = error {
        core.stats.count_error_for(session, text);
    }
    let failed = error.is_some();
    if blocked.is_work {
        // The call itself was recorded when the work started.
        let failures = &command.calls.failed;
        failures.set(failures.get() + u64::from(failed));
        return;
    }
    let call_flags = CallFlags {
        failed,
        ..CallFlags::default()
    };
    call::count(core, session, command, &arguments, nanos, call_flags);
    costs::charge(core, session, &call, nanos, reply_bytes);
    if let Some(forwarded) = &session.passed {
        forwarded.note_run(command, nanos, call_flags, "");
    }
}

/// Removes a session from the wait queues of its keys.
fn stop_waiting(group: &mut RaftGroup, id: SessionId, blocked: &Blocked) {
    for key in &blocked.keys {
        group.keyspace_mut().interest.release(blocked.database, key);
    }
    group
        .blocked_mut()
        .remove(id, blocked.database, &blocked.keys);
}

/// Ends a session's wait with its command's timeout reply.
pub(crate) fn time_out(core: &mut Core, session: &mut Session) {
    let Some(mut blocked) = session.blocked.take() else {
        return;
    };
    let error = match timeout_objection(core, &blocked) {
        None => None,
        Some(Objection::Refuse(error)) => Some(error.to_string()),
        Some(Objection::Wait) => {
            blocked.deadline = Some(clock::now() + RECHECK_INTERVAL);
            session.blocked = Some(blocked);
            return;
        }
    };
    stop_waiting(&mut core.group, session.id, &blocked);
    let reply_start = session.out.reply.len();
    match &error {
        Some(text) => session.out.reply.error(text),
        None => blocked.on_timeout.write(&mut session.out.reply),
    }
    let reply_bytes = session.out.reply.len() - reply_start;
    record_blocked_call(core, session, &blocked, error.as_deref(), reply_bytes);
    // A timeout asserts that the keys stayed empty, so it depends on every executed write.
    let required_seq = core.group.keyspace().dirty.need_of_all();
    let required_seq = flow::hold_if_stale(core, session, reply_start, required_seq);
    session.apply_reply_mode(reply_start);
    completion::end_command(core, session, required_seq);
}

/// Why this node cannot say that the keys have stayed empty: another leader or another shard may have an element.
fn timeout_objection(core: &Core, blocked: &Blocked) -> Option<Objection> {
    match core.group.replication().awaits_lease() {
        true => Some(Objection::Wait),
        false => features::move_objection(core, blocked.keys.first()?),
    }
}

/// Ends a session's wait with an error (`CLIENT UNBLOCK … ERROR`, loss of leadership).
pub(crate) fn unblock_with_error(core: &mut Core, id: SessionId, text: &str) {
    unblock(core, 0, id, Some(text), |reply| reply.error(text));
}

/// Ends a session's wait with a reply that depends on no batch.
pub(crate) fn unblock_with(core: &mut Core, id: SessionId, write: impl FnOnce(&mut Reply)) {
    unblock_after_commit(core, 0, id, write);
}

/// Ends a session's wait with a reply that depends on batch `required_seq`.
pub(crate) fn unblock_after_commit(
    core: &mut Core,
    required_seq: u64,
    id: SessionId,
    write: impl FnOnce(&mut Reply),
) {
    unblock(core, required_seq, id, None, write);
}

/// Ends a session's wait. `error` is the text of the reply if the command is to count as failed.
fn unblock(
    core: &mut Core,
    required_seq: u64,
    id: SessionId,
    error: Option<&str>,
    write: impl FnOnce(&mut Reply),
) {
    let Some(mut session) = core.clients.sessions_mut().take(id) else {
        return;
    };
    if let Some(blocked) = session.blocked.take() {
        stop_waiting(&mut core.group, id, &blocked);
        let reply_start = session.out.reply.len();
        write(&mut session.out.reply);
        let reply_bytes = session.out.reply.len() - reply_start;
        record_blocked_call(core, &mut session, &blocked, error, reply_bytes);
        audit::on_finished(core, &mut session, error);
        session.apply_reply_mode(reply_start);
        completion::end_command(core, &mut session, required_seq);
        session.wake();
    }
    core.clients.sessions_mut().put_back(session);
}

/// Ends a session's wait as if it had timed out (`CLIENT UNBLOCK … TIMEOUT`).
pub(crate) fn unblock_as_timed_out(core: &mut Core, id: SessionId) {
    let Some(mut session) = core.clients.sessions_mut().take(id) else {
        return;
    };
    time_out(core, &mut session);
    session.wake();
    core.clients.sessions_mut().put_back(session);
}

/// Removes a session from the wait queues without a reply.
pub(crate) fn forget_blocked(core: &mut Core, session: &mut Session) {
    if let Some(blocked) = session.blocked.take() {
        stop_waiting(&mut core.group, session.id, &blocked);
    }
}
